#!/usr/bin/python3
"""A disk that the guest ejects returns with the next start. A renamed image and a block copy keep
its id, and another image does not."""
# ctest: full

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

EJECT = """device=$(basename $(dirname $(readlink -f /sys/block/vdb/device)))
for slot in /sys/bus/pci/slots/*; do
  if [ $(cat $slot/address) = ${device%.*} ]; then echo 0 > $slot/power; fi
done"""


def body(scenario):
    cluster = scenario.cluster
    vault, vm = backups.Repository(cluster), Definition(scenario, "vm1", via="n1")
    image = guests.make_image(os.path.join(cluster.topology.shared_directory, "data.qcow2"))
    backups.initialize(
        cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
        keys={"vm1": vault.policy(quiesce="never")},
        hardware={"vm1": {"devices": guests.disk_element(image, "vdb", image_format="qcow2")}})

    def is_missing():
        alarms = view.status(cluster, "n1")["alarms"]
        return any(alarm["code"] == "alarm_vm_device_missing" for alarm in alarms)

    def backed_up_id():
        return next(disk["id"] for disk in vault.back_up("vm1")["disks"] if disk["target"] == "vdb")

    def declare_source(old, new):
        cluster.ctl("n1", "vm", "stop", "vm1", "--force")
        reply = vm.apply(vm.declared().replace(old, new), "--allow-removal", "vms.vm1.disk/vdb")
        expect(reply.returncode == 0, f"the new path is declared: {reply}")
        cluster.ctl("n1", "vm", "start", "vm1")
        view.wait_agents(cluster, {"vm1": "n1"})

    original = backed_up_id()

    scenario.step("the guest ejects its data disk")
    in_guest(cluster, "vm1", "until [ -b /dev/vdb ]; do sleep 0.2; done; " + EJECT)
    wait_until(is_missing, 30.0, "an alarm reports the disk")
    expect("vdb" not in vm.virsh("domblklist") and not vm.drift(), f"{vm.report()}")

    scenario.step("the next start has the disk, whose image was renamed")
    os.rename(image, image + ".moved")
    declare_source(image, image + ".moved")
    expect("vdb" in vm.virsh("domblklist") and not is_missing(), f"{vm.report()}")
    expect(backed_up_id() == original, "the disk has kept its id")

    scenario.step("a new image under the same target is another disk")
    os.remove(image + ".moved")
    declare_source(image + ".moved", guests.make_image(image + ".new"))
    second = backed_up_id()
    expect(second != original, "the disk has another id")

    scenario.step("a block copy is the same disk")
    vm.change("disk/vdb", image + ".copy", "blockcopy", "vdb", image + ".copy", "--transient-job",
              "--pivot", "--wait")
    expect(backed_up_id() == second, "the copy has the id")

    scenario.step("an image that replaces the disk between two observations is another one")
    other = guests.make_image(image + ".other")
    in_guest(cluster, "vm1", "until [ -b /dev/vdb ]; do sleep 0.2; done")
    cluster.node("n1").run(
        ["virsh", f"detach-disk vm1 vdb; attach-disk vm1 {other} vdb --subdriver qcow2"])
    vm.wait_drift({"disk/vdb": other})
    disks = [disk for disk in vault.back_up("vm1")["disks"] if disk["target"] == "vdb"]
    expect(sorted((disk["state"], disk["id"] == second) for disk in disks)
           == [("missing", True), ("stored", False)], f"the declared disk is missing: {disks}")


if __name__ == "__main__":
    run(body, node_count=1, programs={"restic": "restic"})
