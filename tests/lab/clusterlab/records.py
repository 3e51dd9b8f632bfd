"""Checks that no write that a guest has acknowledged is lost.

Once a second, a guest appends a record `number, boot id, checksum` to each of its disks and flushes
it (guest_init.sh). It then acknowledges the record through a virtio channel, which QEMU appends to
the file NAME.acks. That file is not on the guest's disk, and it survives the death of the host.

    with Records.of(cluster) as records:
        records.wait_write("vm1")
        ...  # a fault and the recovery
        records.verify("vm1")

The disks are read inside the guest, so the check does not depend on the type of storage. A guest
that boots continues after the last record on its disk. On a stale disk, it therefore uses a number
again, which reveals the loss even if the disk is never read.
"""

import dataclasses
import glob
import os
import re
import threading
import time

from .guest_exec import run_in_guest, virsh_of
from .system import LabError
from .wait import wait_until

SUFFIX = ".acks"
CHANNEL = "clusterlab.acks"
CHUNK = 65536  # the records begin after one chunk, which holds the heartbeats
RECORD_BYTES = 64
POLL_INTERVAL = 0.02
# An acknowledgement that a power cut has truncated is followed by the next one on the same line.
ACK = re.compile(rb"ack (vd[a-z]) (\d+) ([0-9a-f-]{36})\n")


class DataLoss(LabError):
    """An acknowledged record is missing or corrupt."""


@dataclasses.dataclass(frozen=True)
class Ack:
    """A completed write. `disk` is the guest's name for the device. `time` is the time.monotonic()
    at which the acknowledgement was read."""

    vm: str
    disk: str
    number: int
    boot: str
    time: float

    @property
    def record(self):
        """The bytes that the guest has written."""
        checksum = (int(self.boot[:7], 16) + self.number * 2654435761) % 2**32
        return f"record {self.number:010d} {self.boot} {checksum:08x}\n".encode()


class Records:
    """A context manager that follows the acknowledgements that guests append in `directories`
    from now on. `virsh(vm, *words)` runs virsh on the VM's host and returns the output."""

    def __init__(self, directories, virsh):
        self._directories = directories
        self._virsh = virsh
        self._offsets = {path: os.path.getsize(path) for path in self._files()}
        self._acks = {}  # VM -> [Ack], oldest first
        self._forgotten = set()
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True)

    @staticmethod
    def of(cluster):
        return Records(cluster.shared_directories, virsh_of(cluster))

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    def vms(self):
        """Returns the names of the VMs that have acknowledged a write."""
        self._read()
        return sorted(self._acks)

    def acks(self, vm):
        """Returns all acknowledgements of the VM so far, oldest first."""
        self._read()
        return list(self._acks.get(vm, ()))

    def now(self):
        """Returns a time.monotonic() that is later than every acknowledgement so far."""
        self._read()
        return time.monotonic()

    def wait_write(self, vm, *, after=None, disk="vda", deadline=120.0):
        """Returns the time of the first write that was completed after the time `after` (default:
        now), and waits for it if necessary. Raises WaitTimeout."""
        return self._wait(vm, self.now() if after is None else after, disk, deadline)

    def wait_new_boot(self, vm, *, after, disk="vda", deadline=120.0):
        """Like `wait_write`, but only a guest that had not written until `after` counts. Take that
        time before the action that restarts the VM, since the guest may boot before it returns."""
        old = {ack.boot for ack in self.acks(vm) if ack.time <= after}
        return self._wait(vm, after, disk, deadline, old)

    def overwritten(self, vm):
        """Returns the Acks whose number a later write has used again. The VM need not run."""
        acks = self._expected(vm)
        newest = {(ack.disk, ack.number): ack for ack in acks}
        return [ack for ack in acks if newest[ack.disk, ack.number] is not ack]

    def lost(self, vm):
        """Reads the disks in the running guest, and returns the Acks whose record is missing or
        corrupt. Raises LabError if the guest agent does not respond or a disk cannot be read."""
        return self._missing(vm, self._expected(vm))

    def verify(self, vm):
        """Raises DataLoss if `lost` finds a loss, and LabError if the VM has acknowledged nothing.
        Returns the number of records that were checked."""
        if not self.acks(vm):
            raise LabError(f"{vm} has not acknowledged any write")
        expected = self._expected(vm)
        require_none(self._missing(vm, expected))
        return len(expected)

    def forget(self, vm, acks=None):
        """Stops expecting these Acks (default: all of the VM so far), after a deliberate loss."""
        self._forgotten.update(self.acks(vm) if acks is None else acks)

    def _wait(self, vm, after, disk, deadline, ignored_boots=()):
        def writes():
            return [ack.time for ack in self.acks(vm)
                    if ack.time > after and ack.disk == disk and ack.boot not in ignored_boots]
        wait_until(writes, deadline, f"{vm} completes a write to {disk}")
        return writes()[0]

    def _expected(self, vm):
        return [ack for ack in self.acks(vm) if ack not in self._forgotten]

    def _missing(self, vm, acks):
        contents = {}
        for disk in {ack.disk for ack in acks}:
            last = max(ack.number for ack in acks if ack.disk == disk)
            # Direct I/O bypasses the guest's page cache. A missing disk has lost all its records.
            contents[disk] = run_in_guest(
                self._virsh, vm, f"[ ! -b /dev/{disk} ] || exec dd if=/dev/{disk} iflag=direct"
                f" bs=4096 skip={CHUNK // 4096} count={last * RECORD_BYTES // 4096 + 1}")
        return [ack for ack in acks
                if not contents[ack.disk].startswith(ack.record, ack.number * RECORD_BYTES)]

    def _files(self):
        return [path for directory in self._directories
                for path in glob.glob(os.path.join(glob.escape(directory), "*" + SUFFIX))]

    def _follow(self):
        while not self._stop.wait(POLL_INTERVAL):
            self._read()

    def _read(self):
        with self._lock:
            for path in self._files():
                offset = self._offsets.get(path, 0)
                if os.path.getsize(path) <= offset:
                    continue
                with open(path, "rb") as file:
                    file.seek(offset)
                    text = file.read()
                self._offsets[path] = offset + text.rfind(b"\n") + 1
                vm, now = os.path.basename(path).removesuffix(SUFFIX), time.monotonic()
                for disk, number, boot in ACK.findall(text):
                    self._acks.setdefault(vm, []).append(
                        Ack(vm, disk.decode(), int(number), boot.decode(), now))


def describe(acks):
    """Returns the Acks as text, with one range of numbers for each disk and boot."""
    numbers = {}
    for ack in acks:
        numbers.setdefault((ack.vm, ack.disk, ack.boot[:8]), []).append(ack.number)
    return "; ".join(f"{vm} {disk}: {len(found)} records ({min(found)} to {max(found)}) of boot"
                     f" {boot}" for (vm, disk, boot), found in numbers.items())


def require_none(lost):
    """Raises DataLoss unless the list of lost Acks is empty."""
    if lost:
        raise DataLoss(f"acknowledged writes are lost: {describe(lost)}")
