"""Suspends and resumes all processes of a node.

The cgroup freezer (version 1, or else 2) does this invisibly to the processes. Without a writable
cgroup hierarchy, every process in the node's pid namespace receives SIGSTOP instead.
"""

import contextlib
import os
import re
import signal

from .system import LabError, all_pids, namespace_inode
from .wait import wait_until

V1_ROOT = "/sys/fs/cgroup/freezer"
V2_ROOTS = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified")
GROUP_PREFIX = "clusterd-lab-"


class Freezer:
    """The freezer of one node. `name` is the name of the node's network namespace.

    With `unified`, the group is in the hierarchy of version 2, and the node manages its subgroups.
    """

    def __init__(self, name, unified=False):
        self.group, self._is_v1 = _group_for(name, unified)
        self._unified = unified
        if unified and not self.group:
            raise LabError("this tier needs a writable cgroup2 file system in /sys/fs/cgroup")

    def adopt_self(self):
        """Moves the calling process into the group, before it becomes the node's init."""
        if self.group:
            os.makedirs(self.group, exist_ok=True)
            _write(os.path.join(self.group, "cgroup.procs"), os.getpid())

    def freeze(self, init_pid):
        """Suspends all processes of the node, and waits until they are frozen."""
        if not self.group:
            _signal_all(init_pid, signal.SIGSTOP)
            return
        if not self._unified:
            self._adopt_all(init_pid)
        self._set("FROZEN" if self._is_v1 else 1)
        wait_until(self._is_frozen, 5.0, f"freezing {self.group}", interval=0.002)

    def thaw(self, init_pid):
        if self.group:
            self._set("THAWED" if self._is_v1 else 0)
        else:
            _signal_all(init_pid, signal.SIGCONT)

    def frozen(self, init_pid):
        """Returns whether the node's init is suspended."""
        if self.group:
            return self._is_frozen()
        with contextlib.suppress(OSError), open(f"/proc/{init_pid}/stat", encoding="ascii") as file:
            return file.read().rpartition(")")[2].split()[0] == "T"
        return False

    def kill(self):
        """Kills all processes of a unified group, even if it is frozen, and then removes it."""
        with contextlib.suppress(FileNotFoundError):
            _write(os.path.join(self.group, "cgroup.kill"), 1)
        _remove(self.group)

    def _adopt_all(self, init_pid):
        # Processes started by `lab exec` are not descendants of init, so they are not in the group.
        for pid in pids_in_namespace(init_pid):
            with contextlib.suppress(OSError):
                _write(os.path.join(self.group, "cgroup.procs"), pid)

    def _set(self, value):
        with contextlib.suppress(FileNotFoundError):
            _write(os.path.join(self.group, self._state_file()), value)

    def _state_file(self):
        return "freezer.state" if self._is_v1 else "cgroup.freeze"

    def _is_frozen(self):
        name = self._state_file() if self._is_v1 else "cgroup.events"
        try:
            with open(os.path.join(self.group, name), encoding="ascii") as file:
                text = file.read()
        except FileNotFoundError:
            return False
        return text.strip() == "FROZEN" if self._is_v1 else "frozen 1" in text


def groups_of(prefix):
    """Returns the paths of the control groups of the lab `prefix`."""
    found = []
    for root in (V1_ROOT, *V2_ROOTS):
        with contextlib.suppress(OSError):
            for name in os.listdir(root):
                if re.fullmatch(rf"{GROUP_PREFIX}{prefix}-n\d+", name):
                    found.append(os.path.join(root, name))
    return sorted(set(found))


def remove_groups(prefix):
    """Removes the control groups of the lab `prefix`. Their processes must have been killed."""
    for group in groups_of(prefix):
        _remove(group)


def _remove(group):
    def removed():
        for folder, _, _ in os.walk(group, topdown=False):
            with contextlib.suppress(OSError):  # the last process has not exited yet
                os.rmdir(folder)
        return not os.path.exists(group)
    wait_until(removed, 30.0, f"removing {group}", interval=0.01)


def pids_in_namespace(init_pid):
    """Returns the machine's pids of all processes in the pid namespace of `init_pid`."""
    inode = namespace_inode(init_pid, "pid")
    if inode is None:
        return []
    return [pid for pid in all_pids() if namespace_inode(pid, "pid") == inode]


def _group_for(name, unified):
    if not unified and os.path.isdir(V1_ROOT) and os.access(V1_ROOT, os.W_OK):
        return os.path.join(V1_ROOT, GROUP_PREFIX + name), True
    for root in V2_ROOTS:
        if os.path.exists(os.path.join(root, "cgroup.controllers")) and _writable(root):
            return os.path.join(root, GROUP_PREFIX + name), False
    return None, False


def _writable(root):
    """Returns whether groups can be created in `root`. Containers often mount it read-only."""
    probe = os.path.join(root, f"{GROUP_PREFIX}probe-{os.getpid()}")
    try:
        os.mkdir(probe)
        os.rmdir(probe)
        return True
    except OSError:
        return False


def _signal_all(init_pid, number):
    # The second pass catches processes that were forked during the first.
    for _ in range(2):
        for pid in pids_in_namespace(init_pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


def _write(path, value):
    with open(path, "w", encoding="ascii") as file:
        file.write(str(value))
