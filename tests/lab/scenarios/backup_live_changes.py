#!/usr/bin/python3
# ctest: full
"""A capture survives what a guest and an administrator do meanwhile, and does not harm the guest.

vm1 has two qcow2 files in an I/O thread, which QEMU moves between threads at every reboot.
"""

import concurrent.futures
import contextlib
import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, system  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import kinds, last_event, wait_agents  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0


class Test:
    """The state that the steps share."""

    def __init__(self, scenario):
        self.step = scenario.step
        self.cluster = scenario.cluster
        self.node = self.cluster.node("n1")
        self.vault = backups.Repository(self.cluster, slow_key=True)
        self.records = Records.of(self.cluster)
        self.shared = self.cluster.topology.shared_directory
        self.images = {disk: guests.make_image(os.path.join(self.shared, f"{disk}.qcow2"))
                       for disk in ("vda", "vdb")}

    def set_up(self):
        disks = "".join(guests.disk_element(image, disk, image_format="qcow2",
                                            driver="cache='none' iothread='1'")
                        for disk, image in self.images.items())
        backups.initialize(self.cluster, {"vm1": "n1"}, [self.vault], workers=["n1"],
                           vms_per_node=1, hardware={"vm1": {"disk_xml": disks, "io_threads": 1}},
                           keys={"vm1": self.vault.policy(quiesce="never")})
        self.records.wait_write("vm1", disk="vdb")

    def virsh(self, *words, check=True):
        return self.node.run(["virsh", *words], check=check, timeout=DEADLINE)

    @contextlib.contextmanager
    def capturing(self):
        """Runs the block during a backup whose restic is stopped. The backup must then succeed."""
        def restic():
            return self.node.run(["pgrep", "--exact", "restic"], check=False).stdout.split()

        def stop_restic():
            pids = restic()
            return pids and self.node.run(["kill", "-STOP", *pids], check=False).returncode == 0
        backups.wait_clean(self.cluster)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reply = pool.submit(backups.require, self.cluster, "n2", "now", "vm1")
            wait_until(stop_restic, DEADLINE, "restic runs", 0.02)
            try:
                yield
                expect(not reply.done(), "the backup has lasted until now")
            finally:
                self.node.run(["kill", "-CONT", *restic()], check=False)
            reply.result()

    def require_payload(self, payload):
        """Requires that the newest point has this data."""
        disks = self.vault.read_disks(self.vault.points("vm1")[-1])
        expect(backups.payload_of(disks["vda"], len(payload)) == payload, "the point has its data")


def guest_reboots(test):
    test.step("a guest whose agent is down reboots during a capture")
    payload = backups.write_payload(test.cluster, "vm1", 8)
    in_guest(test.cluster, "vm1", "kill -9 $(pidof qemu-ga)", wait=False)
    wait_until(lambda: "guest_agent.0' state='disconnected'" in test.virsh("dumpxml", "vm1").stdout,
               DEADLINE, "the agent is disconnected")
    with test.capturing():
        test.virsh("reset", "vm1")
        wait_until(lambda: test.cluster.agent_ping("n1", "vm1"), DEADLINE,
                   "the agent responds", 0.5)
        test.records.wait_write("vm1")
        backups.write_payload(test.cluster, "vm1", 8)
    test.require_payload(payload)


def conflicting_jobs_fail(test):
    test.step("an internal snapshot, a copy and a resize fail during a capture")
    payload = backups.write_payload(test.cluster, "vm1", 8)
    with test.capturing():
        for command in ("snapshot-create-as vm1 internal",
                        f"blockcopy vm1 vda {test.shared}/copy", "blockresize vm1 vda 8M"):
            expect(test.virsh(*command.split(), check=False).returncode != 0, f"`{command}` fails")
        test.records.wait_write("vm1")
        later = backups.write_payload(test.cluster, "vm1", 8)
    test.require_payload(payload)
    reply = backups.require(test.cluster, "n2", "now", "vm1")
    expect(not reply.has("backup_full_read"), f"the bitmaps have survived: {reply}")
    test.require_payload(later)


def disk_is_detached(test):
    test.step("QEMU closes a disk that is detached during a capture")
    with test.capturing():
        test.virsh("detach-disk", "vm1", "vdb")
        wait_until(lambda: "vdb" not in test.virsh("domblklist", "vm1").stdout, DEADLINE,
                   "the disk is detached")
    system.run(["qemu-img", "check", test.images["vdb"]])  # fails while QEMU has its lock


def snapshot_is_reverted(test):
    test.step("a revert to an internal snapshot works after a backup, and causes a full read")
    payload = backups.write_payload(test.cluster, "vm1", 8)
    test.virsh("snapshot-create-as", "vm1", "monday")
    backups.write_payload(test.cluster, "vm1", 8)
    test.vault.back_up("vm1")
    test.virsh("snapshot-revert", "vm1", "monday")
    wait_agents(test.cluster, {"vm1": "n1"})
    reply = backups.require(test.cluster, "n2", "now", "vm1")
    expect(reply.has("backup_full_read"), f"a full read is reported: {reply}")
    test.require_payload(payload)


def storage_is_rolled_back(test):
    """A copy of the image stands for a snapshot of the storage, such as one of RBD or LVM."""
    test.step("the storage of the stopped VM is rolled back, together with its bitmaps")
    image = test.images["vda"]
    of_running = shutil.copy(image, image + ".running")
    test.cluster.ctl("n2", "vm", "stop", "vm1")
    wait_until(lambda: not test.cluster.qemu_pids(), DEADLINE, "the VM has stopped")
    of_stopped = shutil.copy(image, image + ".stopped")
    reverted = test.node.run(["qemu-img", "snapshot", "-a", "monday", image], check=False)
    expect(reverted.returncode != 0, "qemu-img does not revert an image behind its bitmap")
    system.run(["qemu-io", "-c", "write -P 7 3M 64k", image])
    test.vault.back_up("vm1")
    for snapshot in (of_stopped, of_running):
        shutil.copy(snapshot, image)
        system.run(["qemu-img", "convert", image, image + ".raw"])
        with open(image + ".raw", "rb") as file:
            expect(test.vault.read_disks(test.vault.back_up("vm1"))["vda"] == file.read(),
                   f"the point equals {snapshot}")


def body(scenario):
    test = Test(scenario)
    with test.records:
        test.set_up()
        qemu, mark = test.cluster.qemu_pids(), last_event(test.cluster, "n2")
        guest_reboots(test)
        conflicting_jobs_fail(test)
        test.records.verify("vm1")
        disk_is_detached(test)
        expect(test.cluster.qemu_pids() == qemu, "QEMU has survived")
    snapshot_is_reverted(test)
    events = kinds(test.cluster, "n2", mark)
    expect(not {"vm_failed", "vm_starting", "vm_stopped"} & set(events), f"{events}")
    storage_is_rolled_back(test)
    backups.wait_clean(test.cluster)


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic"})
