#!/usr/bin/python3
# ctest: full timeout=900
"""`cluster update` passes dpkg's question about a configuration file, and stops at an empty host
whose QEMU it has broken. The reserve does not count on that host until it has run a guest again."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document, hosts, system  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import node_state, status, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 300.0
UPGRADE = "apt-get update && apt-get -y full-upgrade"
BIOS = "/usr/share/seabios/bios-256k.bin"
BREAK, REPAIR = f"mv {BIOS} /root/bios", f"mv /root/bios {BIOS}"
QEMU = "/usr/bin/qemu-system-x86_64"
SETTINGS = "/etc/lab-agent.conf"
ALARM = "alarm_node_starts_failing"


def body(scenario):
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare(migratable=True)
        tutorial.follow(until="Check the cluster")
        changed_configuration_file(scenario)
        broken_update(scenario)
        broken_target(scenario)
        fresh_validation(scenario)
    scenario.require_no_duplicates(witness)


def update(cluster, *words):
    return cluster.ctl_json("n1", "--yes", "cluster", "update", *words, timeout=DEADLINE)


def build_package(shared, version):
    """Writes a package with one configuration file to a directory of its own."""
    tree = f"{shared}/agent-tree{version}"
    system.write_file(f"{tree}{SETTINGS}", f"version = {version}\n")
    system.write_file(f"{tree}/DEBIAN/conffiles", f"{SETTINGS}\n")
    system.write_file(f"{tree}/DEBIAN/control", "".join(f"{key}: {value}\n" for key, value in {
        "Package": "lab-agent", "Version": version, "Architecture": "all",
        "Maintainer": "The lab <root@localhost>", "Description": "Has a conffile"}.items()))
    os.mkdir(f"{shared}/agent{version}")
    system.run(["dpkg-deb", "--build", tree, f"{shared}/agent{version}/lab-agent.deb"])
    system.run(["sh", "-c", 'cd "$0" && dpkg-scanpackages . >Packages', f"{shared}/agent{version}"])


def changed_configuration_file(scenario):
    scenario.step("the guide's command upgrades a package whose configuration file was edited")
    cluster = scenario.cluster
    guide = document.blocks("guide/maintenance.md", "Update the hosts")
    expect(any(UPGRADE in block.text for block in guide), "the guide has this command")
    for version in (1, 2):
        build_package(cluster.topology.shared_directory, version)
    for node in cluster.nodes.values():
        node.shell(f"""rm -f /etc/apt/sources.list.d/* /etc/dpkg/dpkg.cfg.d/*
            echo 'deb [trusted=yes] file:{hosts.SHARED}/agent2 ./' >/etc/apt/sources.list
            dpkg -i {hosts.SHARED}/agent1/lab-agent.deb""")
    cluster.node("n2").shell(f"echo 'mine = yes' >>{SETTINGS}")
    reply = update(cluster, "--run", UPGRADE)
    expect(reply.returncode == 0, f"the update completes: {reply}")
    expect(cluster.node("n2").shell(f"cat {SETTINGS} {SETTINGS}.dpkg-dist")
           == "version = 1\nmine = yes\nversion = 2\n", "n2 keeps its file beside the new one")
    expect(cluster.node("n3").shell(f"cat {SETTINGS}") == "version = 2\n", "n3 has the new file")
    expect(cluster.node("n3").shell("virsh list --all --name").split() == [], "no guest remains")


def broken_update(scenario):
    scenario.step("an update that removes the BIOS stops at the first host, which has no VM")
    cluster = scenario.cluster
    reply = update(cluster, "--run", f"[ $(hostname) != n2 ] || {BREAK}")
    phases = {node["name"]: node["phase"] for node in reply.final["nodes"]}
    expect(reply.rejected("update_test_failed", node="n2") and "bios" in str(reply.final)
           and phases == {"n2": "updated", "n3": "pending", "n1": "pending"},
           f"the update stops with QEMU's error: {reply}")
    expect(node_state(cluster, "n1", "n2") == "maintenance", "n2 stays drained")
    expect(has(status(cluster, "n1"), ALARM, node="n2"), "n2 has an alarm")
    expect(update(cluster, "--resume").rejected("update_test_failed"), "--resume tests it again")
    doctor = cluster.ctl_json("n2", "doctor", timeout=DEADLINE)
    expect(has(doctor.final, "test_guest_failed"), f"doctor finds it too: {doctor}")

    scenario.step("after the repair, the update continues")
    cluster.node("n2").shell(REPAIR)
    reply = update(cluster, "--resume")
    expect(reply.returncode == 0, f"the update completes: {reply}")
    expect(not has(status(cluster, "n1"), ALARM), "the alarm has ended")


def broken_target(scenario):
    scenario.step("the reserve falls when no other host can receive the VM")
    cluster = scenario.cluster

    def reserve_holds():
        return status(cluster, "n1")["cluster"]["reserve"]["ok"]

    wait_vms(cluster, "n1", {VM: "n1"}, DEADLINE)
    wait_until(reserve_holds, 60.0, "the reserve holds")
    for name in ("n2", "n3"):
        cluster.node(name).shell(BREAK)
    for name in ("n2", "n3", "n2", "n3"):
        wait_until(lambda target=name: cluster.ctl_json(
            "n1", "vm", "migrate", VM, "--to", target, timeout=DEADLINE
        ).has("reply_migration_failed"), 60.0, f"a migration to {name} fails", 1.0)
    expect(not reserve_holds(), "the reserve is insufficient")

    scenario.step("a test guest on the repaired hosts restores it")
    for name in ("n2", "n3"):
        cluster.node(name).shell(f"{REPAIR}; clusterctl node test")
    wait_until(reserve_holds, 60.0, "the reserve holds")


def fresh_validation(scenario):
    scenario.step("doctor has another host validate the XML again")
    cluster = scenario.cluster
    cluster.node("n3").shell(f"mv {QEMU} /root/qemu; cp /usr/bin/false {QEMU}")
    doctor = cluster.ctl_json("n1", "doctor", timeout=DEADLINE)
    expect(has(doctor.final, "doctor_node_not_ready", node="n3")
           and has(doctor.final, "test_guest_passed"), f"only n3 is not ready: {doctor}")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", token_ms=5000,
        programs={**HOST_PROGRAMS, "dpkg-scanpackages": "dpkg-dev"})
