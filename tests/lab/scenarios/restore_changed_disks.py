#!/usr/bin/python3
# ctest: full
"""A restore gives a guest the disks and the content of its point after disks were swapped, removed
and ejected, and whatever the destination held. The guest has no operating system."""

import os
import sys
import uuid
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, system, view  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
VM = "web"
DEADLINE = 60.0
DOMAIN = """<domain type='qemu'><name>web</name><uuid>{uuid}</uuid><memory unit='MiB'>32</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>{disks}
<controller type='scsi' model='virtio-scsi'/><controller type='usb' model='none'/>
<memballoon model='none'/></devices></domain>"""


def read(path):
    with open(path, "rb") as file:
        return file.read()


class Lab:
    def __init__(self, scenario):
        self.step, self.cluster = scenario.step, scenario.cluster
        self.node = self.cluster.node("n1")
        self.vault = backups.Repository(self.cluster)
        self.vault.create()
        self.cluster.initialize(workers=[], vm_capacity={"n1": 8},
                                sections=backups.section([self.vault]))
        view.wait_online(self.cluster)

    def image(self, name, content):
        path = os.path.join(self.cluster.topology.shared_directory, name)
        with open(path, "wb") as file:
            file.write(content)
        return path

    def declare(self, disk_sizes="{}", **disks):
        """IDE disks, which are named hd*, change only with a restart."""
        elements = "".join(
            f"<disk type='{kind}'><driver name='qemu' type='raw' cache='none'/>"
            f"<source {'dev' if kind == 'block' else 'file'}='{path}'/>"
            f"<target dev='{target}' bus='{'ide' if target[0] == 'h' else 'scsi'}'/></disk>"
            for target, path in disks.items()
            for kind in ["block" if path.startswith("/dev/loop") else "file"])
        stem = os.path.join(self.cluster.topology.directory, "declarations", VM)
        system.write_file(f"{stem}.xml",
                          DOMAIN.format(uuid=uuid.uuid5(guests.NAMESPACE, VM), disks=elements))
        policy = self.vault.policy(quiesce="never", keep={"last": 1})
        system.write_file(f"{stem}.yaml", f"vms:\n  {VM}:\n    domain: {VM}.xml\n    {policy}\n"
                          f"    disk_sizes: {disk_sizes}\n")
        self.cluster.ctl("n1", "apply", "-f", f"{stem}.yaml")

    def seen(self, vm=VM):
        """Waits until the guest runs, and returns the content of its disks by target."""
        wait_until(lambda: view.vms(self.cluster, "n1")[vm]["state"] == "running", DEADLINE,
                   f"{vm} runs")
        domain = ElementTree.fromstring(self.node.run(["virsh", "dumpxml", vm]).stdout)
        return {disk.find("target").get("dev"): read(source.get("file") or source.get("dev"))
                for disk in domain.iter("disk") for source in disk.findall("source")}

    def restore(self, *words):
        return backups.command(self.cluster, "n1", "restore", VM, *words)


def body(scenario):
    lab = Lab(scenario)
    saved = {"hda": bytes(MIB) + os.urandom(MIB + 512), "hdb": os.urandom(MIB),
             "sdc": os.urandom(MIB)}
    odd, second, third = (lab.image(f"{target}.raw", data) for target, data in saved.items())
    lab.declare(hda=odd, hdb=second, sdc=third)
    lab.seen()

    lab.step("a copy has a disk whose removal was pending, and starts from one of an odd size")
    lab.declare(hda=odd, sdc=third)
    first = lab.vault.back_up(VM)
    expect([(disk["target"], disk["size"]) for disk in first["disks"]] ==
           [(target, len(data)) for target, data in saved.items()], f"it lists its disks: {first}")
    expect(lab.restore("--overwrite").rejected("ctl_restore_disk_missing", target="hdb"),
           "a restore in place names the disk")
    backups.require(lab.cluster, "n1", "restore", VM, "--as", "copy")
    lab.cluster.ctl("n1", "vm", "start", "copy")
    expect(lab.seen("copy") == saved, "the copy has the disks of the point")

    lab.step("swapped disks are restored to their images, and an added one must be confirmed")
    later = os.urandom(MIB)
    added = lab.image("added.raw", later)
    lab.declare(hda=second, hdb=odd, sdc=third, hdd=added)
    for option in ("--overwrite", "--yes"):
        reply = lab.restore(option)
        expect(reply.rejected("ctl_restore_keep_unconfirmed", target="hdd"), f"{reply}")
    reply = lab.restore("--overwrite", "--keep", "hdd")
    expect(reply.returncode == 0 and reply.has("ctl_restore_disk_retargeted"), f"{reply}")
    expect(lab.seen() == {**saved, "hda": saved["hdb"], "hdb": saved["hda"], "hdd": later},
           "each image has its own content")

    lab.step("a larger device that has taken a target is overwritten as a whole, if it is named")
    device = guests.attach_loop(lab.image("device", os.urandom(3 * MIB)))
    lab.declare(hda=odd, hdb=device, sdc=third)
    expect(lab.restore("--overwrite").rejected("ctl_restore_other_disk", target="hdb"),
           "the device is another disk")
    reply = lab.restore("--dry-run", "--disk", f"hdb={device}")
    expect(reply.has("ctl_restore_device_size"), f"{reply}")
    reply = lab.restore("--disk", f"hdb={device}")
    expect(reply.returncode != 0 and reply.has("ctl_restore_device_size"), f"{reply}")
    reply = lab.restore("--overwrite", "--disk", f"hdb={device}")
    expect(reply.returncode == 0 and reply.has("restore_disk_larger"), f"{reply}")
    expect(lab.seen() == {**saved, "hdb": saved["hdb"] + bytes(2 * MIB)}, "no former data is left")

    lab.step("a point without an ejected disk is reported, displaces nothing, and is no default")
    lab.node.run(["virsh", "detach-disk", VM, "sdc"])
    wait_until(lambda: "sdc" not in lab.seen(), DEADLINE, "the disk is gone")
    lab.vault.back_up(VM)
    newest = lab.vault.back_up(VM)
    expect(has(view.status(lab.cluster, "n1")["alarms"], "alarm_backup_incomplete", vm=VM),
           "an alarm is raised")
    backups.require(lab.cluster, "n1", "prune", lab.vault.name)
    points = [(point["id"], point["complete"]) for point in lab.vault.points(VM)]
    expect(points == [(first["id"], True), (newest["id"], False)], f"{points} remain")
    expect(lab.restore("--overwrite").rejected("ctl_restore_point_incomplete"),
           "the point must be named")

    lab.step("a restore names a disk that will grow beyond its size at the point")
    lab.declare(hda=odd, hdb=device, sdc=third, disk_sizes="{ hda: 4MiB, sdc: 1MiB }")
    reply = lab.restore(first["id"], "--dry-run", "--disk", f"hdb={device}")
    expect(reply.has("ctl_restore_disk_grows", target="hda")
           and not reply.has("ctl_restore_disk_grows", target="sdc"), f"{reply}")


if __name__ == "__main__":
    run(body, node_count=1, token_ms=5000, programs={"restic": "restic"})
