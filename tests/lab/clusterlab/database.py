"""The database guest: Debian with systemd and PostgreSQL, built by the scripts in ../database.

Four times a second, the guest commits a transfer between two accounts together with an entry of a
ledger. It then acknowledges the entry through a virtio channel, which QEMU appends to db1.acks on
the site's storage. All state is in the lab's directory, so a new Database can check a kept lab.
"""

import glob
import os
import re
import shutil
import tempfile
from xml.etree import ElementTree

from . import network
from .guest_exec import run_in_guest, virsh_of
from .guests import KERNEL_ARGUMENTS, attach_loop, shared_image
from .image import database_image
from .records import SUFFIX, DataLoss
from .system import read_json, run, write_json
from .wait import wait_until

VM = "db1"
MEMORY_MIB = 256
CHECK = "/usr/local/bin/check-database"
PROGRAMS = {"virt-install": "virtinst", "mmdebstrap": "mmdebstrap", "e2fsck": "e2fsprogs"}
DEADLINE = 400.0
DEVICE_BYTES = 2 << 30
# An acknowledgement that a power cut has truncated does not match.
ENTRY = re.compile(r"\(\d+:[0-9a-f]{8}\)")


def guest_options(shared):
    """Returns the options of virt-install, as OPTION=VALUE, with which the guest boots and
    acknowledges its entries. `shared` is the nodes' directory with its kernel and database.cpio."""
    return [f"boot=kernel={shared_image(shared).kernel},initrd={shared}/database.cpio,"
            f"kernel_args='{KERNEL_ARGUMENTS} mitigations=off'",
            f"serial=file,path=/var/log/{VM}-serial.log",
            f"channel=file,path={shared}/{VM}{SUFFIX},target.type=virtio,target.name=acks,"
            "xpath1.set=./source/@append=on"]


def with_guest_options(xml, shared):
    """Returns domain XML with the kernel and the channel of guest_options."""
    domain = ElementTree.fromstring(xml)
    for name, text in (("kernel", shared_image(shared).kernel),
                       ("initrd", f"{shared}/database.cpio"),
                       ("cmdline", f"{KERNEL_ARGUMENTS} mitigations=off")):
        ElementTree.SubElement(domain.find("os"), name).text = text
    domain.find("devices").append(ElementTree.fromstring(
        f"<channel type='file'><source path='{shared}/{VM}{SUFFIX}' append='on'/>"
        "<target type='virtio' name='acks'/></channel>"))
    return ElementTree.tostring(domain, encoding="unicode")


class Database:
    """The guest VM in a Cluster or in two Sites."""

    def __init__(self, sites):
        self._sites = sites
        self._virsh = virsh_of(sites)
        self._image = database_image()
        self._forgotten = os.path.join(sites.topology.directory, "forgotten.json")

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
