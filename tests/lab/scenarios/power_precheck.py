#!/usr/bin/python3
# ctest: full
"""The power pre-check confirms a death before the ring changes (rule R18). The token is 5 s.

When a node loses power, its BMC reports "off" twice before Corosync removes the node, so the
failover needs no fence. An isolated node is reported as "on" and is fenced as usual. The two
failover records show how much time the pre-check saves.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, wait_agents, wait_online, wait_vms)

# The fence agent is a Python program. Two queries must finish before the ring changes (2.2 tokens),
# even on a slow and busy machine.
TOKEN_MS = 5000
HOMES = {"vm1": "n1", "vm2": "n2"}


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n4", vms_per_node=1)
        scenario.step("n1 loses power")
        prechecked = failover(scenario, cluster, "n3", "n1", "vm1", cluster.node("n1").power_cut)
        expect(has(prechecked["event"], "death_by_precheck"),
               f"the pre-check confirmed it: {prechecked}")
        expect(prechecked["found_off_ms"] < 0, f"the result preceded the ring change: {prechecked}")
        cluster.node("n1").boot()
        wait_online(cluster)
        scenario.step("n2 is isolated")
        fenced = failover(scenario, cluster, "n3", "n2", "vm2",
                          lambda: cluster.partition(["n2"], ["n1", "n3", "n4"]))
        expect(has(fenced["event"], "death_by_fence", devices=["bmc-n2"]),
               f"a fence confirmed it: {fenced}")
        expect(not cluster.node("n2").powered, "n2 is powered off")
        scenario.step(f"    confirmed dead {prechecked['ms']} ms after the ring changed with the"
                      f" pre-check, and {fenced['ms']} ms after it with a fence")
    scenario.require_no_duplicates(witness)


def failover(scenario, cluster, via, lost, vm, inject_fault):
    """Injects the fault and waits for the failover. Returns its node_dead event and timing."""
    since = last_event(cluster, via)
    inject_fault()
    scenario.measured(f"{vm} runs on n4 after", wait_vms(cluster, via, {vm: "n4"}))
    wait_agents(cluster, {vm: "n4"})
    deaths = select(events(cluster, via, since), "node_dead")
    expect([event["node"] for event in deaths] == [lost],
           f"only {lost} is confirmed dead, and only once: {deaths}")
    scenario.step(f"    {deaths[0]['message']}")
    record = cluster.ctl(via, "failover", "list", "--json")["failovers"][-1]
    phases = record["phases_ms"]
    scenario.step("    time since the ring changed: " + ", ".join(
        f"{phase} {phases[phase]} ms" for phase in ("fenced", "planned", "first_active")))
    return {"event": deaths[0], "ms": phases["fenced"],
            "found_off_ms": record["lost"][0]["found_off_ms"]}


if __name__ == "__main__":
    run(body, token_ms=TOKEN_MS)
