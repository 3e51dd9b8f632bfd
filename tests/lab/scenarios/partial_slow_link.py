#!/usr/bin/python3
# ctest: full timeout=900
"""Corosync is moved off a slow link, and two nodes end a stall that their bad links cause."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, synthetic  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.partial_failures import DEADLINE, wait_alarm, wait_large_frames  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import status, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DELAY_MS = 400  # in each direction; knet keeps such a link
SIZE_LIMIT = 400  # to which knet cannot lower its MTU
TOKEN_MS = 1500  # what `cluster setup` gives two nodes
HOMES = {1: "n1", 2: "n2", 3: "n2"}


def body(scenario):
    cluster = scenario.cluster
    synthetic.initialize(cluster, DEADLINE)
    wait_online(cluster)
    cluster.ctl("n1", "apply", "-f", synthetic.write_vms(cluster.topology, "vms", HOMES))
    homes = {f"{synthetic.PREFIX}{number:05}": home for number, home in HOMES.items()}
    wait_vms(cluster, "n1", homes)

    scenario.step("the first link is slow, so both nodes block it")
    with network.delayed(cluster.topology, "n1", RING_LINKS[0], DELAY_MS):
        for name in cluster.nodes:
            scenario.measured(f"{name} names the link after",
                              wait_alarm(cluster, name, "link_delays_packets"))
            wait_until(lambda n=name: is_blocking(cluster.node(n)), 10.0, f"{name} blocks the link")
        holds_for(lambda: is_whole(cluster), 5.0, "both nodes stay in the ring", 1.0)
        wait_vms(cluster, "n1", homes)

    scenario.step("both links drop all but the smallest frames, which stalls the ring")
    wait_large_frames(cluster)
    for link in RING_LINKS:
        network.drop_large_frames(cluster.topology, "n2", link, SIZE_LIMIT)
    holds_for(lambda: is_whole(cluster), 50.0, "no node leaves at once", 1.0)
    scenario.measured("the node with fewer VMs is fenced after a further", wait_until(
        lambda: not cluster.node("n1").powered, 60.0, "n1 is fenced", 0.5))
    wait_vms(cluster, "n2", dict.fromkeys(homes, "n2"))
    expect(cluster.node("n2").powered, "the node with more VMs has kept running")


def is_blocking(node):
    return "drop" in node.run(["nft", "list", "ruleset"]).stdout


def is_whole(cluster):
    return all(node.powered and not has(status(cluster, name)["alarms"], "alarm_left_ring")
               for name, node in cluster.nodes.items())


if __name__ == "__main__":
    run(body, node_count=2, guests=False, token_ms=TOKEN_MS, hold_clusterd=True,
        services=[synthetic.CONNECTION], programs=network.DELAY_PROGRAMS)
