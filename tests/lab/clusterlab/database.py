"""The database guest: Debian with systemd and PostgreSQL, built by the scripts in ../database.

Four times a second, the guest commits a transfer between two accounts together with an entry of a
ledger. It then acknowledges the entry through a virtio channel, which QEMU appends to db1.acks on
the site's storage. With bootable.database_cloud_image, a client on the network does both.

All state is in the lab's directory, so a new Database can check a kept lab.
"""

import contextlib
import functools
import glob
import os
import re
import shutil
import tempfile

from . import network
from .guest_exec import run_in_guest, virsh_of
from .guests import KERNEL_ARGUMENTS, attach_loop, shared_image
from .image import database_image
from .records import SUFFIX, DataLoss
from .scenario import expect
from .system import read_json, run, spawn_detached, write_json
from .wait import wait_until

VM = "db1"
MEMORY_MIB = 256
CHECK = "/usr/local/bin/check-database"
PROGRAMS = {"virt-install": "virtinst", "mmdebstrap": "mmdebstrap", "e2fsck": "e2fsprogs"}
DEADLINE = 400.0
DEVICE_BYTES = 2 << 30
# An acknowledgement that a power cut has truncated does not match.
ENTRY = re.compile(r"\(\d+:[0-9a-f]{8}\)")
# psql prints a result only after the server has committed its transaction.
CLIENT = r"""while sleep 2; do
  printf '%s\n' 'select transfer() \watch 0.25' | psql -XAtq "$0" >>"$1"
done"""


def guest_options(shared):
    """Returns the options of virt-install, as OPTION=VALUE, with which the guest boots and
    acknowledges its entries. `shared` is the nodes' directory with its kernel and database.cpio."""
    return [f"boot=kernel={shared_image(shared).kernel},initrd={shared}/database.cpio,"
            f"kernel_args='{KERNEL_ARGUMENTS} mitigations=off'",
            f"serial=file,path=/var/log/{VM}-serial.log",
            f"channel=file,path={shared}/{VM}{SUFFIX},target.type=virtio,target.name=acks,"
            "xpath1.set=./source/@append=on"]


class Database:
    """The guest VM in a Cluster or in two Sites."""

    def __init__(self, sites):
        self._sites = sites
        self._virsh = virsh_of(sites)
        self._forgotten = os.path.join(sites.topology.directory, "forgotten.json")

    @functools.cached_property
    def _image(self):
        return database_image()

    def install(self, node):
        """Defines and starts the VM on a Node of the home site, with virt-install's default
        devices. The qcow2 image is on a block device, since libvirt migrates no local file."""
        shared = self._sites.topology.shared_directory
        for directory in self._sites.shared_directories:
            shutil.copy(os.path.join(self._image, "database.cpio"), directory)
        volume = shutil.copy(os.path.join(self._image, "disk.qcow2"), f"{shared}/{VM}.volume")
        os.truncate(volume, DEVICE_BYTES)
        run(["virt-install", "--connect", node.libvirt_uri, "--name", VM, "--virt-type", "qemu",
             "--memory", MEMORY_MIB, "--vcpus", 1, "--osinfo", "debian11", "--import",
             "--noautoconsole", "--disk", f"{attach_loop(volume)},driver.type=qcow2",
             "--network", f"bridge={network.GUEST_BRIDGE}", "--graphics", "default",
             "--channel", "unix,target.type=virtio,target.name=org.qemu.guest_agent.0",
             *(f"--{option}" for option in guest_options(shared))], timeout=DEADLINE)

    @staticmethod
    def start_client(site, address):
        """Commits entries from the switch of a Cluster to the guest at `address`, and reconnects
        after each failure. The client ends with the lab, or after an hour."""
        topology = site.topology
        server = (f"host={address} user=postgres connect_timeout=60 tcp_user_timeout=30000"
                  " keepalives_idle=5 keepalives_interval=5")
        spawn_detached([*network.enter(topology.switch_namespace), "timeout", "1h", "sh", "-c",
                        CLIENT, server, f"{topology.shared_directory}/{VM}{SUFFIX}"],
                       log=f"{topology.directory}/client.log")

    def acks(self):
        """Returns the set of the entries that the VM has acknowledged, except forgotten ones."""
        found = set()
        for directory in self._sites.shared_directories:
            for path in glob.glob(f"{directory}/{VM}{SUFFIX}"):
                with open(path, encoding="ascii") as file:
                    found.update(ENTRY.findall(file.read()))
        return found.difference(read_json(self._forgotten) or ())

    def forget(self, entries):
        """Stops expecting these entries, after a deliberate loss."""
        write_json(self._forgotten, [*(read_json(self._forgotten) or ()), *entries])

    def wait_commits(self, count=5):
        """Waits until the VM has acknowledged `count` further entries. Raises WaitTimeout."""
        before = self.acks()
        wait_until(lambda: len(self.acks() - before) >= count, DEADLINE, f"{VM} commits", 0.5)

    def shell(self, command, vm=VM):
        """Runs a command in the guest, and returns its output; see run_in_guest."""
        return run_in_guest(self._virsh, vm, command, DEADLINE / 2).decode()

    def disk(self, vm=VM):
        """Returns the path of the image to which the running `vm` writes."""
        return re.search(r"vda +(\S+)", self._virsh(vm, "domblklist", vm))[1]

    def check_ledger(self, expected, vm=VM):
        """Returns the entries in the database of the running `vm`, oldest first. Raises LabError
        if the database is damaged, and DataLoss if it lacks one of the entries `expected`."""
        ledger = self.shell(CHECK, vm).split()
        if lost := set(expected).difference(ledger):
            raise DataLoss(f"{vm} lacks {len(lost)} acknowledged transactions: {sorted(lost)[:20]}")
        return ledger

    @contextlib.contextmanager
    def point(self, name):
        """Remembers the entries from before and after a block that saves the running VM."""
        self.wait_commits()
        before = self.check_ledger(self.acks())
        yield
        during = self.check_ledger(self.acks())
        self.wait_commits()
        write_json(self._point_file(name),
                   {"before": before, "after": sorted(self.acks().difference(during))})

    def require_point(self, name, vm=VM):
        """Like check_ledger. `vm` must have the entries from before a point, and no later ones."""
        point = read_json(self._point_file(name))
        ledger = self.check_ledger(point["before"], vm)
        expect(not set(point["after"]) & set(ledger), f"{vm} has transactions from after {name}")
        return ledger

    def accept_rollback(self, name, earlier):
        """Requires that the VM has returned to a point, and stops expecting those of the `earlier`
        entries that are not in it."""
        self.wait_commits()
        self.forget(earlier.difference(self.require_point(name)))

    def _point_file(self, name):
        return os.path.join(self._sites.topology.directory, f"point-{name}.json")

    def check_file_system(self, vm=VM):
        """Copies the disk of the running `vm` while it is frozen. Raises CommandFailed if the
        file system is damaged, or if a file in /usr has changed."""
        disk = self.disk(vm)
        with tempfile.TemporaryDirectory(dir=self._sites.topology.directory) as folder:
            copy = os.path.join(folder, "disk")
            self._virsh(vm, "domfsfreeze", vm)
            try:
                run(["qemu-img", "convert", "--force-share", "-T", "none", "-f", "qcow2", disk,
                     copy], timeout=DEADLINE)
            finally:
                self._virsh(vm, "domfsthaw", vm)
            run(["e2fsck", "-fn", copy], timeout=DEADLINE)
            run(["unshare", "--mount", "sh", "-ec", f"mount -o loop,ro {copy} {folder};"
                 f" diff -rq --no-dereference {self._image}/usr {folder}/usr"], timeout=DEADLINE)
