#!/usr/bin/python3
# ctest: full
"""A VM without XML gets its disks in an RBD pool. One grows while it runs, returns to a snapshot
and is cloned, and all are deleted."""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import generated_vms, snapshots, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.generated_vms import DEADLINE, apply, require_applied  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, Ceph  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VM = "web1"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def declaration(**disk):
    return {VM: {"memory": generated_vms.MEMORY,
                 "disks": {"vda": {"image": generated_vms.busybox_disk(), **disk}},
                 "cloud_init": {"user_data": "#cloud-config\ntimezone: UTC\n"}}}


def wait_size(cluster, mebibytes):
    wait_until(lambda: in_guest(cluster, VM, "cat /sys/block/vda/size || true").split()
               == [str(mebibytes << 11)], DEADLINE, f"the guest's disk has {mebibytes} MiB", 0.5)


def write_text(cluster, text):
    in_guest(cluster, VM, f"echo {text} | dd of=/dev/vda bs=1M seek=40 conv=fsync")


def read_text(cluster, vm):
    return in_guest(cluster, vm, "dd if=/dev/vda bs=1M skip=40 count=1 2>/dev/null | head -c 5")


def body(scenario):
    cluster = scenario.cluster
    ceph = Ceph(cluster)
    ceph.add_user("libvirt", private=True)
    ceph.add_image("foreign", "libvirt")
    cluster.initialize(workers=[], vm_capacity={"n1": 12})
    view.wait_online(cluster)
    require_applied(cluster, storage={"ceph": ceph.storage("libvirt")})

    scenario.step("an image of which the cluster has no record is not overwritten")
    reply = apply(cluster, vms=declaration(volume="foreign"))
    expect(reply.rejected("volume_unexpected", volume="ceph/foreign"), f"{reply}")

    with scenario.witness(data=False) as witness:
        scenario.step("the guest boots from a new image, and finds its cloud-init data")
        require_applied(cluster, vms=declaration(size="48MiB"))
        view.wait_agents(cluster, {VM: "n1"}, interval=1.0)
        suffix = view.vms(cluster, "n1")[VM]["uuid"][:8]
        expect(set(ceph.images()) == {"foreign", f"{VM}-vda-{suffix}", f"{VM}-seed-{suffix}"},
               f"the pool has two new images: {ceph.images()}")
        wait_size(cluster, 48)
        data = in_guest(cluster, VM, f"{generated_vms.MOUNT_SEED}; cat /seed/user-data")
        expect("timezone: UTC" in data, f"the user data: {data}")

        scenario.step("the disk grows while the guest runs")
        boot = in_guest(cluster, VM, BOOT_ID)
        require_applied(cluster, vms=declaration(size="64MiB"))
        waiting = Definition(scenario, VM, via="n1").wait_changes()
        expect(not waiting, f"nothing waits for a restart: {waiting}")
        wait_size(cluster, 64)
        expect(in_guest(cluster, VM, BOOT_ID) == boot, "the guest has kept running")

        scenario.step("the VM returns to a snapshot, and its clone shares the blocks of that")
        write_text(cluster, "first")
        snapshots.require(cluster, "snapshot", "create", VM, "s1")
        write_text(cluster, "later")
        snapshots.require(cluster, "snapshot", "revert", VM, "s1")
        view.wait_agents(cluster, {VM: "n1"}, interval=1.0)
        expect(read_text(cluster, VM) == "first", "the guest has the data of the snapshot")
        write_text(cluster, "third")
        folder = pathlib.Path(cluster.topology.directory)
        snapshots.require(cluster, "clone", VM, "copy", "--start", "--to", folder)
        write_text(cluster, "forth")
        view.wait_agents(cluster, {"copy": "n1"}, interval=1.0)
        expect(read_text(cluster, "copy") == "third", "the clone has the data of its instant")
        clone = f"copy-vda-{view.vms(cluster, 'n1')['copy']['uuid'][:8]}"
        expect(ceph.parent_of(clone) == f"{VM}-vda-{suffix}", "the clone is thin")
        cluster.ctl("n1", "vm", "stop", VM, "--force")
        snapshots.require(cluster, "snapshot", "create", VM, "s2")
        snapshots.require(cluster, "snapshot", "delete", VM, "s1")

        scenario.step("the VMs and their volumes are deleted, together with a snapshot")
        cluster.ctl("n1", "delete", "vm", VM)
        parent = f"ceph/{VM}-vda-{suffix}"
        listed = generated_vms.volumes(cluster)[parent]
        expect(listed["used_by"] == "copy", f"the clone keeps its parent: {listed}")
        reply = cluster.ctl_json("n1", "storage", "delete", parent, "--yes", timeout=DEADLINE)
        expect(reply.rejected("volume_is_base"), f"{reply}")
        generated_vms.delete_vm(cluster, "copy")
        generated_vms.delete_volumes(cluster, f"ceph/{VM}-seed-{suffix}")
        expect(ceph.images() == ["foreign"], f"only the other image remains: {ceph.images()}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, programs=CEPH_PROGRAMS | generated_vms.PROGRAMS)
