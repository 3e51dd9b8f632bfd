#!/usr/bin/python3
# ctest: full
"""The audit trail and the configuration history of real daemons, and rollbacks of a running VM."""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.definition import Definition  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import status, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 120.0
PROFILE = ("profiles: {checked: {health: {probes: "
           "[{name: db, script: {command: [/bin/true, hunter2]}}]}}}\n")


def records(cluster, *filters):
    return cluster.ctl("n1", "audit", "--json", *filters)["records"]


def only_record(cluster, *filters):
    found = records(cluster, *filters)
    expect(len(found) == 1, f"one record matches {filters}: {found}")
    return found[0]


def apply_profile(cluster):
    path = os.path.join(cluster.topology.directory, "declarations", "profile.yaml")
    write_file(path, PROFILE)
    cluster.ctl("n1", "apply", "-f", path)


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1"], vms_per_node=1)
    wait_online(cluster, deadline=DEADLINE)
    wait_vms(cluster, "n1", {"vm1": "n1"}, DEADLINE)
    requests_are_recorded(scenario, cluster)
    rollback_keeps_the_disk(scenario, cluster)
    removals_are_confirmed(scenario, cluster)
    failed_write_is_reported(scenario, cluster)
    records_need_no_quorum(scenario, cluster)


def requests_are_recorded(scenario, cluster):
    scenario.step("a root script, a denial and a file restore each leave one record")
    apply_profile(cluster)
    change = only_record(cluster, "--action", "apply", "--target", "checked", "--outcome", "done")
    expect([one["program"] for one in change["runs_as_root"]] == ["/bin/true"], f"script: {change}")
    node = cluster.node("n1")
    node.run(["install", f"{cluster.topology.bin_directory}/clusterctl", "/run/clusterctl"])
    node.run(["setpriv", "--reuid=1", "--regid=1", "--clear-groups", "/run/clusterctl",
              "audit"], check=False)
    only_record(cluster, "--user", "daemon", "--action", "audit", "--outcome", "denied")
    cluster.ctl_result("n1", "backup", "files", "vm1", "point", "/etc/shadow", "--repository",
                       "rest:http://me:hunter2@127.0.0.1/")
    restore = only_record(cluster, "--action", "backup files", "--target", "vm1")
    expect(restore["arguments"]["path"] == "/etc/shadow" and restore["outcome"] == "rejected",
           f"the path and the outcome: {restore}")
    expect("hunter2" not in json.dumps(records(cluster, "--reads")), "no record has the secret")
    expect("/bin/true" in cluster.ctl("n1", "audit"), "the text names the script")


def rollback_keeps_the_disk(scenario, cluster):
    scenario.step("another node has the versions, and a rollback needs a confirmation")
    vm = Definition(scenario, "vm1", "n1")
    vm.apply(vm.declared().replace("</name>", "</name><title>edited</title>", 1))
    versions = cluster.ctl("n2", "config", "history", "--json")["versions"]
    expect([one["version"] for one in versions if one["by"]] == [1, 2, 3], f"versions: {versions}")
    changes = cluster.ctl("n2", "config", "diff", "1", "--json")["changes"]
    expect([one["path"] for one in changes] == ["profiles.checked", "vms.vm1.domain.xml"] and
           "edited" in changes[1]["diff"], f"both changes: {changes}")
    expect(cluster.ctl_result("n2", "config", "rollback", "1").returncode == 1, "it is rejected")
    expect(cluster.ctl("n2", "config", "diff", "--json")["to"] == 3, "nothing has changed")

    scenario.step("a rollback keeps a disk that was switched live")
    overlay = vm.snapshot("overlay")
    result = cluster.ctl("n1", "config", "rollback", "1", "--yes", "--json")
    expect(has(result["findings"], "rollback_keeps_domain"), f"a warning: {result}")
    expect(vm.drift() == {"disk/vda": overlay}, "the switch is still recorded")
    change = only_record(cluster, "--action", "config rollback")
    expect(change["targets"] == ["checked"], f"only the profile is removed: {change}")

    scenario.step("once that disk is declared, the rest of the XML is rolled back")
    vm.apply(cluster.ctl("n1", "vm", "export", "vm1"))
    cluster.ctl("n2", "config", "rollback", "1", "--yes")
    cluster.ctl("n1", "vm", "stop", "vm1", "--force", timeout=DEADLINE)
    cluster.ctl("n1", "vm", "start", "vm1", timeout=DEADLINE)
    expect(overlay in vm.virsh("domblklist"), "the VM starts with the overlay")
    expect("edited" not in vm.virsh("dumpxml"), "the VM starts with the earlier XML")


def removals_are_confirmed(scenario, cluster):
    scenario.step("a file with only a node's label needs an option to remove its fencing")
    path = os.path.join(cluster.topology.directory, "label.yaml")
    write_file(path, "nodes: { n1: { labels: { rack: a } } }\n")
    version = cluster.ctl("n1", "config", "diff", "--json")["to"]
    removals = cluster.ctl("n2", "apply", "-f", path, "--dry-run", "--json")["removals"]
    fencing, = (one for one in removals if one["name"] == "nodes.n1.fencing")
    expect(fencing["added_by"].endswith(" on n1") and fencing["added_at"], f"its author: {fencing}")
    reply = cluster.ctl_json("n2", "--yes", "apply", "-f", path, confirm=False)
    expect(reply.rejected("ctl_removals_unconfirmed"), f"--yes does not suffice: {reply}")
    expect(reply.final["removals"] == removals, f"the dry run has shown the same: {reply}")
    expect(cluster.ctl("n1", "config", "diff", "--json")["to"] == version, "nothing has changed")
    cluster.ctl("n1", "apply", "-f", path, *(f"--allow-removal={one['name']}" for one in removals))
    shown = cluster.ctl("n1", "config", "diff", "--json")["removals"]
    expect("nodes.n1.fencing" in [one["name"] for one in shown], f"the diff shows it: {shown}")

    scenario.step("a rollback restores the fencing")
    cluster.ctl("n1", "config", "rollback", str(version), "--yes")
    changes = cluster.ctl("n1", "config", "diff", str(version), "--json")["changes"]
    expect(not any("fencing" in one["path"] for one in changes), f"it is as before: {changes}")


def failed_write_is_reported(scenario, cluster):
    scenario.step("a configuration that cannot be saved raises an alarm, and is saved later")
    node, file = cluster.node("n2"), "/var/lib/clusterd/configurations.sqlite"

    def alarmed():
        return has(status(cluster, "n2")["alarms"], "alarm_config_history_unwritable")

    node.run(["sh", "-c", f"mv {file} {file}.aside && mkdir {file}"])
    apply_profile(cluster)
    wait_until(alarmed, DEADLINE, "the alarm is raised", 0.5)
    node.run(["sh", "-c", f"rmdir {file} && mv {file}.aside {file}"])
    wait_until(lambda: not alarmed(), DEADLINE, "the alarm ends", 0.5)
    expect(cluster.ctl("n2", "config", "diff", "8", "9", "--json")["changes"], "version 9 is kept")


def records_need_no_quorum(scenario, cluster):
    scenario.step("without quorum, requests are recorded, and survive the daemon")
    cluster.ctl("n1", "disarm", "--reason", "test")
    for name in ("n2", "n3"):
        cluster.node(name).power_cut()
    wait_until(lambda: not status(cluster, "n1")["cluster"]["quorate"], DEADLINE, "no quorum", 0.5)
    cluster.ctl_result("n1", "--timeout", "5", "vm", "restart", "vm1")
    before = only_record(cluster, "--action", "vm restart", "--outcome", "unavailable")
    cluster.node("n1").kill_service("clusterd")
    wait_until(lambda: cluster.ctl_result("n1", "audit").returncode == 0, DEADLINE, "restart", 0.5)
    expect(only_record(cluster, "--action", "vm restart") == before, "the record is unchanged")
    expect(cluster.ctl("n1", "config", "diff", "1", "--json")["changes"], "version 1 is kept")


if __name__ == "__main__":
    run(body, node_count=3)
