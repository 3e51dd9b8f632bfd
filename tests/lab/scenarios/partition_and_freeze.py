#!/usr/bin/python3
"""An even network split, a frozen node, and an isolated node.

A partition without quorum must not start or fence anything. A frozen node with an unresponsive BMC
keeps its VMs: when it resumes, the fence agent is killed, so the BMC cannot power it off later. An
isolated node is fenced, its VM is recovered, and it rejoins without VMs.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import event_kinds  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, fence_agents_running, initialize_and_wait, kinds, last_event, node_state, status, vms,
    vms_on, wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DEADLINE = 30.0
LATE_FENCE_WINDOW = 12.0  # a delayed fence would take effect within the agent's timeout


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1)
        even_split_takes_no_action(scenario, cluster)
        frozen_node_keeps_its_vm(scenario, cluster)
        isolated_node_is_fenced(scenario, cluster)
    scenario.require_no_duplicates(witness)


def even_split_takes_no_action(scenario, cluster):
    scenario.step("2|2 split: neither half starts or fences anything")
    before, since = cluster.qemu_pids(), last_event(cluster, "n1")
    cluster.partition(["n1", "n2"], ["n3", "n4"])
    for name in ("n1", "n4"):
        wait_until(lambda n=name: status(cluster, n)["cluster"]["quorate"] is False, DEADLINE,
                   f"{name} is not quorate")
    rejected = cluster.ctl_result("n1", "vm", "stop", "vm1")
    expect(rejected.returncode == 3,
           f"a change without quorum exits with 3, not {rejected.returncode}")
    holds_for(lambda: cluster.qemu_pids() == before, 5.0, "no VM starts or stops", 0.2)
    expect(all(cluster.node(name).powered for name in cluster.nodes), "all nodes have power")
    cluster.heal()
    wait_online(cluster)
    wait_vms(cluster, "n4", HOMES)
    expect(cluster.qemu_pids() == before, "everything runs as before")
    recorded = set(kinds(cluster, "n4", since))
    expect(not recorded & event_kinds("fence_started", "vm_starting", "node_dead"),
           f"nothing was fenced or started: {recorded}")


def frozen_node_keeps_its_vm(scenario, cluster):
    scenario.step("n2 freezes while its BMC does not respond")
    before, since = cluster.qemu_pids(), last_event(cluster, "n1")
    cluster.bmc("n2").stop()
    cluster.node("n2").freeze()
    wait_until(lambda: "fence_started" in kinds(cluster, "n1", since), DEADLINE, "a fence begins")
    holds_for(lambda: vms(cluster, "n1")["vm2"]["state"] == "unknown", 3.0, "vm2 is unknown", 0.5)
    # The fence agent must still be running when the node resumes.
    holds_for(lambda: cluster.qemu_pids() == before, 4.0, "nothing is started", 0.2)
    cluster.node("n2").thaw()
    wait_online(cluster)
    scenario.step("n2 has resumed; its BMC responds again and must not power it off")
    cluster.bmc("n2").start()
    holds_for(lambda: cluster.node("n2").powered and cluster.qemu_pids() == before,
              LATE_FENCE_WINDOW,
              "n2 and all VMs keep running", 0.2)
    wait_vms(cluster, "n1", HOMES)
    wait_agents(cluster, HOMES)
    expect(not fence_agents_running(cluster), "no fence agent is left")
    recorded = set(kinds(cluster, "n1", since))
    expect(not recorded & event_kinds("vm_starting", "node_dead"),
           f"no VM was recovered: {recorded}")


def isolated_node_is_fenced(scenario, cluster):
    scenario.step("n1 is isolated: it is fenced, and its VM restarts on n4")
    since = last_event(cluster, "n2")
    cluster.partition(["n1"], ["n2", "n3", "n4"])
    scenario.measured("vm1 runs on n4 after", wait_vms(cluster, "n2", {"vm1": "n4"}))
    expect(not cluster.node("n1").powered, "n1 is powered off")
    wait_agents(cluster, {"vm1": "n4"})
    deaths = [event["node"] for event in events(cluster, "n2", since)
              if event["kind"] == "node_dead"]
    expect(deaths == ["n1"], f"only n1 was fenced: {deaths}")
    scenario.step("n1 boots and is reconnected: it rejoins and starts no VM")
    cluster.node("n1").boot()
    cluster.heal()
    wait_until(lambda: node_state(cluster, "n2", "n1") == "online", DEADLINE, "n1 is online")
    wait_online(cluster)
    holds_for(lambda: not vms_on(cluster, "n2", "n1"), 2.0, "n1 runs none of its old VMs", 0.5)
    wait_vms(cluster, "n1", {"vm1": "n4", "vm2": "n2", "vm3": "n3"})


if __name__ == "__main__":
    run(body)
