"""Faults of one guest or of its QEMU process. Each function raises LabError if it cannot cause the
fault, for example because the VM does not run on exactly one node."""

import os
import signal
import subprocess

from .guest_exec import in_guest
from .system import LabError
from .wait import wait_until


def qemu_of(cluster, vm):
    """Returns the QemuProcess of the VM."""
    found = [process for process in cluster.qemu_processes() if process.name == vm]
    if len(found) != 1:
        raise LabError(f"{vm} must have one QEMU process, not {found}")
    return found[0]


def panic_guest(cluster, vm, driver=True):
    """Makes the kernel of a BusyBox guest panic and halt. With `driver`, it first loads the pvpanic
    driver, as the udev of a distribution would, and so reports the panic to QEMU."""
    if driver:
        in_guest(cluster, vm, "for module in $(cat /modules/panic); do insmod $module; done")
    in_guest(cluster, vm,
             "echo 0 > /proc/sys/kernel/panic; sleep 0.2; echo c > /proc/sysrq-trigger", wait=False)


def hang_qemu(cluster, vm):
    """Stops all threads of the VM's QEMU, until it receives SIGCONT. Returns its QemuProcess."""
    process = qemu_of(cluster, vm)
    os.kill(process.pid, signal.SIGSTOP)
    return process


def block_libvirt(cluster, vm):
    """Makes libvirt hold the lock of the VM's domain until libvirt is restarted, which blocks all
    starts on that node. A guest can do the same through its agent's port. Here, libvirt opens a
    pipe without a reader for a dump. Returns the Popen of virsh, which ends with libvirt."""
    node = cluster.node(qemu_of(cluster, vm).node)
    pipe = f"/run/{vm}.dump"
    node.run(["sh", "-c", f"test -p {pipe} || mkfifo {pipe}"])
    virsh = node.popen(["virsh", "dump", "--live", "--memory-only", vm, pipe],
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_until(lambda: node.run(["virsh", "list"], check=False, timeout=3.0).returncode, 20.0,
               f"libvirt on {node.name} is blocked")
    return virsh
