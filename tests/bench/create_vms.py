#!/usr/bin/python3
"""Measures the creation of VMs from one image, beside qemu-img and xorriso.

  sudo tests/bench/create_vms.py [--vms 30] [--mib 256] [--rounds 3] [--image FILE] [--bin DIR]

One `clusterctl apply` on three nodes declares stopped VMs, each with a disk of 20 GiB and
cloud-init data. The baseline writes the same two files for each VM to the same directory, and syncs
them, with as many workers as clusterd had volumes in progress. Both find the image in the page
cache, and they alternate. Without --image, the image has --mib of the files below /usr, and is
measured compressed, as distributions publish it, and uncompressed. Exits with 1 if a ratio of the
medians is above 1.5.
"""

import concurrent.futures
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time
from argparse import ArgumentParser, RawDescriptionHelpFormatter

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import generated_vms, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import run as command  # noqa: E402

TARGET = 1.5
TIMEOUT = 1800.0
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 admin@example.com"


def write_images(home, mebibytes):
    """Returns {label: path} of two qcow2 images of 2 GiB."""
    raw = home / "system.raw"
    with subprocess.Popen(["tar", "-cC/", "usr"], stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL) as files:
        raw.write_bytes(generated_vms.BOOT_SECTOR + files.stdout.read(mebibytes << 20))
        files.kill()
    os.truncate(raw, max(2 << 30, (mebibytes + 1) << 20))
    images = {"compressed": home / "compressed.qcow2", "uncompressed": home / "plain.qcow2"}
    for path, options in zip(images.values(), (["-c"], [])):
        command(["qemu-img", "convert", "-fraw", "-Oqcow2", *options, raw, path], timeout=TIMEOUT)
    raw.unlink()
    return images


def with_clusterd(cluster, storage, image, names):
    """Returns the seconds, and the most volumes that were in progress at once."""
    vms = {name: {"memory": "64MiB", "state": "stopped", "cloud_init": {"ssh_keys": [KEY]},
                  "disks": {"vda": {"image": str(image), "size": "20GiB"}}} for name in names}
    path = generated_vms.write_declarations(cluster, vms=vms)
    os.sync()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        def apply():
            begin = time.monotonic()
            cluster.ctl("n1", "apply", "-f", path, timeout=TIMEOUT)
            return time.monotonic() - begin
        applying, peak = pool.submit(apply), 1
        while not concurrent.futures.wait([applying], 0.1).done:
            peak = max(peak, sum(name.endswith(".partial") for name in os.listdir(storage)))
    seconds = applying.result()
    volumes = generated_vms.volumes(cluster)
    expect(len(volumes) == 2 * len(names), f"each VM has two volumes: {volumes}")
    last, = storage.glob(f"{names[-1]}-vda-*")
    command(["qemu-img", "compare", image, last], timeout=TIMEOUT)
    for name in names:
        cluster.ctl("n1", "delete", "vm", name, "--yes")
    generated_vms.delete_volumes(cluster, *volumes)
    return seconds, peak


def with_tools(home, storage, image, names, workers):
    """Returns the seconds."""
    def disk(name):
        path = storage / f"{name}.qcow2"
        command(["qemu-img", "convert", "-Oqcow2", image, path], timeout=TIMEOUT)
        command(["qemu-img", "resize", "-fqcow2", path, "20G"], timeout=TIMEOUT)
        return path

    def seed(name):
        folder, path = home / "seeds" / name, storage / f"{name}.iso"
        folder.mkdir(parents=True)
        (folder / "meta-data").write_text(json.dumps({"instance-id": name, "public-keys": [KEY]}))
        (folder / "user-data").write_text("#cloud-config\n{}\n")
        command(["xorriso", "-as", "mkisofs", "-quiet", "-volid", "cidata", "-joliet", "-rock",
                 "-output", path, folder], timeout=TIMEOUT)
        return path

    def durably(make, name):
        path = make(name)
        for each in (path, storage):
            descriptor = os.open(each, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
        return path
    os.sync()
    begin = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        jobs = [pool.submit(durably, make, name) for name in names for make in (disk, seed)]
    seconds = time.monotonic() - begin
    for job in jobs:
        job.result().unlink()
    return seconds


def measure(scenario, options):
    cluster = scenario.cluster
    storage = pathlib.Path(cluster.topology.shared_directory, "vms")
    home = pathlib.Path(cluster.topology.directory, "home")
    storage.mkdir()
    home.mkdir()
    cluster.initialize(workers=[], sections=f"storage: {{shared: {{directory: {storage}}}}}\n")
    view.wait_online(cluster)
    if options.image:
        command(["cp", options.image, home / "image"], timeout=TIMEOUT)
    images = {"given": home / "image"} if options.image else write_images(home, options.mib)
    ratios = []
    for label, image in images.items():
        ours, theirs = [], []
        for number in range(options.rounds):
            names = [f"{label}{number}-{vm}" for vm in range(options.vms)]
            seconds, workers = with_clusterd(cluster, storage, image, names)
            ours.append(seconds)
            theirs.append(with_tools(home, storage, image, names, workers))
            scenario.step(f"clusterd {ours[-1]:.1f} s, tools {theirs[-1]:.1f} s, {workers} at once")
        ratios.append(statistics.median(ours) / statistics.median(theirs))
        print(f"{options.vms} VMs, {label} image of {image.stat().st_size >> 20} MiB:"
              f" clusterd {statistics.median(ours):.1f} s,"
              f" qemu-img and xorriso {statistics.median(theirs):.1f} s,"
              f" ratio {ratios[-1]:.2f} (target {TARGET})", flush=True)
    expect(max(ratios) <= TARGET, f"each ratio is at most {TARGET}")


def main():
    parser = ArgumentParser(description=__doc__, formatter_class=RawDescriptionHelpFormatter)
    parser.add_argument("--vms", type=int, default=30, help="number of VMs (default: 30)")
    parser.add_argument("--mib", type=int, default=256, help="data in the image (default: 256)")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each side (default: 3)")
    parser.add_argument("--image", metavar="FILE", help="use this image of at most 20 GiB instead")
    options, sys.argv[1:] = parser.parse_known_args()  # the others are those of a lab test
    run(lambda scenario: measure(scenario, options), node_count=3, token_ms=10000,
        programs={"xorriso": "xorriso"}, name="b-create")


if __name__ == "__main__":
    main()
