#!/usr/bin/python3
"""Disk switches together with crashes, restarts of daemons, a migration and a loss of quorum."""
# ctest: full

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, notices  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import initialize_and_wait, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

CDROM = "<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/></disk>"
DEADLINE = 90.0


def crash_qemu(cluster):
    """Kills the only QEMU process, and returns the time."""
    (process,) = cluster.qemu_processes()
    os.kill(process.pid, signal.SIGKILL)
    wait_until(lambda: not any(p.pid == process.pid for p in cluster.qemu_processes()), DEADLINE,
               "QEMU has ended")
    return time.monotonic()


def verify_after(scenario, records, since):
    records.wait_new_boot("vm1", after=since, deadline=DEADLINE)
    scenario.step(f"    {records.verify('vm1')} acknowledged records are intact")


def body(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    n1 = cluster.node("n1")
    with scenario.witness() as witness:
        records = witness.records
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1,
                            migration="{ transport: tcp }", hardware={"vm1": {"devices": CDROM}})
        vm = Definition(scenario, "vm1", via="n3")
        records.wait_write("vm1")

        scenario.step("a backup: a snapshot, a restart of libvirtd, and a commit")
        vm.snapshot("backup")
        n1.kill_service("libvirtd")
        wait_until(lambda: cluster.agent_ping("n1", "vm1"), DEADLINE, "libvirtd is back")
        vm.virsh("blockcommit", "vda", "--active", "--pivot", "--wait")
        vm.wait_drift({})

        scenario.step("a copy to another device and a new medium, and then a migration")
        image = guests.make_image(os.path.join(shared, "copy.raw"), "raw")
        copy = guests.attach_loop(image)
        vm.change("disk/vda", copy, "blockcopy", "vda", copy, "--blockdev", "--reuse-external",
                  "--format", "raw", "--pivot", "--wait")
        medium = guests.make_image(os.path.join(shared, "medium.iso"), "raw")
        vm.change("disk/hdc", medium, "change-media", "hdc", medium, "--insert")
        for target in ("n2", "n1"):
            cluster.ctl("n3", "vm", "migrate", "vm1", "--to", target)
        expect(vm.drift() == {"disk/vda": copy, "disk/hdc": medium}, f"{vm.report()}")

        scenario.step("a snapshot and a crash of QEMU while the daemon is down")
        n1.hold_service("clusterd")
        overlay = vm.snapshot("unlogged", wait=False)
        records.wait_write("vm1")
        crashed = crash_qemu(cluster)
        # The hook rejects this start. Its XML must not count as that of the last run.
        stale = os.path.join(cluster.topology.directory, "declarations", "domains", "vm1.xml")
        expect(n1.run(["virsh", "create", stale], check=False).returncode != 0, "it is rejected")
        n1.release_service("clusterd")
        verify_after(scenario, records, crashed)
        vm.wait_drift({"disk/vda": overlay, "disk/hdc": medium})
        wait_online(cluster)
        wait_vms(cluster, "n3", {"vm1": "n1"})

        scenario.step("a snapshot on a node without quorum, which is then fenced")
        cluster.partition(["n1"], ["n2", "n3"])
        missed = vm.snapshot("missed", wait=False)
        wait_until(lambda: notices.has(vms(cluster, "n3")["vm1"]["reason"], "need_replaced",
                                       successor=missed), DEADLINE, "vm1 stays down", 0.2)
        cluster.ctl("n3", "vm", "accept-storage", "vm1", "--node", "n2")
        wait_vms(cluster, "n3", {"vm1": "n2"}, DEADLINE)
        cluster.heal()
        n1.boot()
        wait_until(lambda: vm.report()["start_blocked_by"], DEADLINE, "n1 reports the disk", 0.2)
        blocker = vm.report()["start_blocked_by"]
        expect((blocker["code"], blocker["args"]["disk"]) == ("disk_missed", missed), f"{blocker}")

        scenario.step("a forced apply returns the VM to its declared disk")
        reply = vm.apply(vm.declared(), "--force", "vm1")
        expect(reply.returncode == 0 and reply.has("config_outdated_disk_forced"), f"{reply}")
        cluster.ctl("n3", "vm", "stop", "vm1")
        records.forget("vm1")
        stopped = time.monotonic()
        cluster.ctl("n3", "vm", "start", "vm1")
        verify_after(scenario, records, stopped)
        expect(vm.report() == {"drift": [], "pending": [], "start_blocked_by": None},
               f"{vm.report()}")
        expect(overlay not in vm.virsh("domblklist"), "the VM runs without the overlay")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
