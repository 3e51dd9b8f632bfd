#!/usr/bin/python3
# ctest: full
"""The change record of a raw disk survives a live migration and a clean stop, with the writes of
the last moment. A write by another program to a stopped VM's disk causes a full read.

vm1 has a block device in an I/O thread, and vm2 has a file. Each write of the test goes to another
segment, so no later write can hide one that the record lacks."""

import dataclasses
import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, guests, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.migrations import limit_bandwidth, start_migration  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
DISK_MIB = 96
DEADLINE = 90.0
WRITE = "dd if=/dev/urandom of=/dev/vda bs=4096 count=1 oflag=direct seek=$(({} * 256))"


class Lab:
    def __init__(self, sites):
        self.sites, self.home = sites, sites.home
        self.vault = backups.Repository(self.home)
        self.guests = {guest.name: guest
                       for _, guest in declarations.plan_guests(self.home.topology, ["n1"], 2)}
        for guest in self.guests.values():
            with open(guest.disk, "wb") as file:
                file.truncate(DISK_MIB * MIB)
        device = guests.disk_element(self.guests["vm1"].device, kind="block",
                                     driver="cache='none' iothread='1' discard='unmap'")
        self.vault.create()
        sites.protect(dict.fromkeys(self.guests, "n1"), home={
            "migration": "{ transport: tcp }", "vm_capacity": {"n1": 2, "n2": 2},
            "sections": backups.section([self.vault]) + "\n",
            "keys": dict.fromkeys(self.guests, self.vault.policy(quiesce="never")),
            "hardware": {"vm1": {"disk_xml": device, "io_threads": 1}, "vm2": {"block": False}}})
        self.compared = self.compared_times()
        # n2 holds a migration while this file exists. clusterd checks its own hook again after
        # a change of the folder, and admits no VM meanwhile, so this one is installed early.
        self.gate, hook = self.guests["vm1"].disk + ".gate", "/etc/libvirt/hooks/qemu.d/hold"
        self.home.node("n2").run(["sh", "-c", f"cat > {hook}; chmod +x {hook}"],
                                 stdin_text=f"""#!/bin/sh
            cat > /dev/null; [ $2 = migrate ] || exit 0
            touch {self.gate}.reached; while [ -e {self.gate} ]; do sleep 0.1; done\n""")

    def data(self, vm):
        """Returns the disk behind the part that the guest keeps writing by itself."""
        with open(self.guests[vm].disk, "rb") as file:
            return file.read()[MIB:]

    def compared_times(self):
        return {vm["name"]: vm["compared_time"]
                for vm in self.sites.plan(self.sites.recovery)["vms"]}

    def verify(self, vm, incremental, compared=None):
        """Backs the VM up, and checks the point and how it and the replica were read."""
        result = backups.require(self.home, "n1", "now", vm).final["job"]["result"]
        expect((result["full_read"] is None) == incremental, f"the backup: {result}")
        expect(self.vault.read_newest()["vda"][MIB:] == self.data(vm), "the point equals the disk")
        self.sites.wait_protected(self.sites.recovery)
        before, self.compared = self.compared, self.compared_times()
        expect(compared is None or (before[vm] != self.compared[vm]) == compared,
               f"the replica was compared: {compared}; {before}, {self.compared}")

    def write_at_shutdown(self, mib):
        in_guest(self.home, "vm2", f"sed -i '1a {WRITE.format(mib)}' /sbin/shutdown")

    def stop(self, mib):
        self.write_at_shutdown(mib)
        self.home.ctl("n1", "vm", "stop", "vm2", timeout=DEADLINE)
        expect(any(self.data("vm2")[(mib - 1) * MIB:][:4096]), "the guest wrote in its shutdown")

    def start(self):
        self.home.ctl("n1", "vm", "start", "vm2", timeout=DEADLINE)
        view.wait_agents(self.home, {"vm2": view.vms(self.home, "n1")["vm2"]["node"]}, DEADLINE)


def migrate(scenario, lab):
    home = lab.home
    scenario.step("vm1 migrates while it writes")
    in_guest(home, "vm1", f"(for i in $(seq 1 {DISK_MIB - 2}); do [ -e /run/end ] && break;"
             f" {WRITE.format('i')}; usleep 200000; done; touch /run/ended) > /dev/null 2>&1 &")
    # An emulated guest is paused for the copy, so the target holds the migration before that.
    open(lab.gate, "w", encoding="utf-8").close()
    command = home.node("n1").popen(["clusterctl", "vm", "migrate", "vm1", "--to", "n2"])
    wait_until(lambda: os.path.exists(lab.gate + ".reached"), DEADLINE, "the migration has begun")
    before = lab.data("vm1")
    wait_until(lambda: lab.data("vm1") != before, DEADLINE, "the guest writes meanwhile")
    os.unlink(lab.gate)
    expect(command.wait(DEADLINE) == 0, "the migration succeeds")
    view.wait_agents(home, {"vm1": "n2"}, DEADLINE)
    in_guest(home, "vm1", "touch /run/end; until [ -e /run/ended ]; do usleep 50000; done")
    lab.verify("vm1", incremental=True, compared=False)

    scenario.step("a cancelled migration leaves no job, and costs no record")
    limit_bandwidth(home, 4)
    in_guest(home, "vm1", WRITE.format(DISK_MIB - 1))
    start_migration(home, "vm1", "n1", via="n1")
    home.ctl("n1", "vm", "migrate-cancel", "vm1", timeout=DEADLINE)
    wait_until(lambda: view.vms(home, "n1")["vm1"]["state"] == "running", DEADLINE, "vm1 stays")
    lab.verify("vm1", incremental=True, compared=False)
    jobs = virsh_of(home)("vm1", "qemu-monitor-command", "vm1", '{"execute":"query-jobs"}')
    expect(all(job["type"] != "mirror" for job in json.loads(jobs)["return"]), f"jobs: {jobs}")


def stop(scenario, lab):
    scenario.step("vm2 stops, is read, and starts")
    lab.stop(10)
    lab.verify("vm2", incremental=True, compared=False)
    lab.start()
    lab.verify("vm2", incremental=True, compared=False)

    scenario.step("another program writes to its disk, and restores the time of modification")
    lab.stop(20)
    path = lab.guests["vm2"].disk
    status = os.stat(path)
    with open(path, "r+b") as file:
        file.seek(30 * MIB)
        file.write(os.urandom(4096))
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
    lab.verify("vm2", incremental=False)
    lab.start()
    lab.verify("vm2", incremental=False)


def switch_over(scenario, lab):
    scenario.step("both replicas equal their disks after a switchover")
    sites = lab.sites
    lab.write_at_shutdown(40)
    sites.require(lab.home, "switchover", PLAN)
    sites.wait_owner(sites.recovery)
    expect(any(lab.data("vm2")[39 * MIB:][:4096]), "the guest wrote in its shutdown")
    for vm, guest in lab.guests.items():
        there = dataclasses.replace(guest, shared_directory=sites.shared_directories[1])
        with open(there.device if vm == "vm1" else there.disk, "rb") as file:
            expect(file.read()[MIB:] == lab.data(vm), f"the replica of {vm} equals its disk")


def body(scenario):
    lab = Lab(scenario.sites)
    for vm in lab.guests:
        backups.require(lab.home, "n1", "now", vm)
    with scenario.witness() as witness:
        for phase in (stop, migrate, switch_over):
            phase(scenario, lab)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, recovery_nodes=1, token_ms=5000, programs={"restic": "restic"})
