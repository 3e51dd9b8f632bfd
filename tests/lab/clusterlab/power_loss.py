"""File systems that lose their unsynced data. Node.power_cut alone keeps the page cache."""

import concurrent.futures
import ctypes
import fcntl
import os
import struct

from .system import LabError, run
from .wait import wait_until

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS = 0x20000
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
SYS_FSYNC, SYS_FDATASYNC = 74, 75  # on x86-64
# ext4 would otherwise commit every 5 s, and write a file's data when it replaces another file.
OPTIONS = "loop,commit=3600,noauto_da_alloc,data=writeback,noinit_itable"


def make_mounts_private():
    """Hides later mounts from all but the new children of this process. The mounts then end with
    the test, and no other lab keeps them in use. Raises OSError on failure."""
    _check(LIBC.unshare(CLONE_NEWNS))
    run(["mount", "--make-rslave", "/"])


class Volume:
    """An empty ext4 on the directory `path`, in a sparse file beside it. Call make_mounts_private
    first. Only the nodes that boot later see it. The methods raise LabError on failure."""

    def __init__(self, path):
        self.path = path
        self._image = os.path.realpath(path) + ".ext4"
        os.makedirs(path, exist_ok=True)
        run(["mkfs.ext4", "-q", "-E", "lazy_journal_init", self._image, "1G"])
        self._mount()

    def sync(self):
        """Makes all data durable."""
        run(["sync", "--file-system", self.path])

    def lose_power(self):
        """Discards all unsynced data, and recovers the file system. All nodes must be off."""
        directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            # On a directory that is not this mount, the request would stop the machine's disk.
            if os.fstat(directory).st_dev not in [os.stat(each).st_rdev for each in self._loops()]:
                raise LabError(f"{self.path} is not a mount of {self._image}")
            fcntl.ioctl(directory, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
        finally:
            os.close(directory)
        self.unmount()
        wait_until(lambda: not self._loops(), 60.0, f"the kernel has released {self._image}")
        self._mount()

    def unmount(self):
        """Removes the mount from this process. Running nodes keep it."""
        run(["umount", "--lazy", self.path])

    def _mount(self):
        run(["mount", "-t", "ext4", "-o", OPTIONS, self._image, self.path])

    def _loops(self):
        return run(["losetup", "--noheadings", "--output=NAME", "--associated",
                    self._image]).stdout.split()


def boot_without_fsync(node):
    """Boots a node on which fsync and fdatasync succeed without any effect. A preloaded library
    would not reach the programs that clusterd starts with an empty environment."""
    load_number, jump_if_equal, finish, allow, return_zero = 0x20, 0x15, 0x06, 0x7FFF0000, 0x50000
    program = [(load_number, 0, 0, 0), (jump_if_equal, 2, 0, SYS_FSYNC),
               (jump_if_equal, 1, 0, SYS_FDATASYNC), (finish, 0, 0, allow),
               (finish, 0, 0, return_zero)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))

    def boot():
        _check(LIBC.prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER),
                          struct.pack("HP", len(program), ctypes.addressof(code))))
        node.boot()
    # The seccomp filter applies only to this thread and its children.
    with concurrent.futures.ThreadPoolExecutor() as thread:
        thread.submit(boot).result()


def _check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
