#!/usr/bin/python3
# ctest: full
"""A guest's last UEFI and TPM writes survive the shutdown of a host whose daemon has stopped (R32).

The cluster has no heartbeat storage, as with mirrors, so only the other nodes can keep the copy.
"""

import glob
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, firmware_copies  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    guest = firmware.FirmwareGuest(firmware_copies.NAME, 0, cluster.topology.shared_directory,
                                   block=True)
    firmware_copies.start(cluster, guest, storages=0)

    scenario.step("the daemon stops, the guest writes and stops, and its host shuts down at once")
    n1 = cluster.node("n1")
    n1.hold_service("clusterd", signal.SIGTERM)
    wait_until(lambda: n1.services()["clusterd"]["state"] == "held", firmware_copies.DEADLINE,
               "clusterd exits")
    firmware.write(cluster, guest.name, firmware_copies.TEXT)
    n1.run(["virsh", "destroy", guest.name])
    n1.shutdown()
    firmware_copies.expect_write_on_n2(scenario, guest)
    firmware_copies.expect_encrypted(
        glob.glob(cluster.node("n3").disk("/var/lib/clusterd/firmware/received/*/*")))


if __name__ == "__main__":
    run(body, node_count=3, programs=firmware.PROGRAMS)
