#!/usr/bin/python3
"""Outdated data never replaces current data, and failures do not disturb backups for good.

A node with an old copy of a disk neither sends nor receives it. An instant restore that a failover
has overtaken does not resume. A VM that cannot start is backed up, and its points are copied,
deleted and pruned correctly. The VMs have no operating system; QEMU's monitor makes their writes.
"""

import concurrent.futures
import fcntl
import os
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, notices, system, view  # noqa: E402
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
SIZE = guests.DISK_BYTES
WRITE_LOCK_BYTE = 201  # QEMU locks it to keep other writers from an image
DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"
MISSING_BRIDGE = ("<interface type='bridge'><mac address='52:54:00:00:00:02'/>"
                  "<source bridge='absent0'/></interface>")
DOMAIN = """<domain type='qemu'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>{devices}<controller type='usb' model='none'/><memballoon model='none'/></devices>
</domain>
"""


def content(value):
    return bytes([value]) * SIZE


def read(path):
    with open(path, "rb") as file:
        return file.read()


def fill(path, value):
    with open(path, "wb") as file:
        file.write(content(value))


class Lab:
    """vm1 is in the plan, and runs on n2. vm2 cannot start."""

    def __init__(self, scenario):
        self.sites = sites = scenario.sites
        self.home, self.recovery = sites.home, sites.recovery
        self.shared = self.home.topology.shared_directory
        self.vault = backups.Repository(self.home)
        self.first = backups.Repository(self.home, "first", copy_to="second")
        self.second = backups.Repository(self.home, "second")
        repositories = [self.vault, self.first, self.second]
        for repository in repositories:
            repository.create()
        for site, sections in ((self.home, backups.section(repositories) + "\n"),
                               (self.recovery, "")):
            os.mkdir(os.path.dirname(self.disk(site)))
            site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, 4),
                            sections=sections + sites.site_section(site))
            view.wait_online(site)
        sites.pair()
        sites.vms = ["vm1"]
        self.declare("vm1", self.disk(self.home), self.vault.policy(quiesce="never"),
                     sections=sites.plan_section(after_start={}, bridges={}))
        view.wait_vms(self.home, "n1", {"vm1": "n2"}, DEADLINE)
        sites.wait_protected(self.recovery)

    @staticmethod
    def disk(site):
        return os.path.join(site.topology.shared_directory, "disks", "vm1.img")

    def declare(self, vm, disk, policy, devices="", sections=""):
        fill(disk, 1)
        path = os.path.join(self.home.topology.directory, "declarations", vm)
        system.write_file(path + ".xml", DOMAIN.format(
            name=vm, uuid=uuid.uuid5(guests.NAMESPACE, vm),
            devices=guests.disk_element(disk, driver="") + devices))
        system.write_file(path + ".yaml", (
            f"vms:\n  {vm}:\n    domain: {vm}.xml\n    placement: {{ prefer: [n2] }}\n"
            f"    shutdown_timeout: 100ms\n    {policy}\n{sections}"))
        self.home.ctl("n1", "apply", "-f", path + ".yaml")

    def write(self, site, value):
        """Fills the disk of vm1, which runs at `site`."""
        virsh_of(site)("vm1", "qemu-monitor-command", "vm1", "--hmp",
                       f'qemu-io -d {DEVICE} "write -P {value} 0 {SIZE}"')
        self.require(site, value, "the guest has written its disk")

    def require(self, site, value, text):
        expect(read(self.disk(site)) == content(value), text)

    def wait_running(self, site):
        wait_until(lambda: view.vms(site, "n1")["vm1"]["state"] == "running", DEADLINE,
                   f"vm1 runs at {self.sites.name(site)}", 0.2)


def switch_over_beside_an_old_copy(lab):
    home, recovery, sites = lab.home, lab.recovery, lab.sites
    folder = os.path.dirname(lab.disk(home))
    system.run(["cp", "-a", folder, folder + ".old"])
    home.node("n1").run(["mount", "--bind", folder + ".old", folder])
    wait_until(lambda: notices.has(view.status(home, "n1"), "need_different_storage"), DEADLINE,
               "n1 has noticed its copy", 0.5)
    lab.write(home, 2)
    home.ctl("n1", "vm", "stop", "vm1")
    home.ctl("n1", "node", "drain", "n2", "--force")
    sites.wait_plan(home, lambda plan: not plan["problems"], "the plan has no problem", DEADLINE)
    sites.require(home, "switchover", PLAN)
    lab.require(recovery, 2, "the switchover has sent the current disk")
    recovery.ctl("n1", "vm", "start", "vm1")
    lab.wait_running(recovery)
    lab.write(recovery, 3)
    sites.wait_protected(home)
    sites.require(home, "failback", PLAN)
    lab.require(home, 3, "the failback has written the current disk")
    expect(read(folder + ".old/vm1.img") == content(1), "the old copy is untouched")
    home.node("n1").run(["umount", folder])
    home.ctl("n1", "node", "undrain", "n2")


def keep_points(lab):
    home, first, second = lab.home, lab.first, lab.second
    disk = os.path.join(lab.shared, "vm2.img")
    home.node("n1").run(["ip", "link", "add", "absent0", "up", "type", "bridge"])
    lab.declare("vm2", disk, first.policy(keep={"last": 1}) + "\n    state: stopped",
                MISSING_BRIDGE)
    home.node("n1").run(["ip", "link", "delete", "absent0"])
    home.ctl_result("n1", "vm", "start", "vm2", "--no-wait")
    wait_until(lambda: notices.has(view.events(home, "n1"), "vm_start_failed", vm="vm2"), DEADLINE,
               "the start of vm2 has failed", 0.2)

    def report():
        return next(vm for vm in view.status(home, "n1")["backups"]["vms"] if vm["name"] == "vm2")

    def newest():
        return (report()["backup"]["success"] or {}).get("result", {}).get("point")

    def back_up(value):
        fill(disk, value)
        backups.require(home, "n1", "now", "vm2")
        wait_until(lambda: report()["copy"]["state"] == "ok", DEADLINE, "the point is copied", 0.2)
        return newest()

    def values(repository):
        disks = [repository.read_disks(point)["vda"] for point in repository.points("vm2")]
        expect(all(data == content(data[0]) for data in disks), "each point is whole")
        return [data[0] for data in disks]

    def delete(point, repository):
        backups.require(home, "n1", "delete", "vm2", point, "--repository", repository.name,
                        "--confirm", "vm2")

    def prune():
        backups.require(home, "n1", "prune", first.name)
        return values(first)

    oldest = back_up(11)
    delete(oldest, second)
    small = os.path.join(lab.shared, "small")
    os.mkdir(small)
    for node in home.nodes.values():
        node.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", small])
    backups.command(home, "n1", "restore", "vm2", "--as", "old", "--disk", f"vda={small}/old.img")
    expect(notices.has(view.events(home, "n1"), "restore_failed_partly", vm="old"),
           "the restore of a copy has failed")
    back_up(12)
    kept = back_up(13)
    expect(values(second) == [12, 13], "the deleted copy has not returned")
    expect(prune() == [11, 13], "a prune keeps only the point of the failed restore")
    delete(kept, first)
    expect(newest() == oldest, "the point before the deleted one counts as the last backup")
    home.ctl("n1", "delete", "vm", "old")
    back_up(14)
    expect(prune() == [14], "the deleted VM keeps no point")


def fail_over_during_a_restore(lab, meanwhile):
    home, recovery, sites = lab.home, lab.recovery, lab.sites
    home.ctl("n1", "vm", "stop", "vm1")
    backups.require(home, "n1", "now", "vm1")
    sites.wait_protected(recovery)
    sites.wan.cut()
    with open(lab.disk(home), "rb") as disk, concurrent.futures.ThreadPoolExecutor() as pool:
        failover = pool.submit(sites.fail_over, recovery)  # it waits for 30 s of silence
        fcntl.lockf(disk, fcntl.LOCK_SH, 1, WRITE_LOCK_BYTE)
        backups.command(home, "n1", "restore", "vm1", "--instant", "--overwrite")
        expect(notices.has(view.events(home, "n1"), "restore_merge_failed"), "the merge has failed")
        meanwhile(lab)
        failover.result()
        recovery.ctl("n1", "vm", "start", "vm1")
        lab.write(recovery, 4)
        sites.wan.heal()
        wait_until(lambda: view.vms(home, "n1")["vm1"]["state"] == "stopped", DEADLINE,
                   "the home site has stopped vm1", 0.2)
    sites.require(home, "failback", PLAN, "--yes")
    lab.wait_running(home)
    lab.require(home, 4, "the write at the recovery site has survived the failback")
    expect(notices.has(view.events(home, "n1"), "restore_abandoned", vm="vm1"),
           "the history reports the end of the restore")


def body(scenario):
    lab = Lab(scenario)
    scenario.step("n1 has an old copy of the disk, and n2 is drained")
    switch_over_beside_an_old_copy(lab)
    scenario.step("a failover overtakes an instant restore, while a failing VM is backed up")
    fail_over_during_a_restore(lab, keep_points)
    scenario.step("done")


if __name__ == "__main__":
    run(body, node_count=2, recovery_nodes=1, token_ms=5000, programs={"restic": "restic"})
