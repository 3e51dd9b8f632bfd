#!/usr/bin/python3
# ctest: full
"""The satellite n4 gets other addresses while it runs a VM, and is not fenced (R42).

Its daemon is down at each step, so only its beacon can respond. A loss of power is still detected.
"""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.fence_devices import wait_verified  # noqa: E402
from clusterlab.partial_failures import wait_alarm  # noqa: E402
from clusterlab.satellite_checks import (  # noqa: E402
    PAST_TIMEOUT, harmless, keep_power, wait_absent)
from clusterlab.scenario import run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import initialize_and_wait  # noqa: E402
from satellite_links import only_beacon  # noqa: E402

VM, HOST = "vm1", "n4"
NEW_ADDRESSES = {"a": "10.99.0.240", "b": "10.99.1.240"}


def body(scenario):
    cluster = scenario.cluster
    host = cluster.node(HOST)
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {VM: HOST}, workers=[HOST], vms_per_node=1)
        wait_verified(cluster, "n1", f"bmc-{HOST}")
        with harmless(cluster), only_beacon(cluster, HOST):
            scenario.step(f"only the list of {HOST} has the new addresses")
            edit_list(host, host)
            keep_power(cluster, PAST_TIMEOUT)
            scenario.step(f"the voters list them too, and {HOST} gives up the old ones")
            for name in cluster.voters:
                edit_list(cluster.node(name), host)
                wait_alarm(cluster, name, "alarm_satellite_listing_differs")
            for link in RING_LINKS:
                device = host.plan.interface(link)
                host.configure_network([f"address del {host.plan.address(link)}/24 dev {device}",
                                        f"address add {NEW_ADDRESSES[link]}/24 dev {device}"])
            keep_power(cluster, PAST_TIMEOUT)
        scenario.step(f"{HOST} loses power")
        host.power_cut()
        wait_absent(cluster, "n1", HOST)
    scenario.require_no_duplicates(witness)


def edit_list(node, satellite):
    path = node.disk("/etc/corosync/corosync.conf")
    text = pathlib.Path(path).read_text(encoding="ascii")
    for link in RING_LINKS:
        text = text.replace(f" {satellite.plan.address(link)}\n", f" {NEW_ADDRESSES[link]}\n")
    write_file(path, text)


if __name__ == "__main__":
    run(body, node_count=4, satellites=1)
