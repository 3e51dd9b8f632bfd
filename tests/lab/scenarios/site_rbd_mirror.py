#!/usr/bin/python3
# ctest: full timeout=900
"""A plan whose disks two Ceph clusters mirror is tested, switched over, failed over and back."""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, network  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, POOL, Ceph  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402

ADAPTERS = os.path.join(REPOSITORY, "clusterd/site/storage-adapters")
PAYLOAD_KIB = 64


def require_payload(sites, name, payload, what):
    found = in_guest(sites, name, "dd if=/dev/vda iflag=direct bs=65536 skip=16 count=1 | xxd -p")
    expect(bytes.fromhex(found) == payload, f"{name} lacks {what}")


def protect(sites):
    """Returns the Ceph cluster of the recovery site."""
    near, far = Ceph(sites.home, "10.98.1.1"), Ceph(sites.recovery, "10.98.2.1")
    for ceph in (near, far):
        ceph.add_user("guest", private=True)
    near.mirror_with(far)
    for node in sites.nodes.values():
        shutil.copytree(ADAPTERS, node.disk("/etc/clusterd/storage-adapters"))
    home, recovery = (directory + "/" for directory in sites.shared_directories)
    pool = f"rbd:{POOL}/"
    section = sites.site_section(sites.recovery, allow_paths=[recovery, pool],
                                 allow_adapters=["rbd-mirror"], ceph=far.client_settings("guest"))
    sites.protect({"vm1": "n1"}, rpo="15s", storage_adapter="rbd-mirror",
                  disks={home: recovery, pool: pool}, recovery={"sections": section},
                  home={"hardware": {"vm1": {"disk_xml": near.add_image("vm1", "guest")}}})
    return far


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    far = protect(sites)
    with scenario.witness(data=False) as witness:
        scenario.step("a test boots a clone of the mirrored image")
        payload = backups.write_payload(sites, "vm1", PAYLOAD_KIB)
        sites.wait_protected(recovery)
        sites.require(recovery, "test", PLAN, "--keep")
        [copy] = recovery.qemu_processes()
        require_payload(sites, copy.name, payload, "the replicated data")
        sites.require(recovery, "end-test", PLAN)
        expect(far.images() == ["vm1"], f"the images after the test: {far.images()}")

        scenario.step("a switchover loses no write")
        payload = backups.write_payload(sites, "vm1", PAYLOAD_KIB)
        sites.require(home, "switchover", PLAN)
        sites.wait_owner(recovery)
        require_payload(sites, "vm1", payload, "the last write before the switchover")
        witness.records.verify("vm1")

        scenario.step("the owner and its Ceph cluster are lost")
        payload = backups.write_payload(sites, "vm1", PAYLOAD_KIB)
        sites.wait_protected(home)
        network.batch(recovery.topology.switch_namespace, ["link set wan down"])
        backups.write_payload(sites, "vm1", PAYLOAD_KIB)
        sites.power_cut(recovery)
        sites.fail_over(home)
        sites.wait_owner(home)
        require_payload(sites, "vm1", payload, "the data of the last point")

        scenario.step("reprotect replaces the diverged image")
        network.batch(recovery.topology.switch_namespace,
                      ["link set wan up", "route add 10.98.1.0/24 via 10.98.0.1"])
        sites.power_on(recovery)
        sites.wait_plan(recovery, lambda plan: plan["role"] == "standby", "it becomes the standby")
        payload = backups.write_payload(sites, "vm1", PAYLOAD_KIB)
        sites.require(recovery, "reprotect", PLAN, "--yes")
        sites.wait_protected(recovery)
        sites.require(home, "switchover", PLAN)
        sites.wait_owner(recovery)
        require_payload(sites, "vm1", payload, "the write after the failover")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs=CEPH_PROGRAMS | {"rbd-mirror": "rbd-mirror"})
