"""Backups and restores of thin qcow2 disks of 16 GiB and 1 TiB with the same data.

The figures are the processor seconds of clusterd-mover, restic and qemu-nbd together. The data is
scattered in pieces of 1 MiB, so that the larger segments of the large disk count against it.
"""

import json
import os
import resource
import sys
import tempfile
import types

from clusterlab import platforms
from clusterlab.mover import Image, Store, succeeded
from clusterlab.system import run

from . import Ratio

MIB = 1 << 20
SIZES = (1 << 40, 16 << 30)
PIECES = 64
DAY_MS = 86_400_000


def processor_seconds(action):
    """Returns the processor time of the programs that `action` has run to their end."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    action()
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_disk(binaries, folder, size, pieces):
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", size)
    disk.io(*(f"write -s {path} {number * size // PIECES} {MIB}"
              for number, path in enumerate(pieces)))
    restored = Image.create(tempfile.mkdtemp(dir=folder), "vda", size)
    # The incremental backup compares the share of a daily backup with the default policy.
    seconds = {
        "first backup": processor_seconds(lambda: store.back_up("p1", [disk], order=DAY_MS)),
        "empty incremental": processor_seconds(
            lambda: store.back_up("p2", [disk], order=2 * DAY_MS, rotation_ms=29 * DAY_MS)),
        "restore": processor_seconds(lambda: succeeded(store.restore("p2", restored)))}
    run(["qemu-img", "compare", disk.path, restored.path], timeout=300.0)
    return seconds


def measure_disks(binaries, folder):
    """Returns the result of measure_disk() for each of SIZES."""
    pieces = [os.path.join(folder, f"piece{number}") for number in range(PIECES)]
    for path in pieces:
        with open(path, "wb") as file:
            file.write(os.urandom(MIB))
    return [measure_disk(binaries, tempfile.mkdtemp(dir=folder), size, pieces) for size in SIZES]


def enter_platform(options, folder):
    """Returns the prefix that runs a command with the platform's programs."""
    if not options.platform:
        return []
    machine = types.SimpleNamespace(
        directory=folder, bin_directory=options.bin, node_directory=lambda _: folder,
        platform_of=lambda _: options.platform,
        platform_roots={options.platform: platforms.root_of(options.platform)})
    platforms.add_libraries(machine, options.platform)
    return ["unshare", "--mount", *platforms.enter(machine, "")]


def measure(options):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        large, small = json.loads(run(
            [*enter_platform(options, folder), "env", "PYTHONPATH=" + ":".join(sys.path[:2]),
             "python3", "-B", "-m", __name__, options.bin, folder], timeout=900.0).stdout)
    return [Ratio(f"{name}: 1 TiB against 16 GiB", large[name], small[name], "CPU s", 2.0)
            for name in large]


if __name__ == "__main__":
    print(json.dumps(measure_disks(*sys.argv[1:])))
