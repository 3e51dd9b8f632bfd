#!/usr/bin/python3
# ctest: full timeout=1200
"""A VM keeps its data in a cluster whose nodes run three versions of libvirt and QEMU.

This is the state of a cluster during an upgrade of its hosts. The VM migrates to each newer version
without a restart, and is backed up there, also after a snapshot. It then fails over to the oldest
version, which restores a point that the newest one has stored.

Generated VMs take the same path, each time by a drain. A migration that libvirt would refuse is
predicted by `doctor` and `--dry-run`, and is not attempted.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, generated_vms, guests, platforms, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.migrations import DEADLINE, wait_running  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

GENERATED = {"plain": {"vcpus": 2}, "model": {"cpu": "host-model"},
             "windows": {"os": "windows", "vcpus": 2, "cores_per_socket": 1}}
# Only the backports accept a guest of Debian 12 that has several cores in a socket.
WITH_CORES = {"version1": {"hardware_version": 1}, "desktop": {"os": "windows", "vcpus": 3}}
# It has a feature that QEMU 10 has dropped.
STRANDED = {"pcommit": {"cpu": "host-model", "cpu_features": ["-mpx"]}}


def generate(cluster, vms, image):
    """Declares {name: its further keys} without XML, and waits until the VMs run on n1."""
    folder = f"{cluster.topology.shared_directory}/vms"
    os.makedirs(folder, exist_ok=True)
    common = {"memory": generated_vms.MEMORY, "placement": {"prefer": ["n1", "n2", "n3"]},
              "disks": {"vda": {"image": image}}}
    generated_vms.require_applied(cluster, storage={"shared": {"directory": folder}},
                                  vms={name: common | keys for name, keys in vms.items()})
    view.wait_vms(cluster, "n1", dict.fromkeys(vms, "n1"), DEADLINE)


def predict_drain(cluster, node):
    return cluster.ctl_json(node, "node", "drain", node, "--dry-run", timeout=DEADLINE).final


def drain(cluster, source, target, vms):
    """Requires that a drain migrates the VMs to `target` at the first attempt, as predicted."""
    forecast = predict_drain(cluster, source)
    expect({one["vm"]: one["to"] for one in forecast["migrations"]} == dict.fromkeys(vms, target),
           f"the forecast moves {list(vms)} to {target}: {forecast}")
    # Two drained nodes would cost the quorum if they were powered off.
    reply = cluster.ctl_json(source, "node", "drain", source, "--force", timeout=2 * DEADLINE)
    failures = find(view.events(cluster, source), "migration_failed")
    expect(reply.returncode == 0 and not failures, f"the drain succeeds: {failures or reply}")
    view.wait_vms(cluster, source, dict.fromkeys(vms, target))


def migrate_generated(scenario, source, target):
    cluster = scenario.cluster
    scenario.step(f"the generated VMs migrate to {platforms.versions(cluster.node(target))}")
    for name in GENERATED:
        in_guest(cluster, name, f"echo {target} > /run/marker")
    drain(cluster, source, target, GENERATED)
    view.wait_agents(cluster, dict.fromkeys(GENERATED, target))
    for name in GENERATED:
        expect(in_guest(cluster, name, "cat /run/marker").strip() == target, f"{name} has rebooted")


def stop(cluster, vms):
    for name in vms:
        cluster.ctl("n1", "vm", "stop", name, "--force")


def refusals_are_predicted(scenario):
    cluster = scenario.cluster
    scenario.step("a drain uses only the versions that accept a guest, and reports the other VMs")
    image = f"{cluster.topology.directory}/sector.raw"
    generated_vms.write_sector_image(image)
    generate(cluster, WITH_CORES | STRANDED, image)
    causes = dict.fromkeys(WITH_CORES, "excluded_core_flag_added")
    for name, cause in (causes | {"pcommit": "excluded_running_cpu_features"}).items():
        reply = cluster.ctl_json("n1", "vm", "migrate", name, "--to", "n2", timeout=DEADLINE)
        expect(has(reply.final, cause), f"the migration of {name} is rejected: {reply}")
    checks = [check for _, _, check in view.doctor(cluster, "n1")[1]]
    expect(has(checks, "doctor_migration_vm_stays", vm="pcommit"), f"doctor warns: {checks}")
    forecast = predict_drain(cluster, "n1")
    expect([one["vm"] for one in forecast["staying"]] == ["pcommit"], f"it stays: {forecast}")
    stop(cluster, STRANDED)
    drain(cluster, "n1", "n3", WITH_CORES)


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
            vm_capacity=dict.fromkeys(cluster.nodes, 16), migration="{ transport: tcp }",
            keys={"vm1": vault.policy()}, hardware={"vm1": {"disk_xml": disk}})
        back_up(cluster, vault, records)
        generate(cluster, GENERATED, generated_vms.busybox_disk())
        view.wait_agents(cluster, dict.fromkeys(GENERATED, "n1"), 2 * DEADLINE, 1.0)

        migrate(scenario, records, "n2")
        migrate_generated(scenario, "n1", "n2")
        back_up(cluster, vault, records)

        scenario.step("the migrated VM is backed up after a snapshot, and after its commit")
        vm = Definition(scenario, "vm1", via="n1")
        vm.snapshot("overlay")
        back_up(cluster, vault, records)
        vm.virsh("blockcommit", "vda", "--active", "--pivot", "--wait")
        vm.wait_drift({})
        back_up(cluster, vault, records)

        migrate(scenario, records, "n3")
        migrate_generated(scenario, "n2", "n3")
        for node in ("n1", "n2"):
            cluster.ctl("n1", "node", "undrain", node)
        scenario.step("the guest with host-model returns to the version on which it was started")
        cluster.ctl("n1", "vm", "migrate", "model", "--to", "n1", timeout=DEADLINE)
        stop(cluster, GENERATED)
        refusals_are_predicted(scenario)
        stop(cluster, WITH_CORES)
        cluster.ctl("n1", "node", "undrain", "n1")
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
    run(body, node_count=3, platform="+".join(platforms.RELEASES), shared_files=True,
        programs={"restic": "restic", **generated_vms.PROGRAMS})
