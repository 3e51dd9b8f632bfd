#!/usr/bin/python3
# ctest: full timeout=900
"""A node whose links stall the ring leaves it, but only if the other nodes have quorum without it.

Both links of the node drop frames above a size to which knet's MTU cannot be lowered.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network  # noqa: E402
from clusterlab.client import Client  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.partial_failures import (  # noqa: E402
    BAD, DEADLINE, HOST, LAB, VM, set_up, wait_large_frames, wait_links_named)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import node_state, status, wait_online  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

SIZE_LIMIT = 400


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        set_up(cluster)
        wait_large_frames(cluster)
        cluster.bmc(BAD).stop()  # a fence would hide whether the node rejoins by itself
        before = cluster.qemu_pids()
        with Client(cluster, [VM]) as client:
            needed = leaves_and_rejoins(scenario, cluster)
            stays_for_quorum(scenario, cluster, max(30.0, 2 * needed))
            wait_until(lambda: client.silence(VM) < 1.0, 10.0, "the client reaches the guest")
        expect(cluster.qemu_pids() == before, "the VM has kept running")
    scenario.require_no_duplicates(witness)


def leaves_and_rejoins(scenario, cluster):
    """Returns the seconds that the node took to leave."""
    scenario.step(f"{BAD} stalls a ring of five nodes, and leaves it")
    break_links(cluster)
    needed = wait_until(lambda: has_left(cluster), DEADLINE, f"{BAD} leaves the ring", 0.5)
    scenario.measured("it leaves after", needed)
    cluster.wait_formed(set(cluster.nodes) - {BAD}, DEADLINE)
    cluster.heal()
    scenario.measured("it rejoins after", cluster.wait_formed(deadline=DEADLINE))
    wait_online(cluster, deadline=DEADLINE)
    wait_until(lambda: not has(status(cluster, HOST)["alarms"], "alarm_link_degraded")
               and not has_left(cluster), DEADLINE, "the alarms end", 0.5)
    return needed


def stays_for_quorum(scenario, cluster, seconds):
    scenario.step(f"n2 and n3 lose power, so {BAD} is needed for quorum and stays")
    for name in ("n2", "n3"):
        cluster.node(name).power_cut()
        wait_until(lambda n=name: node_state(cluster, HOST, n) == "dead", DEADLINE,
                   f"{name} is confirmed dead", 0.5)
    break_links(cluster)
    wait_links_named(cluster, RING_LINKS, HOST)
    holds_for(lambda: not has_left(cluster), seconds, f"{BAD} does not leave", 1.0)
    expect(has(status(cluster, BAD)["alarms"], "alarm_link_degraded"), f"{BAD} reports its links")
    cluster.heal()
    # Corosync 3.1.7 may by now have completed a new ring on only some of its members. It detects
    # that after 2,500 rotations of the token (fail_recv_const), which took over four minutes.
    wait_online(cluster, set(cluster.nodes) - {"n2", "n3"}, 2 * DEADLINE)


def break_links(cluster):
    for link in RING_LINKS:
        network.drop_large_frames(cluster.topology, BAD, link, SIZE_LIMIT)


def has_left(cluster):
    return has(status(cluster, BAD)["alarms"], "alarm_left_ring")


if __name__ == "__main__":
    run(body, **LAB)
