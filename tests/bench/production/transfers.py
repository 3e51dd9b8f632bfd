"""Comparisons and scattered writes on replicated thin qcow2 disks of 16 GiB and 1 TiB.

Both disks have the same data, in scattered pieces. A comparison follows the removal of the bitmaps
from the running QEMU. Its time runs from that removal to the arrival of the next point, and so
includes up to a third of a second until the next cycle.
"""

import contextlib
import json
import os
import random
import statistics
import time

from clusterlab.bare_replica import DEADLINE, BareReplica, is_after
from clusterlab.cluster import Cluster, down
from clusterlab.sites import Sites, recovery_name
from clusterlab.system import run
from clusterlab.wait import wait_until

from . import Ratio

NAME = "transfer"
MIB = 1 << 20
SIZES = {"1 TiB": 1 << 40, "16 GiB": 16 << 30}
PIECES = 64
COMPARISONS = 3
WRITES, WRITE = 1000, 8192
BLOCK = 65536  # has at most one write


@contextlib.contextmanager
def replicated_disk(options, size):
    try:
        home = Cluster.up(NAME, 1, bin_directory=options.bin, platform=options.platform)
        home.wait_formed()
        sites = Sites.add_recovery_site(home, 1)
        path, piece = (os.path.join(home.topology.shared_directory, name)
                       for name in ("vda", "piece"))
        run(["qemu-img", "create", "-f", "qcow2", path, str(size)])
        for number in range(PIECES):
            with open(piece, "wb") as file:
                file.write(random.Random(number).randbytes(MIB))
            run(["qemu-io", "-t", "unsafe", "-c",
                 f"write -s {piece} {number * size // PIECES} {MIB}", path])
        yield BareReplica(sites, {"vda": (path, "qcow2")}, rpo="1s")
    finally:
        down(NAME)
        down(recovery_name(NAME))


def remove_bitmaps(vm):
    def monitor(command, **arguments):
        request = json.dumps({"execute": command, "arguments": arguments})
        return json.loads(vm.node.run(["virsh", "qemu-monitor-command", "vm1", request]).stdout)
    for node in monitor("query-named-block-nodes")["return"]:
        for bitmap in node.get("dirty-bitmaps", ()):
            monitor("block-dirty-bitmap-remove", node=node["node-name"], name=bitmap["name"])


def compare(vm):
    """Returns the seconds until the next point, and the bytes on the link."""
    wan = vm.sites.wan
    before, begin = wan.bytes_carried(), time.time()
    remove_bitmaps(vm)
    removed = time.time()
    wait_until(lambda: is_after(vm.status(vm.sites.recovery).get("point_time"), removed), DEADLINE,
               "a new point", 0.1)
    return time.time() - begin, wan.bytes_carried() - before


def write_scattered(vm, size):
    """Returns the bytes on the link for writes that are aligned to 4 KiB only. Each has its own
    random data, and random data around it, because zstd would remove repetitions and zeros."""
    places, folder = random.Random(1), vm.sites.home.topology.shared_directory
    requests = []
    for number in range(WRITES):
        path = os.path.join(folder, f"write{number}")
        os.rename(vm.noise(WRITE), path)
        block = number % PIECES * size // PIECES + number // PIECES * BLOCK
        offset = block + places.randrange(0, BLOCK - WRITE, 4096)
        requests.append(f"write -q -s {path} {offset} {WRITE}")
    before = vm.sites.wan.bytes_carried()
    for first in range(0, WRITES, 250):
        vm.as_guest("vda", requests[first:first + 250])
    vm.sites.wait_protected(vm.sites.recovery)
    carried = vm.sites.wan.bytes_carried() - before
    if carried < WRITES * WRITE:
        raise RuntimeError(f"the link has carried only {carried} bytes")
    return carried


def measure(options):
    seconds, hashes, ratios = [], [], []
    for name, size in SIZES.items():
        with replicated_disk(options, size) as vm:
            times, traffic = zip(*(compare(vm) for _ in range(COMPARISONS)))
            seconds.append(statistics.median(times))
            hashes.append(statistics.median(traffic) / 1024)
            ratios.append(Ratio(f"link against scattered 8 KiB writes, {name}",
                                write_scattered(vm, size) / MIB, WRITES * WRITE / MIB, "MiB", 2.5))
            vm.fail_over_and_compare()
    return [Ratio("comparison: 1 TiB against 16 GiB", *seconds, "s", 2.0),
            Ratio("comparison on the link: 1 TiB against 16 GiB", *hashes, "KiB", 2.0), *ratios]
