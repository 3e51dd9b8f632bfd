#!/usr/bin/python3
"""clusterd is restarted under running VMs, on one host after the other, then on all at once; then
Corosync is, on one host, as docs/operations.md says ("Restart Corosync"), and crashes there.

Every guest keeps its QEMU process, nobody is fenced, and 5 s after each restart the status is right
on every host.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    found_and_wait, harm, is_right, last_event, node_state, status, wait_agents)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
LIMIT = 5.0
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        found_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1)
        before, seen = cluster.qemu_pids(), last_event(cluster, "n1")
        for name in cluster.nodes:
            scenario.step(f"clusterd of {name} is restarted")
            stop(scenario, cluster, "clusterd", name)
            start(scenario, cluster, name)
            nobody_was_harmed(cluster, before, seen)
        scenario.step("clusterd is restarted on all hosts at once")
        stop(scenario, cluster, "clusterd", *cluster.nodes)
        start(scenario, cluster, *cluster.nodes)
        nobody_was_harmed(cluster, before, seen)
        corosync(scenario, cluster)
        nobody_was_harmed(cluster, before, seen)
        corosync_crashes(scenario, cluster)
        nobody_was_harmed(cluster, before, seen)
        wait_agents(cluster, HOMES)
    scenario.saw_no_vm_twice(witness)


def corosync(scenario, cluster):
    scenario.step("Corosync of n2 is restarted: its clusterd is stopped first, and started last")
    stop(scenario, cluster, "clusterd", "n2")
    stop(scenario, cluster, "corosync", "n2")
    wait_until(lambda: "n2" not in status(cluster, "n1")["cluster"]["members"]
               and cluster.membership("n1")[0] == {"n1", "n3", "n4"}, DEADLINE, "n2 is gone", 0.25)
    scenario.step(f"    n1 says of n2: {node_state(cluster, 'n1', 'n2')}")
    cluster.node("n2").release_service("corosync")
    cluster.wait_ready(["n2"])
    scenario.measured("all see each other again after", cluster.wait_formed())
    start(scenario, cluster, "n2")


def corosync_crashes(scenario, cluster):
    """It is back before the others have given its host up: see etc/systemd/corosync.service.d."""
    scenario.step("Corosync of n2 crashes, and is started again after a second")
    node = cluster.node("n2")
    node.hold_service("corosync", signal.SIGKILL)
    time.sleep(1.0)
    node.release_service("corosync")
    took = wait_until(lambda: all(is_right(cluster, name, HOMES) for name in cluster.nodes),
                      DEADLINE, "every host tells the truth")
    scenario.measured("status is right on every host after", took)


def stop(scenario, cluster, service, *names):
    """As `systemctl stop` does: SIGTERM, and nothing starts it again."""
    for name in names:
        cluster.node(name).hold_service(service, signal.SIGTERM)
    took = wait_until(lambda: all(cluster.node(name).services()[service]["state"] == "held"
                                  for name in names), DEADLINE, f"{service} has ended")
    scenario.measured(f"{service} has ended after", took)
    for name in names:
        how = cluster.node(name).services()[service]["last_exit"]
        expect(how == "exit code 0", f"{service} of {name} has ended in order: {how}")


def start(scenario, cluster, *names):
    """Starts clusterd again, and waits until every host tells the truth."""
    for name in names:
        cluster.node(name).release_service("clusterd")
    took = wait_until(lambda: all(is_right(cluster, name, HOMES) for name in cluster.nodes),
                      DEADLINE, "every host tells the truth")
    scenario.measured("status is right on every host after", took, LIMIT)


def nobody_was_harmed(cluster, before, seen):
    expect(cluster.qemu_pids() == before, "every guest has its process")
    told = harm(cluster, "n1", seen)
    expect(not told, f"nobody was lost, fenced, started or stopped: {told}")


if __name__ == "__main__":
    # Corosync's default. With the lab's second one that has crashed is back too late, at times.
    run(body, token_ms=3000)
