#!/usr/bin/python3
"""Planned stops and starts in dependency order: first a group of VMs, then the whole cluster.

vm3 is an application that starts after its database vm1, so `group stop` stops vm3 first. After
`cluster shutdown` and a power cycle of all nodes, no VM runs until `cluster start`. Finally a
daemon stays down, and its node is fenced (on_daemon_death).
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, node_state, vms, wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
SHOP = {"vm1": "n1", "vm3": "n2"}
REJOIN_TIMEOUT = 12.0
DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=2,
                            timers=f"{{ rejoin_timeout: {REJOIN_TIMEOUT:.0f}s }}",
                            settings="on_daemon_death: fence",
                            keys={"vm1": "group: shop",
                                  "vm3": "group: shop\n    start_after: [vm1]"})
        daemons_may_be_restarted(scenario, cluster)
        configuration_is_exported(scenario, cluster)
        group_stops_and_starts(scenario, cluster)
        cluster_is_power_cycled(scenario, cluster)
        daemon_stays_down(scenario, cluster)
    scenario.require_no_duplicates(witness)


def daemons_may_be_restarted(scenario, cluster):
    nodes = cluster.ctl("n1", "cluster", "upgrade-check", "--json")["nodes"]
    scenario.step(f"every daemon may be restarted: {[node['version'] for node in nodes]}")
    expect(all(node["restart_blocked_by"] is None and node["version"] for node in nodes),
           f"every node has a version and no blocker: {nodes}")


def configuration_is_exported(scenario, cluster):
    scenario.step("applying the output of `config export` changes nothing")
    cluster.ctl("n1", "config", "export", "--to", "/var/lib/clusterd/exported")
    review = cluster.ctl("n1", "apply", "-f", "/var/lib/clusterd/exported", "--dry-run", "--json")
    expect(review["changes"] == [], f"no change: {review['changes']}")


def group_stops_and_starts(scenario, cluster):
    scenario.step("`group stop shop`: the application, then its database")
    others = {uuid: found for uuid, found in cluster.qemu_pids().items()
              if uuid not in [vms(cluster, "n1")[name]["uuid"] for name in SHOP]}
    since = last_event(cluster, "n1")
    cluster.ctl("n1", "group", "stop", "shop")
    stopped = vms_in_events(cluster, "n1", since, "vm_stopped")
    expect(stopped == ["vm3", "vm1"], f"vm3 stopped before vm1: {stopped}")
    expect(cluster.qemu_pids() == others, "no other VM was affected")
    scenario.step("`group start shop`: the database, then its application")
    since = last_event(cluster, "n1")
    cluster.ctl("n3", "group", "start", "shop")
    running = vms_in_events(cluster, "n3", since, "vm_running")
    expect(running == ["vm1", "vm3"], f"vm1 started before vm3: {running}")
    wait_agents(cluster, SHOP)


def cluster_is_power_cycled(scenario, cluster):
    scenario.step("`cluster shutdown`, then all nodes lose power")
    since = last_event(cluster, "n1")
    cluster.ctl("n2", "cluster", "shutdown", "--reason", "electrical work")
    expect(not cluster.qemu_pids(), "no VM runs")
    stopped = vms_in_events(cluster, "n2", since, "vm_stopped")
    expect(sorted(stopped) == sorted(HOMES), f"every VM was stopped once: {stopped}")
    expect(stopped.index("vm3") < stopped.index("vm1"), f"vm3 stopped before vm1: {stopped}")
    for name in cluster.nodes:
        cluster.node(name).power_cut()
    for name in cluster.nodes:
        cluster.node(name).boot()
    wait_online(cluster, deadline=DEADLINE)
    holds_for(lambda: not cluster.qemu_pids(), 5.0, "no VM starts", 0.5)
    reason = vms(cluster, "n3")["vm1"]["reason"]
    expect(has(reason, "cluster_shut_down"), f"the status shows the shutdown: {reason}")
    scenario.step("`cluster start`")
    since = last_event(cluster, "n3")
    cluster.ctl("n3", "cluster", "start")
    scenario.measured("every VM runs again after", wait_vms(cluster, "n3", HOMES, DEADLINE))
    running = vms_in_events(cluster, "n3", since, "vm_running")
    expect(running.index("vm1") < running.index("vm3"), f"vm1 started before vm3: {running}")
    wait_agents(cluster, HOMES)


def daemon_stays_down(scenario, cluster):
    scenario.step("n1's daemon stays down, so n1 is fenced")
    since, begin = last_event(cluster, "n2"), time.monotonic()
    cluster.node("n1").hold_service("clusterd")
    wait_until(lambda: node_state(cluster, "n2", "n1") == "daemon_down", DEADLINE,
               "n1's daemon is down")
    wait_vms(cluster, "n2", {"vm1": "n3", "vm2": "n3"}, DEADLINE)
    took = time.monotonic() - begin
    scenario.measured("its VMs run on n3 after", took)
    expect(took > REJOIN_TIMEOUT * 0.8, "n1 was not fenced before rejoin_timeout expired")
    expect(not cluster.node("n1").powered, "n1 is powered off")
    fences = select(events(cluster, "n2", since), "fence_started")
    expect(has(fences[0], "fence_started_daemon_down", node="n1"),
           f"the history shows the cause: {fences}")


def vms_in_events(cluster, via, since, kind):
    """Returns the VMs of the events of this kind, oldest first. `via` must be the node that has run
    the command, since the others may lag."""
    return [event["vm"] for event in events(cluster, via, since) if event["kind"] == kind]


if __name__ == "__main__":
    run(body, node_count=3)
