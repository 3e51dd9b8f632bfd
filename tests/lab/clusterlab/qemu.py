"""Finds the lab's QEMU processes in the machine's /proc.

A process is assigned to a node by its network namespace. Unlike the pid namespace, that namespace
survives reboots, so the assignment also works while a node is booting or shutting down.
"""

import contextlib
import dataclasses
import glob
import os

from .network import NAMESPACE_ROOT
from .system import TICKS, ProcessId, namespace_inode


@dataclasses.dataclass(frozen=True)
class QemuProcess:
    """A QEMU process with a UUID. `boot` is its pid namespace, which changes at each boot."""

    identity: ProcessId
    node: str
    boot: int
    uuid: str
    name: str
    incoming: bool  # started to receive a migration

    @property
    def pid(self):
        return self.identity.pid

    @property
    def started(self):
        """The start time, in seconds of CLOCK_BOOTTIME."""
        return self.identity.start_time / TICKS

    def guest_time(self):
        """Returns the nanoseconds for which the vCPU threads have run, or 0 after the exit."""
        total = 0
        for thread in glob.glob(f"/proc/{self.pid}/task/*"):
            with (contextlib.suppress(OSError), open(f"{thread}/comm", "rb") as name,
                  open(f"{thread}/schedstat", "rb") as times):
                if name.read().endswith((b"/TCG\n", b"/KVM\n")):
                    total += int(times.read().split()[0])
        return total


def node_map(topology):
    """Returns {network namespace inode: node name}."""
    return {
        os.stat(os.path.join(NAMESPACE_ROOT, topology.namespace(plan.name))).st_ino: plan.name
        for plan in topology.nodes
    }


def scan(nodes, kernel_threads=None):
    """Returns the lab's QEMU processes. `nodes` is the result of node_map.

    Every scan reads every command line, because a process can call exec at any time. Kernel threads
    cannot, so the caller may pass the same set as `kernel_threads` each time to skip them.
    """
    known = kernel_threads if kernel_threads is not None else set()
    found, present = [], set()
    for entry in os.listdir("/proc"):
        if not entry.isdigit():
            continue
        present.add(entry)
        if entry in known:
            continue
        try:
            with open(f"/proc/{entry}/cmdline", "rb") as file:
                words = file.read().split(b"\0")
        except OSError:
            continue
        if words == [b""]:
            if _is_kernel_thread(entry):
                known.add(entry)
        elif b"-uuid" in words and b"qemu" in os.path.basename(words[0]):
            process = _describe(int(entry), words, nodes)
            if process:
                found.append(process)
    known &= present  # a pid can be reused
    return found


def _describe(pid, words, nodes):
    identity = ProcessId.of(pid)
    node = nodes.get(namespace_inode(pid, "net"))
    boot = namespace_inode(pid, "pid")
    if identity is None or node is None or boot is None:
        return None  # it has exited, or is not part of this lab
    return QemuProcess(
        identity, node, boot, _value(words, b"-uuid").lower(), _guest_name(words),
        b"-incoming" in words,
    )


def _value(words, option):
    position = words.index(option) + 1
    return words[position].decode(errors="replace") if position < len(words) else ""


def _guest_name(words):
    """Returns the domain name from libvirt's `-name guest=NAME,...`."""
    if b"-name" not in words:
        return ""
    for part in _value(words, b"-name").split(","):
        key, _, value = part.partition("=")
        if key == "guest":
            return value
    return ""


def _is_kernel_thread(entry):
    # An exiting process also has an empty command line, so check that the parent is kthreadd (pid
    # 2) or that this is kthreadd.
    try:
        with open(f"/proc/{entry}/stat", encoding="ascii", errors="replace") as file:
            return file.read().rpartition(")")[2].split()[1] in ("0", "2") and entry != "1"
    except OSError:
        return False
