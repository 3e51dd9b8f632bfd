"""Writes numbered records for a guest without an operating system, and checks that none is lost.

A disk has SLOTS records, and each write replaces one. The numbers in the slots are a *version* of
the disk. Whenever the VM has a new QEMU process, its disk is read before the next write. It must
then have the last version, unless a restore or a site failover was announced.

Reads and writes pass through QEMU's monitor to the guest's device, so they depend neither on the
cluster's state nor on the files of the disk. Times are those of time.time(), like those of points.
"""

import dataclasses
import math
import os
import random
import re
import threading
import time

from .disk_changes import DEVICE
from .guests import DISK_BYTES
from .scenario import Failure, expect
from .system import LabError, write_file

SLOTS = 16
SLOT_BYTES = DISK_BYTES // SLOTS
RECORD_BYTES = 4096
EMPTY = (0,) * SLOTS
INTERVAL = 0.4
TIMEOUT = 40.0  # libvirt gives up a queued command after 30 s, so none takes effect after this


@dataclasses.dataclass
class Version:
    """The disk may have had these `numbers` until the time `until`."""

    numbers: tuple
    until: float = math.inf


@dataclasses.dataclass
class Restore:
    """An announced restore. It permits the disk to go back once."""

    numbers: tuple
    seen: bool = False
    used: bool = False


class DiskVersions:
    """A context manager that writes to the disk of `vm` at either of the Sites, on a thread.

    The holder of `lock` keeps it from reading and writing. If `may_write` is set, the writes pause
    until may_write(QemuProcess) has returned True."""

    def __init__(self, sites, vm, report):
        self.vm = vm
        self.lock = threading.RLock()
        self.may_write = None
        self.written = 0  # acknowledged records
        self.restores = []  # announced since the last forget_announcements()
        self._sites = sites
        self._report = report
        self._versions = [Version(EMPTY)]
        self._unacknowledged = None  # the numbers that the disk has if the last write took effect
        self._failover = None  # the time of the recovery point of an announced failover
        self._number = 0
        self._process = None  # whose disk was read, and has not failed a write since
        self._last_write = 0.0
        self._error = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    @property
    def numbers(self):
        return self._versions[-1].numbers

    def announce_restore(self, numbers):
        self.restores.append(Restore(numbers))

    def announce_failover(self, point_time):
        """Permits the disk to go back once, to a version that it had at `point_time` or later."""
        self._failover = point_time

    def forget_announcements(self):
        self.restores, self._failover = [], None

    def had(self, numbers, since):
        """Returns whether the disk may have had this version at the time `since` or later."""
        return (numbers == self._unacknowledged
                or any(numbers == restore.numbers for restore in self.restores)
                or any(numbers == one.numbers and one.until >= since for one in self._versions))

    def has_written(self, process, since):
        """Returns whether this QemuProcess has completed a write since that time."""
        return self._process == process and self._last_write > since

    def raise_error(self):
        """Raises the Failure, or any other exception, that has ended the thread."""
        if self._error:
            raise self._error

    def parse(self, what, content):
        """Returns the version of a whole disk. Raises Failure if any byte was never written."""
        expect(len(content) == DISK_BYTES, f"{what} has {len(content)} bytes")
        numbers = tuple(self._number_in(content[slot * SLOT_BYTES:][:16]) for slot in range(SLOTS))
        wrong = [slot for slot, number in enumerate(numbers)
                 if content[slot * SLOT_BYTES:][:SLOT_BYTES]
                 != self._record(number).ljust(SLOT_BYTES, b"\0")]
        expect(not wrong, f"{what} is corrupt in the slots {wrong}: {numbers}")
        return numbers

    def check(self, process):
        """Reads the disk of a QemuProcess. Raises Failure if it has a version that is not
        permitted, and LabError if it cannot be read."""
        with self.lock:
            log = self._qemu_io(process, [f"read -v {slot * SLOT_BYTES} 16"
                                          for slot in range(SLOTS)])
            lines = re.findall(r"^[0-9a-f]{8}:  ((?:[0-9a-f]{2} ){16})", log, re.M)
            if len(lines) != SLOTS:
                raise LabError(f"{self.vm} cannot read its disk: {log[-200:]}")
            self._accept(tuple(self._number_in(bytes.fromhex(line)) for line in lines), process)

    def _accept(self, found, process):
        restores = [one for one in self.restores if one.numbers == found and not one.used]
        for restore in restores:
            restore.seen = True
        if found not in (self.numbers, self._unacknowledged):
            if restores:
                restores[0].used, cause = True, "restore"
            elif self._failover is not None and self.had(found, self._failover):
                self._failover, cause = None, "failover"
            else:
                earlier = [one.until for one in self._versions if one.numbers == found]
                origin = (f"was replaced {time.time() - earlier[-1]:.1f} s ago" if earlier
                          else "it never had")
                raise Failure(f"DATA LOSS: {self.vm} on {process.node} has the version {found},"
                              f" which {origin}, instead of {self.numbers}")
            self._report(f"    the {cause} has taken {self.vm} from record {max(self.numbers)}"
                         f" to {max(found)}")
        if self._unacknowledged:  # a point may have it, even if the disk has not
            self._append(self._unacknowledged)
        self._append(found)

    def _append(self, numbers):
        self._versions[-1].until = time.time()
        self._versions.append(Version(numbers))
        self._unacknowledged = None

    def _run(self):
        try:
            while not self._stop.wait(INTERVAL):
                with self.lock:
                    self._step()
        except Exception as error:  # for raise_error
            self._error = error

    def _step(self):
        if not (self._process and self._process.identity.alive()):
            self._process = None
        # During a migration, the source has the older process.
        process = self._process or min(
            (one for one in self._sites.qemu_processes() if one.name == self.vm),
            key=lambda one: one.started, default=None)
        if not process:
            return
        try:
            if not self._process:
                self.check(process)
                self._process = process
            if not self.may_write or self.may_write(process):
                self.may_write = None
                self._write(process)
        except LabError:  # the guest is paused or gone, so its next step begins with a read
            self._process = None

    def _write(self, process):
        self._number += 1
        slot = random.Random(self._number).randrange(SLOTS)
        path = os.path.join(self._sites.topology.directory, f"{self.vm}.record")
        write_file(path, self._record(self._number).decode())
        self._unacknowledged = (*self.numbers[:slot], self._number, *self.numbers[slot + 1:])
        begin, offset = time.time(), slot * SLOT_BYTES
        log = self._qemu_io(process, [f"write -f -s {path} {offset} {RECORD_BYTES}"])  # -f flushes
        if f"wrote {RECORD_BYTES}/{RECORD_BYTES} bytes at offset {offset}\n" not in log:
            raise LabError(f"{self.vm} cannot write to its disk: {log[-200:]}")
        self._append(self._unacknowledged)
        self._last_write = begin
        self.written += 1

    def _qemu_io(self, process, requests):
        """Returns the output of the requests, which QEMU prints to its log. Raises LabError unless
        the guest ran in this process before and after them, because a paused guest does no I/O."""
        node = self._sites.node(process.node)
        monitor = f"qemu-monitor-command {self.vm} --hmp"
        status = f"{monitor} 'info status'"
        if self._process != process and "running" not in node.run(["virsh", status],
                                                                  timeout=TIMEOUT).stdout:
            raise LabError(f"{self.vm} is paused")
        with open(node.disk(f"/var/log/libvirt/qemu/{self.vm}.log"), errors="replace",
                  encoding="utf-8") as log:
            log.seek(0, os.SEEK_END)
            commands = [f"{monitor} 'qemu-io -d {DEVICE} \"{request}\"'" for request in requests]
            output = node.run(["virsh", "; ".join([status, *commands, status])],
                              timeout=TIMEOUT).stdout
            if output.count("VM status: running") != 2 or not process.identity.alive():
                raise LabError(f"{self.vm} was paused or has ended")
            return log.read()

    def _record(self, number):
        return f"{self.vm:7}{number:8}\n".encode() * (RECORD_BYTES // 16) if number else b""

    def _number_in(self, line):
        """Returns the number in the first 16 bytes of a slot, 0 if it is empty, or else -1."""
        match = re.fullmatch(rf"{self.vm} +(\d+)\n".encode(), line)
        return int(match[1]) if match else -1 if any(line) else 0
