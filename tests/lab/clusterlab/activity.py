"""Samples the active domains of each node's libvirt, for the benchmarks.

One virsh per node stays connected, so a sample costs one libvirt call and no new process. The time
of an event is the arrival time of the reply.
"""

import contextlib
import subprocess
import threading
import time

from .system import LabError

INTERVAL = 0.05
RECONNECT_AFTER = 0.2
MARK = "echo end-of-list"


class ActivityWatch:
    """Context manager: reports `active` and `inactive` (node, uuid) while it is open."""

    def __init__(self, cluster, report):
        self._report = report
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._watch, args=(node,), daemon=True)
                         for node in cluster.nodes.values()]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        for thread in self._threads:
            thread.join(timeout=2.0)

    def _watch(self, node):
        """Samples one node, and reconnects after reboots."""
        known = set()
        while not self._stop.is_set():
            with contextlib.suppress(LabError, OSError):
                for active in self._samples(node):
                    self._report_changes(node.name, known, active)
                    known = active
            if not self._stop.is_set():
                self._report_changes(node.name, known, set())  # the connection was lost
                known = set()
            self._stop.wait(RECONNECT_AFTER)

    def _report_changes(self, name, before, after):
        for uuid in sorted(after - before):
            self._report("active", node=name, uuid=uuid)
        for uuid in sorted(before - after):
            self._report("inactive", node=name, uuid=uuid)

    def _samples(self, node):
        """Yields the set of active UUIDs until libvirtd disconnects or the watch is stopped."""
        uri = node.libvirt_uri
        with subprocess.Popen(["virsh", "-q", "-r", "-k", "1", "-K", "3", "-c", uri],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL, text=True, bufsize=1) as virsh:
            try:
                # The URI contains the pid of the node's init, so it changes at each boot.
                while not self._stop.is_set() and node.libvirt_uri == uri:
                    begin = time.monotonic()
                    virsh.stdin.write(f"list --uuid\n{MARK}\n")
                    virsh.stdin.flush()
                    active = _read_list(virsh.stdout)
                    if active is None:
                        return
                    yield active
                    self._stop.wait(max(0.0, INTERVAL - (time.monotonic() - begin)))
            finally:
                virsh.kill()


def _read_list(lines):
    """Returns the listed UUIDs, or None if virsh has exited. virsh echoes each command that it
    reads from a pipe, so the echo of MARK ends the list."""
    active = set()
    for line in lines:
        if line.rstrip().endswith(MARK):
            return active
        words = line.split()
        if len(words) == 1 and words[0].count("-") == 4:
            active.add(words[0])
    return None
