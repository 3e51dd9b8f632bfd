#!/usr/bin/python3
"""Measures backups and restores of a disk that is five eighths full of programs and headers.

  sudo tests/bench/backup.py [--parts PART...] [--data MIB] [--json FILE] [--bin DIR]

  mover    full and incremental backups and a restore, without a lab
  guest    `backup now` beside virtnbdbackup, and `backup restore` beside `restic restore`
  instant  an instant restore beside a normal start

Prints each measurement, and then the ratios beside their targets. Takes 8 minutes. Installs the
packages in tests/bench/packages.
"""

import argparse
import contextlib
import dataclasses
import os
import random
import resource
import statistics
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

import target_rows  # noqa: E402
from backup_restore import measure_instant, measure_restore  # noqa: E402
from beside_pacemaker import spent  # noqa: E402
from clusterlab import backups  # noqa: E402
from clusterlab.cluster import Cluster  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.mover import TIMEOUT, Image, Store, succeeded  # noqa: E402
from clusterlab.system import complete_path, run  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from peers.measure import install_peers  # noqa: E402

MIB = 1 << 20
PARTS = ("mover", "guest", "instant")
ROUNDS = 3  # of each comparison of times with a peer; the medians count
CLONE = "22222222-2222-2222-2222-222222222222"


@dataclasses.dataclass
class Cost:
    seconds: float = 0.0
    size: int = 0  # bytes that were added to the destination
    processor: float = 0.0  # seconds


def size_of(path):
    return int(run(["du", "--bytes", "--summarize", path]).stdout.split()[0])


def processor_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextlib.contextmanager
def measured(what, destination, services=()):
    """Yields a Cost, which it fills in and prints at the end of the block. The processor time is
    that of this process's children, and of the processes `services` with their descendants."""
    os.sync()  # the writes of an earlier measurement would compete
    cost = Cost(size=-size_of(destination), processor=-processor_seconds() - spent(services))
    begin = time.monotonic()
    yield cost
    cost.seconds = time.monotonic() - begin
    cost.processor += processor_seconds() + spent(services)
    cost.size += size_of(destination)
    print(f"{what:<44}{cost.seconds:7.2f} s {cost.size / MIB:7.1f} MiB"
          f" {cost.processor:7.2f} s of processor time", flush=True)


def disk_size(content):
    return content * 8 // 5 // MIB * MIB


def make_image(folder, content):
    raw = os.path.join(folder, "content.raw")
    subprocess.run(f"tar --sort=name -C /usr -c include bin lib | head -c {content} > {raw}",
                   shell=True, check=True)
    if os.path.getsize(raw) != content:
        sys.exit("/usr has too little content for the disk")
    os.truncate(raw, disk_size(content))
    image = Image(os.path.join(folder, "disk.qcow2"))
    run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image.path], timeout=TIMEOUT)
    os.remove(raw)
    os.sync()
    return image


def change(image, content, length):
    """Overwrites 1 % of the disk in runs of `length` bytes, with new data that compresses by half.
    The runs are aligned to 4 KiB, like the writes of a file system."""
    draw = random.Random(length)
    with open(image.path + ".data", "w+b") as data:
        data.write(draw.randbytes(disk_size(content) // 200).hex().encode())
        data.seek(0)
        with image.exported() as socket, tempfile.TemporaryDirectory() as folder:
            disk = os.path.join(folder, "disk")
            open(disk, "wb").close()
            with subprocess.Popen(["nbdfuse", disk, "--unix", socket]):
                while os.path.getsize(disk) == 0:
                    time.sleep(0.01)
                with open(disk, "r+b") as file:
                    while piece := data.read(length):
                        os.pwrite(file.fileno(), piece, draw.randrange(0, content, 4096))
                run(["umount", disk])


def peak_memory(pid):
    with contextlib.suppress(OSError), open(f"/proc/{pid}/status", encoding="ascii") as file:
        return next((int(line.split()[1]) << 10 for line in file if line.startswith("VmHWM")), 0)
    return 0


def back_up(store, what, point, image, **members):
    mover = restic = 0
    with measured(what, store.location) as cost, store.backing_up(point, [image], **members) as job:
        while job.process.poll() is None:
            mover = max(mover, peak_memory(job.process.pid))
            restic = max([restic, *map(peak_memory, job.children())])
            time.sleep(0.02)
        read = succeeded(job.reply())["point"]["bytes_read"]
    print(f"    read {read / MIB:.0f} MiB; peak memory: mover {mover / MIB:.0f} MiB,"
          f" restic {restic / MIB:.0f} MiB")
    return cost


def compress(image, folder):
    with tempfile.TemporaryDirectory(dir=folder) as output, measured(
            "qemu-img convert -c with zstd", output) as cost:
        run(["qemu-img", "convert", "-c", "-t", "writeback", "-O", "qcow2", "-o",
             "compression_type=zstd", image.path, os.path.join(output, "compressed.qcow2")],
            timeout=TIMEOUT)
    return cost


def median_cost(costs):
    return sorted(costs, key=lambda cost: cost.seconds)[len(costs) // 2]


def measure_repository(binaries, folder, image, content):
    """Returns {name: (ratio, target)}."""
    peers, fulls = [], []
    for number in range(ROUNDS):
        store = Store(binaries, folder, f"vault{number}")
        store.require("initialize")
        peers.append(compress(image, folder))
        fulls.append(back_up(store, "full backup", "full", image))
    peer, full = median_cost(peers), median_cost(fulls)
    image.track("full")
    change(image, content, MIB)
    # The clone comes first, or the incremental point would already have stored its changes.
    clone = back_up(store, "clone with 1 % changed", "clone", Image(image.path), vm=CLONE)
    store.require("delete", vm=CLONE, point="clone")
    run(["restic", "--no-cache", "-r", store.location, "-p", store.password_file, "prune",
         "--max-unused=0"], timeout=TIMEOUT)
    runs = back_up(store, "1 % changed in runs of 1 MiB", "runs", image)
    image.track("runs")
    restores = [measure_restore(store, "runs", image, folder) for _ in range(ROUNDS)]
    for restore, nbdcopy in restores:
        print(f"{'restore':<44}{restore:7.2f} s\n{'nbdcopy':<44}{nbdcopy:7.2f} s")
    restore, nbdcopy = map(statistics.median, zip(*restores))
    change(image, content, 4096)
    scattered = back_up(store, "1 % changed in scattered writes of 4 KiB", "scattered", image)
    return {"full backup to qemu-img, time": (full.seconds / peer.seconds, 2.0),
            "full backup to qemu-img, size": (full.size / peer.size, 1.0),
            "incremental to full, time": (runs.seconds / full.seconds, 0.1),
            "scattered writes to full, time": (scattered.seconds / full.seconds, None),
            "clone to the first VM, size": (clone.size / full.size, 0.05),
            "restore to nbdcopy, time": (restore / nbdcopy, 2.0)}


def measure_running_guest(binaries, image):
    """Backs up a running guest in full, and restores it. Returns {name: (ratio, target)}.

    Each command runs once. The processor time of clusterctl includes that of the daemon and of its
    helpers, but not that of the guest's QEMU."""
    cluster = Cluster.up("b-backup", 1, bin_directory=binaries)
    try:
        cluster.wait_formed()
        disk = os.path.join(cluster.topology.shared_directory, "data.qcow2")
        # virtnbdbackup omits raw disks.
        run(["qemu-img", "convert", "-O", "qcow2", image.path, disk], timeout=TIMEOUT)
        files = os.path.join(cluster.topology.shared_directory, "files.raw")
        run(["mkfs.ext4", "-q", files, "4M"])  # a freeze needs a mounted file system
        devices = (disk_element(disk, "vdb", image_format="qcow2")
                   + disk_element(files, "vdc", extra="<readonly/>"))
        vault = backups.Repository(cluster, slow_key=True)
        backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                           keys={"vm1": vault.policy(quiesce="require")},
                           hardware={"vm1": {"devices": devices}})
        in_guest(cluster, "vm1", "mkdir -p /mnt && mount -t ext4 -o ro /dev/vdc /mnt")
        daemon = [cluster.node("n1").service_pid("clusterd")]

        def frozen_seconds():
            job = backups.require(cluster, "n1", "now", "vm1").final["job"]
            return job["result"]["frozen_ms"] / 1000
        with measured("running guest: clusterctl backup now", vault.location, daemon) as backup:
            freezes = [frozen_seconds()]
        freezes += [frozen_seconds(), frozen_seconds()]
        print(f"{'freeze, median of 3':<44}{statistics.median(freezes):7.2f} s")
        output = tempfile.mkdtemp(dir=cluster.topology.directory)
        with measured("running guest: virtnbdbackup --compress", output) as virtnbdbackup:
            cluster.node("n1").run(["virtnbdbackup", "--domain=vm1", "--level=copy",
                                    "--compress", "--noprogress", "--output", output],
                                   timeout=TIMEOUT)
        cluster.ctl("n1", "vm", "stop", "vm1")
        point = vault.points("vm1")[-1]
        # The restore replaces the disk, so the added size is about 0.
        with measured("clusterctl backup restore", disk, daemon) as restore:
            backups.require(cluster, "n1", "restore", "vm1", "--overwrite")
        # The guest has written its records to the first MiB.
        run(["qemu-img", "compare", "--image-opts", *(
            f"driver=raw,offset={MIB},file.driver=qcow2,file.file.filename={path}"
            for path in (image.path, disk))], timeout=TIMEOUT)
        output = tempfile.mkdtemp(dir=cluster.topology.directory)
        with measured("restic restore", output) as restic:
            vault.restic("--no-lock", "restore", point["snapshot"], "--target", output)
        with measured("restic's derivation of the key", output):
            vault.restic("--no-lock", "cat", "config")
    finally:
        cluster.down()
    return {"backup now to virtnbdbackup --compress, time":
            (backup.seconds / virtnbdbackup.seconds, 1.0),
            "backup restore to restic restore, processor time":
            (restore.processor / restic.processor, 1.2)}


def measure_instant_restore(binaries, image):
    """Returns {name: (ratio, target)}."""
    instant, local = measure_instant(binaries, image, ROUNDS)
    print(f"{'instant restore':<44}{instant:7.2f} s\n{'local boot':<44}{local:7.2f} s")
    return {"instant restore to local boot, time": (instant / local, 1.5)}


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default=DEFAULT_BIN, metavar="DIR", help="directory of clusterd")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS, metavar="PART",
                        help="what to measure (default: all)")
    parser.add_argument("--no-lab", action="store_const", dest="parts", const=["mover"],
                        help="the same as --parts mover")
    parser.add_argument("--data", type=int, default=1280, metavar="MIB",
                        help="size of the data on the disk (default: 1280)")
    parser.add_argument("--json", metavar="FILE", help="also write the ratios to this file")
    options = parser.parse_args()
    if options.data < 64:
        parser.error("--data must be at least 64")
    complete_path()
    install_peers()
    ratios = {}
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        image = make_image(folder, options.data * MIB)
        try:
            if "mover" in options.parts:
                ratios |= measure_repository(options.bin, folder, image, options.data * MIB)
            if "guest" in options.parts:
                ratios |= measure_running_guest(options.bin, image)
            if "instant" in options.parts:
                ratios |= measure_instant_restore(options.bin, image)
        finally:
            rows = [target_rows.at_most(name, ratio, "", target)
                    for name, (ratio, target) in ratios.items()]
            print("", *target_rows.table(rows), sep="\n")
    if options.json:
        target_rows.write(options.json, rows)


if __name__ == "__main__":
    main()
