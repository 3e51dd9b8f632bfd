"""The cost of a live migration and of a switchover for a raw disk.

A switchover's downtime runs from the end of the old QEMU process to the start of the new one. It is
so short that one sample is mostly noise, so the figure is the median of three. The disks have a
pattern that compresses well, which shortens only their first copy. The larger disk and its replica
need 16 GiB in /var/tmp.
"""

import concurrent.futures
import contextlib
import glob
import os
import statistics
import time

from clusterlab import backups, declarations
from clusterlab.cluster import Cluster, down
from clusterlab.guest_exec import in_guest
from clusterlab.sites import PLAN, Payload, Sites, recovery_name
from clusterlab.system import run
from clusterlab.wait import wait_until

from . import Ratio

NAME = "changes"
MIB = 1 << 20
DEADLINE = 1200.0


@contextlib.contextmanager
def lab_with_disk(options, nodes, mebibytes):
    """Yields a cluster, and the path of the filled disk of its future vm1."""
    try:
        cluster = Cluster.up(NAME, nodes, bin_directory=options.bin, platform=options.platform,
                             token_ms=5000)
        cluster.wait_formed()
        [(_, guest)] = declarations.plan_guests(cluster.topology, ["n1"], 1)
        with open(guest.disk, "wb") as file:
            file.seek(MIB)
            for number in range(mebibytes):
                file.write(b"%015d\n" % number * (MIB // 16))
        yield cluster, guest.disk
    finally:
        down(NAME)
        down(recovery_name(NAME))


def bytes_read(options):
    """Returns the MiB that a backup of 16 scattered writes reads with and without a migration."""
    with lab_with_disk(options, 2, 256) as (cluster, path):
        vault = backups.Repository(cluster)
        backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                           migration="{ transport: tcp }", vm_capacity={"n1": 1, "n2": 1},
                           keys={"vm1": vault.policy(quiesce="never")})
        vault.back_up("vm1")
        read = []
        for migrates in (True, False):
            in_guest(cluster, "vm1", "for i in $(seq 16); do dd if=/dev/urandom of=/dev/vda bs=4096"
                     " count=1 oflag=direct seek=$((i * 2560)); done")
            if migrates:
                cluster.ctl("n1", "vm", "migrate", "vm1", "--to", "n2", timeout=DEADLINE)
            result = backups.require(cluster, "n1", "now", "vm1").final["job"]["result"]
            read.append(result["bytes_read"] / MIB)
            with open(path, "rb") as file:
                if vault.read_newest()["vda"][MIB:] != file.read()[MIB:]:
                    raise RuntimeError("the restore point differs from the disk")
        return read


def switch_over(sites, owner, disk):
    """Moves the plan from the site `owner` to the other one. Returns the downtime in seconds."""
    standby = sites.other(owner)
    sites.wait_owner(owner)
    sites.wait_protected(standby, DEADLINE)
    Payload.write(sites, "vm1", 1024, disk=disk)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        switchover = pool.submit(sites.require, owner, "switchover", PLAN)
        wait_until(lambda: not sites.running(owner), DEADLINE, "vm1 has stopped", 0.02)
        begin = time.monotonic()
        wait_until(lambda: sites.running(standby), DEADLINE, "vm1 has started", 0.02)
        seconds = time.monotonic() - begin
        switchover.result()
    return seconds


def median_downtime(sites, mebibytes, disk="vda"):
    """Moves the protected plan three times, each after a write to `disk`. Returns seconds."""
    # A switchover would otherwise include the rest of the first copy.
    redo = glob.glob(f"{sites.recovery.topology.directory}/journal/*/deltas/*[0-9]")
    wait_until(lambda: not any(map(os.path.exists, redo)), DEADLINE, "the first copy is applied",
               0.5)
    samples = [switch_over(sites, owner, disk)
               for owner in (sites.home, sites.recovery, sites.home)]
    print(f"  {mebibytes} MiB:", ", ".join(f"{sample:.2f} s" for sample in samples), flush=True)
    return statistics.median(samples)


def downtime(options, mebibytes):
    with lab_with_disk(options, 1, mebibytes) as (home, path):
        sites = Sites.add_recovery_site(home, 1)
        sites.protect({"vm1": "n1"}, deadline=DEADLINE, history="10s")
        seconds = median_downtime(sites, mebibytes)
        run(["cmp", f"--ignore-initial={MIB}", path, path.replace(*sites.shared_directories)],
            timeout=DEADLINE)
        return seconds


def measure(options):
    return [Ratio("backup of a raw disk: after a migration against without", *bytes_read(options),
                  "MiB", 1.5),
            Ratio("switchover of a raw file: 8 GiB against 512 MiB",
                  downtime(options, 8192), downtime(options, 512), "s", 1.5)]
