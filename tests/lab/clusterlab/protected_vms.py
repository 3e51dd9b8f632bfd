"""Two VMs without an operating system that are backed up and replicated, for the fault runner.

vm1 has a block device at home, so that it can migrate there. vm2 has an image file.
"""

import contextlib
import itertools
import json
import os
import uuid
import xml.etree.ElementTree as ElementTree

from . import backups, declarations, guests, view
from .disk_changes import DOMAIN
from .disk_versions import DiskVersions
from .scenario import expect
from .system import run, write_file

VMS = ("vm1", "vm2")
BLOCK_VM = "vm1"
KEEP = 3  # restore points
TIMEOUT = 10.0


class ProtectedVms(contextlib.ExitStack):
    """A context manager that pairs the Sites, declares the VMs and their plan, and writes to their
    disks. `cluster` are further arguments of declarations.write for both sites."""

    def __init__(self, sites, report, **cluster):
        super().__init__()
        self.sites = sites
        self.vault = backups.Repository(sites.home, copy_to="offsite")
        self.offsite = backups.Repository(sites.home, "offsite")
        self.disks = {vm: DiskVersions(sites, vm, report) for vm in VMS}
        self.points = {vm: {} for vm in VMS}  # {id: version} of the vault, oldest first
        self._stored = {}  # {id: version} of every point that was ever read
        self._snapshots = set()  # restic's ids of the points and copies that were read
        self._numbers = itertools.count()
        self._cluster = cluster
        self._folder = os.path.join(sites.topology.directory, "declarations")

    def __enter__(self):
        sites, repositories = self.sites, [self.vault, self.offsite]
        for repository in repositories:
            repository.create()
        for site, section in ((sites.home, backups.section(repositories)), (sites.recovery, "")):
            site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, len(VMS)),
                            settings=declarations.LOOP_DEVICES,
                            sections=f"{section}\n{sites.site_section(site)}", **self._cluster)
            view.wait_online(site)
        sites.pair()
        sites.vms = list(VMS)
        for vm in VMS:
            path = self.new_volume(sites.home, vm)
            run(["qemu-img", "create", "-f", "qcow2", path, guests.DISK_BYTES])
            self.declare(vm, path)
            self.enter_context(self.disks[vm])
        self.declare_plan(VMS)
        return self

    def new_volume(self, site, vm):
        """Returns a path for a qcow2 image of `vm`. No path is used twice."""
        stem = os.path.join(site.topology.shared_directory, f"{vm}-{next(self._numbers)}")
        if vm != BLOCK_VM or site is not self.sites.home:
            return f"{stem}.qcow2"
        with open(f"{stem}.data", "wb") as file:
            file.truncate(4 * guests.DISK_BYTES)
        os.symlink(guests.attach_loop(f"{stem}.data"), f"{stem}.dev")
        return f"{stem}.dev"

    def declare(self, vm, path, *options):
        """Declares `vm` at home with the image `path`. Raises LabError if `apply` fails."""
        disk = guests.disk_element(path, image_format="qcow2", kind=kind_of(path))
        write_file(os.path.join(self._folder, f"{vm}.xml"),
                   DOMAIN.format(name=vm, uuid=uuid.uuid5(guests.NAMESPACE, vm), disk=disk))
        policy = self.vault.policy(quiesce="never", keep={"last": KEEP})
        self._apply(vm, f"vms:\n  {vm}:\n    domain: {vm}.xml\n    {policy}\n"
                    "    restart: { attempts: 1000 }\n    shutdown_timeout: 300ms\n", *options)

    def declare_plan(self, vms):
        """Declares the plan with these VMs. Raises LabError if `apply` fails."""
        self._apply("plan", self.sites.plan_section(vms=list(vms), rpo="3s", history="20s",
                                                    after_start={}, bridges={}))

    def _apply(self, name, text, *options):
        path, home = os.path.join(self._folder, f"{name}.yaml"), self.sites.home
        write_file(path, text)
        home.ctl(self.sites.via(home), "apply", "-f", path, *options, timeout=TIMEOUT)

    def recorded_disk(self, site, via, vm):
        """Returns the image from which `site` would start `vm`. Raises LabError if it has none."""
        return disk_of(site.ctl(via, "vm", "export", vm, "--json", timeout=TIMEOUT)["xml"])

    def check_points(self, since, deleted, pruned):
        """Reads each new restore point and copy with restic. Raises Failure unless it has a version
        that its disk had at the time `since` or later, and a copy has that of its original. Only
        the points in `deleted` may be gone, and with `pruned` those that are not the newest."""
        for vm, disk in self.disks.items():
            listed = self.vault.points(vm)
            for repository, points in ((self.vault, listed),
                                       (self.offsite, self.offsite.points(vm))):
                for point in points:
                    if point["snapshot"] not in self._snapshots:
                        self._check_point(disk, repository, point, since)
            ids = [point["id"] for point in listed]
            gone = set(self.points[vm]) - set(ids) - deleted
            newest = [one for one in self.points[vm] | dict.fromkeys(ids) if one not in deleted]
            expect(not gone or (pruned and not gone & set(newest[-KEEP:])),
                   f"{vm} has lost the restore points {gone}: {json.dumps(listed)}")
            self.points[vm] = {one: self._stored[one] for one in ids}

    def _check_point(self, disk, repository, point, since):
        what = f"the point {point['id']} of {disk.vm} in {repository.name}"
        found = disk.parse(what, repository.read_disks(point)["vda"])
        if point["id"] in self._stored:
            expect(found == self._stored[point["id"]],
                   f"{what} has the version {found} instead of {self._stored[point['id']]}")
        else:
            expect(disk.had(found, since), f"{what} has the outdated or mixed version {found}")
        self._stored[point["id"]] = found
        self._snapshots.add(point["snapshot"])

    def check_disk(self, process):
        """Raises Failure unless the guest reads its last version, and its image has exactly that
        content. Raises LabError if either cannot be read."""
        disk, flat = self.disks[process.name], os.path.join(self.sites.topology.directory, "flat")
        with disk.lock:
            disk.check(process)
            path = self.live_disk(process)
            run(["qemu-img", "convert", "-U", "-T", "none", "-f", "qcow2", "-O", "raw", path, flat])
            with open(flat, "rb") as file:
                found = disk.parse(path, file.read())
            expect(found == disk.numbers, f"{path} has the version {found}, not {disk.numbers}")

    def live_disk(self, process):
        """Returns the image that a QemuProcess writes. Raises LabError if libvirt fails."""
        return disk_of(self.sites.node(process.node).run(["virsh", "dumpxml", process.name],
                                                         timeout=TIMEOUT).stdout)

    @property
    def points_read(self):
        return len(self._snapshots)


def kind_of(path):
    """Returns libvirt's type for a disk with an image from new_volume."""
    return "block" if path.endswith(".dev") else "file"


def disk_of(xml):
    source = ElementTree.fromstring(xml).find("devices/disk/source")
    return source.get("file") or source.get("dev")
