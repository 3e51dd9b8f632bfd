"""Gives the real agent of a lab guest a file system to freeze, and a freeze hook."""

import contextlib
import os

from .guest_exec import in_guest
from .guests import disk_element, make_image
from .system import LabError, run
from .wait import wait_until

INSTALL = """mkdir /mnt; mount -t ext4 /dev/DISK /mnt; : > /run/on_freeze; : > /run/on_thaw
printf '#!/bin/sh\\n. /run/on_$1\\n' > /run/hook; chmod +x /run/hook"""
RESTART = """agent=$(pidof qemu-ga); line=$(tr '\\0' ' ' < /proc/$agent/cmdline); rm -f /run/go
(while [ ! -e /run/go ]; do sleep 0.1; done; kill -9 $agent; sleep 0.3; exec $line -F/run/hook
) < /dev/null > /dev/null 2>&1 & echo $agent"""


def hardware(cluster):
    """Returns the fields of a Guest that can have snapshots, and whose vdb has a file system."""
    shared = cluster.topology.shared_directory
    files = os.path.join(shared, "files.raw")
    run(["mkfs.ext4", "-q", files, "4M"])
    system = make_image(os.path.join(shared, "system.qcow2"))
    return {"disk_xml": disk_element(system, image_format="qcow2")
            + disk_element(files, "vdb", extra="<readonly/>")}


def install(cluster, vm, disk):
    """Mounts the ext4 file system on `disk`. The guest then runs its script /run/on_freeze before
    each freeze, and /run/on_thaw after each thaw."""
    in_guest(cluster, vm, INSTALL.replace("DISK", disk))
    restart_agent(cluster, vm)


def restart_agent(cluster, vm):
    """Starts the guest's /sbin/qemu-ga again, with the hook."""
    old = in_guest(cluster, vm, RESTART)
    in_guest(cluster, vm, "touch /run/go", wait=False)
    wait_until(lambda: agent_pid(cluster, vm) not in ("", old), 90.0, "the agent is back", 0.5)


def agent_pid(cluster, vm):
    """Returns an empty text unless the agent runs commands, which a frozen one does not."""
    with contextlib.suppress(LabError):
        return in_guest(cluster, vm, "pidof qemu-ga")
    return ""
