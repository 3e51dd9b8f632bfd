"""State directories on small file systems, which another program fills or which reject writes."""

import errno
import os
import stat

from . import power_loss
from .guests import attach_loop
from .hosts import SHARED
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
        # A failed test saves the state from its usual place. The daemon may still delete files.
        stack.callback(run, ["cp", "--archive", "--sparse=always", "--no-target-directory",
                             f"{self._volume.path}/clusterd", self._state], check=False)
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


class HostStateDisk:
    """Moves /var/lib of a running hosts.Container to an ext4 of SIZE bytes, also for later boots.
    Call it before clusterd is installed. The methods raise LabError or OSError on failure."""

    SIZE = 1 << 30

    def __init__(self, host):
        self._host = host
        image, name = os.path.join(host.directory, "state.ext4"), f"{host.name}.state"
        run(["mkfs.ext4", "-q", "-E", "lazy_journal_init", "-d", host.live_path("/var/lib"), image,
             f"{self.SIZE >> 10}k"])
        os.mknod(os.path.join(host.topology.shared_directory, name), stat.S_IFBLK | 0o600,
                 os.stat(attach_loop(image)).st_rdev)
        host.shell(f"echo {SHARED}/{name} /var/lib ext4 noinit_itable >>/etc/fstab;"
                   " mount /var/lib; systemctl try-restart libvirtd")

    def fill(self, spare=0):
        fill(self._host.live_path("/var/lib/flood"), spare)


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
