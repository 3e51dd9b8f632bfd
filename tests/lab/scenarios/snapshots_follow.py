#!/usr/bin/python3
# ctest: full timeout=1200
"""libvirt's snapshots and checkpoints follow a VM through stops, migrations and a failover.

The backups of virtnbdbackup, clusterd's restore points and its replica must equal the disk.
"""

import base64
import glob
import os
import random
import sys
import tempfile
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, notices, view  # noqa: E402
from clusterlab.disk_changes import DEADLINE, VM, DiskChanges, require_equal  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


class Test(DiskChanges):
    """The commands go through n1, which never fails."""

    def __init__(self, scenario):
        super().__init__(scenario, random.Random(1), rpo="5s")
        self.step = scenario.step
        self.backup_folder = None

    @property
    def host(self):
        return self.home.node(self.node)

    def virsh(self, command, *words):
        return self.host.run(["virsh", "-q", command, VM, *words], check=False,
                             timeout=DEADLINE).stdout.strip()

    def names(self, kind):
        return sorted(self.virsh(f"{kind}-list", "--name").split())

    def metadata(self):
        return [self.virsh("snapshot-current", "--name")] + [
            self.virsh(f"{kind}-dumpxml", name)
            for kind in ("snapshot", "checkpoint") for name in self.names(kind)]

    def wait_metadata(self, expected):
        wait_until(lambda: self.metadata() == expected, DEADLINE, "libvirt has the metadata", 0.5)

    def wait_names(self, kind, *expected):
        wait_until(lambda: self.names(kind) == list(expected), DEADLINE, f"{kind}: {expected}", 0.3)

    def replicated(self):
        return view.vms(self.home, "n1")[VM]["snapshots"]

    def wait_alarm(self, raised):
        wait_until(lambda: notices.has(view.status(self.home, "n1")["alarms"],
                                       "snapshots_not_replicated") == raised,
                   DEADLINE, f"the alarm is raised: {raised}", 0.3)

    def migrate_to(self, node):
        if self.node != node:
            self.home.ctl("n1", "vm", "migrate", VM, "--to", node, timeout=DEADLINE)
            self._wait_running()

    def try_backup(self, level):
        if level == "full":
            self.backup_folder = tempfile.mkdtemp(dir=self.folder)
        self.write()
        return self.home.ctl_result(
            self.node, "vm", "pause-captures", VM, "--", "virtnbdbackup", "--noprogress",
            "-U", "qemu:///system", "-d", VM, "-l", level, "-o", self.backup_folder,
            timeout=DEADLINE)

    def back_up(self, level):
        """Makes a backup with virtnbdbackup, restores its chain, and compares the data."""
        done = self.try_backup(level)
        expect(done.returncode == 0, f"the backup succeeds: {done.stderr}")
        restored = tempfile.mkdtemp(dir=self.folder)
        self.host.run(["virtnbdrestore", "-U", "qemu:///system", "-i", self.backup_folder, "-o",
                       restored], timeout=DEADLINE)
        image, = [path for path in glob.glob(restored + "/*") if not path.endswith(".xml")]
        require_equal("the chain of virtnbdbackup", self.read_disk(image), self.read_disk())

    def begin_new_chain(self):
        self.wait_names("checkpoint")
        # The tool defines its checkpoints again from its own copies.
        expect(self.try_backup("inc").returncode != 0, "the former chain cannot be continued")
        self.wait_names("checkpoint")
        self.back_up("full")
        self.back_up("inc")

    def stops(self):
        """Returns the content of the disk in the snapshot `monday`."""
        self.step("the first snapshots are taken, and QEMU ends, while the daemon is down")
        monday = self.read_disk()
        backups.wait_clean(self.home)
        self.host.hold_service("clusterd")
        self._virsh(*(f"snapshot-create-as {VM} {name}" for name in ("sunday", "monday", "friday")),
                    f"snapshot-current {VM} monday")
        expected = self.metadata()
        self.virsh("destroy")
        self.host.release_service("clusterd")
        view.wait_online(self.home)
        wait_until(self.home.qemu_processes, DEADLINE, "the VM is restarted")
        self._wait_running()
        self.wait_metadata(expected)
        expect(len(expected) == 4 and expected[0] == "monday", f"three snapshots: {expected}")

        self.step("a chain of backups continues after a stop")
        self.back_up("full")
        expected = self.metadata()
        self.restart()
        self.wait_metadata(expected)
        self.back_up("inc")
        return monday

    def migrations(self):
        self.step("a migration, and one that fails while the daemon is killed")
        self.migrate_to("n1")
        self.wait_names("snapshot", "friday", "monday", "sunday")
        expected = self.metadata()
        self.write()
        self.migrate_to("n2")
        self.wait_metadata(expected)
        gate = os.path.join(self.folder, "gate")
        target = self.home.node("n3")
        hook = "/etc/libvirt/hooks/qemu.d/reject"
        target.run(["sh", "-c", f"cat > {hook}; chmod +x {hook}"], stdin_text=f"""#!/bin/sh
            cat > /dev/null; [ $2 = migrate ] || exit 0
            touch {gate}; while [ -e {gate} ]; do sleep 0.1; done; exit 1\n""")
        for kills in (False, True):
            command = self.home.node("n1").popen(["clusterctl", "vm", "migrate", VM, "--to", "n3"])
            wait_until(lambda: os.path.exists(gate), DEADLINE, "the migration has begun")
            expect(not self.names("snapshot"), "the snapshots are moved aside")
            if kills:
                self.host.kill_service("clusterd")
            os.unlink(gate)
            expect(command.wait(DEADLINE) != 0, "the migration fails")
            view.wait_online(self.home)
            self.wait_metadata(expected)
        target.run(["rm", hook])
        self.back_up("inc")

    def failover(self):
        self.step("too much metadata raises an alarm, and does not prevent a failover")
        entry = ElementTree.Element("domainsnapshot")
        ElementTree.SubElement(entry, "name").text = "large"
        ElementTree.SubElement(entry, "description").text = base64.b64encode(
            self.random.randbytes(150_000)).decode()
        path = os.path.join(self.folder, "large.xml")
        write_file(path, ElementTree.tostring(entry, encoding="unicode"))
        expected = self.metadata()[:4]
        self.verify()
        self._virsh(f"snapshot-create {VM} {path}")
        self.wait_alarm(True)
        self.write()
        self.host.power_cut()
        wait_until(lambda: view.vms(self.home, "n1")[VM]["node"] in ("n1", "n3"), DEADLINE,
                   "the VM fails over")
        self._wait_running()
        self.wait_metadata(expected)
        self.wait_alarm(False)
        expect(notices.has(view.events(self.home, "n1"), "snapshots_outdated"), "the loss is shown")
        self.begin_new_chain()

    def reverts(self, monday):
        self.step("a revert, after which every kind of backup has the right data")
        self.verify()
        mark = view.last_event(self.home, "n1")
        expect(self.read_disk() != monday, "the disk has changed")
        self.host.run(["virsh", "snapshot-revert", VM, "monday"], timeout=DEADLINE)
        require_equal("the reverted disk", self.read_disk(), monday)
        self._wait_running()
        self.verify()
        self.begin_new_chain()
        expect("vm_failed" not in view.kinds(self.home, "n1", mark), "the revert is no failure")

    def node_returns(self):
        self.step("a deleted snapshot does not return with the failed node")
        n2 = self.home.node("n2")
        if not n2.powered:
            n2.boot()
        view.wait_online(self.home, deadline=DEADLINE)
        n2.run(["test", "-e", f"/var/lib/libvirt/qemu/snapshot/{VM}/friday.xml"])
        self._virsh(f"snapshot-delete {VM} friday")
        expected = self.metadata()
        self.migrate_to("n2")
        self.wait_metadata(expected)
        n2.kill_service("libvirtd")
        self.wait_metadata(expected)

        self.step("a file that QEMU's user has forged is not replicated")
        forged = f"/var/lib/libvirt/qemu/snapshot/{VM}/forged.xml"
        n2.run(["install", "-o", "65534", os.path.dirname(forged) + "/monday.xml", forged])
        self.wait_alarm(True)
        n2.run(["rm", forged])
        self.wait_alarm(False)

    def restores(self):
        self.step("a restore discards the metadata, and so does a failover to the other site")
        self.verify()
        self.back_up("inc")
        size = self.replicated()["size"]
        backups.require(self.home, "n1", "restore", VM, "--overwrite")
        self._wait_running()
        wait_until(lambda: self.replicated()["size"] < size / 4, DEADLINE, "the metadata is gone")
        expect(not self.names("snapshot"), "the VM has no snapshots")
        self.begin_new_chain()
        self.verify()
        self.fail_over()
        expect(view.vms(self.recovery, "n1")[VM]["snapshots"] is None, "no metadata has arrived")


def body(scenario):
    test = Test(scenario)
    test.verify()
    monday = test.stops()
    test.migrations()
    test.failover()
    test.reverts(monday)
    test.node_returns()
    test.restores()


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, token_ms=5000, shared_files=True,
        programs={name: name for name in ("restic", "openssl", "zstd", "bindfs", "virtnbdbackup")})
