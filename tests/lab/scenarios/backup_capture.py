#!/usr/bin/python3
# ctest: full
"""A capture is correct for every kind of disk, and no fault of a backup harms the guest.

vm1 has a qcow2 file and a raw file in an I/O thread, a block device and an RBD image. An excluded
disk has a file system that the agent freezes. QEMU must survive every step.
"""

import concurrent.futures
import contextlib
import os
import shutil
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, freeze_hook, system  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import attach_loop, disk_element, make_image  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, Ceph  # noqa: E402
from clusterlab.view import wait_agents, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
MIB = 1 << 20
TARGETS = ("vda", "vdb", "vdc", "vdd")
LARGE_MIB = 32  # the size of vdb
# Waits until the unused first sector of vde has TAG, which needs no libvirtd. Then overwrites each
# MiB of vdb from FIRST_MIB on with that TAG and zeros, and stops at the first error.
FIRST_MIB = 4
OVERWRITE = f"""printf TAG > /run/tagged; truncate -s {MIB} /run/tagged
(until dd if=/dev/vde iflag=direct bs=4096 count=1 | grep -q TAG; do sleep 0.5; done
cat {"/run/tagged " * (LARGE_MIB - FIRST_MIB)} |
    dd of=/dev/vdb bs=1M seek={FIRST_MIB} iflag=fullblock oflag=direct
) < /dev/null > /dev/null 2>&1 &"""


class Test:
    """The state that the steps share."""

    def __init__(self, scenario):
        self.step = scenario.step
        self.cluster = scenario.cluster
        self.node = self.cluster.node("n1")
        self.vault = backups.Repository(self.cluster, slow_key=True)
        self.records = Records.of(self.cluster)
        self.images = {}  # by target, as arguments of qemu-img
        self.payloads = {}
        self.trigger = None  # the image of vde

    def declare(self, quiesce):
        return {"workers": ["n1"], "vms_per_node": 1, "hardware": self.hardware,
                "keys": {"vm1": self.vault.policy(exclude_disks=["vde"], quiesce=quiesce)}}

    def set_up(self):
        shared = self.cluster.topology.shared_directory
        ceph = Ceph(self.cluster)
        ceph.add_user("backup", private=True)
        qcow2 = make_image(os.path.join(shared, "a.qcow2"))
        large, files = os.path.join(shared, "b.raw"), os.path.join(shared, "e.raw")
        with open(large, "wb") as file:
            file.write(bytes(MIB) + b"x" * (LARGE_MIB - 1) * MIB)
        device = attach_loop(make_image(os.path.join(shared, "c.raw"), "raw"))
        system.run(["mkfs.ext4", "-q", files, "4M"])
        disks = (disk_element(qcow2, image_format="qcow2", driver="cache='none' iothread='1'")
                 + disk_element(large, "vdb", driver="cache='none' iothread='1'")
                 + disk_element(device, "vdc", kind="block")
                 + ceph.add_image("vm1", "backup").replace("'vda'", "'vdd'")
                 + disk_element(files, "vde"))
        self.images = {"vda": qcow2, "vdb": large, "vdc": device, "vdd": ceph.url("vm1")}
        self.trigger = files
        self.hardware = {"vm1": {"disk_xml": disks, "io_threads": 1}}
        with open(self.node.disk("/etc/clusterd/clusterd.yaml"), "a", encoding="utf-8") as file:
            file.write("scratch_reserve: 4MiB\n")
        self.node.run(["mount", "-t", "tmpfs", "-o", "size=24M,mode=711", "scratch",
                       backups.SCRATCH])
        self.node.kill_service("clusterd", signal.SIGTERM)
        backups.initialize(self.cluster, {"vm1": "n1"}, [self.vault], **self.declare("try"))
        self.records.wait_write("vm1", disk="vdd")
        freeze_hook.install(self.cluster, "vm1", "vde")

    def write(self):
        for disk in TARGETS:
            self.payloads[disk] = backups.write_payload(self.cluster, "vm1", 8, disk=disk,
                                                        offset_mib=2)

    def back_up(self):
        """Writes to every disk, backs up, and checks the point. Returns the reply and the point."""
        self.write()
        acks = self.records.acks("vm1")
        reply = backups.require(self.cluster, "n2", "now", "vm1")
        point = self.vault.points("vm1")[-1]
        disks = self.vault.read_disks(point)
        expect(sorted(disks) == list(TARGETS), f"the point has the disks {sorted(disks)}")
        backups.require_records(disks, acks)
        for disk, data in self.payloads.items():
            expect(backups.payload_of(disks[disk], len(data), 2) == data, f"{disk} has new data")
        self.require_clean(point)
        return reply, point

    def require_clean(self, newest):
        backups.wait_clean(self.cluster)
        expected = [f"{backups.BITMAP_PREFIX}{newest['id']}@{disk}" for disk in TARGETS]
        found = backups.bitmaps(self.cluster, "vm1")
        expect(found == expected, f"only the newest point has bitmaps: {found}")
        expect(not backups.is_frozen(self.cluster, "vm1"), "the guest is thawed")
        self.records.wait_write("vm1")

    @contextlib.contextmanager
    def stalled_backup(self, program):
        """Starts a backup and stops `program`. Yields the future of the command's Reply."""
        backups.wait_clean(self.cluster)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reply = pool.submit(backups.command, self.cluster, "n2", "now", "vm1")
            wait_until(lambda: self.pids("restic"), DEADLINE, "restic runs", 0.02)
            self.node.run(["kill", "-STOP", *self.pids(program)])
            yield reply

    def pids(self, program):
        return self.node.run(["pgrep", "--runstates", "R,S,D,T", "--exact", program],
                             check=False).stdout.split()

    def prepare_overwrite(self, tag):
        """Returns a function that makes the guest overwrite more of vdb than the scratch space
        holds, and waits for that. It needs neither clusterd nor libvirtd."""
        in_guest(self.cluster, "vm1", OVERWRITE.replace("TAG", tag))

        def has_arrived():
            with open(self.images["vdb"], "rb") as file:
                return os.pread(file.fileno(), MIB, (LARGE_MIB - 1) * MIB) == block_of(tag)

        def overwrite():
            with open(self.trigger, "r+b") as file:
                file.write(tag.encode())
            wait_until(has_arrived, DEADLINE, "the guest has overwritten vdb", 0.2)
            self.records.wait_write("vm1")
        return overwrite

    def require_full_scratch(self):
        free = shutil.disk_usage(self.node.live_path(backups.SCRATCH)).free
        expect(free < MIB, f"the capture has used up the scratch space: {free} bytes are free")


def block_of(tag):
    return tag.encode().ljust(MIB, b"\0")


def expect_failure(reply, error):
    expect(reply.rejected("backup_job_failed", error=error), f"it fails with {error}: {reply}")


def body(scenario):
    test = Test(scenario)
    with test.records:
        test.set_up()
        qemu = test.cluster.qemu_pids()
        test.step("a full and an incremental backup of four kinds of disks")
        test.back_up()
        reply, point = test.back_up()
        expect(point["consistency"] == "quiesced", f"the guest was frozen: {point}")
        expect(point["bytes_read"] <= 12 * MIB, f"only changed segments were read: {point}")
        expect(not reply.has("backup_full_read"), "no full read is reported")
        scratch_runs_out(test, point)
        point = capture_is_abandoned(test, point)
        processes_die(test, point)
        guest_does_not_freeze(test)
        expect(test.cluster.qemu_pids() == qemu, "QEMU has survived")
        test.records.verify("vm1")
    stopped_vm_is_read(test)


def scratch_runs_out(test, point):
    test.step("the scratch space is full before a backup")
    filler = test.node.live_path(backups.SCRATCH + "/filler")
    with open(filler, "wb") as file:
        file.write(bytes(20 * MIB))
    expect_failure(backups.command(test.cluster, "n2", "now", "vm1"), "scratch_full")
    os.unlink(filler)

    test.step("the repository stalls, and the guest overwrites more than the scratch space holds")
    with test.stalled_backup("restic") as reply:
        test.records.wait_write("vm1")
        for start in range(4, 28, 8):
            in_guest(test.cluster, "vm1", f"for i in $(seq {start} {start + 7}); do dd bs=1M"
                     " count=1 if=/dev/zero of=/dev/vdb seek=$i conv=fsync || exit 1;"
                     " sleep 0.3; done")
    expect_failure(reply.result(), "scratch_full")
    test.require_clean(point)


def capture_is_abandoned(test, point):
    """Returns the point that follows."""
    test.step("the daemon is frozen, the guest fills the scratch space, and the mover reads on")
    test.prepare_overwrite("before")()  # the mover must read the blocks that the capture loses
    overwrite = test.prepare_overwrite("frozen")
    with test.stalled_backup("clusterd-mover") as reply:
        test.node.kill_service("clusterd", signal.SIGSTOP)
        try:
            overwrite()
            test.require_full_scratch()
            test.node.run(["kill", "-CONT", *test.pids("clusterd-mover")])
            wait_until(lambda: not test.pids("clusterd-mover"), DEADLINE, "the mover has ended")
        finally:
            test.node.kill_service("clusterd", signal.SIGCONT)
    expect_failure(reply.result(), "scratch_full")
    test.require_clean(point)

    for service, error in (("clusterd", "interrupted"), ("libvirtd", "scratch_full")):
        test.step(f"{service} stays down while the guest fills the scratch space")
        overwrite = test.prepare_overwrite(service)
        with test.stalled_backup("restic") as reply:
            test.node.hold_service(service)
            try:
                overwrite()
                test.require_full_scratch()
            finally:
                test.node.release_service(service)
        expect_failure(reply.result(), error)
        wait_online(test.cluster)
        wait_agents(test.cluster, {"vm1": "n1"})
        test.require_clean(point)

    test.step("these backups have left no point, and the next one has all changes")
    expect(test.vault.points("vm1")[-1]["id"] == point["id"], "no point was added")
    reply, point = test.back_up()
    expect(not reply.has("backup_full_read"), "the abandoned captures have not cost the bitmaps")
    stored = test.vault.read_disks(point)["vdb"][FIRST_MIB * MIB:]
    expect(stored == block_of("libvirtd") * (LARGE_MIB - FIRST_MIB), "vdb has its last content")
    return point


def processes_die(test, point):
    test.step("the guest is paused and resumed while the mover is stopped, which is then killed")
    with test.stalled_backup("clusterd-mover") as reply:
        test.node.run(["virsh", "suspend vm1; resume vm1"])
        test.node.run(["kill", "-KILL", *test.pids("clusterd-mover")])
    expect(reply.result().returncode != 0, "the backup fails")
    test.require_clean(point)

    test.step("the mover, the daemon and libvirtd die together")
    with test.stalled_backup("clusterd-mover") as reply:
        test.node.hold_service("clusterd")
        test.node.run(["kill", "-KILL", *test.pids("clusterd-mover")], check=False)
        test.node.kill_service("libvirtd")
        test.records.wait_write("vm1")
        test.node.release_service("clusterd")
    expect_failure(reply.result(), "interrupted")
    wait_online(test.cluster)
    wait_agents(test.cluster, {"vm1": "n1"})
    test.require_clean(point)


def guest_does_not_freeze(test):
    test.step("the guest rejects the freeze")
    in_guest(test.cluster, "vm1", "echo exit 1 > /run/on_freeze")
    reply, point = test.back_up()
    expect(reply.has("backup_not_quiesced"), f"the point is only crash-consistent: {reply}")
    expect(not reply.has("backup_full_read"), "the failed backups have not cost the bitmaps")
    expect(point["consistency"] == "crash-consistent", f"the point is not quiesced: {point}")
    test.cluster.declare(sections=backups.section([test.vault]), **test.declare("require"))
    expect_failure(backups.command(test.cluster, "n2", "now", "vm1"), "freeze_failed")
    test.require_clean(point)
    test.write()


def stopped_vm_is_read(test):
    test.step("the stopped VM is read bit for bit, and its qcow2 disk by its bitmap")
    test.cluster.ctl("n2", "vm", "stop", "vm1")
    wait_until(lambda: not test.cluster.qemu_pids(), DEADLINE, "the VM has stopped")
    modified = os.stat(test.images["vda"]).st_mtime_ns
    point = test.vault.back_up("vm1")
    expect(os.stat(test.images["vda"]).st_mtime_ns == modified, "the image was not written")
    copy = os.path.join(test.cluster.topology.directory, "copy.raw")
    for disk, content in test.vault.read_disks(point).items():
        test.node.run(["qemu-img", "convert", test.images[disk], copy])
        with open(copy, "rb") as file:
            expect(file.read() == content, f"the point equals {disk}")
    backups.wait_clean(test.cluster)


if __name__ == "__main__":
    run(body, node_count=3, programs=CEPH_PROGRAMS | {"restic": "restic"})
