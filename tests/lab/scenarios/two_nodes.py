#!/usr/bin/python3
# ctest: full
"""Two nodes without a quorum device both try to fence when they lose contact, and only one wins.

The winner has quorum alone and runs all VMs. The loser rejoins without VMs. Then the winner loses
power. The other node would give a live winner precedence in the fence race, but finds it powered
off and recovers the VMs.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    initialize_and_wait, wait_agents, wait_online, wait_reserve, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], vms_per_node=1)
        wait_reserve(cluster, "n1", 1, "capacity")  # with two_node, one vote is a quorum
        scenario.step("the nodes lose contact, and each considers the other lost")
        cluster.partition(["n1"], ["n2"])
        wait_until(lambda: len(powered(cluster)) == 1, DEADLINE, "one node is powered off")
        [winner] = powered(cluster)
        expect_all_vms_on(scenario, cluster, winner)
        holds_for(lambda: powered(cluster) == [winner], 8.0, "the winner keeps running", 0.5)
        wait_reserve(cluster, winner, 0, "capacity")
        cluster.heal()
        loser = "n2" if winner == "n1" else "n1"
        cluster.node(loser).boot()
        wait_online(cluster)
        scenario.step(f"{winner}, which runs all VMs, loses power")
        cluster.node(winner).power_cut()
        expect_all_vms_on(scenario, cluster, loser)
    scenario.require_no_duplicates(witness)


def powered(cluster):
    return [name for name in cluster.nodes if cluster.node(name).powered]


def expect_all_vms_on(scenario, cluster, name):
    there = {vm: name for vm in HOMES}
    scenario.measured(f"all VMs run on {name} after", wait_vms(cluster, name, there, DEADLINE))
    wait_agents(cluster, there)
    expect(len(cluster.qemu_pids()) == len(HOMES), "no other VM runs")


if __name__ == "__main__":
    run(body, node_count=2)
