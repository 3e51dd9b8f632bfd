"""Measures how many backups run at once, from /proc and without asking clusterd.

    with BackupLoad(cluster) as load:
        ...
    load.peak(MOVER), load.peak(CAPTURE, "n1")

A mover is a clusterd-mover with a request for a backup. A capture is the NBD socket on which QEMU
listens for as long as libvirt's backup job exists.
"""

import concurrent.futures
import contextlib
import dataclasses
import json
import re
import threading
import time

from .qemu import node_map
from .system import all_pids, namespace_inode, read_stat

MOVER, CAPTURE = "mover", "capture"
INTERVAL = 0.05
# Matches a listening socket in /proc/net/unix, and captures its inode and the name of the VM.
CAPTURE_SOCKET = re.compile(r" 00010000 0001 01 +(\d+) \S*/domain-\d+-(\S+)/capture\.sock$", re.M)


@dataclasses.dataclass(frozen=True)
class Activity:
    """A mover or a capture. `number` is the pid of the former, or the inode of the latter."""

    kind: str
    node: str
    vm: str
    number: int


class BackupLoad:
    """A context manager that samples the lab's nodes on a thread. No node may lose power."""

    def __init__(self, cluster):
        self._nodes = node_map(cluster.topology)
        self._inits = {name: node.init.pid for name, node in cluster.nodes.items()}
        self._stop = threading.Event()
        self._pool = concurrent.futures.ThreadPoolExecutor(1)
        self._sampling = None
        self.samples = [frozenset()]  # each has the activities that existed at one instant
        self.longest_gap = 0.0  # seconds between two samples

    def __enter__(self):
        self._sampling = self._pool.submit(self._sample)
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._pool.shutdown()
        self._sampling.result()

    def current(self, kind, node):
        """Returns the activities of the newest sample."""
        return _select(self.samples[-1], kind, node)

    def peak(self, kind, node=None):
        """Returns the largest number of simultaneous activities on a node, or in the cluster."""
        return max(len(_select(sample, kind, node)) for sample in set(self.samples))

    def vms(self, kind):
        """Returns the names of the VMs for which an activity has been observed."""
        return {each.vm for sample in set(self.samples) for each in _select(sample, kind, None)}

    def _sample(self):
        previous, last = frozenset(), time.monotonic()
        while not self._stop.wait(INTERVAL):
            found = frozenset([*self._movers(), *self._captures()])
            # A scan takes time, so it can find a job together with its successor. Everything that
            # two consecutive scans find has existed at the instant between them.
            self.samples.append(found & previous)
            now = time.monotonic()
            previous, last, self.longest_gap = found, now, max(self.longest_gap, now - last)

    def _movers(self):
        for pid in all_pids():
            with contextlib.suppress(OSError):
                node = _is_mover(pid) and self._nodes.get(namespace_inode(pid, "net"))
                stat = node and read_stat(pid)
                # A child of a mover has the same name until it calls exec.
                if not stat or _is_mover(stat.parent):
                    continue
                request = json.loads(_read(f"/proc/{pid}/fd/0"))  # a file in memory
                if request["kind"] == "backup":
                    yield Activity(MOVER, node, request["point"]["vm_name"], pid)

    def _captures(self):
        for node, pid in self._inits.items():
            for inode, vm in CAPTURE_SOCKET.findall(_read(f"/proc/{pid}/net/unix")):
                yield Activity(CAPTURE, node, vm, int(inode))


def _select(sample, kind, node):
    return {each for each in sample if each.kind == kind and node in (None, each.node)}


def _is_mover(pid):
    return _read(f"/proc/{pid}/comm") == "clusterd-mover\n"


def _read(path):
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()
