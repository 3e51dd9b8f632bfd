#!/usr/bin/python3
"""Restarting clusterd and Corosync does not affect running VMs.

clusterd is restarted on one node at a time, and then on all nodes at once. Corosync is restarted on
one node with the documented procedure, and then crashes there. Every guest keeps its QEMU process,
no node is fenced, and every node reports the correct status after each restart.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, initialize_and_wait, is_settled, last_event, node_state, status, wait_agents)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=1)
        before, since = cluster.qemu_pids(), last_event(cluster, "n1")
        for name in cluster.nodes:
            scenario.step(f"clusterd of {name} is restarted")
            stop(scenario, cluster, "clusterd", name)
            start(scenario, cluster, name)
            expect_no_disruption(cluster, before, since)
        scenario.step("clusterd is restarted on all nodes at once")
        stop(scenario, cluster, "clusterd", *cluster.nodes)
        start(scenario, cluster, *cluster.nodes)
        expect_no_disruption(cluster, before, since)
        corosync_restarts(scenario, cluster)
        expect_no_disruption(cluster, before, since)
        corosync_crashes(scenario, cluster)
        expect_no_disruption(cluster, before, since)
        wait_agents(cluster, HOMES)
    scenario.require_no_duplicates(witness)


def corosync_restarts(scenario, cluster):
    scenario.step("Corosync of n2 is restarted: its clusterd is stopped first, and started last")
    stop(scenario, cluster, "clusterd", "n2")
    stop(scenario, cluster, "corosync", "n2")
    wait_until(lambda: "n2" not in status(cluster, "n1")["cluster"]["members"]
               and cluster.membership("n1")[0] == {"n1", "n3"}, DEADLINE,
               "n2 has left the ring", 0.25)
    scenario.step(f"    n1 reports n2 as {node_state(cluster, 'n1', 'n2')}")
    cluster.node("n2").release_service("corosync")
    cluster.wait_ready(["n2"])
    scenario.measured("the ring is complete after", cluster.wait_formed())
    start(scenario, cluster, "n2")


def corosync_crashes(scenario, cluster):
    """Corosync returns before its node counts as lost; see etc/systemd/corosync.service.d."""
    scenario.step("Corosync of n2 crashes, and is started again after a second")
    node = cluster.node("n2")
    node.hold_service("corosync", signal.SIGKILL)
    time.sleep(1.0)
    node.release_service("corosync")
    took = wait_until(lambda: all(is_settled(cluster, name, HOMES) for name in cluster.nodes),
                      DEADLINE, "every node reports the correct status")
    scenario.measured("the status is correct on every node after", took)


def stop(scenario, cluster, service, *names):
    """Stops a service like `systemctl stop`: with SIGTERM, and without a restart."""
    for name in names:
        cluster.node(name).hold_service(service, signal.SIGTERM)
    took = wait_until(lambda: all(cluster.node(name).services()[service]["state"] == "held"
                                  for name in names), DEADLINE, f"{service} has ended")
    scenario.measured(f"{service} has ended after", took)
    for name in names:
        result = cluster.node(name).services()[service]["last_exit"]
        expect(result == "exit code 0", f"{service} on {name} exited cleanly: {result}")


def start(scenario, cluster, *names):
    """Starts clusterd, and waits until every node reports the correct status."""
    for name in names:
        cluster.node(name).release_service("clusterd")
    took = wait_until(lambda: all(is_settled(cluster, name, HOMES) for name in cluster.nodes),
                      DEADLINE, "every node reports the correct status")
    scenario.measured("the status is correct on every node after", took)


def expect_no_disruption(cluster, before, since):
    expect(cluster.qemu_pids() == before, "every guest keeps its process")
    found = disruptions(cluster, "n1", since)
    expect(not found, f"nothing was lost, fenced, started or stopped: {found}")


if __name__ == "__main__":
    run(body, node_count=3)
