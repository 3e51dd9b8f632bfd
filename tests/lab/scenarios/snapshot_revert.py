#!/usr/bin/python3
"""`virsh snapshot-revert` works on the node that runs the VM, and permits no other start."""
# ctest: full

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, network  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (initialize_and_wait, kinds, last_event, wait_agents,  # noqa: E402
                             wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

MAC = "52:54:00:00:27:02"


def revert(cluster, vm):
    """Changes a file in the guest's memory, and requires that the revert restores it."""
    in_guest(cluster, "vm1", "echo friday > /day")
    before = cluster.qemu_pids()
    vm.virsh("snapshot-revert", "monday")
    wait_agents(cluster, {"vm1": "n1"})
    expect(cluster.qemu_pids() != before, "libvirt has replaced QEMU")
    expect(in_guest(cluster, "vm1", "cat /day").strip() == "monday", "the guest is reverted")


def body(scenario):
    cluster = scenario.cluster
    n1 = cluster.node("n1")
    image = guests.make_image(os.path.join(cluster.topology.shared_directory, "vm1.qcow2"))
    with scenario.witness(data=False) as witness:
        disk = guests.disk_element(image, image_format="qcow2")
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1,
                            hardware={"vm1": {"disk_xml": disk}})
        vm = Definition(scenario, "vm1", via="n2")
        in_guest(cluster, "vm1", "echo monday > /day")
        vm.virsh("snapshot-create-as", "monday")
        mark = last_event(cluster, "n2")

        scenario.step("a revert also removes an interface that was attached after the snapshot")
        vm.change(f"interface/{MAC}", network.GUEST_BRIDGE, "attach-interface", "bridge",
                  network.GUEST_BRIDGE, "--mac", MAC, "--model", "virtio")
        revert(cluster, vm)
        vm.wait_drift({})

        scenario.step("a revert while the daemon is down")
        n1.hold_service("clusterd")
        revert(cluster, vm)
        n1.release_service("clusterd")
        wait_online(cluster)
        wait_vms(cluster, "n2", {"vm1": "n1"})
        events = kinds(cluster, "n2", mark)
        expect(not {"vm_failed", "vm_starting", "vm_stopped"} & set(events), f"{events}")

        scenario.step("a revert does not roll back an image that the VM has given up")
        former = guests.make_image(os.path.join(cluster.topology.shared_directory, "former.qcow2"))
        vm.virsh("attach-disk", former, "vdb", "--subdriver", "qcow2")
        n1.run(["virsh", "snapshot-create-as", "vm1", "tuesday"], timeout=120.0)
        vm.virsh("blockcopy", "vdb", former + ".new", "--transient-job", "--pivot", "--wait")
        n1.run(["qemu-io", "-c", "write -P 7 0 64k", former])
        reverted = n1.run(["virsh", "snapshot-revert", "vm1", "tuesday"], check=False)
        expect(reverted.returncode != 0, "the hook rejects the revert")
        n1.run(["qemu-io", "-c", "read -P 7 0 64k", former])
        wait_agents(cluster, {"vm1": "n1"})
        wait_until(lambda: vm.virsh("snapshot-list", "--name").split() == ["monday", "tuesday"],
                   60.0, "the restarted VM has its snapshots")

        scenario.step("a checkpoint that has lost one of two bitmaps is deleted with the other one")
        for name in ("broken", "intact"):
            vm.virsh("checkpoint-create-as", name)
        cluster.ctl("n2", "vm", "stop", "vm1", "--force")
        n1.run(["qemu-img", "bitmap", "--remove", image, "broken"])
        cluster.ctl("n2", "vm", "start", "vm1")
        wait_agents(cluster, {"vm1": "n1"})
        wait_until(lambda: vm.virsh("checkpoint-list", "--name").split() == ["intact"], 60.0,
                   "only the intact checkpoint remains")
        vm.virsh("checkpoint-create-as", "broken")

        scenario.step("the XML of the reverted domain cannot be started by hand")
        saved = os.path.join(cluster.topology.shared_directory, "reverted.xml")
        with open(saved, "w", encoding="utf-8") as file:
            file.write(vm.virsh("dumpxml"))
        cluster.ctl("n2", "vm", "stop", "vm1")
        for node in (n1, cluster.node("n2")):
            expect(node.run(["virsh", "create", saved], check=False).returncode != 0,
                   "the hook rejects the start")
            expect(not os.path.exists(node.disk("/var/lib/clusterd/devices")) or node is n1,
                   "a rejected start saves no devices")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
