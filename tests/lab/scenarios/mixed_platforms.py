#!/usr/bin/python3
# ctest: full
"""A VM keeps its data in a cluster whose nodes run three versions of libvirt and QEMU.

This is the state of a cluster during an upgrade of its hosts. The VM migrates to each newer version
without a restart, and is backed up there, also after a snapshot. It then fails over to the oldest
version, which restores a point that the newest one has stored.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, platforms, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.migrations import DEADLINE, wait_running  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402


def back_up(cluster, vault, records, *words):
    """Writes new data, and requires that a new restore point has it. Returns the data."""
    records.wait_write("vm1")
    payload = backups.write_payload(cluster, "vm1", 64)
    acks = records.acks("vm1")
    disks = vault.read_disks(vault.back_up("vm1", *words))
    backups.require_records(disks, acks)
    expect(backups.payload_of(disks["vda"], len(payload)) == payload, "the payload differs")
    return payload


def migrate(scenario, records, target):
    cluster = scenario.cluster
    scenario.step(f"vm1 migrates to {platforms.versions(cluster.node(target))}")
    in_guest(cluster, "vm1", f"echo {target} > /run/marker")
    cluster.ctl("n1", "vm", "migrate", "vm1", "--to", target, timeout=DEADLINE)
    expect(wait_running(scenario, cluster, "vm1", "n1") == target, f"vm1 runs on {target}")
    expect(in_guest(cluster, "vm1", "cat /run/marker").strip() == target, "the guest has restarted")
    records.verify("vm1")
    expect(not view.vms(cluster, "n1")["vm1"]["definition"]["drift"], "a device has changed")


def body(scenario):
    cluster = scenario.cluster
    versions = {platforms.versions(node) for node in cluster.nodes.values()}
    expect(len(versions) == len(cluster.nodes), f"the nodes must differ: {versions}")
    vault = backups.Repository(cluster)
    disk = guests.qcow2_device(cluster.topology)
    with scenario.witness(data=False) as witness, Records.of(cluster) as records:
        backups.initialize(
            cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
            vm_capacity=dict.fromkeys(cluster.nodes, 1), migration="{ transport: tcp }",
            keys={"vm1": vault.policy()}, hardware={"vm1": {"disk_xml": disk}})
        back_up(cluster, vault, records)

        migrate(scenario, records, "n2")
        back_up(cluster, vault, records)

        scenario.step("the migrated VM is backed up after a snapshot, and after its commit")
        vm = Definition(scenario, "vm1", via="n1")
        vm.snapshot("overlay")
        back_up(cluster, vault, records)
        vm.virsh("blockcommit", "vda", "--active", "--pivot", "--wait")
        vm.wait_drift({})
        back_up(cluster, vault, records)

        migrate(scenario, records, "n3")
        payload = back_up(cluster, vault, records, "--name", "newest")

        scenario.step("n3 loses power, and vm1 continues with the oldest version")
        cut = records.now()
        cluster.node("n3").power_cut()
        records.wait_new_boot("vm1", after=cut)
        expect(wait_running(scenario, cluster, "vm1", "n1") == "n1", "vm1 runs on n1")
        records.verify("vm1")

        scenario.step("n1 restores the point that n3 has stored")
        backups.write_payload(cluster, "vm1", 64)
        begin = records.now()
        backups.require(cluster, "n1", "restore", "vm1", "newest", "--overwrite")
        records.wait_new_boot("vm1", after=begin)
        found = in_guest(cluster, "vm1", "dd if=/dev/vda bs=65536 skip=16 count=1 | xxd -p")
        expect(bytes.fromhex(found) == payload, "the guest does not have the point's payload")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, platform="+".join(platforms.RELEASES), programs={"restic": "restic"})
