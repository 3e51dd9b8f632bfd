#!/usr/bin/python3
# capability: Failover
"""Failover after a power loss, with three worker nodes of two VMs each and one spare node.

First n2 loses power, then the coordinator n1. Each time, the survivors must confirm the death
through IPMI and start exactly the two affected VMs on n4. No other QEMU process may change, and
no VM may run twice.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, last_event, node_state, status, vms, wait_agents, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {f"vm{number}": f"n{(number + 1) // 2}" for number in range(1, 7)}
PHASES = ("fenced", "planned", "first_active", "last_active", "agents")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        scenario.step("six VMs are declared and start on their preferred nodes")
        cluster.initialize(workers=["n1", "n2", "n3"], backup="n4", vms_per_node=2)
        wait_online(cluster)
        scenario.measured("all six run after", wait_vms(cluster, "n1", HOMES))
        scenario.measured("all six guest agents respond after", wait_agents(cluster, HOMES))
        loses_power(scenario, cluster, lost="n2", via="n3", others={"n1", "n3"})
        rejoins(scenario, cluster, "n2")
        expect(status(cluster, "n3")["cluster"]["coordinator"] == "n1", "n1 is the coordinator")
        loses_power(scenario, cluster, lost="n1", via="n3", others={"n3", "n4"})
        rejoins(scenario, cluster, "n1")
    scenario.require_no_duplicates(witness)


def loses_power(scenario, cluster, *, lost, via, others):
    scenario.step(f"power cut of {lost}")
    affected = {name for name, vm in vms(cluster, via).items() if vm["node"] == lost}
    before = processes(cluster)
    since = last_event(cluster, via)
    expect(len(affected) == 2, f"{lost} has two VMs: {affected}")
    homes = {name: "n4" for name in affected}
    forecast = cluster.ctl(via, "what-if", "--down", lost, "--json")
    expect({action["vm"]: action["to"] for action in forecast["actions"]} == homes,
           f"what-if predicts the failover: {forecast['actions']}")
    cluster.node(lost).power_cut()
    scenario.measured("its VMs run on n4 after", wait_vms(cluster, via, homes))
    scenario.measured("their guest agents respond after", wait_agents(cluster, homes))
    wait_until(lambda: failover(cluster, via)["phases_ms"]["agents"] is not None, 30.0,
               "the failover record has the phase `agents`")
    history = events(cluster, via, since)
    deaths = select(history, "node_dead")
    expect([event["node"] for event in deaths] == [lost],
           f"only {lost} is confirmed dead, and only once: {deaths}")
    expect(has(deaths, "death_by_fence", "death_by_precheck", devices=[f"bmc-{lost}"]),
           f"the BMC confirmed the death: {deaths}")
    scenario.step(f"    {deaths[0]['message']}")
    started = sorted(event["vm"] for event in history if event["kind"] == "vm_starting")
    expect(started == sorted(affected), f"exactly the affected VMs were started: {started}")
    after = processes(cluster)
    untouched = {key for key in before if key[0] != lost}
    expect(untouched <= after, "no other QEMU process changed")
    expect(others <= {node for node, _, _ in after}, "the other nodes still run VMs")
    record = failover(cluster, via)
    scenario.step("    time since the ring changed: " + ", ".join(
        f"{phase} {record['phases_ms'][phase]} ms" for phase in PHASES))


def rejoins(scenario, cluster, name):
    scenario.step(f"{name} is powered on and rejoins without starting a VM")
    since = last_event(cluster, "n3")
    cluster.node(name).boot()
    wait_until(lambda: node_state(cluster, "n3", name) == "online", 30.0, f"{name} is online")
    wait_online(cluster)
    expect(not select(events(cluster, "n3", since), "vm_starting"), "no VM was started")
    expect(not [key for key in processes(cluster) if key[0] == name], f"no VM runs on {name}")


def processes(cluster):
    return {(process.node, process.name, process.pid) for process in cluster.qemu_processes()}


def failover(cluster, via):
    return cluster.ctl(via, "failover", "list", "--json")["failovers"][-1]


if __name__ == "__main__":
    run(body)
