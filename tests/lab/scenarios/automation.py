#!/usr/bin/python3
# ctest: full
"""What a pipeline relies on: the exit code for drift, the warning about NAT, and the resources and
action results of the HTTP API, which must agree with clusterctl."""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import actions, backups, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VIA = "n2"
DRIFT = 5
DOMAIN = """<domain type='qemu'><name>nics</name><uuid>5d3c1a00-0000-4000-8000-000000000001</uuid>
<memory unit='MiB'>16</memory><os><type arch='x86_64' machine='pc'>hvm</type></os><devices>
<interface type='network'><mac address='52:54:00:00:71:01'/><source network='hidden'/></interface>
<interface type='network'><mac address='52:54:00:00:71:02'/><source network='default'/></interface>
</devices></domain>"""
NETWORKS = {"hidden": "<forward/><ip address='192.0.2.1' prefix='24'/>",
            "default": "<forward mode='bridge'/><bridge name='br0'/>"}


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       vm_capacity=dict.fromkeys(cluster.nodes, 3),
                       keys={"vm1": vault.policy(quiesce="never")})
    drift_has_an_exit_code(scenario, cluster)
    libvirt_reveals_nat(scenario, cluster)
    actions.enable(cluster, VIA)
    client = actions.Client(cluster, VIA, "operator")
    resources_equal_clusterctl(scenario, cluster, client)
    points_equal_clusterctl(scenario, cluster, client, vault)
    actions_have_a_task_or_a_result(scenario, client)


def drift_has_an_exit_code(scenario, cluster):
    scenario.step("a dry run reports changes, new volumes and pruned objects by its exit code")
    folder = cluster.topology.directory
    lab, more = f"{folder}/declarations/lab.yaml", f"{folder}/more.yaml"

    def check(expected, *words):
        reply = cluster.ctl_json(VIA, "apply", "--dry-run", "--exit-code", "-f", lab, *words)
        expect(reply.returncode == expected, f"{words} exits with {expected}: {reply}")
        return reply.final

    check(0)
    check(0, "--prune")
    write_file(more, "profiles: { a: { no_such_key: 1 } }\n")
    check(1, "-f", more)
    os.mkdir(f"{folder}/pool")
    declared = f"storage: {{ pool: {{ directory: {folder}/pool }} }}\nprofiles: {{ a: {{}} }}\n"
    write_file(more, declared + "vms: { new: { state: stopped, memory: 64MiB, vcpus: 1, "
               "disks: { vda: { size: 1MiB, storage: pool } } } }\n")
    expect(check(DRIFT, "-f", more)["volumes"] and not os.listdir(f"{folder}/pool"),
           "a volume is announced, and is not created")
    expect(cluster.ctl_json(VIA, "apply", "--dry-run", "-f", more).returncode == 0,
           "the exit code needs its option")
    cluster.ctl(VIA, "apply", "-f", more)
    check(0, "-f", more)
    check(0)
    check(0, "-f", more, "--prune")
    cluster.ctl(VIA, "delete", "vm", "new")
    write_file(more, declared.replace("{ a: {} }", "{ b: {} }"))
    cluster.ctl(VIA, "apply", "-f", more)
    check(0, "-f", more)
    changes = check(DRIFT, "-f", more, "--prune")["changes"]
    expect([(one["op"], one["path"]) for one in changes] == [("remove", "profiles.a")],
           f"only the pruned profile differs: {changes}")


def libvirt_reveals_nat(scenario, cluster):
    scenario.step("apply asks libvirt which networks use NAT, and `config check` goes by the name")
    for name, content in NETWORKS.items():
        cluster.node(VIA).run(["virsh", "net-undefine", name], check=False)
        cluster.node(VIA).run(["virsh", "net-define", "/dev/stdin"],
                              stdin_text=f"<network><name>{name}</name>{content}</network>")
    file = f"{cluster.topology.directory}/nics.yaml"
    write_file(f"{cluster.topology.directory}/nics.xml", DOMAIN)
    write_file(file, "vms: { nics: { state: stopped, domain: nics.xml } }\n")
    for words, expected in ((["apply", "--dry-run"], "hidden"), (["config", "check"], "default")):
        findings = cluster.ctl_json(VIA, *words, "-f", file).final["findings"]
        found = [(one["args"]["network"], one["severity"]) for one in findings
                 if one["code"] == "config_nat_network"]
        expect(found == [(expected, "warning")], f"{words} warns about {expected}: {findings}")


def read(client, path, expected=200):
    status, text = client.get(path)
    expect(status == expected, f"{path} returns {expected}: {status} {text}")
    return json.loads(text)


def resources_equal_clusterctl(scenario, cluster, client):
    scenario.step("the VMs, the nodes and the storage are those of clusterctl")
    for path, keys, words in (("vms", ["vms"], ["vm", "list"]),
                              ("vms/vm1", ["vms"], ["get", "vm", "vm1"]),
                              ("nodes", ["nodes"], ["node", "list"]),
                              ("nodes/n2", ["nodes"], ["get", "node", "n2"]),
                              ("storage", ["storage", "volumes"], ["storage", "list"]),
                              ("storage/pool", ["storage", "volumes"], ["storage", "list"])):
        def is_equal(path=path, keys=keys, words=words):
            served, printed = read(client, path), cluster.ctl(VIA, *words, "--json")
            for vm in served.get("vms", ()):  # only the inventory has these
                del vm["disks"]["devices"], vm["networks"]
            return served["synced"] and all(served[key] == printed[key] != [] for key in keys)
        # The state can change between the two queries.
        wait_until(is_equal, 30.0, f"equal replies for {path}", 0.3)
    for kind in ("vms", "nodes", "storage"):
        read(client, f"{kind}/nosuch", 404)


def points_equal_clusterctl(scenario, cluster, client, vault):
    scenario.step("a restore point is listed as soon as its task has ended")
    expect(read(client, "restore-points") == {"points": []}, "there are no points at first")
    view.wait_vms(cluster, VIA, {"vm1": "n1"})
    client.run("vms/vm1/backup")
    served = read(client, "restore-points?vm=vm1")
    printed = cluster.ctl(VIA, "backup", "list", "vm1", "--json")["points"]
    expect(served["points"] == printed and len(printed) == 1, f"{served} equals {printed}")
    expect(read(client, f"restore-points/{printed[0]['id']}") == served, "a point has a path")
    for path in ("restore-points/nosuch", "restore-points?vm=x", "restore-points?repository=x"):
        read(client, path, 404)

    scenario.step("a missing repository is an error, and not an empty list")
    os.rename(vault.location, vault.location + ".away")
    client.run("vms/vm1/start")  # the end of any task discards the listing
    expect(read(client, "restore-points", 503)["code"] == "ctl_repository_failed", "it is named")
    os.rename(vault.location + ".away", vault.location)
    expect(read(client, "restore-points") == served, "the failure is not remembered")


def actions_have_a_task_or_a_result(scenario, client):
    scenario.step("an action returns a task, or else its result")
    for action, has_task in (("drain", True), ("undrain", False)):
        status, text = client.post(f"nodes/n3/{action}")
        reply = json.loads(text)
        expect(status == 202 and bool(reply["task"]) == has_task
               and reply["result"] == (None if has_task else "succeeded"), f"{action}: {text}")


if __name__ == "__main__":
    run(body, node_count=3, programs={"curl": "curl", "restic": "restic"})
