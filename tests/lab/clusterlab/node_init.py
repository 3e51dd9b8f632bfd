#!/usr/bin/python3
"""Pid 1 of a lab node: mounts the node's directories, then supervises its services.

node.py runs `node_init.py INIT.json` in the node's network namespace and in new pid, mount, UTS and
IPC namespaces. A power cut kills this process, and the kernel then kills all others in the node.
"""

import ctypes
import glob
import os
import socket
import sys
import uuid

sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from clusterlab.supervisor import Service, Supervisor  # noqa: E402
from clusterlab.system import ProcessId, read_json, save_process, write_file  # noqa: E402

MS_BIND = 4096
LIBC = ctypes.CDLL(None, use_errno=True)


def main():
    plan = read_json(sys.argv[1])
    # The machine's /proc is still mounted, so "self" is the pid in the machine's namespace.
    myself = ProcessId.of(int(os.readlink("/proc/self")))
    mount_all(plan["binds"])
    socket.sethostname(plan["name"])
    os.umask(0o022)
    write_file(plan["boot_id_file"], f"{uuid.uuid4()}\n")
    services = [Service(**service) for service in plan["services"]]
    supervisor = Supervisor(services, plan["control"], plan["environment"], "/run/notify")
    save_process(plan["init_file"], myself)  # the node now counts as powered on
    supervisor.run()


def mount_all(binds):
    """Mounts the node's file systems. `binds` are [source, target] pairs."""
    mount("tmpfs", "/run", "tmpfs", data="mode=0755")
    mount("tmpfs", "/dev/shm", "tmpfs", data="mode=1777")
    if os.path.exists("/dev/ipmi0"):  # the node must read its emulated BMC, not the machine's
        write_file("/run/no-ipmi", "")
        mount("/run/no-ipmi", "/dev/ipmi0", None, MS_BIND)
    for device in glob.glob("/dev/watchdog*"):  # opening one would arm the machine's watchdog
        write_file("/run/no-watchdog", "")
        mount("/run/no-watchdog", device, None, MS_BIND)
    for source, target in binds:
        if os.path.isdir(source):
            os.makedirs(target, exist_ok=True)
        mount(source, target, None, MS_BIND)
    mount("proc", "/proc", "proc")
    if os.path.exists("/proc/sysrq-trigger"):  # a write would reset the machine
        write_file("/run/no-sysrq", "")
        mount("/run/no-sysrq", "/proc/sysrq-trigger", None, MS_BIND)
    mount("sysfs", "/sys", "sysfs")  # hides the machine's network devices
    if os.path.isdir("/sys/class/watchdog"):
        mount("tmpfs", "/sys/class/watchdog", "tmpfs")
    for folder in ("/run/lock", "/run/corosync-qdevice"):
        os.makedirs(folder)


def mount(source, target, kind, flags=0, data=None):
    def encoded(text):
        return None if text is None else text.encode()

    result = LIBC.mount(encoded(source), encoded(target), encoded(kind), flags, encoded(data))
    if result != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"mount {source} on {target}: {os.strerror(error)}")


if __name__ == "__main__":
    main()
