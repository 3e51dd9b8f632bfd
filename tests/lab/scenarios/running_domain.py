#!/usr/bin/python3
# capability: Live changes
"""virsh changes a running VM, and the VM keeps those changes and its data after a power cut.

The guest writes to a disk-only snapshot and to an attached disk. The test also measures how soon a
change is in the log, and covers the drift report, the export and a rejected `apply`.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, network  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import initialize_and_wait, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MAC = "52:54:00:00:27:01"


def body(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    with scenario.witness() as witness:
        records = witness.records
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1)
        vm = Definition(scenario, "vm1", via="n3")
        records.wait_write("vm1")
        expect(vm.report() == {"drift": [], "pending": [], "start_blocked_by": None},
               f"a new VM has no drift: {vm.report()}")

        scenario.step("take a snapshot, and attach a disk and an interface")
        overlay = vm.snapshot("overlay")
        data = guests.make_image(os.path.join(shared, "data.qcow2"))
        vm.change("disk/vdb", data, "attach-disk", data, "vdb", "--subdriver", "qcow2")
        vm.change(f"interface/{MAC}", network.GUEST_BRIDGE, "attach-interface", "bridge",
                  network.GUEST_BRIDGE, "--mac", MAC, "--model", "virtio")
        records.wait_write("vm1", disk="vda")
        records.wait_write("vm1", disk="vdb")
        wait_until(lambda: len(vm.report()["drift"]) == 3, 30.0, "three devices have drifted")
        difference = cluster.ctl_json("n3", "vm", "diff", "vm1").final["diff"].splitlines()
        expect(any(line.startswith("+") and overlay in line for line in difference),
               f"the diff adds the overlay: {difference}")

        scenario.step("apply the unchanged files, and cut the power of n1")
        original = vm.declared()
        reply = vm.apply(original)
        expect(reply.returncode == 0 and reply.has("config_outdated_disk_ignored"), f"{reply}")
        cut = records.now()
        cluster.node("n1").power_cut()
        wait_vms(cluster, "n3", {"vm1": "n2"})
        records.wait_new_boot("vm1", after=cut)
        scenario.step(f"{records.verify('vm1')} acknowledged records are intact")
        expect(MAC in vm.virsh("domiflist"), "the attached interface is present")

        scenario.step("declare the exported XML, and try to return to the old one")
        reply = vm.apply(cluster.ctl_json("n3", "vm", "export", "vm1").final["xml"])
        expect(reply.returncode == 0, f"the export can be applied: {reply}")
        vm.wait_drift({})
        reply = vm.apply(original)
        expect(reply.rejected("disk_outdated", successor=overlay), f"{reply}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
