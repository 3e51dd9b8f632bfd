#!/usr/bin/python3
# ctest: full
"""With the lab's quorum device, two of four nodes keep quorum when the others fail in turn.

Scenarios that lose two of four nodes depend on this. Without the device's vote, the survivors would
lose quorum and start no VM.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.ring_log import primary_changes  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

SURVIVORS = ("n3", "n4")


def body(scenario):
    cluster = scenario.cluster
    vote = wait_until(lambda: "Qdevice" in quorum_status(cluster, "n3"), 10.0,
                      "the quorum device votes")
    scenario.measured("the quorum device voted after", vote)

    began = time.time()
    for lost, remaining in (("n1", {"n2", "n3", "n4"}), ("n2", {"n3", "n4"})):
        scenario.step(f"power cut of {lost}")
        cluster.node(lost).power_cut()
        cut = time.monotonic()
        for name in SURVIVORS:
            wait_until(lambda n=name: cluster.membership(n) == (remaining, True), 30.0,
                       f"{name} sees {sorted(remaining)}, quorate", 0.25)
        scenario.measured("the survivors are quorate without it after", time.monotonic() - cut)
    for name in SURVIVORS:
        losses = [when for when, primary in primary_changes(cluster.node(name), began)
                  if not primary]
        expect(not losses, f"{name} never lost quorum")

    scenario.step("both nodes return")
    cluster.node("n1").boot()
    cluster.node("n2").boot()
    cluster.wait_ready(["n1", "n2"])
    scenario.measured("the ring is complete after", cluster.wait_formed(deadline=20.0))

    scenario.step("partition n1,n2 | n3,n4: the device votes for the half with the lowest node id")
    cluster.partition(["n1", "n2"], ["n3", "n4"])
    wait_until(lambda: cluster.membership("n1") == ({"n1", "n2"}, True)
               and cluster.membership("n3") == ({"n3", "n4"}, False), 20.0,
               "exactly one half is quorate", 0.25)
    cluster.heal()
    scenario.measured("healed after", cluster.wait_formed(deadline=20.0))


def quorum_status(cluster, name):
    return cluster.node(name).run(["corosync-quorumtool", "-s"], check=False).stdout


if __name__ == "__main__":
    run(body, node_count=4, guests=False, qdevice=True)
