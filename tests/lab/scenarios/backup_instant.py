#!/usr/bin/python3
# capability: Instant restore
# ctest: full
"""A rollback writes only changed blocks. Instantly restored guests survive a restart of the daemon,
and lose no acknowledged write when their host dies before the copy has finished.

vm1 has a raw file and a qcow2 file with an I/O thread. vm2 has a block device.
"""

import concurrent.futures
import contextlib
import fcntl
import glob
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, system, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.guests import DISK_BYTES, Guest, disk_element, make_image  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DISKS = (("vm1", "vda"), ("vm1", "vdb"), ("vm2", "vda"))
VMS = ("vm1", "vm2")
PAYLOAD_KIB = 16
DEADLINE = 120.0
WRITE_LOCK_BYTE = 201  # QEMU locks it to keep other writers from an image


def write_payloads(cluster, disks=DISKS):
    return {(vm, disk): backups.write_payload(cluster, vm, PAYLOAD_KIB, disk=disk)
            for vm, disk in disks}


def require_payloads(cluster, saved, vms=VMS):
    for (vm, disk), data in saved.items():
        if vm in vms:
            found = in_guest(cluster, vm, f"dd if=/dev/{disk} iflag=direct bs=4096 count="
                             f"{PAYLOAD_KIB // 4} skip={backups.PAYLOAD_MIB * 256} | xxd -p")
            expect(bytes.fromhex(found) == data, f"{disk} of {vm} has the data of the point")


def set_up(cluster, vault):
    """Returns the paths of the disks of both VMs."""
    shared = cluster.topology.shared_directory
    second = make_image(os.path.join(shared, "vm1-vdb.qcow2"))
    element = disk_element(second, "vdb", image_format="qcow2", driver="cache='none' iothread='1'")
    backups.initialize(
        cluster, dict.fromkeys(VMS, "n1"), [vault], workers=["n1"], vms_per_node=2,
        keys=dict.fromkeys(VMS, vault.policy(quiesce="never")),
        hardware={"vm1": {"devices": element, "io_threads": 1}, "vm2": {"block": True}})
    return [Guest("vm1", 0, shared).disk, second, Guest("vm2", 1, shared).device]


def restore_results(cluster, vm):
    jobs = view.status(cluster, "n2")["backups"]["finished"]
    return [job["result"] for job in jobs if job["kind"] == "restore" and job["vm"] == vm]


def roll_back(scenario, records, saved):
    cluster = scenario.cluster
    write_payloads(cluster, DISKS[:2])
    backups.require(cluster, "n2", "now", "vm1")
    begin = records.now()
    backups.require(cluster, "n2", "restore", "vm1", "before-patch", "--overwrite")
    result = restore_results(cluster, "vm1")[-1]
    # On each disk, the first two segments have changed. The guest wrote three blocks of 64 KiB.
    # The last segment of each disk is always read.
    expect(result["bytes_read"] <= DISK_BYTES + (2 << 20)
           and 0 < result["bytes_written"] <= 6 * 65536,
           f"the rollback has read only changed segments, and written changed blocks: {result}")
    records.wait_new_boot("vm1", after=begin)
    require_payloads(cluster, saved, ["vm1"])


@contextlib.contextmanager
def unfinished_restores(cluster, records, paths):
    """Restores both VMs instantly. Locks on their real disks prevent the copy during the block."""
    for vm in VMS:
        cluster.ctl("n2", "vm", "stop", vm, timeout=DEADLINE)
        records.forget(vm)
    with contextlib.ExitStack() as stack:
        for path in paths:
            disk = stack.enter_context(open(path, "r+b", buffering=0))
            fcntl.lockf(disk, fcntl.LOCK_SH, 1, WRITE_LOCK_BYTE)
            disk.write(os.urandom(DISK_BYTES // 2))  # this also destroys the header of the qcow2
            os.fsync(disk.fileno())
        begin = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda vm: backups.command(
                cluster, "n2", "restore", vm, "before-patch", "--instant", "--overwrite"), VMS))
        for vm in VMS:
            records.wait_new_boot(vm, after=begin)
        yield


def overlays(cluster):
    folders = [cluster.topology.shared_directory, cluster.node("n1").disk(backups.SCRATCH)]
    return [path for folder in folders for path in glob.glob(f"{folder}/*.clusterd-overlay")]


def restart_daemon(scenario, records, saved, paths):
    cluster = scenario.cluster
    with unfinished_restores(cluster, records, paths):
        guests = cluster.qemu_pids()
        expect(len(overlays(cluster)) == len(DISKS), "each disk has an overlay")
        cluster.node("n1").hold_service("clusterd")
        require_payloads(cluster, saved)
        cluster.node("n1").release_service("clusterd")
    wait_until(lambda: not overlays(cluster), DEADLINE, "the overlays are merged", 0.2)
    for vm in VMS:
        records.wait_write(vm)
        records.verify(vm)
        xml = virsh_of(cluster)(vm, "dumpxml", vm)
        expect("clusterd-overlay" not in xml, f"{vm} uses its real disks: {xml}")
    expect(cluster.qemu_pids() == guests, "the guests were not restarted")
    require_payloads(cluster, saved)
    backups.wait_clean(cluster)


def cut_power(scenario, records, saved, paths):
    cluster = scenario.cluster
    with unfinished_restores(cluster, records, paths):
        cut = records.now()
        cluster.node("n1").power_cut()
    records.wait_new_boot("vm1", after=cut, deadline=DEADLINE)
    records.verify("vm1")
    require_payloads(cluster, saved, ["vm1"])
    wait_until(lambda: restore_results(cluster, "vm2")[-1]["error"] == "overlay_missing", DEADLINE,
               "the other nodes refuse to complete the restore of vm2", 0.5)
    expect([process.name for process in cluster.qemu_processes()] == ["vm1"], "vm2 stays off")

    scenario.step("n1 returns with the overlay of vm2")
    begin = records.now()
    cluster.node("n1").boot()
    records.wait_new_boot("vm2", after=begin, deadline=DEADLINE)
    records.verify("vm2")
    require_payloads(cluster, saved, ["vm2"])
    expect(not overlays(cluster), f"no overlay remains: {overlays(cluster)}")
    backups.wait_clean(cluster)


def body(scenario):
    cluster = scenario.cluster
    paths = set_up(cluster, backups.Repository(cluster))
    with Records.of(cluster) as records:
        for vm, disk in DISKS:
            records.wait_write(vm, disk=disk)
        saved = write_payloads(cluster)
        for vm in VMS:
            backups.require(cluster, "n2", "now", vm, "--name", "before-patch")
        scenario.step("vm1 is rolled back")
        roll_back(scenario, records, saved)
        scenario.step("the daemon restarts during instant restores")
        # A device that has grown since the point must not prevent the merge.
        os.truncate(Guest("vm2", 1, cluster.topology.shared_directory).disk, 2 * DISK_BYTES)
        system.run(["losetup", "--set-capacity", paths[-1]])
        restart_daemon(scenario, records, saved, paths)
        expect(not has(view.events(cluster, "n2"), "vm_paused"), "a restore has raised an alarm")
        scenario.step("the host dies during instant restores")
        cut_power(scenario, records, saved, paths)


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic", "nbdkit": "nbdkit"})
