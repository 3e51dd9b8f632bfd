"""Changes the disks of running VMs with virsh, and decides which lost writes that can explain.

clusterd needs up to WINDOW seconds to record that a VM uses other disks. If the VM's host dies
first, the VM restarts with its earlier disks. That time does not pass while the node cannot record
anything, because it has no quorum or its clusterd or libvirtd is not running.
"""

import collections
import dataclasses
import itertools
import math
import os
import threading
import time
import xml.etree.ElementTree as ElementTree

from .guests import attach_loop, disk_element, make_image
from .system import LabError, read_stat, write_file
from .view import status

WINDOW = 2.0
SAMPLE_INTERVAL = 0.25
TIMEOUT = 15.0


@dataclasses.dataclass
class Window:
    """The time after one change of a disk. `boot` is the guest that was running. `host_died` is
    the time at which the host was found dead, if that happened before the window had closed."""

    vm: str
    disk: str
    boot: str
    begin: float
    command_ended: float = math.inf
    host_died: float = None

    def explains(self, ack):
        return (self.host_died is not None and ack.time >= self.begin
                and (ack.vm, ack.disk, ack.boot) == (self.vm, self.disk, self.boot))


class DiskSwitches:
    """The disk commands of an administrator. Each runs on the node that has the VM's process, and
    raises LabError if it fails. The VMs in `block_vms` use block devices, and the others files."""

    def __init__(self, cluster, block_vms):
        self.windows = []
        self.detached = set()  # the VMs whose vdb is not expected any more
        self._cluster = cluster
        self._block_vms = block_vms
        self._numbers = itertools.count()
        self._locks = collections.defaultdict(threading.Lock)
        self._stable_from = 0.0

    def new_disk_xml(self, vm, target):
        """Creates a raw volume, and returns the XML of a disk that uses it."""
        return disk_element(self._new_volume(vm), target, kind=self._kind(vm))

    def disturb(self):
        """Notes a fault or a repair that can stall the cluster before any status shows that."""
        self._stable_from = time.monotonic() + self._cluster.topology.detection_bound

    def snapshot(self, records, vm):
        with self._locks[vm]:
            self._snapshot(records, vm)

    def blockcopy(self, records, vm):
        with self._locks[vm]:
            self._switch(records, vm, "vda", "blockcopy", vm, "vda", self._new_volume(vm),
                         "--format", "raw", "--reuse-external", "--transient-job", "--wait",
                         "--pivot", *(["--blockdev"] if vm in self._block_vms else []))

    def blockcommit(self, records, vm):
        """Merges the overlays into the base image. Creates an overlay first if there is none."""
        with self._locks[vm]:
            if self._disks(vm)["vda"].find("backingStore/source") is None:
                self._snapshot(records, vm)
            self._switch(records, vm, "vda", "blockcommit", vm, "vda", "--active", "--wait",
                         "--pivot")

    def attach_or_detach(self, records, vm):
        """Attaches a new disk as vdb, or detaches vdb if the VM has it."""
        with self._locks[vm]:
            if "vdb" in self._disks(vm):
                self.detached.add(vm)
                self._host(vm).run(["virsh", "detach-disk", vm, "vdb", "--live"], timeout=TIMEOUT)
                return
            self.forget_detached(records, vm)
            self.detached.discard(vm)
            path = os.path.join(self._cluster.topology.directory, f"{vm}-vdb.xml")
            write_file(path, self.new_disk_xml(vm, "vdb"))
            self._switch(records, vm, "vdb", "attach-device", vm, path, "--live")

    def forget_detached(self, records, vm):
        if vm in self.detached:
            records.forget(vm, [ack for ack in records.acks(vm) if ack.disk == "vdb"])

    def abort_job(self, vm):
        """Cancels the block job that an interrupted command has left, if there is one."""
        if self._disks(vm)["vda"].find("mirror") is not None:
            self._host(vm).run(["virsh", "blockjob", vm, "vda", "--abort"], timeout=TIMEOUT)

    def _snapshot(self, records, vm):
        others = [word for disk in self._disks(vm) if disk != "vda"
                  for word in ("--diskspec", f"{disk},snapshot=no")]
        overlay = self._new_volume(vm) if vm in self._block_vms else self._new_path(vm)
        self._switch(records, vm, "vda", "snapshot-create-as", vm, "--disk-only", "--atomic",
                     "--no-metadata", *others, "--diskspec",
                     f"vda,snapshot=external,stype={self._kind(vm)},file={overlay}")

    def _switch(self, records, vm, disk, *words):
        node = self._host(vm)
        window = Window(vm, disk, records.acks(vm)[-1].boot, time.monotonic())
        self.windows.append(window)
        threading.Thread(target=self._watch, args=(window, node, node.init), daemon=True).start()
        try:
            node.run(["virsh", *words], timeout=TIMEOUT)
        finally:
            window.command_ended = time.monotonic()  # a command that fails may also have switched

    def _watch(self, window, node, init):
        """Waits until the host dies, or has been able to record for WINDOW seconds on end."""
        unable = window.begin
        while init and init.alive():
            now = time.monotonic()
            if now < max(window.command_ended, self._stable_from) or not self._can_record(node):
                unable = time.monotonic()
            elif now - unable >= WINDOW:
                return
            time.sleep(SAMPLE_INTERVAL)
        window.host_died = time.monotonic()

    def _can_record(self, node):
        try:
            libvirtd = read_stat(node.service_pid("libvirtd"))
            if node.frozen or not libvirtd or libvirtd.state == "T":
                return False
            report = status(self._cluster, node.name, timeout=1.0)
        except LabError:
            return False
        states = {entry["name"]: entry["state"] for entry in report["nodes"]}
        return (report["cluster"]["quorate"] and report["cluster"]["synced"]
                and states[node.name] in ("online", "maintenance"))

    def _host(self, vm):
        nodes = [process.node for process in self._cluster.qemu_processes() if process.name == vm]
        if not nodes:
            raise LabError(f"{vm} is not running")
        return self._cluster.node(nodes[0])  # the source of a migration has the older process

    def _disks(self, vm):
        domain = ElementTree.fromstring(
            self._host(vm).run(["virsh", "dumpxml", vm], timeout=TIMEOUT).stdout)
        return {disk.find("target").get("dev"): disk for disk in domain.iterfind("devices/disk")}

    def _kind(self, vm):
        return "block" if vm in self._block_vms else "file"

    def _new_path(self, vm):
        return os.path.join(self._cluster.topology.shared_directory,
                            f"{vm}-{next(self._numbers)}.img")

    def _new_volume(self, vm):
        """No volume is reused, so an outdated source always holds the VM's outdated data."""
        path = make_image(self._new_path(vm), "raw")
        return attach_loop(path) if vm in self._block_vms else path
