#!/usr/bin/python3
# ctest: full
"""In a split of two nodes, the quorum device does not vote for the one that yields (R19).

That node still gets the vote when the other one fails. mirror_links.py tests the same with DRBD.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 30.0


def body(scenario):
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
    run(body, node_count=2, guests=False, qdevice=True)
