"""State directories on small file systems, which another program fills or which reject writes."""

import errno
import os

from . import power_loss
from .system import run

STATE = "/var/lib/clusterd"
PROGRAMS = {"mkfs.ext4": "e2fsprogs", "chattr": "e2fsprogs"}


class StateDisk:
    """Powers a node off, and gives it an empty ext4 of 1 GiB for the directories of clusterd and
    of libvirt's domains, which share one file system on most hosts. Call
    power_loss.make_mounts_private first. The ExitStack `stack` removes the mounts. The methods
    raise LabError or OSError on failure."""

    def __init__(self, node, stack):
        node.power_cut()
        self._volume = power_loss.Volume(node.disk(STATE) + "-volume")
        stack.callback(self._volume.unmount)
        self._state = node.disk(STATE)
        for name, path in (("clusterd", self._state), ("libvirt", node.disk("/var/lib/libvirt"))):
            run(["cp", "--archive", path, f"{self._volume.path}/{name}"])
            run(["mount", "--bind", f"{self._volume.path}/{name}", path])
            stack.callback(run, ["umount", "--lazy", path])
        run(["rm", "-rf", f"{self._state}/reserve"])  # the copy occupies no blocks
        self._flood = f"{self._volume.path}/flood"

    def fill(self, spare=0):
        fill(self._flood, spare)

    def free(self):
        os.unlink(self._flood)

    def reserved(self):
        """Returns the bytes that the daemon holds in reserve."""
        folder = f"{self._state}/reserve"
        return sum(entry.stat().st_size for entry in os.scandir(folder))

    def use_up_reserve(self):
        """Gives the daemon's reserve to the program that fills the file system."""
        for entry in os.scandir(f"{self._state}/reserve"):
            self.fill()  # the daemon would otherwise restore the reserve
            os.unlink(entry.path)
        self.fill()

    def reject_writes(self, rejects=True):
        """Makes every write of the replicated state fail, as a read-only file system does."""
        run(["chattr", "-R", "+i" if rejects else "-i", f"{self._state}/state"])


def fill(path, spare=0):
    """Extends the file `path` until `spare` bytes are free. With 0, it also takes the blocks that
    are kept for root. Raises OSError on failure."""
    space = os.statvfs(os.path.dirname(path))
    flood = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        step = space.f_bavail * space.f_frsize - spare
        if step > 0:
            _extend(flood, step)
        step = 0 if spare else 1 << 26
        while step >= space.f_frsize:
            if not _extend(flood, step):
                step //= 2
    finally:
        os.close(flood)


def _extend(descriptor, size):
    """Appends allocated bytes to a file. Returns False if they do not all fit."""
    try:
        os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return False
    return True
