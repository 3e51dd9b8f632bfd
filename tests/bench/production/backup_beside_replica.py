"""The age of a replica with `rpo: 5s` during the first backup of 4 GiB of incompressible data.

The guest writes to both of its disks every second, and the disks are in an I/O thread. The ages are
those of the newest point that the recovery site reports.
"""

import concurrent.futures
import datetime
import glob
import os
import tempfile
import time

from clusterlab import backups, guests
from clusterlab.cluster import Cluster, down
from clusterlab.sites import Payload, Sites, recovery_name
from clusterlab.system import LabError, run

from . import Ratio

NAME = "beside"
MIB = 1 << 20
DATA_MIB = 4096  # behind the first MiB, which has the guest's records
RPO = 5
SAMPLE_INTERVAL = 0.25
DEADLINE = 1200.0


def make_disks(shared):
    """Returns the XML of a small disk, and of one with the data."""
    small, large = (guests.make_image(os.path.join(shared, name), "raw") for name in ("vda", "vdb"))
    with open(large, "r+b") as file:
        file.seek(MIB)
        for _ in range(DATA_MIB):
            file.write(os.urandom(MIB))
    return "".join(guests.disk_element(path, os.path.basename(path),
                                       driver="cache='none' iothread='1'")
                   for path in (small, large))


def sample_ages(sites):
    """Makes a backup. Returns the replica's ages meanwhile, in seconds."""
    ages = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        backup = pool.submit(sites.home.ctl, "n1", "backup", "now", "vm1", timeout=DEADLINE)
        while not backup.done():
            point = sites.plan(sites.recovery)["vms"][0]["point_time"]
            ages.append(time.time() - datetime.datetime.fromisoformat(point).timestamp())
            time.sleep(SAMPLE_INTERVAL)
        backup.result()
    return ages


def verify_backup(vault, snapshot, disk):
    """Compares the segments of the large disk, which have 1 MiB, with its image."""
    with tempfile.TemporaryDirectory(dir=vault.cluster.topology.directory) as folder:
        run(["restic", "--no-cache", "--repo", vault.location, "--password-file",
             vault.password_file, "restore", snapshot, "--target", folder], timeout=DEADLINE)
        segments = sorted(glob.glob(f"{folder}/disks/vdb/*/*"))[-DATA_MIB:]
        with open(disk, "rb") as image:
            image.seek(MIB)
            for path in segments:
                with open(path, "rb") as segment:
                    if segment.read() != image.read(MIB):
                        raise LabError(f"{path} differs from the disk")
            if image.read(1):
                raise LabError("the restore point lacks segments")


def measure(options):
    try:
        home = Cluster.up(NAME, 1, bin_directory=options.bin, platform=options.platform)
        home.wait_formed()
        sites = Sites.add_recovery_site(home, 1)
        disk, replica = (os.path.join(shared, "vdb") for shared in sites.shared_directories)
        vault = backups.Repository(home)
        vault.create()
        sites.protect({"vm1": "n1"}, deadline=DEADLINE, rpo=f"{RPO}s", home={
            "hardware": {"vm1": {"disk_xml": make_disks(os.path.dirname(disk)), "io_threads": 1}},
            "keys": {"vm1": vault.policy(quiesce="never")},
            "sections": backups.section([vault]) + "\n"})
        begin = time.monotonic()
        ages = sample_ages(sites)
        print(f"backup: {time.monotonic() - begin:.0f} s, greatest age: {max(ages):.1f} s")
        snapshot = vault.points("vm1")[-1]["snapshot"]
        payload = Payload.write(sites, "vm1")
        sites.wait_protected(sites.recovery)
        sites.power_cut(home)
        sites.fail_over(sites.recovery)
        sites.wait_owner(sites.recovery)
        if not payload.is_in(sites, "vm1"):
            raise LabError("the replica lacks the last write")
        run(["cmp", "--ignore-initial", str(MIB), disk, replica], timeout=DEADLINE)
        verify_backup(vault, snapshot, disk)
    finally:
        down(NAME)
        down(recovery_name(NAME))
    return [Ratio("samples within rpo: 5s during a full backup of 4 GiB",
                  sum(age <= RPO for age in ages), len(ages), "samples", 0.99, at_least=True)]
