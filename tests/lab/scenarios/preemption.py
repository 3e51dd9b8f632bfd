#!/usr/bin/python3
# ctest: full
"""A node with guaranteed VMs loses power while the spare node is full of preemptible VMs.

The three VMs of n1 must restart on n3, which has capacity for four. Exactly two of its three
preemptible VMs are shut down, and the third keeps running. The two start on n1 when it returns. No
VM may run twice.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, vms, wait_agents, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

GUARANTEED = {"vm1": "n1", "vm2": "n1", "vm3": "n1"}
PREEMPTIBLE = {"vm4": "n3", "vm5": "n3", "vm6": "n3"}
RECOVERED = {name: "n3" for name in GUARANTEED}
PHASES = ("view_installed", "fenced", "planned", "first_active", "last_active", "agents")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        scenario.step("three VMs on n1; n3, the spare node, is full of preemptible ones")
        # The lab's VMs have equal sizes and priorities, so their ids decide which are preempted.
        initialize_and_wait(cluster, GUARANTEED | PREEMPTIBLE, workers=["n1", "n3"], backup="n3",
                            preemptible=set(PREEMPTIBLE), vm_capacity={"n1": 3, "n2": 0, "n3": 4})
        expect(reserve(cluster)["ok"], f"one host failure is tolerated: {reserve(cluster)}")
        vms_are_preempted(scenario, cluster)
        preempted_vms_restart(scenario, cluster)
    scenario.require_no_duplicates(witness)


def vms_are_preempted(scenario, cluster):
    scenario.step("power cut of n1")
    forecast = cluster.ctl("n2", "what-if", "--down", "n1", "--json")
    preempted = {action["vm"] for action in forecast["actions"] if action["action"] == "preempt"}
    expect(forecast["feasible"] and len(preempted) == 2 and preempted < set(PREEMPTIBLE),
           f"what-if predicts two preemptions: {forecast['actions']}")
    staying = (set(PREEMPTIBLE) - preempted).pop()
    before = process_of(cluster, staying)
    since = last_event(cluster, "n2")
    cluster.node("n1").power_cut()
    scenario.measured("its VMs run on n3 after", wait_vms(cluster, "n2", RECOVERED))
    scenario.measured("their guest agents respond after", wait_agents(cluster, RECOVERED))
    wait_until(lambda: record(cluster)["phases_ms"]["agents"] is not None, 30.0,
               "the failover record has the phase `agents`")
    stopped = {event["vm"] for event in events(cluster, "n2", since)
               if event["kind"] == "vm_stopped"}
    expect(stopped == preempted, f"exactly the predicted VMs were stopped: {stopped}")
    expect(process_of(cluster, staying) == before, f"{staying} keeps its process")
    reported = vms(cluster, "n2")
    for name in preempted:
        expect(reported[name]["state"] == "preempted" and has(reported[name]["reason"],
                                                              "excluded_memory"),
               f"{name} waits for memory: {reported[name]}")
    phases = record(cluster)["phases_ms"]
    scenario.step("    time since the ring changed: "
                  + ", ".join(f"{phase} {phases[phase]} ms" for phase in PHASES))


def preempted_vms_restart(scenario, cluster):
    scenario.step("n1 is powered on, and the preempted VMs start there")
    cluster.node("n1").boot()
    wait_online(cluster)
    waiting = {name: "n1" for name, vm in vms(cluster, "n2").items() if vm["node"] != "n3"}
    expect(len(waiting) == 2, f"two VMs were preempted: {waiting}")
    scenario.measured("they run after", wait_vms(cluster, "n2", waiting))
    wait_vms(cluster, "n2", RECOVERED)


def reserve(cluster):
    return status(cluster, "n2")["cluster"]["reserve"]


def process_of(cluster, name):
    return [(process.node, process.pid) for process in cluster.qemu_processes()
            if process.name == name]


def record(cluster):
    return cluster.ctl("n2", "failover", "list", "--json")["failovers"][-1]


if __name__ == "__main__":
    run(body, node_count=3)
