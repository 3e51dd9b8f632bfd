#!/usr/bin/python3
# ctest: full
"""Replication continues during a backup, and lets an administrator take snapshots and resize disks.

vm1 has a qcow2 file and a raw file in an I/O thread. To keep a capture open, the test stops the
program that reads it.
"""

import concurrent.futures
import contextlib
import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import Payload  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
FORMATS = {"vda": "qcow2", "vdb": "raw"}
PACKER = "clusterd-replic"  # the kernel shortens the name
COMMIT = "virsh blockcommit vm1 vda --active --pivot --wait"


class Test:
    """The state that the steps share."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.step = scenario.step
        self.sites = scenario.sites
        self.home = self.sites.home
        self.node = self.home.node("n1")
        self.vault = backups.Repository(self.home, slow_key=True)
        self.shared = self.home.topology.shared_directory
        self.payloads = {}  # the newest one at each place

    def set_up(self):
        disks = "".join(guests.disk_element(
            guests.make_image(os.path.join(self.shared, f"{disk}.{kind}"), kind), disk,
            image_format=kind, driver="cache='none' iothread='1'")
            for disk, kind in FORMATS.items())
        self.vault.create()
        self.sites.protect({"vm1": "n1"}, rpo="5s", home={
            "hardware": {"vm1": {"disk_xml": disks, "io_threads": 1}},
            "keys": {"vm1": self.vault.policy(quiesce="never")},
            "sections": backups.section([self.vault]) + "\n"})

    def write(self, disk, offset_mib):
        self.payloads[disk, offset_mib] = Payload.write(self.sites, "vm1", disk=disk,
                                                        offset_mib=offset_mib)

    def wait_protected(self):
        self.sites.wait_protected(self.sites.recovery)

    def query(self, command):
        return json.loads(self.node.run(["virsh", "qemu-monitor-command", "vm1", command],
                                        timeout=DEADLINE).stdout)["return"]

    def captures(self):
        """Returns the number of captures that have exports."""
        return len(self.query("query-block-exports")) // len(FORMATS)

    def paused(self, script, *options):
        """Returns the arguments of clusterctl that run a shell script without a capture."""
        return [*options, "vm", "pause-captures", "vm1", "--", "sh", "-c", script]

    def snapshot(self, name):
        self.node.run(["virsh", "snapshot-create-as", "vm1", "--disk-only", "--no-metadata",
                       "--diskspec", f"vda,file={self.shared}/{name}.qcow2",
                       "--diskspec", "vdb,snapshot=no"], timeout=DEADLINE)

    @contextlib.contextmanager
    def stopped(self, program):
        """Stops the next process with this name for the duration of the block."""
        # A process that was about to exit does not reach the state T.
        pids = self.node.run(["sh", "-c", f"""until pids=$(pgrep -x {program}) && kill -STOP $pids \
            && sleep 0.2 && pgrep -r T -x {program}; do :; done"""], timeout=DEADLINE).stdout
        try:
            yield
        finally:
            self.node.run(["kill", "-CONT", *pids.split()], check=False)

    @contextlib.contextmanager
    def slow_backup(self):
        """Runs the block during a backup. Yields the future of the backup's Reply."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reply = pool.submit(backups.command, self.home, "n1", "now", "vm1")
            with self.stopped("restic"):
                yield reply

    def require_backup(self, reply, data):
        expect(reply.returncode == 0, f"the backup succeeds: {reply}")
        disks = self.vault.read_disks(self.vault.points("vm1")[-1])
        for disk, payload in data.items():
            expect(backups.payload_of(disks[disk], len(payload)) == payload,
                   f"the point has the data of its instant on {disk}")

    def write_for_backup(self):
        return {disk: backups.write_payload(self.sites, "vm1", 8, disk=disk) for disk in FORMATS}


def backup_beside_replication(test):
    test.step("recovery points arrive during a backup, which keeps its instant")
    data = test.write_for_backup()
    with test.slow_backup() as reply:
        for disk in FORMATS:
            later = test.write_for_backup()
            test.write(disk, 2)
            test.wait_protected()
        refused = test.home.ctl_json("n1", *test.paused("true", "--timeout", "1"))
        expect(refused.has("ctl_pause_capture_open"), f"no program runs meanwhile: {refused}")
        expect(not reply.done(), "the backup has lasted until now")
    test.require_backup(reply.result(), data)

    test.step("a backup begins and ends within a capture of replication, and is incremental")
    with test.stopped(PACKER):
        reply = backups.command(test.home, "n1", "now", "vm1")
        expect(test.captures() == 1, "the capture of replication is still open")
    test.require_backup(reply, later)
    expect(not reply.has("backup_full_read"), f"the bitmaps have survived: {reply}")


def daemon_dies(test):
    test.step("the daemon is killed while both captures are open")
    with test.slow_backup(), test.stopped(PACKER):
        expect(test.captures() == 2, "both captures are open")
        test.node.kill_service("clusterd")
        test.write("vda", 3)
    test.wait_protected()
    data = test.write_for_backup()
    reply = backups.command(test.home, "n1", "now", "vm1")
    test.require_backup(reply, data)
    expect(not reply.has("backup_full_read"), f"the bitmaps have survived: {reply}")
    left = test.home.ctl("n1", *test.paused(
        "virsh qemu-monitor-command vm1 query-named-block-nodes; cat /proc/net/unix"))
    expect("blkdebug" not in left and "capture.sock" not in left, f"QEMU has no capture: {left}")


def declared_growth(test):
    test.step("a declared growth waits for a backup, and ends the capture of replication")
    vm = Definition(test.scenario, "vm1", via="n1")
    path = os.path.join(test.home.topology.directory, "declarations", "lab.yaml")
    with open(path, encoding="utf-8") as file:
        grown = file.read().replace("  vm1:\n", "  vm1:\n    disk_sizes: { vda: 8MiB }\n")
    write_file(path, grown)
    data = test.write_for_backup()
    with contextlib.ExitStack() as replication:
        with test.slow_backup() as reply:
            replication.enter_context(test.stopped(PACKER))
            expect(test.captures() == 2, "both captures are open")
            test.home.ctl("n1", "apply", "-f", path)
            expect(has(vm.report(), "live_waits_for_task"), f"{vm.report()}")
        expect(not vm.wait_changes(), f"{vm.report()}")
    test.require_backup(reply.result(), data)
    test.write("vda", 6)
    test.wait_protected()


def administrator_works(test):
    test.step("a snapshot succeeds while both captures are open")
    data = test.write_for_backup()
    with test.slow_backup() as reply:
        with test.stopped(PACKER):
            test.snapshot("both")
            test.write_for_backup()
        test.wait_protected()
    test.require_backup(reply.result(), data)
    test.home.ctl("n1", *test.paused(COMMIT))

    test.step("snapshots, commits and resizes succeed repeatedly")
    for number in range(1, 6):
        test.snapshot(f"overlay{number}")
        test.write("vda", 3)
        size = guests.DISK_BYTES + (number << 20)
        test.home.ctl("n1", *test.paused(f"{COMMIT} && virsh blockresize vm1 vdb {size}B"))
        test.write("vdb", 3)

    test.step("a program that hangs pauses replication only until the limit")
    program = test.node.popen(["clusterctl", "vm", "pause-captures", "vm1", "--limit", "2", "--",
                               "sh", "-c", "touch /run/began; exec sleep 600"])
    wait_until(lambda: os.path.exists(test.node.live_path("/run/began")), DEADLINE, "it runs")
    test.wait_protected()
    expect(program.poll() is None, "the program still runs")
    return program


def body(scenario):
    test = Test(scenario)
    sites = test.sites
    with Records.of(sites) as records:
        test.set_up()
        qemu = test.home.qemu_pids()
        backup_beside_replication(test)
        daemon_dies(test)
        declared_growth(test)
        program = administrator_works(test)
        expect(test.home.qemu_pids() == qemu, "QEMU has survived")

        test.step("the recovery site has every write")
        disaster = sites.power_cut(test.home)
        program.wait(DEADLINE)
        sites.fail_over(sites.recovery)
        sites.wait_owner(sites.recovery)
        sites.accept_recent_loss(records, "vm1", disaster)
        for payload in test.payloads.values():
            expect(payload.is_in(sites, "vm1"), f"the disk has {payload}")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs={"restic": "restic"})
