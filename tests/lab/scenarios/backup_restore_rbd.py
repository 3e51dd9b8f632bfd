#!/usr/bin/python3
# ctest: full
"""A deleted RBD image is created again, and filled while its instantly restored guest runs."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, Ceph  # noqa: E402

PAYLOAD_KIB = 16


def body(scenario):
    cluster = scenario.cluster
    ceph = Ceph(cluster)
    ceph.add_user("guest", private=True)
    vault = backups.Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       keys={"vm1": vault.policy(quiesce="never")},
                       hardware={"vm1": {"disk_xml": ceph.add_image("vm1", user="guest")}})
    saved = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    backups.require(cluster, "n1", "now", "vm1")
    cluster.ctl("n1", "vm", "stop", "vm1")
    ceph.remove_image("vm1")

    scenario.step("vm1 is restored instantly")
    with Records.of(cluster) as records:
        backups.require(cluster, "n1", "restore", "vm1", "--instant", "--overwrite")
        xml = virsh_of(cluster)("vm1", "dumpxml", "vm1")
        expect("protocol='rbd'" in xml and "clusterd-overlay" not in xml, f"vm1 uses RBD: {xml}")
        records.wait_write("vm1")
        records.verify("vm1")
    found = in_guest(cluster, "vm1", f"dd if=/dev/vda iflag=direct bs=4096 count={PAYLOAD_KIB // 4}"
                     f" skip={backups.PAYLOAD_MIB * 256} | xxd -p")
    expect(bytes.fromhex(found) == saved, "vm1 has the data of the point")
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=1, programs=CEPH_PROGRAMS | {"restic": "restic", "nbdkit": "nbdkit"})
