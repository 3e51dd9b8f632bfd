#!/usr/bin/python3
# ctest: full timeout=3000
"""Hosts keep out of a multipath LUN with a guest's thin pool, and mirror no two sector sizes.

The cases build on each other. They share one lab, because booting it takes most of the time.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bios_guest, data_disk, drbd, mirrors, notices, san  # noqa: E402
from clusterlab.lean_lab import DEADLINE, IMAGE, VM  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

NVME = "/dev/nvme0n1"
RULES = "/etc/udev/rules.d/63-clusterd-guests.rules"
SAN = {"san": {"luns": {"db": san.DEVICE}}}
LOCAL = {"local": {"mirrors": {"nodes": ["n1", "n2"]}}}


def generated_vm(**disk):
    return {VM: {"memory": "64MiB", "shutdown_timeout": "1s", "disks": {"vda": disk},
                 "placement": {"prefer": ["n1"]}}}


def try_apply(lab, **sections):
    """Returns the Reply of `apply`, and prints it if it has failed."""
    path = lab.share("tried.yaml", json.dumps(sections))
    reply = lab.cluster.ctl_json("n1", "apply", "--yes", "--timeout", "300", "-f", path,
                                 timeout=DEADLINE)
    if reply.returncode:
        lab.scenario.step(f"    {json.dumps(reply.final)[:600]}")
    return reply


def delete_vm(lab):
    lab.ctl("vm", "stop", VM, "--timeout", "300")
    lab.ctl("delete", "vm", VM, "--yes")


def used_lun(lab):
    """A host activates the content of an undeclared LUN, so its declaration is rejected."""
    n1, lun = lab.cluster.node("n1"), san.Lun(lab)
    lun.log_in(n1)
    lab.wait(lambda: lun.activated(n1) == {"lvm", "raid1"}, "n1 activates the pool and the array")
    reply = try_apply(lab, storage=SAN)
    n1.shell(san.RELEASE)
    expect(reply.rejected("plan_host_uses_disk", node="n1"), "the LUN is rejected")


def first_login(lab):
    """A host activates nothing in a LUN that was declared before its first login."""
    n2, lun = lab.cluster.node("n2"), san.Lun(lab)
    lab.apply(storage=SAN)
    lab.wait(lambda: n2.run(["test", "-e", RULES], check=False).returncode == 0, "n2 has rules")
    lun.log_in(n2)
    expect(not lun.activated(n2), "n2 has activated nothing")


def partitioned_lun(lab):
    """A VM is declared on the LUN although kpartx holds it."""
    reply = try_apply(lab, vms=generated_vm(storage="san", volume="db"))
    expect(reply.returncode == 0, "the VM is accepted")
    lab.wait_write()
    expect(lab.home.name == "n1", "the VM runs on the host that serves the LUN")


def idle_host_reboots(lab):
    """The idle host reboots, and activates its own volume group, but not that of the guest."""
    n2, lun = lab.cluster.node("n2"), san.Lun(lab)
    n2.shell(f"lvcreate --yes -L 4M -n own {drbd.GROUP}; sync")
    n2.power_cut()
    lab.wait_dead(n2)
    n2.boot()
    n2.wait_booted()
    lun.wait_mapped(n2)
    n2.shell("udevadm trigger --action=add --subsystem-match=block")  # the lab omits this at boot
    lab.wait(lambda: n2.run(["test", "-e", f"/dev/{drbd.GROUP}/own"], check=False).returncode == 0,
             "n2 activates its own volume")
    found = lun.activated(n2)
    expect(not found, f"n2 has activated nothing of the guest: {found}")
    n2.shell(f"lvremove --yes {drbd.GROUP}/own")


def bare_paths(lab):
    """Without multipathd, the host activates nothing on the paths either."""
    n2, lun = lab.cluster.node("n2"), san.Lun(lab)
    n2.shell("systemctl stop multipathd.socket multipathd.service; multipath -F; multipath -W;"
             " systemctl mask --runtime multipathd.socket multipathd.service;"
             " iscsiadm -m node --logoutall=all")
    lun.log_in(n2)
    stack = lun.stack(n2)
    expect(set(stack) == {"disk", "part"}, f"n2 has only the paths and their partitions: {stack}")
    n2.shell("iscsiadm -m node --logoutall=all;"
             " systemctl unmask --runtime multipathd.socket multipathd.service;"
             f" multipath -a {san.WWID}; systemctl start multipathd.service")
    lun.log_in(n2)


def manual_activation(lab):
    """An activation by hand raises an alarm, and the VM can still move to that host."""
    n2 = lab.cluster.node("n2")
    n2.shell(f"vgchange -ay {san.GROUP}")
    lab.wait_alarm("alarm_host_uses_disk", node="n2", device=san.DEVICE)
    lab.wait(lambda: "n2" in lab.vm_status()["readiness"]["ready"], "n2 has the LUN again")
    lab.ctl("vm", "migrate", VM, "n2", "--timeout", "300")
    lab.wait_write()
    expect(lab.home is n2, "the VM runs on n2")
    n2.shell(san.RELEASE)
    lab.wait(lambda: not notices.find(lab.status()["alarms"], "alarm_host_uses_disk"),
             "the alarm ends")
    lab.scenario.step(f"    the LUN has all {lab.records.check()} records")


def stale_cache(lab):
    """A start drops the host's cache of the LUN, which the partition maps would keep."""
    home, lun = lab.cluster.node("n1"), san.Lun(lab)  # the VM prefers that host
    read = f"dd if={san.DEVICE} bs=1M skip=60 count=1 status=none | tr -d '\\0'"
    cached = home.shell(read)
    with lun.file.open("r+b") as file:  # as the guest would on another host
        file.seek(60 << 20)
        file.write(f"{cached}+".encode())
    expect(home.shell(read) == cached, "the host reads its outdated cache")
    lab.ctl("vm", "restart", VM, "--timeout", "300")
    expect(lab.home is home, "the VM has started on n1")
    expect(home.shell(read) == f"{cached}+", "the start has dropped the cache")


def deletion(lab):
    """The LUN is not erased while the hosts use a partition, but is erased with idle ones."""
    lun, hosts = san.Lun(lab), lab.cluster.nodes.values()
    delete_vm(lab)
    for node in hosts:
        node.shell(f"mdadm --assemble --readonly /dev/md/data /dev/mapper/{san.WWID}-part2")
    reply = lab.ctl_json("storage", "delete", "san/db", "--yes", "--timeout", "300")
    expect(reply.returncode == 1 and "-part2" in json.dumps(reply.final), f"it is in use: {reply}")
    expect(any(lun.read()), "the LUN keeps its data")
    for node in hosts:
        node.shell("mdadm --stop --scan")
    lab.ctl("storage", "delete", "san/db", "--yes", "--timeout", "300")
    expect(not lun.file.read_bytes().strip(b"\0"), "the LUN is erased")


def use_4kn_disk(lab, node):
    """Creates the node's volume group again, on a new disk with 4096-byte sectors."""
    node.data_disk.plug_4kn_disk()
    node.shell("modprobe nvme; echo 1 >/sys/bus/pci/rescan")
    lab.wait(lambda: node.run(["test", "-b", NVME], check=False).returncode == 0, "it has the disk")
    node.shell(f"vgremove --yes {drbd.GROUP}; vgcreate {drbd.GROUP} {NVME}")


def mixed_sectors(lab):
    """A mirror between 512-byte and 4096-byte sectors is rejected."""
    use_4kn_disk(lab, lab.cluster.node("n2"))
    reply = try_apply(lab, mirrors={"mixed": {"nodes": ["n1", "n2"], "size": "16MiB", "minor": 1,
                                              "port": drbd.port_of(1)}})
    expect(reply.rejected("mirror_sectors_differ", size=512, peer_size=4096), "it is rejected")


def large_sectors(lab):
    """A generated guest writes 512-byte records to a mirror of two disks with 4096."""
    n1, n2 = lab.cluster.nodes.values()
    use_4kn_disk(lab, n1)
    reply = try_apply(lab, storage=LOCAL, vms=generated_vm(storage="local", volume=lab.name,
                                                           image=IMAGE, size="16MiB"))
    expect(reply.returncode == 0, "the VM is accepted")
    lab.wait_state("healthy")
    for node in (n1, n2):
        node.data_disk = data_disk.DataDisk(node.directory, data_disk.NVME)
    volumes = [lab.volume(n1), lab.volume(n2)]
    lab.records = bios_guest.BiosRecords(lambda: volumes)
    lab.wait_write()
    expect(n1.shell(f"blockdev --getss {lab.mirror()['device']}").strip() == "4096", "it is 4Kn")
    lab.scenario.step(f"    both copies have all {lab.records.check()} records")


def replaced_disk(lab):
    """A disk is replaced by one with another sector size, which gets no copy."""
    home, other = lab.pair
    other.shell("echo 1 >/sys/class/nvme/nvme0/device/remove")
    lab.wait_alone(stale=other)
    other.shell(f"dmsetup remove --retry /dev/mapper/{drbd.GROUP}-*;"
                f" vgcreate {drbd.GROUP} {data_disk.DEVICE}")
    lab.wait_alarm("mirror_sectors_differ", node=other.name, size=512)
    reply = lab.ctl_json("mirror", "resync", lab.name, other.name, "--yes")
    expect(reply.rejected("mirror_sectors_differ"), f"a repair is rejected: {reply}")
    lab.wait_write()
    expect(not other.shell(f"lvs --noheadings {drbd.GROUP}").strip(), "no volume was created")
    expect(lab.home is home and lab.records.boots() == 1, "the guest has kept running")


def early_disk(lab):
    """The rule for a disk that the initramfs can see is copied into it."""
    node = lab.pair[1]
    node.shell("echo 1 >/sys/bus/pci/rescan; modprobe nvme")
    link = lab.wait(lambda: node.shell("ls /dev/disk/by-id/nvme-nvme.* || true").split(),
                    "the disk is back")[0]
    # The other host's disk has the same name, but holds its copy of the mirror.
    reply = try_apply(lab, storage={"sas": {"luns": {"db": link}}})
    expect(reply.rejected("plan_host_uses_disk", node=lab.home.name), "that is rejected")
    node.shell(f"ln -s {link} /dev/disk/db")
    lab.apply(storage={"sas": {"luns": {"db": "/dev/disk/db"}}})
    lab.wait(lambda: node.shell("cat /var/lib/clusterd/initramfs-rules || true"),
             "the initramfs is rebuilt", 900.0)
    expect(os.path.basename(RULES) in node.shell("lsinitramfs /boot/initrd.img-*"), "it has them")


def body(scenario):
    lab = mirrors.MirrorLab(scenario)
    lun = san.Lun(lab)
    bios_guest.write_image(f"{lab.cluster.topology.shared_directory}/guest.img")
    lab.records = bios_guest.BiosRecords(lambda: [lun])
    if not lun.file.exists():  # otherwise the lab was kept
        lun.create()
    lab.cluster_keys = {"conditions": {"on_storage_loss": "alert"}}  # the SAN has no heartbeat
    lab.start(with_vm=False)
    lab.run_cases((used_lun, first_login, partitioned_lun, idle_host_reboots, bare_paths,
                   manual_activation, stale_cache, deletion, mixed_sectors, large_sectors,
                   replaced_disk, early_disk), lambda: None)


if __name__ == "__main__":
    run(body, programs=mirrors.PROGRAMS, **mirrors.LAB)
