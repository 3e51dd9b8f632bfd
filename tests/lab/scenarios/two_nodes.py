#!/usr/bin/python3
"""Two nodes and no arbiter: when they lose each other both may fence, and only one does.

The winner is quorate by itself, and runs all VMs; the loser comes back, with nothing to run. Then
the winner loses its power. The other one would let it go first if it were alive, but sees that it
is off.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    found_and_wait, wait_agents, wait_online, wait_reserve, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        found_and_wait(cluster, HOMES, workers=["n1", "n2"], vms_per_node=2)
        wait_reserve(cluster, "n1", 1, "capacity")  # with two_node, one vote is a quorum
        scenario.step("the network between them is cut: each takes the other one for lost")
        cluster.partition(["n1"], ["n2"])
        wait_until(lambda: len(powered(cluster)) == 1, DEADLINE, "one of them is off")
        [winner] = powered(cluster)
        everything_runs_on(scenario, cluster, winner)
        holds_for(lambda: powered(cluster) == [winner], 8.0, "the winner lives", 0.5)
        wait_reserve(cluster, winner, 0, "capacity")
        cluster.heal()
        loser = "n2" if winner == "n1" else "n1"
        cluster.node(loser).boot()
        wait_online(cluster)
        scenario.step(f"{winner}, where everything runs, loses its power")
        cluster.node(winner).power_cut()
        everything_runs_on(scenario, cluster, loser)
    witness.require_ok()


def powered(cluster):
    return [name for name in cluster.nodes if cluster.node(name).powered]


def everything_runs_on(scenario, cluster, name):
    there = {vm: name for vm in HOMES}
    scenario.measured(f"all VMs run on {name} after", wait_vms(cluster, name, there, DEADLINE))
    wait_agents(cluster, there)
    expect(len(cluster.qemu_pids()) == len(HOMES), "and nowhere else")


if __name__ == "__main__":
    run(body, node_count=2)
