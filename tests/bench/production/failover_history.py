"""A site failover with one hour of history, against one with a minute.

The guest changes 4 MiB in each 30 s, at random places of its disk. The benchmark does not wait for
that time: it makes each such change, and the next one as soon as that has become a recovery point.
The hour thus has all of its data, but in 120 points instead of the 720 of `rpo: 15s`.

Before the last change, the receiving node gets the time that it would have had to apply the others.
The failover is ordered after the silence that rule P5 requires, and ends when the VM runs.
"""

import glob
import os
import random
import time

from clusterlab.bare_replica import DEADLINE, BareReplica, is_after
from clusterlab.cluster import Cluster, down
from clusterlab.sites import PLAN, Sites, recovery_name
from clusterlab.system import run
from clusterlab.wait import wait_until

from . import Ratio

NAME = "history"
DISK = 1 << 30
CHANGE, CHANGE_SECONDS = 4 << 20, 30
SILENCE = 32.0  # seconds; kSiteSilence, and the time in which the last message is logged


def change(vm, places):
    offset = places.randrange(0, DISK, CHANGE)
    vm.as_guest("vda", [f"write -q -s {vm.noise(CHANGE)} {offset} {CHANGE}"])
    written = time.time()
    wait_until(lambda: is_after(vm.status(vm.sites.recovery).get("point_time"), written), DEADLINE,
               "a new point", 0.2)


def fail_over(sites, seconds):
    """Returns the seconds of a failover after the changes of `seconds`."""
    home, recovery = sites.home, sites.recovery
    path = os.path.join(home.topology.shared_directory, "vda")
    run(["qemu-img", "create", "-f", "qcow2", path, str(DISK)])
    vm = BareReplica(sites, {"vda": (path, "qcow2")}, rpo="1s", history="1h")
    places, count = random.Random(1), seconds // CHANGE_SECONDS
    for _ in range(count - 1):
        change(vm, places)
    redo = os.path.join(recovery.topology.directory, "journal", "*", "deltas", "*[0-9]")
    wait_until(lambda: len(glob.glob(redo)) <= 1, DEADLINE, "the deltas are applied", 0.5)
    change(vm, places)
    points = sites.require(recovery, "points", PLAN).final["points"]
    if len(points) <= count:
        raise RuntimeError(f"the journal has only {len(points)} points")
    sites.power_cut(home)
    time.sleep(SILENCE)
    begin = time.monotonic()
    sites.fail_over(recovery)
    took = time.monotonic() - begin
    run(["qemu-img", "compare", "-U", "-f", "qcow2", "-F", "qcow2", path, vm.replica("vda")],
        timeout=DEADLINE)
    return took


def measure(options):
    times = []
    for seconds in (3600, 60):
        try:
            home = Cluster.up(NAME, 1, bin_directory=options.bin, platform=options.platform)
            home.wait_formed()
            times.append(fail_over(Sites.add_recovery_site(home, 1), seconds))
        finally:
            down(NAME)
            down(recovery_name(NAME))
    return [Ratio("site failover: one hour of history against one minute", *times, "s", 1.5)]
