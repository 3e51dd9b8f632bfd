#!/usr/bin/python3
# ctest: full timeout=1500
"""The features that reach outside the daemon work under the restrictions of clusterd.service.

One VM has UEFI variables, a TPM, and a disk on a file system that an OCF agent mounts. QEMU and
swtpm run as their own users, as Debian configures them.
"""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, hosts  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guests import disk_element, make_image  # noqa: E402
from clusterlab.image import newest_kernel  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import vms, wait_agents, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MOUNT = "/srv/vm"
DECLARATION = f"""
resources:
  fs:
    agent: ocf:heartbeat:Filesystem
    parameters: {{ device: {hosts.SHARED}/volume, directory: {MOUNT}, fstype: none, options: bind }}
vms:
  win: {{ domain: win.xml, resources: [fs], placement: {{ prefer: [n2, n3] }} }}
"""


def body(scenario):
    cluster = scenario.cluster
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare()
        tutorial.follow(until="Test the failover")
        scenario.step("every node finds the disk of the tutorial's VM, and identifies the storage")
        wait_until(lambda: vms(cluster, "n1")[VM]["readiness"]["ready"] == list(cluster.nodes),
                   60.0, "all nodes are ready", 0.5)

        scenario.step("libvirtd uses a file system that an agent has mounted")
        guest = declare(cluster)
        wait_running(cluster, "n2")
        firmware.write(cluster, "win", "secret")
        firmware.wait_logged(cluster, "n1", "n2", guest)

        scenario.step("the mount survives a restart of the daemon")
        cluster.node("n2").shell("systemctl restart clusterd")
        wait_online(cluster)
        expect(mounted(cluster, cluster.nodes) == ["n2"], "the file system is still mounted")

        scenario.step("n2 loses power; n3 mounts the file system and restores the firmware state")
        cluster.node("n2").power_cut()
        wait_running(cluster, "n3")
        found = firmware.read(cluster, "win")
        expect(found == ({"secret"}, "secret"), f"the guest reads its state: {found}")
        witness.records.verify("win")

        scenario.step("the file system is unmounted after the VM has stopped")
        cluster.ctl("n1", "vm", "stop", "win")
        wait_until(lambda: not mounted(cluster, ["n3"]), 60.0, "the file system is unmounted", 0.2)
    scenario.require_no_duplicates(witness)


def declare(cluster):
    shared = cluster.topology.shared_directory
    os.mkdir(f"{shared}/volume")
    make_image(f"{shared}/volume/win.img", "raw")
    guest = firmware.FirmwareGuest("win", 1, shared, disk_xml=disk_element(f"{MOUNT}/win.img"))
    kernel = f"/boot/vmlinuz-{newest_kernel()}"
    shutil.copy(kernel, f"{shared}/vmlinuz")
    write_file(f"{shared}/win.xml",
               hosts.domain_xml(guest).replace(kernel, f"{hosts.SHARED}/vmlinuz"))
    write_file(f"{shared}/win.yaml", DECLARATION)
    cluster.ctl("n1", "apply", "-f", f"{hosts.SHARED}/win.yaml")
    return guest


def wait_running(cluster, node):
    wait_vms(cluster, "n1", {"win": node}, 120.0)
    expect(mounted(cluster, ["n1", node]) == [node], f"the file system is mounted only on {node}")
    wait_agents(cluster, {"win": node}, firmware.BOOT_DEADLINE)


def mounted(cluster, names):
    return [name for name in names
            if cluster.node(name).run(["mountpoint", "-q", MOUNT], check=False).returncode == 0]


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", full_root=True, programs=HOST_PROGRAMS)
