#!/usr/bin/python3
"""Declared changes reach a running guest, and survive a backup, a migration and a failover."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, network, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

DRIVE = "<disk type='file' device='cdrom'>{}<target dev='hdc'/></disk>"
INTERFACE = (f"<interface type='bridge'><source bridge='{network.GUEST_BRIDGE}'/>"
             "<mac address='52:54:00:aa:49:02'/><model type='virtio'/></interface>")
# Prints the online vCPUs, the memory in 128 MiB, the interfaces, and the size of each disk in MiB.
HARDWARE = ("grep -c ^processor /proc/cpuinfo;"
            " awk '/MemTotal/ {print int($2 / 131072) + 1}' /proc/meminfo;"
            " ls /sys/class/net | grep -c eth; cat /sys/block/vd*/size | awk '{print $1 / 2048}'")


class LiveChanges:
    def __init__(self, scenario):
        self.cluster = scenario.cluster
        self.vault = backups.Repository(self.cluster)
        self.vm = Definition(scenario, "vm1", via="n1")
        self.hardware = {"vcpus": 1, "memory_mib": 128, "devices": DRIVE.format("")}

    def declaration(self, sizes=""):
        keys = (self.vault.policy(), "shutdown_timeout: 1s", f"disk_sizes: {{ {sizes} }}")
        return {"workers": ["n1"], "backup": "n2", "vms_per_node": 1,
                "vm_capacity": {"n1": 6, "n2": 4}, "migration": "{ transport: tcp }",
                "hardware": {"vm1": self.hardware}, "keys": {"vm1": "\n    ".join(keys)}}

    def change(self, sizes="", waiting=(), **hardware):
        """Declares the changes, of which exactly `waiting` must need a restart. Returns why."""
        self.hardware.update(hardware)
        self.cluster.declare(sections=backups.section([self.vault]), **self.declaration(sizes))
        reasons = self.vm.wait_changes()
        expect(set(reasons) == set(waiting) and not self.vm.drift(), f"{self.vm.report()}")
        return reasons

    def wait_guest(self, vcpus, memory_mib, interfaces, disks):
        expected = [str(number) for number in (vcpus, memory_mib // 128, interfaces, *disks)]
        try:
            wait_until(lambda: in_guest(self.cluster, "vm1", HARDWARE).split() == expected, 60.0,
                       f"the guest has {expected}", 0.3)
        except WaitTimeout:
            print(in_guest(self.cluster, "vm1", f"{HARDWARE}; dmesg | tail -20"), self.vm.report())
            raise


def body(scenario):
    test = LiveChanges(scenario)
    cluster, vm = test.cluster, test.vm
    medium = guests.make_image(os.path.join(cluster.topology.shared_directory, "cd.iso"), "raw")
    disk = guests.qcow2_device(cluster.topology).replace("'vda'", "'vdb'")
    drive = DRIVE.format(f"<source file='{medium}'/>")
    with scenario.witness(data=False) as witness:
        backups.initialize(cluster, {"vm1": "n1"}, [test.vault], **test.declaration())
        witness.records.wait_write("vm1")
        run_id = vm.virsh("domid")

        scenario.step("apply warns about a new disk until its image exists")
        image = os.path.join(cluster.topology.shared_directory, "late.img")
        xml = vm.declared().replace("</devices>", guests.disk_element(image, "vdc") + "</devices>")
        reply = vm.apply(xml, "--dry-run")
        expect(reply.has("plan_no_node_provides") and reply.has("need_missing", name=image)
               and not reply.has("change_is_live"), f"the image is missing: {reply}")
        print(reply.stderr)
        guests.make_image(image, "raw")
        reply = vm.apply(xml, "--dry-run")
        expect(reply.has("change_is_live") and not reply.has("need_missing"), f"{reply}")

        scenario.step("memory, a vCPU, a disk, an interface and a medium are added")
        test.change(vcpus=2, memory_mib=256, devices=drive + disk + INTERFACE)
        test.wait_guest(vcpus=2, memory_mib=256, interfaces=2, disks=[4, 4])
        expect(medium in vm.virsh("domblklist"), "the drive has the medium")
        reply = vm.apply(vm.declared().replace("memory='256'", "memory='640'"))
        expect(has(reply.final, "admission_denied"), f"n2 could not recover it: {reply}")

        scenario.step("a disk grows between two backups, and never shrinks")
        test.vault.back_up("vm1")
        test.change("vdb: 8MiB")
        test.change("vda: 2MiB, vdb: 8MiB")
        test.wait_guest(vcpus=2, memory_mib=256, interfaces=2, disks=[4, 8])
        data = backups.write_payload(cluster, "vm1", 64, disk="vdb", offset_mib=6)
        content = test.vault.read_disks(test.vault.back_up("vm1"))["vdb"]
        expect(backups.payload_of(content, len(data), 6) == data, "the backup has the new part")
        expect(vm.virsh("domid") == run_id, "the VM has not been restarted")

        scenario.step("after a migration, devices are removed, and other changes wait")
        cluster.ctl("n1", "vm", "migrate", "vm1", "--to", "n2", timeout=180.0)
        reasons = test.change("vda: 64MiB", waiting=("domain", "size/vda"), arguments="changed",
                              devices=DRIVE.format("") + disk)
        expect(has(reasons["size/vda"], "live_failed"), f"a block device cannot grow: {reasons}")
        test.wait_guest(vcpus=2, memory_mib=256, interfaces=1, disks=[4, 8])
        expect(medium not in vm.virsh("domblklist"), "the drive is empty")
        print(cluster.ctl_result("n1", "status").stdout)
        test.change("vdb: 6MiB", waiting=("domain",))

        scenario.step("a failover keeps the changes, and makes the one that waits")
        cut = witness.records.now()
        cluster.node("n2").power_cut()
        witness.records.wait_new_boot("vm1", after=cut, disk="vdb")
        expect(not vm.wait_changes() and not vm.drift(), f"{vm.report()}")
        test.wait_guest(vcpus=2, memory_mib=256, interfaces=1, disks=[4, 8])

        scenario.step("a size that is declared for the stopped VM takes effect at its start")
        cluster.node("n2").boot()
        cluster.ctl("n1", "vm", "stop", "vm1")
        view.wait_online(cluster)
        test.change("vdb: 12MiB", vcpus=1)
        stopped = witness.records.now()
        cluster.ctl("n1", "vm", "start", "vm1")
        witness.records.wait_new_boot("vm1", after=stopped, disk="vdb")
        test.wait_guest(vcpus=1, memory_mib=256, interfaces=1, disks=[4, 12])
        witness.records.verify("vm1")

        scenario.step("the disk and added memory are removed")
        # Otherwise the guest's kernel may keep its own data in the new memory.
        in_guest(cluster, "vm1",
                 "echo online_movable > /sys/devices/system/memory/auto_online_blocks")
        test.change(vcpus=2, memory_mib=384)
        test.change(memory_mib=256, devices=DRIVE.format(""))
        test.wait_guest(vcpus=2, memory_mib=256, interfaces=1, disks=[4])
        expect(view.vms(cluster, "n1")["vm1"]["memory"] == 256 << 20, "the capacity is released")
        expect("vm_failed" not in view.kinds(cluster, "n1"), "the guest has never crashed")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic"})
