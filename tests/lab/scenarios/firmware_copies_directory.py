#!/usr/bin/python3
# ctest: full
"""UEFI and TPM writes of an isolated node survive it through a shared directory (R32)."""

import glob
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, firmware_copies, shared_mount  # noqa: E402
from clusterlab.scenario import run  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    guest = firmware.FirmwareGuest(firmware_copies.NAME, 0, cluster.topology.shared_directory)
    firmware_copies.start(cluster, guest, storages=1)
    firmware_copies.fail_in_isolation(scenario, guest)
    firmware_copies.expect_encrypted(
        glob.glob(f"{cluster.topology.shared_directory}/.clusterd-heartbeat-*.firmware"))


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True, programs=firmware.PROGRAMS | shared_mount.PROGRAMS)
