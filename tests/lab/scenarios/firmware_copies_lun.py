#!/usr/bin/python3
# ctest: full
"""UEFI and TPM writes of an isolated node survive it through the heartbeat LUN (R32)."""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, firmware_copies  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.storage_servers import ISCSI_PROGRAMS, Iscsi  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    iscsi = Iscsi(cluster)
    with iscsi.attached("win") as disk, iscsi.attached("heartbeat") as heartbeat:
        guest = firmware.FirmwareGuest(firmware_copies.NAME, 0, cluster.topology.shared_directory,
                                       disk_xml=disk_element(disk, kind="block"))
        san = json.dumps({"luns": {"win": disk}, "heartbeat": heartbeat})
        firmware_copies.start(cluster, guest, storages=1, sections=f"storage: {{ san: {san} }}\n")
        firmware_copies.fail_in_isolation(scenario, guest)
    firmware_copies.expect_encrypted([iscsi.path("heartbeat")])


if __name__ == "__main__":
    run(body, node_count=3, programs=firmware.PROGRAMS | ISCSI_PROGRAMS)
