"""The downtime of a switchover on a block device and on RBD, measured as in change_record.py.

The disks are full of data. The larger disk and its replica need 16 GiB in /var/tmp.
"""

import argparse
import functools
from collections.abc import Callable

from clusterlab.cluster import Cluster, down
from clusterlab.site_disks import DeviceDisk, RbdDisk, SiteDisk, compare_disks, protect_disks
from clusterlab.sites import Sites, recovery_name

from . import Ratio
from .change_record import median_downtime

NAME = "switchover"
CreateDisk = Callable[[Sites, str, int], SiteDisk]
STORAGES: dict[str, CreateDisk] = {"a block device": DeviceDisk,
                                   "RBD": functools.partial(RbdDisk, on_disk=True)}


def downtime(options: argparse.Namespace, create: CreateDisk, mebibytes: int) -> float:
    """Returns the seconds for a disk of this size, in two new labs."""
    try:
        home = Cluster.up(NAME, 1, bin_directory=options.bin, platform=options.platform,
                          token_ms=5000)
        home.wait_formed()
        sites = Sites.add_recovery_site(home, 1)
        disk = create(sites, "vdb", mebibytes)
        protect_disks(sites, [disk], history="10s")
        seconds = float(median_downtime(sites, mebibytes, disk.target))
        compare_disks(sites, [disk])
        return seconds
    finally:
        down(NAME)
        down(recovery_name(NAME))


def measure(options: argparse.Namespace) -> list[Ratio]:
    """Returns one ratio for each storage."""
    return [Ratio(f"switchover on {storage}: 8 GiB against 512 MiB",
                  downtime(options, create, 8192), downtime(options, create, 512), "s", 1.5)
            for storage, create in STORAGES.items()]
