#!/usr/bin/python3
# ctest: full
"""A shared directory hangs on all hosts, and then on one (rule R38). It has no declared heartbeat.

While it hangs everywhere, no host is fenced and no guest is restarted, although the hosts recover
one by one. When it hangs on one host, that host is emptied and fenced, and its VM runs elsewhere.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.shared_mount import HangingMount  # noqa: E402
from clusterlab.storage_servers import declared_luns  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, vms, wait_agents, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1"}
TIMEOUT = 30.0  # the lowest storage_loss_timeout
DETECTION = 30.0
DEADLINE = 120.0


def body(scenario):
    cluster = scenario.cluster
    pool = HangingMount(cluster)
    lun = Guest("vm2", 1, cluster.topology.shared_directory).device
    san = declared_luns(cluster, {}) | {"luns": {"vm2": lun}}
    with scenario.witness() as witness:
        initialize_and_wait(
            cluster, HOMES, workers=["n1"], backup="n3", vms_per_node=2,
            vm_capacity=dict.fromkeys(cluster.nodes, 4), migration="{ transport: tcp }",
            hardware=pool.disks(["vm1"]), health={"vm1": "{ guest_agent: {} }"},
            sections=f"storage: {{ san: {json.dumps(san)} }}\n",
            settings=f"conditions: {{ storage_loss_timeout: {TIMEOUT:.0f}s }}")
        wait_until(lambda: lost_on(cluster, pool) == dict.fromkeys(cluster.nodes, False), DEADLINE,
                   "every node has a heartbeat in the directory")
        hangs_on_all_hosts(scenario, cluster, pool)
        hangs_on_one_host(scenario, cluster, pool)
    scenario.require_no_duplicates(witness)


def lost_on(cluster, pool):
    """Returns {node: whether it has lost the directory}, for the nodes that write heartbeats."""
    return {node["name"]: storage["lost"] for node in status(cluster, "n2")["nodes"]
            for storage in node["storages"] if storage["name"] == pool.path}


def wait_until_reported(cluster):
    wait_until(lambda: cluster.ctl_result("n2", "health").returncode == 2
               and vms(cluster, "n2")["vm1"]["health"] in ("suspect", "unhealthy"),
               DETECTION, "health is critical, and vm1 is not healthy", 1.0)


def hangs_on_all_hosts(scenario, cluster, pool):
    scenario.step("the directory hangs on all hosts, and returns to n1 last")
    before, since = cluster.qemu_pids(), last_event(cluster, "n2")

    def is_undisturbed():
        return cluster.qemu_pids() == before
    for name in cluster.nodes:
        pool.hang(name)
    wait_until_reported(cluster)
    holds_for(is_undisturbed, TIMEOUT, "every guest keeps its process", 1.0)
    for name in ("n3", "n2", "n1"):
        pool.repair(name)
        holds_for(is_undisturbed, TIMEOUT / 4, "every guest keeps its process", 1.0)
    wait_until(lambda: vms(cluster, "n2")["vm1"]["health"] == "healthy", DEADLINE,
               "vm1 is healthy again", 1.0)
    found = select(events(cluster, "n2", since), "fence_started", "vm_stopping", "node_daemon_down")
    expect(not found and is_undisturbed(), f"nothing was fenced or stopped: {found}")


def hangs_on_one_host(scenario, cluster, pool):
    scenario.step("the directory hangs on n1: vm2 migrates, n1 is fenced, and vm1 restarts")
    since = last_event(cluster, "n2")
    pool.hang("n1")
    wait_until_reported(cluster)
    wait_until(lambda: not cluster.node("n1").powered, DEADLINE, "n1 is off", 0.5)
    wait_vms(cluster, "n2", {"vm1": "n3"})
    wait_agents(cluster, {"vm1": "n3"})
    recorded = events(cluster, "n2", since)
    expect(has(recorded, "fence_started_storage_loss", node="n1"), f"n1 was fenced: {recorded}")
    started = [event["vm"] for event in select(recorded, "vm_starting")]
    expect(started == ["vm1"] and vms(cluster, "n2")["vm2"]["state"] == "running",
           f"vm2 has left without a restart: {recorded}")


if __name__ == "__main__":
    run(body, node_count=3, programs={"bindfs": "bindfs"})
