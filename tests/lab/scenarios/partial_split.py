#!/usr/bin/python3
# ctest: full timeout=900
"""Two of three nodes cannot reach each other. The one with fewer VMs leaves, and the views settle.

The node that leaves is idle at first. Then it has a VM, so it is fenced and boots again.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, synthetic  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.partial_failures import DEADLINE, wait_alarm  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, vms_on, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

TOKEN_MS = 1625  # what `cluster setup` gives three nodes
SETTLED = 15.0  # Corosync alone forms a new ring every two to six seconds
STEADY = 5.0  # until the daemons trust links that have just been connected


def body(scenario):
    cluster = scenario.cluster
    synthetic.initialize(cluster, DEADLINE, after_fence="power_on")
    wait_online(cluster)
    declare(cluster, {1: "n3", 2: "n3"})
    split(scenario, loser="n2", other="n1", fenced=False)
    split(scenario, loser="n1", other="n2", fenced=False)
    declare(cluster, {1: "n3", 2: "n3", 3: "n2"})
    split(scenario, loser="n2", other="n1", fenced=True)


def declare(cluster, homes):
    cluster.ctl("n1", "apply", "-f", synthetic.write_vms(cluster.topology, "vms", homes))
    wait_vms(cluster, "n1", {f"{synthetic.PREFIX}{number:05}": home
                             for number, home in homes.items()})


def rings(node):
    with open(node.disk("/var/log/corosync.log"), encoding="utf-8") as file:
        return file.read().count("A new membership")


def split(scenario, loser, other, fenced):
    """Cuts `loser` off from n3, which has the most VMs. The node `other` reaches both."""
    cluster = scenario.cluster
    scenario.step(f"{loser} and n3 cannot reach each other")
    wait_settled(cluster, other, STEADY)
    since, kept = last_event(cluster, other), vms_on(cluster, other, "n3")
    moved, boot = vms_on(cluster, other, loser), cluster.node(loser).init
    network.sever(cluster.topology, loser, "n3")
    scenario.measured("the others have formed a ring after",
                      cluster.wait_formed({other, "n3"}, 30.0))
    for name in (other, "n3"):
        wait_alarm(cluster, name, "alarm_link_severed", node=loser, peer="n3")
    if fenced:
        wait_until(lambda: moved <= vms_on(cluster, other, other) | vms_on(cluster, other, "n3"),
                   DEADLINE, f"the VMs of {loser} are recovered", 0.5)
        wait_until(lambda: cluster.node(loser).init not in (None, boot),
                   DEADLINE, f"{loser} is powered on again", 0.5)
    wait_settled(cluster, other, SETTLED)
    wait_alarm(cluster, loser, "alarm_left_ring")

    cluster.heal()
    scenario.measured("it rejoins after", cluster.wait_formed(deadline=DEADLINE))
    wait_online(cluster, deadline=DEADLINE)
    for name in cluster.nodes:
        wait_alarm(cluster, name, "alarm_link_severed", raised=False)
    targets = {event["node"] for event in select(events(cluster, other, since), "fence_started")}
    expect(targets == ({loser} if fenced else set()), f"the fenced nodes: {targets}")
    expect(kept <= vms_on(cluster, other, "n3"), "n3 has kept its VMs")


def wait_settled(cluster, name, seconds):
    before = rings(cluster.node(name))
    holds_for(lambda: rings(cluster.node(name)) == before, seconds, "no new ring forms", 0.5)


if __name__ == "__main__":
    run(body, node_count=3, guests=False, token_ms=TOKEN_MS, hold_clusterd=True,
        services=[synthetic.CONNECTION])
