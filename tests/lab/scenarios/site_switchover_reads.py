#!/usr/bin/python3
# ctest: full timeout=1200
"""A switchover and the reversed replication read only the changes of block devices and RBD images,
and the writes of the guest's shutdown arrive. The replica is also exact after a write to a stopped
VM's device, a restart of the daemon, and a crash of QEMU.

Each write goes to another MiB, so no later write can hide one that was missed. CASES=REGEX
selects cases.
"""

import concurrent.futures
import contextlib
import itertools
import os
import re
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.scenario import Failure, expect, run  # noqa: E402
from clusterlab.site_disks import (  # noqa: E402
    MIB,
    DeviceDisk,
    RbdDisk,
    compare_disks,
    protect_disks,
)
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DISK_MIB = 96
DEADLINE = 60.0
# The agent is busy during a shutdown, so the test lets it continue by unplugging the network.
SHUTDOWN = """#!/bin/busybox sh
while [ $(cat /sys/class/net/eth0/carrier) = 1 ]; do usleep 50000; done
{}
poweroff -f
"""


class Lab:
    """vm1 with a raw device, an RBD image and a qcow2 device. `owner` is the site that runs it."""

    def __init__(self, sites):
        self.sites, self.owner = sites, sites.home
        self.device, self.rbd = DeviceDisk(sites, "vdb", DISK_MIB), RbdDisk(sites, "vdc", DISK_MIB)
        self.disks = [self.device, self.rbd, DeviceDisk(sites, "vdd", DISK_MIB, "qcow2")]
        self.places = itertools.count(1)
        protect_disks(sites, self.disks)

    def guest_write(self, place):
        """Returns the command that writes 4 KiB of the letter z to each disk, at `place` MiB."""
        return "; ".join(
            f"head -c 4096 /dev/zero | tr '\\0' z | dd of=/dev/{disk.target} bs=4096"
            f" seek={place * 256} iflag=fullblock oflag=direct conv=fsync" for disk in self.disks)

    def write_outside(self, disk):
        """Writes to the owner's image without QEMU."""
        disk.run_qemu_io(self.owner, [f"write -P 200 {next(self.places)}M 4k"])

    def phase(self):
        """Returns the phase of the owner's operation, or None."""
        return (self.sites.plan(self.owner).get("operation") or {}).get("phase")

    def finish_shutdown(self):
        """Lets the guest make its last writes, and power off."""
        virsh_of(self.owner)("vm1", "qemu-monitor-command", "vm1", "--hmp", "set_link net0 off")

    @contextlib.contextmanager
    def switchover(self, last_write=True):
        """Runs the block while the guest waits in its shutdown. Then waits for the new owner and
        for the reversed replication, and checks the guest's writes at the new site."""
        sites, standby = self.sites, self.sites.other(self.owner)
        early, last = next(self.places), next(self.places)
        script = SHUTDOWN.format(self.guest_write(last))
        in_guest(sites, "vm1", f"tee /sbin/shutdown /etc/acpi/PWRF/* <<'END'\n{script}END\n"
                 + self.guest_write(early))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            # The command ends with its daemon, but the operation continues.
            command = pool.submit(sites.command, self.owner, "switchover", PLAN)
            wait_until(lambda: command.done() or self.phase() == "stopping", DEADLINE,
                       "the switchover has begun", 0.5)
            if command.done():
                raise Failure(f"the switchover has ended early: {command.result()}")
            yield
            sites.wait_owner(standby)
        sites.wait_protected(self.owner)
        self.owner = standby
        for disk in self.disks:
            disk.run_qemu_io(standby, [f"read -P {ord('z')} {place}M 4k"
                                       for place in (early, last)[:1 + last_write]], "-r", "-U")

    @contextlib.contextmanager
    def held_switchover(self):
        """Runs the block after the stop of the VM, and before its final delta."""
        with self.switchover():
            self.sites.wan.cut()
            self.finish_shutdown()
            wait_until(lambda: self.phase() == "sending", DEADLINE, "vm1 has stopped", 0.5)
            yield
            self.sites.wan.heal()

    def compare(self):
        compare_disks(self.sites, self.disks)


def changes_only(scenario, lab):
    """Switchovers in both directions read only the changes, and leave no RBD lock."""
    blocklists = lab.rbd.blocklists()
    for _ in range(2):
        before = [disk.bytes_read() for disk in lab.disks]
        with lab.switchover():
            lab.finish_shutdown()
        read = {disk.target: (disk.bytes_read() - count) / MIB
                for disk, count in zip(lab.disks, before, strict=True)}
        scenario.step(f"both sites have read these MiB: {read}")
        expect(max(read.values()) < DISK_MIB / 2, f"a disk was read in full: {read}")
        lab.compare()
    expect(lab.rbd.blocklists() == blocklists, "no writer has waited for the lock of a dead client")


def device_write(_scenario, lab):
    """Another program writes to the device of the stopped VM."""
    with lab.held_switchover():
        lab.write_outside(lab.device)
    lab.compare()


def daemon_restart(_scenario, lab):
    """The RBD image of the stopped VM is written while the daemon is down."""
    with lab.held_switchover():
        node = lab.owner.node("n1")
        node.hold_service("clusterd")
        lab.write_outside(lab.rbd)
        node.release_service("clusterd")
        view.wait_online(lab.owner)
    lab.compare()


def crash(_scenario, lab):
    """QEMU crashes during the shutdown."""
    with lab.switchover(last_write=False):
        [process] = lab.owner.qemu_processes()
        os.kill(process.pid, signal.SIGKILL)
    lab.compare()


def body(scenario):
    """Runs the selected cases, each of which begins at the site where the last one has ended."""
    lab = Lab(scenario.sites)
    scenario.sites.wait_plan(scenario.sites.recovery, lambda plan: not plan["problems"], "ready")
    with scenario.witness(data=False) as witness:
        for case in (changes_only, device_write, daemon_restart, crash):
            if re.search(os.environ.get("CASES", ""), case.__name__):
                scenario.step(case.__doc__)
                case(scenario, lab)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, token_ms=5000, programs=CEPH_PROGRAMS)
