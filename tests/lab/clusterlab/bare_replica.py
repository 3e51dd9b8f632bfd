"""Replicates the VM of bare_guest.py, and compares its disks with their replicas."""

import datetime
import glob
import os

from . import bare_guest, guests, view
from .system import run, write_file
from .wait import wait_until

DEADLINE = 120.0


class BareReplica:
    """vm1 on the node n1 of the home site, with the disks in {target: (path, format)}. Their paths
    are in the site's shared directory. `site` and `standby` are further keys with which the home
    site and the recovery site declare each other. Without `protected`, the VM runs without a plan
    until declare_plan() is called."""

    def __init__(self, sites, disks, site=None, standby=None, protected=True, **plan):
        self.sites, self.disks = sites, disks
        self.node = sites.home.node("n1")
        for cluster, keys in ((sites.home, site or {}), (sites.recovery, standby or {})):
            cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 4),
                               sections=sites.site_section(cluster, **keys))
            view.wait_online(cluster)
        sites.pair()
        sites.vms = ["vm1"]
        self._path = os.path.join(sites.home.topology.directory, "declarations", "vm1")
        write_file(self._path + ".xml", bare_guest.domain_xml("".join(
            guests.disk_element(source, target, image_format=image_format,
                                kind="file" if os.path.isfile(source) else "block")
            for target, (source, image_format) in disks.items())))
        self._plan = sites.plan_section(after_start={}, bridges={}, **plan)
        self._declare(self._plan if protected else "")
        self.wait_running()
        if protected:
            sites.wait_protected(sites.recovery)

    def declare_plan(self):
        self._declare(self._plan)

    def _declare(self, sections):
        write_file(self._path + ".yaml", "vms: { vm1: { domain: vm1.xml } }\n" + sections)
        self.sites.home.ctl("n1", "apply", "-f", self._path + ".yaml")

    def wait_running(self):
        wait_until(lambda: view.vms(self.sites.home, "n1")["vm1"]["state"] == "running", DEADLINE,
                   "the VM runs", 0.1)

    def as_guest(self, target, requests):
        """Makes QEMU perform commands of qemu-io on the guest's device, and flush it."""
        device = f"virtio-disk{ord(target[-1]) - ord('a')}/virtio-backend"
        self.node.run(["virsh", "; ".join(
            f"qemu-monitor-command vm1 --hmp 'qemu-io -d {device} \"{request}\"'"
            for request in (*requests, "flush"))], timeout=DEADLINE)

    def noise(self, size):
        """Returns the path of a file with random bytes that QEMU can read."""
        path = os.path.join(self.sites.home.topology.shared_directory, "noise")
        with open(path, "wb") as file:
            file.write(os.urandom(size))
        os.chmod(path, 0o644)
        return path

    def status(self, site):
        """Returns the replica's status at `site`, or {} if that reports none."""
        return next(iter(self.sites.plan(site).get("vms", ())), {})

    def replica(self, target):
        name = os.path.basename(self.disks[target][0])
        [path] = glob.glob(f"{self.sites.recovery.topology.shared_directory}/{name}*")
        return path

    def fail_over_and_compare(self):
        """Destroys the home site. Raises LabError unless the recovered disks equal its disks."""
        self.sites.wait_protected(self.sites.recovery)
        self.sites.power_cut(self.sites.home)
        self.sites.fail_over(self.sites.recovery)
        for target, (path, image_format) in self.disks.items():
            run(["qemu-img", "compare", "-U", "-T", "none", "-f", image_format, "-F", image_format,
                 path, self.replica(target)], timeout=DEADLINE)


def is_after(text, moment):
    """Returns whether a time of the status, which may be null, is later than a time.time()."""
    return bool(text) and datetime.datetime.fromisoformat(text).timestamp() > moment
