"""Changes the disk of a VM that is backed up and replicated, and compares both copies with it.

The VM has no operating system. Its writes are made through QEMU's monitor, on the guest's device.
Each public method of DiskChanges that returns nothing is one step; call verify() after it.
"""

import datetime
import glob
import os
import time
import uuid

from . import backups, guests, view
from .journal import Journal
from .scenario import expect
from .sites import PLAN
from .system import run, write_file
from .wait import wait_until

VM = "vm1"
MIB = 1 << 20
SIZES = range(4 * MIB, 9 * MIB, MIB // 4)
DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"
DEADLINE = 90.0
MAX_CHAIN = 4
READ_ATTEMPTS = 10
DOMAIN = """<domain type='qemu'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>{disk}<controller type='usb' model='none'/><memballoon model='none'/></devices>
</domain>
"""


class Image:
    """One layer of the disk. libvirt migrates a VM only if its top layer is a device."""

    def __init__(self, folder, image_format="qcow2", device=False):
        # A name is used again as soon as it is free, as by a nightly script.
        self.path = next(path for number in range(MAX_CHAIN + 2) if not os.path.lexists(
            path := f"{folder}/disk-{number}.{'dev' if device else image_format}"))
        self.format, self.device = image_format, device
        if device:
            with open(self.path + "-data", "wb") as file:
                file.truncate(64 * MIB)
            os.symlink(guests.attach_loop(self.path + "-data"), self.path)

    def remove(self):
        if self.device:
            run(["losetup", "--detach", os.readlink(self.path)])
            os.unlink(self.path + "-data")
        os.unlink(self.path)


class DiskChanges:
    devices = ""  # further XML of the domain

    def __init__(self, scenario, random, rpo):
        self.sites, self.random = scenario.sites, random
        self.home, self.recovery = self.sites.home, self.sites.recovery
        self.folder = self.home.topology.shared_directory
        self.vault = backups.Repository(self.home)
        self.uuid = str(uuid.uuid5(guests.NAMESPACE, VM))
        self.journal = Journal(self.recovery, self.uuid)
        self.chain = [Image(self.folder)]  # from the base to the top
        self.size = SIZES[len(SIZES) // 2]
        self.node = "n1"
        run(["qemu-img", "create", "-f", "qcow2", self.top.path, str(self.size)])
        run(["qemu-io", "-c", f"write -P 1 0 {self.size}", self.top.path])
        self.rpo = rpo
        self._declare()
        wait_until(lambda: 1 not in self.journal.numbers(), DEADLINE, "the first copy is applied")
        self.take_first_point()

    def take_first_point(self):
        """Notes the oldest recovery point. The disk must not have been written since that point."""
        self._wait_recovery_point(time.time())
        self.first_point = self._points()[0]
        self.first_copy = self.read_disk()

    @property
    def top(self):
        return self.chain[-1]

    @property
    def stores_bitmaps(self):
        return self.top.format == "qcow2" and not any(image.device for image in self.chain[:-1])

    def _declare(self):
        self.vault.create()
        for site, sections in ((self.home, backups.section([self.vault]) + "\n"),
                               (self.recovery, "")):
            site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, 4),
                            migration="{ transport: tcp }",
                            sections=sections + self.sites.site_section(site))
            view.wait_online(site)
        self.sites.pair()
        self.sites.vms = [VM]
        disk = guests.disk_element(self.top.path, image_format="qcow2",
                                   driver="cache='none' discard='unmap'")
        self.apply(DOMAIN.format(name=VM, uuid=self.uuid, disk=disk + self.devices))
        self._wait_running()
        self.sites.wait_protected(self.recovery)

    def apply(self, xml, *options, **policy):
        """Declares the VM and its plan. `policy` are further keys of its backup policy."""
        path = os.path.join(self.home.topology.directory, "declarations", VM)
        write_file(path + ".xml", xml)
        write_file(path + ".yaml",
                   f"vms:\n  {VM}:\n    domain: {VM}.xml\n    shutdown_timeout: 1s\n"
                   f"    {self.vault.policy(quiesce='never', **policy)}\n"
                   + self.sites.plan_section(rpo=self.rpo, history="24h", after_start={},
                                             bridges={}))
        self.home.ctl("n1", "apply", "-f", path + ".yaml", *options)

    def _wait_running(self):
        wait_until(lambda: view.vms(self.home, "n1")[VM]["state"] == "running", DEADLINE,
                   "the VM runs", 0.1)
        self.node = view.vms(self.home, "n1")[VM]["node"]

    def _stop(self):
        self.home.ctl("n1", "vm", "stop", VM, "--force")
        wait_until(lambda: not self.home.qemu_processes(), DEADLINE, "QEMU has exited")

    def _start(self):
        self.home.ctl("n1", "vm", "start", VM)
        self._wait_running()

    def _virsh(self, *commands):
        """Runs the commands in quick succession, and repeats them until the last one succeeds.
        QEMU rejects most operations during a capture."""
        for _ in range(20):
            done = self.home.node(self.node).run(["virsh", "; ".join(commands)], check=False,
                                                 timeout=DEADLINE)
            if done.returncode == 0:
                return
            backups.wait_clean(self.home)
        expect(False, f"{commands}: {done.stderr}")

    def _request(self):
        """Returns a random command of qemu-io."""
        length = self.random.choice((512, 4096, 65536, 200 * 1024))
        offset = self.random.randrange(0, self.size - length + 1, 512)
        data = f"write -P {self.random.randrange(2, 256)}"
        return f"{self.random.choice([data] * 6 + ['write -z', 'discard'])} -q {offset} {length}"

    @staticmethod
    def _as_guest(*requests):
        return "; ".join(f"qemu-monitor-command {VM} --hmp 'qemu-io -d {DEVICE} \"{request}\"'"
                         for request in (*requests, "flush"))

    def _between_writes(self, command):
        """The first write is so close to the command that a delta rarely falls between them."""
        self._virsh(self._as_guest(self._request(), self._request()), command)
        self.write()

    def _replace_chain(self, remaining):
        for image in self.chain:
            if image not in remaining:
                image.remove()
        self.chain = remaining

    # --- Steps ---

    def write(self):
        self._virsh(self._as_guest(self._request()))

    def snapshot(self, device=False, others=()):
        """`others` are the targets of further disks, which get no overlay."""
        if len(self.chain) == MAX_CHAIN:
            self.commit()
        image = Image(self.folder, device=device)
        self._between_writes(
            f"snapshot-create-as {VM} --disk-only --no-metadata --diskspec"
            f" vda,stype={'block' if device else 'file'},file={image.path}"
            + "".join(f" --diskspec {target},snapshot=no" for target in others))
        self.chain.append(image)

    def commit(self):
        """Merges the top layer into the next one."""
        if len(self.chain) == 1:
            self.snapshot()
        self._between_writes(f"blockcommit {VM} vda --shallow --active --pivot --wait")
        self._replace_chain(self.chain[:-1])

    def commit_below(self):
        """Merges the layer below the top one into the base."""
        while len(self.chain) < 3:
            self.snapshot()
        self._between_writes(f"blockcommit {VM} vda --top vda[{self._index_below()}] --wait")
        self._replace_chain([self.chain[0], self.top])

    def _index_below(self):
        xml = self.home.node(self.node).run(["virsh", "dumpxml", VM]).stdout
        return xml.split("<backingStore ")[1].split("index='")[1].split("'")[0]

    def renew_overlay(self):
        """Commits the overlay and creates another one with the same path."""
        self.commit()
        self.snapshot()

    def pull(self):
        if len(self.chain) == 1:
            self.snapshot()
        self._between_writes(f"blockpull {VM} vda --wait")
        self._replace_chain([self.top])

    def copy(self, image_format="qcow2", device=False):
        image = Image(self.folder, image_format, device)
        self._between_writes(f"blockcopy {VM} vda {image.path} --format {image_format}"
                             f" --transient-job --pivot --wait{' --blockdev' * device}")
        self._replace_chain([image])

    def resize(self):
        # libvirt cannot commit an overlay that is smaller than its backing file.
        size = self.random.choice([size for size in SIZES
                                   if len(self.chain) == 1 or size >= self.size])
        self._virsh(self._as_guest(self._request()), f"blockresize {VM} vda {size}B")
        self.size = size
        self.write()

    def shrink_and_grow(self, length=MIB):
        """Discards the end of the disk without a write, and without a lasting change of size."""
        self._virsh(self._as_guest(f"write -P 255 -q {self.size - 65536} 65536"))
        self.verify()
        self._virsh(f"blockresize {VM} vda {self.size - length}B")
        self._virsh(f"blockresize {VM} vda {self.size}B")

    def shrink_last_block(self):
        self.shrink_and_grow(4096)
        self._virsh(self._as_guest("write -P 2 -q 0 512"))  # an idle VM is not captured

    def revert(self):
        if self.top.format != "qcow2":
            self.copy()
        self._between_writes(f"snapshot-create-as {VM} internal")
        self.verify()
        self._virsh(f"snapshot-revert {VM} internal")
        self._virsh(f"snapshot-delete {VM} internal")
        self.write()

    def restart(self):
        self.write()
        self._stop()
        self._start()
        self.write()

    def migrate(self):
        if not self.top.device:
            self.snapshot(device=True)
            self.verify()
        self.write()
        self.node = next(name for name in self.home.nodes if name != self.node)
        self.home.ctl("n1", "vm", "migrate", VM, "--to", self.node, timeout=DEADLINE)
        self._wait_running()
        self.write()

    def _while_stopped(self, change):
        # Replication notices a write to a device only when the VM starts.
        if any(image.device for image in self.chain):
            self.copy()
        self._stop()
        change()
        self.verify()
        self._start()

    def snapshot_and_stop(self):
        if any(image.device for image in self.chain):
            self.copy()
        self.snapshot()
        self._while_stopped(lambda: None)

    def write_offline(self):
        self._while_stopped(
            lambda: run(["qemu-io", "-f", self.top.format, "-c", self._request(), self.top.path]))

    def _write_base(self):
        base = self.chain[0]
        run(["qemu-io", "-f", base.format, "-c",
             f"write -P {self.random.randrange(2, 256)} 0 {SIZES[0]}", base.path])

    def write_backing_file(self):
        self._while_stopped(self._write_base)

    def write_backing_device(self):
        self.copy(device=True)
        self.snapshot()
        self.verify()
        self._stop()
        self._write_base()
        self._start()

    def shrink_and_grow_offline(self):
        def change():
            for size in (self.size - MIB, self.size):
                run(["qemu-img", "resize", "--shrink", "-f", self.top.format, self.top.path,
                     str(size)])
        self._while_stopped(change)

    # --- Checks ---

    def read_disk(self, path=None):
        """Returns what the guest would read from the disk, or from the image at `path`."""
        return self._read("-f", self.top.format, path or self.top.path)

    def _read(self, *arguments):
        flat = os.path.join(self.home.topology.directory, "flat")
        command = ["qemu-img", "convert", "-U", "-T", "none", "-O", "raw", *arguments, flat]
        # Without a lock, the open fails if a capture rewrites the image's bitmaps at that moment.
        if run(command, check=False).returncode != 0:
            run(command)
        with open(flat, "rb") as file:
            return file.read()

    def _points(self):
        return [point["time"]
                for point in self.sites.require(self.recovery, "points", PLAN).final["points"]]

    def _replicas(self):
        return glob.glob(self.recovery.topology.shared_directory + "/*disk-*")

    def _wait_replica_moved(self):
        name = os.path.basename(self.top.path) + ".qcow2" * self.top.device
        wait_until(lambda: list(map(os.path.basename, self._replicas())) == [name], DEADLINE,
                   f"{name} is the only replica disk")

    def _wait_recovery_point(self, moment):
        wait_until(lambda: any(datetime.datetime.fromisoformat(point).timestamp() > moment
                               for point in self._points()[-1:]),
                   DEADLINE, "a new recovery point", 0.3)

    def _require_recovery_points(self, moment, disk):
        """The replica is read without a lock, so a wrong result is read again."""
        self._wait_recovery_point(moment)
        self._wait_replica_moved()
        disk_id = next(one["id"] for one in self.sites.plan(self.recovery)["vms"][0]["disks"]
                       if one["target"] == "vda")
        for _ in range(READ_ATTEMPTS):
            found = self.journal.newest_and_first(disk_id,
                                                  lambda: self.read_disk(self._replicas()[0]))
            if found == [disk, self.first_copy]:
                return
            time.sleep(1)
        expect(found, "the journal is readable")
        require_equal("the recovery point", found[0], disk)
        require_equal("the first recovery point", found[1], self.first_copy)

    def verify(self):
        """Requires that a new restore point and a new recovery point equal the disk, and that the
        first recovery point still exists. Returns whether the backup was incremental."""
        moment = time.time()
        disk = self.read_disk()
        result = backups.require(self.home, "n1", "now", VM).final["job"]["result"]
        require_equal("the restore point", self.vault.read_newest()["vda"], disk)
        self._require_recovery_points(moment, disk)
        expect(self.first_point in self._points(), "the first recovery point still exists")
        return result["full_read"] is None

    def fail_over(self):
        """Requires that the VM starts at the recovery site with the content of its disk."""
        disk = self.read_disk()
        self.sites.power_cut(self.home)
        self.sites.fail_over(self.recovery)
        wait_until(lambda: self.sites.running(self.recovery), DEADLINE, "the VM has failed over")
        require_equal("the disk at the recovery site", self.read_disk(self._replicas()[0]), disk)


def require_equal(what, found, disk):
    """Raises Failure with the offsets of the first blocks that differ."""
    expect(len(found) == len(disk), f"{what} has {len(found)} bytes instead of {len(disk)}")
    wrong = [offset for offset in range(0, len(disk), 65536)
             if found[offset:offset + 65536] != disk[offset:offset + 65536]]
    expect(not wrong, f"{what} is wrong in {len(wrong)} blocks, at {wrong[:8]}")
