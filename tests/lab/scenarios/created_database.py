#!/usr/bin/python3
# ctest: full timeout=1500
"""On hosts with systemd and the packages, one command turns the image of the database guest into a
protected VM. It commits transactions, migrates and fails over. QEMU runs as its own user."""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import database, hosts, network, tutorial, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.database import DEADLINE, VM  # noqa: E402
from clusterlab.guests import share_image  # noqa: E402
from clusterlab.image import database_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.shared_mount import shared_mount  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def body(scenario):
    cluster = scenario.cluster
    share_image(cluster.topology.shared_directory)
    for name in ("disk.qcow2", "database.cpio"):
        shutil.copy(os.path.join(database_image(), name), cluster.topology.shared_directory)
    with shared_mount(cluster, "vms"):
        for node in cluster.nodes.values():
            node.wait_booted()
        tutorial.install(cluster.nodes.values())
        tutorial.Tutorial(scenario).follow(until="Protect the VM")
        cluster.ctl("n1", "apply", "-f", "/root/cluster.yaml")
        with scenario.witness(data=False) as witness:
            create_and_move(scenario)
        scenario.require_no_duplicates(witness)


def create_and_move(scenario):
    cluster = scenario.cluster
    guest = database.Database(cluster)
    scenario.step("one command creates the VM, through --host")
    print(cluster.ctl(
        "n2", "--host", "n1", "vm", "create", VM, "--image", f"{hosts.SHARED}/disk.qcow2",
        "--size", "2GiB", "--memory", "384MiB", "--network", network.GUEST_BRIDGE,
        "--ssh-key", "/root/.ssh/authorized_keys", "--storage", f"{hosts.SHARED}/vms",
        "--to", "vms",
        *(f"--virt-install={option}" for option in database.guest_options(hosts.SHARED)),
        timeout=DEADLINE))
    review = cluster.ctl("n1", "apply", "-f", "/root/vms", "--dry-run", "--json")
    expect(not review["changes"], f"the files equal the declaration: {review}")
    guest.wait_commits()
    expect(int(guest.shell("cat /sys/block/vda/size")) * 512 == 2 << 30, "the disk has grown")
    wait_until(lambda: view.vms(cluster, "n1")[VM]["readiness"]["ready"] == list(cluster.nodes),
               DEADLINE, "all nodes are ready", 1.0)

    scenario.step("the VM migrates")
    boot = guest.shell(BOOT_ID)
    source = view.vms(cluster, "n1")[VM]["node"]
    target = min(set(cluster.nodes) - {source})
    cluster.ctl(source, "vm", "migrate", VM, "--to", target, timeout=DEADLINE)
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) == boot, "the guest has kept running")

    scenario.step(f"{target} loses power")
    cluster.node(target).power_cut()
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) != boot, "the guest has booted again")
    scenario.step(f"{len(guest.check_ledger(guest.acks()))} transactions are intact")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", token_ms=10000,
        programs={**HOST_PROGRAMS, "bindfs": "bindfs"})
