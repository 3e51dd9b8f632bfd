#!/usr/bin/python3
# ctest: full
"""In a split of two nodes, the quorum device does not vote for the one that yields (R19).

That node still gets the vote when the other one fails. mirror_links.py tests the same with DRBD.
A slow heuristic delays the vote, and the survivor then still recovers the VM (R10).
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import run  # noqa: E402
from clusterlab.view import initialize_and_wait, wait_agents, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 30.0
HOMES = {"vm1": "n1", "vm2": "n2"}
# The delay exceeds CorosyncGroup's disagreement_limit of 5 s, but not a heuristic's timeout.
DELAY_HEURISTIC = """printf '#!/bin/sh\\nsleep 9; touch /run/delayed\\n' >/run/slow-test
chmod +x /run/slow-test; mount --bind /run/slow-test /usr/bin/test"""


def body(scenario):
    yielding_node(scenario)
    scenario.cluster.heal()
    scenario.cluster.node("n2").boot()
    scenario.cluster.wait_formed()
    late_vote(scenario)


def late_vote(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], vms_per_node=1)
        scenario.step("n2 loses power, and n1 gets the vote late")
        cluster.node("n1").run(["sh", "-ec", DELAY_HEURISTIC])
        cluster.node("n2").power_cut()
        homes = dict.fromkeys(HOMES, "n1")
        scenario.measured("vm2 runs on n1 after", wait_vms(cluster, "n1", homes, 2 * DEADLINE))
        wait_agents(cluster, homes)
        cluster.node("n1").run(["stat", "/run/delayed"])  # the vote really was late
    scenario.require_no_duplicates(witness)


def yielding_node(scenario):
    cluster = scenario.cluster

    def wait_alone(name, quorate):
        wait_until(lambda: cluster.membership(name) == ({name}, quorate), DEADLINE,
                   f"{name} is alone, with quorate={quorate}", 0.25)

    wait_until(lambda: " A,V," in cluster.node("n1").run(["corosync-quorumtool", "-s"]).stdout,
               DEADLINE, "the quorum device votes", 0.25)
    scenario.step("the lower node id yields, and loses the split")
    cluster.node("n1").run(["touch", "/run/clusterd/yields-split"])
    cluster.partition(["n1"], ["n2"])
    wait_alone("n1", False)
    wait_alone("n2", True)

    scenario.step("n2 loses power, and n1 gets the vote")
    cluster.node("n2").power_cut()
    wait_alone("n1", True)


if __name__ == "__main__":
    run(body, node_count=2, qdevice=True)
