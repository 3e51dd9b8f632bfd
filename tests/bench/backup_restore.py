"""The restore measurements of backup.py. Each returns the seconds of clusterd and of its peer."""

import contextlib
import os
import statistics
import subprocess
import time

from clusterlab import backups, view
from clusterlab.cluster import Cluster
from clusterlab.guests import disk_element
from clusterlab.mover import TIMEOUT, Image, succeeded
from clusterlab.system import LabError, run

LAB = "b-instant"


def _seconds(action):
    begin = time.monotonic()
    action()
    return time.monotonic() - begin


def measure_restore(store, point, image, folder):
    """Restores `point`, which equals the Image `image`, to a new raw file, and verifies it. The
    peer is nbdcopy from that plain file to another one. Both write through qemu-nbd and flush."""
    size = next(each["size"] for each in store.require("list")["points"] if each["id"] == point)
    restored, copy = (Image(os.path.join(folder, name), image.target, "raw")
                      for name in ("restored.raw", "copied.raw"))
    for target in (restored, copy):
        run(["truncate", "--size", str(size), target.path])

    def nbdcopy():
        with (restored.exported("--read-only") as source,
              copy.exported("--discard=unmap") as destination):
            run(["nbdcopy", "--flush", f"nbd+unix:///?socket={source}",
                 f"nbd+unix:///?socket={destination}"], timeout=TIMEOUT)
    ours = _seconds(lambda: succeeded(store.restore(point, restored)))
    peer = _seconds(nbdcopy)
    run(["qemu-img", "compare", image.path, restored.path], timeout=TIMEOUT)
    os.remove(restored.path)
    os.remove(copy.path)
    return ours, peer


def measure_instant(bin_directory, image, rounds):
    """Measures from `clusterctl backup restore --instant` until the guest agent responds, in a lab
    of one node. The peer is `clusterctl vm start`. Returns the medians.

    The guest has a copy of the Image `image` as a disk, but boots from an initramfs. The result
    includes the copy that competes with the boot, but hardly any reads from the repository."""
    cluster = Cluster.up(LAB, 1, bin_directory=bin_directory)
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.down)
        cluster.wait_formed()
        disk = os.path.join(cluster.topology.shared_directory, "data.raw")
        run(["qemu-img", "convert", "-O", "raw", image.path, disk], timeout=TIMEOUT)
        vault = backups.Repository(cluster, slow_key=True)
        backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                           keys={"vm1": vault.policy(quiesce="never")},
                           hardware={"vm1": {"devices": disk_element(disk, "vdb")}})
        backups.require(cluster, "n1", "now", "vm1")

        def boot(*words):
            cluster.ctl("n1", "vm", "stop", "vm1")
            begin = time.monotonic()
            with cluster.node("n1").popen(["clusterctl", *words], stdout=subprocess.DEVNULL,
                                          stderr=subprocess.DEVNULL) as command:
                view.wait_agents(cluster, {"vm1": "n1"}, TIMEOUT)
                seconds = time.monotonic() - begin
            if command.returncode != 0:
                raise LabError(f"`clusterctl {' '.join(words)}` has failed")
            return seconds
        times = [(boot("backup", "restore", "vm1", "--instant", "--overwrite"),
                  boot("vm", "start", "vm1")) for _ in range(rounds)]
    return tuple(map(statistics.median, zip(*times)))
