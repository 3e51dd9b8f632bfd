"""Disks on block devices and RBD that are full of data, with the places of their replicas."""

import json
import pathlib
from collections.abc import Sequence
from typing import Any

from . import guests
from .cluster import Cluster
from .guest_exec import in_guest
from .sites import Sites
from .storage_servers import POOL, Ceph
from .system import run
from .wait import wait_until

MIB = 1 << 20
FILL_MIB = 32  # of one write
DEADLINE = 1200.0


class SiteDisk:
    """One disk of vm1. QEMU's tools reach its image at each site by `urls`, behind `prefix`."""

    def __init__(self, target: str, urls: dict[Cluster, str], prefix: Sequence[str] = ()) -> None:
        self.target, self.urls, self.prefix = target, urls, prefix
        self.formats = dict.fromkeys(urls, "raw")
        self.xml = ""
        self.mapping: dict[str, str] = {}  # for the plan's `disks`
        self.site_keys: dict[str, Any] = {}  # for the recovery site's declaration of the home site

    def run_qemu_io(self, site: Cluster, requests: Sequence[str], *options: str) -> str:
        """Performs commands of qemu-io on the image at `site`, and returns their output."""
        commands = [word for request in requests for word in ("-c", request)]
        return str(run([*self.prefix, "qemu-io", "-f", self.formats[site], "-t", "none", *options,
                        *commands, self.urls[site]], timeout=DEADLINE).stdout)

    def fill(self, site: Cluster, mebibytes: int) -> None:
        """Writes every byte. The data compresses well, which shortens only the first copy. The
        first MiB has zeros, because the guest searches it for the end of its records."""
        writes = [f"write -P {1 + offset // FILL_MIB % 255} {offset}M {FILL_MIB}M"
                  for offset in range(0, mebibytes, FILL_MIB)]
        self.run_qemu_io(site, [*writes, "write -P 0 0 1M"])

    def is_equal(self) -> bool:
        """Returns whether the images of both sites have the same content."""
        first, second = self.formats.values()
        result = run([*self.prefix, "qemu-img", "compare", "-U", "-T", "none", "-f", first,
                      "-F", second, *self.urls.values()], timeout=DEADLINE, check=False)
        return bool(result.returncode == 0)


class DeviceDisk(SiteDisk):
    """A disk on a loop device at each site. Its replica is raw, whatever `image_format` is."""

    def __init__(self, sites: Sites, target: str, mebibytes: int,
                 image_format: str = "raw") -> None:
        devices = {}
        for site, room in ((sites.home, 1 if image_format == "raw" else 2), (sites.recovery, 1)):
            path = pathlib.Path(site.topology.shared_directory, f"{target}.lun")
            with path.open("wb") as file:
                file.truncate(room * mebibytes * MIB)
            devices[site] = guests.attach_loop(str(path))
        super().__init__(target, devices)
        self.formats[sites.home] = image_format
        source = devices[sites.home]
        if image_format != "raw":
            run(["qemu-img", "create", "-q", "-f", image_format, source, f"{mebibytes}M"])
        self.fill(sites.home, mebibytes)
        self.xml = guests.disk_element(source, target, kind="block", image_format=image_format)
        self.mapping = {source: devices[sites.recovery]}

    def bytes_read(self) -> int:
        """Returns how much has been read from the devices of both sites."""
        files = [pathlib.Path("/sys/block", pathlib.Path(device).name, "stat")
                 for device in self.urls.values()]
        return 512 * sum(int(file.read_text(encoding="ascii").split()[2]) for file in files)


class RbdDisk(SiteDisk):
    """An RBD image. Each site gets a Ceph cluster of its own, so a lab can have one such disk."""

    def __init__(self, sites: Sites, target: str, mebibytes: int, on_disk: bool = False) -> None:
        room = mebibytes + 4096 if on_disk else 0
        near, far = Ceph(sites.home, "10.98.1.1", room), Ceph(sites.recovery, "10.98.2.1", room)
        self._clusters = (near, far)
        for ceph in self._clusters:
            ceph.add_user("guest", private=True)
        super().__init__(target, {sites.home: near.url(target), sites.recovery: far.url(target)},
                         prefix=near.enter())
        self.xml = near.add_image(target, "guest", mebibytes, target)
        self.fill(sites.home, mebibytes)
        self.mapping = {f"rbd:{POOL}/": f"rbd:{POOL}/"}
        self.site_keys = {"ceph": far.client_settings("guest")}

    def bytes_read(self) -> int:
        """Returns how much clients have read from the OSDs of both sites."""
        counters = [json.loads(ceph.command("daemon", "osd.0", "perf", "dump", "osd"))["osd"]
                    for ceph in self._clusters]
        return sum(int(one["op_r_out_bytes"]) for one in counters)

    def blocklists(self) -> list[str]:
        """Returns the clients that each site has blocklisted, as it does to break a lock."""
        return [str(ceph.command("osd", "blocklist", "ls")) for ceph in self._clusters]


def compare_disks(sites: Sites, disks: Sequence[SiteDisk]) -> None:
    """Raises WaitTimeout unless each replica becomes equal to its disk. The guest writes no records
    to the disks meanwhile."""
    devices = " ".join(f"/dev/{disk.target}" for disk in disks)
    in_guest(sites, "vm1", f"for disk in {devices}; do blockdev --setro $disk; done")
    for disk in disks:
        wait_until(disk.is_equal, 60.0, f"the replica of {disk.target} is equal", 1.0)
    in_guest(sites, "vm1", f"for disk in {devices}; do blockdev --setrw $disk; done")


def protect_disks(sites: Sites, disks: Sequence[SiteDisk], **plan: object) -> None:
    """Like Sites.protect, for vm1 with these disks besides its own vda."""
    home, recovery = (directory + "/" for directory in sites.shared_directories)
    mapping = {home: recovery}
    keys: dict[str, Any] = {"allow_paths": [recovery, "/dev/", f"rbd:{POOL}/"]}
    for disk in disks:
        mapping |= disk.mapping
        keys |= disk.site_keys
    sites.protect({"vm1": "n1"}, disks=mapping, deadline=DEADLINE,
                  home={"hardware": {"vm1": {"devices": "".join(disk.xml for disk in disks)}}},
                  recovery={"sections": sites.site_section(sites.recovery, **keys)}, **plan)
