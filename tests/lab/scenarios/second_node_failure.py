#!/usr/bin/python3
# ctest: full
"""A second node fails during the first failover, and both are recovered in parallel.

With five nodes, the three survivors keep quorum. The first node's BMC is slow, so the second node,
which is then the coordinator, fails before the first death is confirmed.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, kinds, last_event, status, vms, wait_agents, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
BMC_DELAY = 2.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n5", vms_per_node=1)
        two_nodes_fail(scenario, cluster)
    scenario.require_no_duplicates(witness)


def two_nodes_fail(scenario, cluster):
    scenario.step(f"n1 fails and its BMC takes {BMC_DELAY:g} s to respond; n2 fails meanwhile")
    since = last_event(cluster, "n4")
    before = {(p.node, p.pid) for p in cluster.qemu_processes() if p.node == "n3"}
    cluster.bmc("n1").set_delay(BMC_DELAY)
    cluster.node("n1").power_cut()
    wait_until(lambda: "fence_started" in kinds(cluster, "n4", since), 10.0, "a fence begins")
    expect(vms(cluster, "n4")["vm1"]["state"] == "unknown", "vm1 waits for the confirmation")
    expect(status(cluster, "n4")["cluster"]["coordinator"] == "n2", "n2 coordinates that fence")
    cluster.node("n2").power_cut()
    homes = {"vm1": "n5", "vm2": "n5", "vm3": "n3"}
    scenario.measured("both VMs run on n5 after", wait_vms(cluster, "n4", homes))
    wait_agents(cluster, homes)
    history = events(cluster, "n4", since)
    deaths = {event["node"]: event["at_ms"] for event in history if event["kind"] == "node_dead"}
    fences = select(history, "fence_started")
    expect(set(deaths) == {"n1", "n2"}, f"both nodes are confirmed dead: {deaths}")
    for event in history:
        if event["kind"] in ("fence_started", "node_dead"):
            scenario.step(f"    {event['at']}  {event['message']}")
    # Either the fence of n2 starts, or the power pre-check confirms its death without one.
    second = [event["at_ms"] for event in fences if event["node"] == "n2"] + [deaths["n2"]]
    expect(min(second) < deaths["n1"], "fencing n2 did not wait for n1")
    started = sorted(event["vm"] for event in history if event["kind"] == "vm_starting")
    expect(started == ["vm1", "vm2"], f"each VM was started once: {started}")
    after = {(p.node, p.pid) for p in cluster.qemu_processes() if p.node == "n3"}
    expect(before == after, "vm3 keeps its process")


if __name__ == "__main__":
    # The ring must change before the power pre-check ends, so that a fence starts.
    run(body, node_count=5, token_ms=1000)
