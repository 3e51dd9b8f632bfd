"""Finds the lab's QEMU processes in the machine's /proc.

A process is assigned to a node by its network namespace. Unlike the pid namespace, that namespace
survives reboots, so the assignment also works while a node is booting or shutting down.
"""

import contextlib
import dataclasses
import glob
import os

from .network import NAMESPACE_ROOT
from .system import TICKS, ProcessId, all_pids, namespace_inode


@dataclasses.dataclass(frozen=True)
class QemuProcess:
    """A QEMU process with a UUID. `boot` is its pid namespace, which changes at each boot."""

    identity: ProcessId
    node: str
    boot: int
    uuid: str
    name: str
    incoming: bool  # started to receive a migration
    secondary: bool = False  # started as the secondary of a fault-tolerant VM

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

    def has_sent(self):
        """Returns whether a frame has ever left one of its tap devices. False after the exit."""
        taps = set()
        for info in glob.glob(f"/proc/{self.pid}/fdinfo/*"):
            with contextlib.suppress(OSError), open(info, encoding="ascii") as file:
                taps.update(line.split()[1] + ":" for line in file if line.startswith("iff:"))
        with contextlib.suppress(OSError), open(f"/proc/{self.pid}/net/dev", "rb") as file:
            rows = [line.decode().split() for line in file]
            return any(row[0] in taps and int(row[2]) for row in rows)
        return False


def node_map(topology):
    """Returns {network namespace inode: node name}."""
    return {
        os.stat(os.path.join(NAMESPACE_ROOT, topology.namespace(plan.name))).st_ino: plan.name
        for plan in topology.nodes
    }


def scan(nodes):
    """Returns the lab's QEMU processes. `nodes` is the result of node_map.

    Every scan reads every command line in the lab, because a process can call exec at any time. It
    reads no other, because the read waits for a lock that a starved process may hold.
    """
    found = []
    for pid in all_pids():
        if namespace_inode(pid, "net") not in nodes:
            continue
        try:
            with open(f"/proc/{pid}/cmdline", "rb", buffering=0) as file:
                words = file.read().split(b"\0")
        except OSError:
            continue
        if b"-uuid" in words and b"qemu" in os.path.basename(words[0]):
            process = _describe(pid, words, nodes)
            if process:
                found.append(process)
    return found


def _describe(pid, words, nodes):
    identity = ProcessId.of(pid)
    node = nodes.get(namespace_inode(pid, "net"))
    boot = namespace_inode(pid, "pid")
    if identity is None or node is None or boot is None:
        return None  # it has exited, or is not part of this lab
    return QemuProcess(
        identity, node, boot, _value(words, b"-uuid").lower(), _guest_name(words),
        b"-incoming" in words, any(b"/.clusterd-secondary-" in word for word in words),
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
