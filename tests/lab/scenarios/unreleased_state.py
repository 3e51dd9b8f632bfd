#!/usr/bin/python3
# ctest: full
"""The changelog's step "Upgrade from before 0.1.0" keeps a VM running, and its restore points.

The archive has what the commit f387c13e wrote: a node's state, an export, the XML of the running
VM, and a repository with the point "old".
"""

import os
import pathlib
import shutil
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, bare_guest, system, view  # noqa: E402
from clusterlab.guests import make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

ARCHIVE = pathlib.Path(__file__).resolve().parents[2] / "unreleased" / "cluster.tar.gz"
ORIGIN = "/var/tmp/clusterd-lab/t-unreleased-state"  # the lab directory in its texts
STATE = "/var/lib/clusterd"
WRITTEN = 8192  # the point begins with this many bytes of the value 1


def unpack(folder):
    system.run(["tar", "-C", str(folder), "-xf", str(ARCHIVE)])
    for path in (folder / "running.xml", *(folder / "export").rglob("*.*")):
        path.write_text(path.read_text("utf-8").replace(ORIGIN, str(folder)), "utf-8")


def files_in(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def empty(directory):
    """Removes the content of a directory, which is a mount point on the node."""
    for path in directory.iterdir():
        (shutil.rmtree if path.is_dir() else os.unlink)(path)


def body(scenario):
    cluster, node = scenario.cluster, scenario.cluster.node("n1")
    folder, state = pathlib.Path(cluster.topology.directory), pathlib.Path(node.disk(STATE))
    unpack(folder)
    disk = pathlib.Path(make_image(f"{cluster.topology.shared_directory}/vm1.raw", "raw"))
    node.run(["virsh", "create", str(folder / "running.xml")])
    (process,) = cluster.qemu_processes()

    scenario.step("the daemon names the upgrade step, and changes no file")
    node.hold_service("clusterd", signal.SIGKILL)
    wait_until(lambda: node.run(["pidof", "clusterd"], check=False).returncode, 30, "it has ended")
    empty(state)
    shutil.copytree(folder / "state", state / "state")
    before = files_in(state)
    result = node.run(["timeout", "10", "clusterd"], check=False)
    expect(result.returncode == 1 and "before 0.1.0" in result.stderr, f"it refuses: {result}")
    expect(files_in(state) == before, "the files are unchanged")

    scenario.step("a new cluster takes the export, and the VM keeps running")
    empty(state)
    node.release_service("clusterd")
    wait_until(lambda: cluster.ctl_result("n1", "init", "t-unreleased-state").returncode == 0, 60,
               "the cluster is created")
    cluster.ctl("n1", "apply", "-f", str(folder / "export"), "--reuse-volumes")
    view.wait_vms(cluster, "n1", {"vm1": "n1"})
    expect([one.pid for one in cluster.qemu_processes()] == [process.pid], "vm1 was not restarted")

    scenario.step("a new point is stored, and the old one is restored")
    vault = backups.Repository(cluster)
    bare_guest.fill(node, ["vda"], 2, 0, WRITTEN)
    expect(vault.read_disks(vault.back_up("vm1"))["vda"].startswith(b"\2" * WRITTEN), "it is exact")
    cluster.ctl("n1", "vm", "stop", "vm1", "--force")
    backups.require(cluster, "n1", "restore", "vm1", "old", "--overwrite")
    expect(disk.read_bytes().rstrip(b"\0") == b"\1" * WRITTEN, "the disk has the old point's data")


if __name__ == "__main__":
    run(body, node_count=1, guests=False, programs={"restic": "restic", "qemu-img": "qemu-utils"})
