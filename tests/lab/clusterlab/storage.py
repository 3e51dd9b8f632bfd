"""A shared block device whose I/O can be blocked for individual nodes.

    with SharedDevice(cluster, "san") as san:
        san.block("n2")

The blkio controller throttles the node's clusterd-heartbeat to one byte per second. Its I/O then
hangs uninterruptibly, as on a device that has lost all paths. Leaving the context unblocks all
nodes, because their processes could not be killed otherwise.
"""

import contextlib
import os

from .system import run
from .wait import wait_until

GROUPS = "/sys/fs/cgroup/blkio"
SERVICE = "heartbeat"
SIZE = 1 << 20


class SharedDevice:
    """A loop device with direct I/O. `path` is the same on every node."""

    def __init__(self, cluster, name):
        self._cluster = cluster
        file = os.path.join(cluster.topology.shared_directory, name)
        with open(file, "wb") as empty:
            empty.truncate(SIZE)
        self.path = run(["losetup", "--find", "--show", "--direct-io=on", file]).stdout.strip()
        with open(f"/sys/block/{os.path.basename(self.path)}/dev", encoding="ascii") as number:
            self._number = number.read().strip()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in self._cluster.nodes:
            self.unblock(name)

    def block(self, name):
        """Blocks the I/O of the node's clusterd-heartbeat, and waits until it hangs."""
        pid = self._cluster.node(name).service_pid(SERVICE)
        os.makedirs(self._group(name), exist_ok=True)
        self._limit(name, 1)
        _write(os.path.join(self._group(name), "cgroup.procs"), pid)
        wait_until(lambda: is_blocked_on_io(pid), 10.0, f"I/O of {name} hangs on {self.path}")

    def unblock(self, name):
        if not os.path.isdir(self._group(name)):
            return
        self._limit(name, 0)
        with open(os.path.join(self._group(name), "cgroup.procs"), encoding="ascii") as members:
            for pid in members.read().split():
                with contextlib.suppress(OSError):  # the process may have exited
                    _write(os.path.join(GROUPS, "cgroup.procs"), pid)
        wait_until(lambda: self._removed(name), 5.0, f"{self._group(name)} is empty")

    def _group(self, name):
        return os.path.join(GROUPS, f"{self._cluster.topology.prefix}-{name}-storage")

    def _limit(self, name, bytes_per_second):
        for kind in ("read", "write"):
            _write(os.path.join(self._group(name), f"blkio.throttle.{kind}_bps_device"),
                   f"{self._number} {bytes_per_second}")

    def _removed(self, name):
        with contextlib.suppress(OSError):
            os.rmdir(self._group(name))
        return not os.path.exists(self._group(name))


def is_blocked_on_io(pid):
    """Returns whether a thread of the process is in uninterruptible sleep."""
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/stat", encoding="ascii") as file:
                if file.read().rpartition(")")[2].split()[0] == "D":
                    return True
    return False


def _write(path, value):
    with open(path, "w", encoding="ascii") as file:
        file.write(f"{value}\n")
