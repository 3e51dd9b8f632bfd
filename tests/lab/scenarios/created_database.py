#!/usr/bin/python3
# ctest: full timeout=1500
"""On hosts with systemd and the packages, `vm create` turns the image of the database guest into a
protected VM. Its memory and disk grow while it commits transactions. It fails over, returns to a
snapshot from before the failover, and migrates. QEMU runs as its own user.

The guest has no boot loader, and needs a channel for its acknowledgements. Before its first start,
the generated XML is therefore exported, extended and declared with `domain`."""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import database, hosts, network, tutorial, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.database import DEADLINE, VM  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guests import share_image  # noqa: E402
from clusterlab.image import database_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.shared_mount import shared_mount  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
SECTORS = "cat /sys/block/vda/size"
MEMORY_KIB = "sed -n 's/^MemTotal: *\\([0-9]*\\).*/\\1/p' /proc/meminfo"
OWN_XML = f"vms:\n  {VM}:\n    domain: {VM}.xml\n"
GROW = f"""sed -i 's/memory="384"/memory="640"/' /root/vms/{VM}.xml
echo '    disk_sizes: {{ vda: 3GiB }}' >> /root/vms/{VM}.yaml"""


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
    cluster.node("n1").write("/root/storage.yaml",
                             f"storage: {{ vms: {{ directory: {hosts.SHARED}/vms }} }}\n")
    cluster.ctl("n1", "apply", "-f", "/root/storage.yaml")
    print(cluster.ctl(
        "n2", "--host", "n1", "vm", "create", VM, "--image", f"{hosts.SHARED}/disk.qcow2",
        "--size", "2GiB", "--memory", "384MiB", "--network", network.GUEST_BRIDGE,
        "--ssh-key", "/root/.ssh/authorized_keys", "--storage", "vms", "--to", "/root/vms",
        "--stopped", timeout=DEADLINE))
    review = cluster.ctl("n2", "apply", "-f", "/root/vms", "--dry-run", "--json")
    expect(not review["changes"], f"the file on n2 equals the declaration: {review}")

    scenario.step("it starts with its own XML")
    xml = database.with_guest_options(cluster.ctl("n1", "vm", "export", VM), hosts.SHARED)
    cluster.node("n1").shell("mkdir -p vms")
    cluster.node("n1").write(f"/root/vms/{VM}.xml", xml)
    cluster.node("n1").write(f"/root/vms/{VM}.yaml", OWN_XML)
    cluster.ctl("n1", "apply", "-f", "/root/vms")
    cluster.ctl("n1", "vm", "start", VM, timeout=DEADLINE)
    guest.wait_commits()
    expect(int(guest.shell(SECTORS)) * 512 == 2 << 30, "the disk has grown")
    wait_until(lambda: view.vms(cluster, "n1")[VM]["readiness"]["ready"] == list(cluster.nodes),
               DEADLINE, "all nodes are ready", 1.0)

    scenario.step("its memory and disk grow while it commits")
    boot = guest.shell(BOOT_ID)
    before = int(guest.shell(MEMORY_KIB))
    cluster.node("n1").run(["sh", "-ec", GROW])
    print(cluster.ctl("n1", "apply", "-f", "/root/vms"))
    waiting = Definition(scenario, VM, via="n1").wait_changes()
    expect(not waiting, f"nothing waits for a restart: {waiting}")
    expect(int(guest.shell(MEMORY_KIB)) - before == 256 << 10, "the guest uses the new memory")
    expect(int(guest.shell(SECTORS)) * 512 == 3 << 30, "the guest sees the larger disk")
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) == boot, "the guest has kept running")

    scenario.step("a snapshot is taken")
    first = view.vms(cluster, "n1")[VM]["node"]
    survivor = min(set(cluster.nodes) - {first})
    vm = Definition(scenario, VM, via=survivor)
    committed = guest.acks()
    cluster.node(first).run(["virsh", "snapshot-create-as", VM, "before"], timeout=DEADLINE)
    wait_until(lambda: (view.vms(cluster, survivor)[VM]["snapshots"] or {}).get("state")
               == "replicated", DEADLINE, "the cluster has the snapshot", 1.0)
    guest.shell("touch /root/later && sync")

    scenario.step(f"{first} loses power")
    cluster.node(first).power_cut()
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) != boot, "the guest has booted again")
    scenario.step(f"{len(guest.check_ledger(guest.acks()))} transactions are intact")
    guest.shell("test -e /root/later")
    expect(not vm.wait_changes(), f"the VM has started with its new size: {vm.report()}")

    scenario.step("the snapshot is reverted on the new node")
    node = cluster.node(view.vms(cluster, survivor)[VM]["node"])
    wait_until(lambda: "before" in vm.virsh("snapshot-list"), DEADLINE, "libvirt lists it", 1.0)
    event = view.last_event(cluster, survivor)
    node.run(["virsh", "snapshot-revert", VM, "before"], timeout=DEADLINE)
    before_revert = guest.acks()
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) == boot, "the guest continues its earlier boot")
    guest.shell("test ! -e /root/later")
    guest.forget(before_revert.difference(guest.check_ledger(committed)))
    expect(not vm.wait_changes() and not vm.drift(), f"{vm.report()}")
    expect(view.vms(cluster, survivor)[VM]["memory"] == 640 << 20, "the memory counts once")
    expect("vm_failed" not in view.kinds(cluster, survivor, event), "the revert is no failure")

    scenario.step("the VM migrates with its added memory")
    (other,) = set(cluster.nodes) - {first, view.vms(cluster, survivor)[VM]["node"]}
    cluster.ctl(survivor, "vm", "migrate", VM, "--to", other, timeout=DEADLINE)
    guest.wait_commits()
    expect(guest.shell(BOOT_ID) == boot, "the guest has kept running")
    scenario.step(f"{len(guest.check_ledger(guest.acks()))} transactions are intact")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", token_ms=10000,
        programs={**HOST_PROGRAMS, "bindfs": "bindfs"})
