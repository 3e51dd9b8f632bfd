#!/usr/bin/python3
# ctest: full
"""UEFI and TPM writes of an isolated node survive it through an RBD pool (R32)."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, firmware_copies  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, Ceph  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    ceph = Ceph(cluster)
    ceph.add_user("libvirt", private=True)
    guest = firmware.FirmwareGuest(firmware_copies.NAME, 0, cluster.topology.shared_directory,
                                   disk_xml=ceph.add_image("win", "libvirt"))
    firmware_copies.start(cluster, guest, storages=1)
    firmware_copies.fail_in_isolation(scenario, guest)


if __name__ == "__main__":
    run(body, node_count=3, programs=firmware.PROGRAMS | CEPH_PROGRAMS)
