#!/usr/bin/python3
"""A snapshot with a hot-plugged vCPU can be reverted, and the VM returns to its declared disks."""
# ctest: full

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

SCSI = "<controller type='scsi' model='virtio-scsi'/>"


def body(scenario):
    cluster = scenario.cluster
    n1, shared = cluster.node("n1"), cluster.topology.shared_directory
    vda, vdb = (guests.disk_element(guests.make_image(os.path.join(shared, f"{target}.qcow2")),
                                    target, image_format="qcow2") for target in ("vda", "vdb"))
    vm = Definition(scenario, "vm1", via="n2")

    def declaration(sizes="", **hardware):
        return {"workers": ["n1"], "backup": "n2", "vms_per_node": 1,
                "migration": "{ transport: tcp }",
                "vm_capacity": {"n1": 4, "n2": 4}, "keys": {"vm1": f"disk_sizes: {{ {sizes} }}"},
                "hardware": {"vm1": {"disk_xml": vda + SCSI, "memory_mib": 128, **hardware}}}

    def has_grown():
        return int(vm.virsh("domblkinfo", "vda").split()[1]) == 64 << 20

    view.initialize_and_wait(cluster, {"vm1": "n1"}, **declaration(vcpus=1))
    scenario.step("a snapshot is taken with a hot-plugged vCPU")
    cluster.declare(**declaration(vcpus=2))
    expect(not vm.wait_changes(), f"{vm.report()}")
    in_guest(cluster, "vm1", "echo monday > /day")
    n1.run(["virsh", "snapshot-create-as", "vm1", "monday"], timeout=120.0)
    if [int(part) for part in n1.run(["virsh", "--version"]).stdout.split(".")] < [11, 2]:
        dump = ["virsh", "snapshot-dumpxml", "vm1", "monday"]
        wait_until(lambda: n1.run(dump, check=False).stdout.count("hotpluggable='no'") == 2, 30.0,
                   "the daemon has marked the vCPU")
    expect(vm.virsh("snapshot-current", "--name").strip() == "monday", "it is still current")
    in_guest(cluster, "vm1", "echo friday > /day")

    scenario.step("a disk grows, and another one is added")
    cluster.declare(**declaration("vda: 64MiB", vcpus=2, devices=vdb))
    expect(not vm.wait_changes() and has_grown(), f"{vm.report()}")

    scenario.step("the guest survives a revert that the daemon misses, and its disk grows again")
    n1.hold_service("clusterd")
    n1.run(["virsh", "snapshot-revert", "vm1", "monday"], timeout=120.0)
    expect(not has_grown(), "the revert has shrunk the disk")
    n1.release_service("clusterd")
    view.wait_online(cluster)
    view.wait_agents(cluster, {"vm1": "n1"})
    found = in_guest(cluster, "vm1", "cat /day; grep -c ^processor /proc/cpuinfo").split()
    expect(found == ["monday", "2"], f"the guest continues with both vCPUs: {found}")
    wait_until(has_grown, 60.0, "the disk has its declared size")

    scenario.step("the remedy of the alarm brings the other disk back")
    expect(set(vm.wait_changes()) == {"disk/vdb"} and not vm.drift(), f"{vm.report()}")
    write_file(os.path.join(shared, "vdb.xml"), vdb)
    vm.virsh("attach-device", os.path.join(shared, "vdb.xml"))
    wait_until(lambda: not vm.report()["pending"], 30.0, "the disk is no longer missing")
    expect(not vm.drift(), f"{vm.report()}")

    scenario.step("the reverted guest migrates")
    cluster.ctl("n1", "vm", "migrate", "vm1", "--to", "n2", timeout=180.0)
    view.wait_agents(cluster, {"vm1": "n2"})
    expect("vm_failed" not in view.kinds(cluster, "n2"), "the guest has never crashed")


if __name__ == "__main__":
    run(body, node_count=2, token_ms=5000, shared_files=True, programs={"bindfs": "bindfs"})
