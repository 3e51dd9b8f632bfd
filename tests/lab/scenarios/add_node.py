#!/usr/bin/python3
# ctest: full
"""A fourth node is added to a running cluster of three with the documented procedure.

The running VMs are not affected, and the new node then recovers the VM of a failed node.
"""

import dataclasses
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs  # noqa: E402
from clusterlab.cluster import Cluster  # noqa: E402
from clusterlab.notices import event_kinds  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import (  # noqa: E402
    initialize_and_wait, kinds, last_event, status, wait_agents, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    three = Cluster(dataclasses.replace(cluster.topology, node_count=3))
    boot_three_nodes(scenario, cluster, three)
    with scenario.witness() as witness:
        initialize_and_wait(three, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=1)
        before, since = cluster.qemu_pids(), last_event(cluster, "n1")
        add_n4(scenario, cluster)
        expect(cluster.qemu_pids() == before, "every VM keeps running")
        recorded = set(kinds(cluster, "n1", since))
        expect(not recorded & event_kinds("node_lost", "fence_started"),
               f"no node was lost: {recorded}")
        scenario.step("n1 loses power")
        cluster.node("n1").power_cut()
        scenario.measured("vm1 runs on n4 after", wait_vms(cluster, "n2", {"vm1": "n4"}))
        wait_agents(cluster, {"vm1": "n4"})
    scenario.require_no_duplicates(witness)


def boot_three_nodes(scenario, cluster, three):
    """Reboots three nodes with a corosync.conf that lists only them."""
    for node in cluster.nodes.values():
        node.power_cut()
    write_conf(three)
    for node in three.nodes.values():
        node.boot()
    three.wait_ready()
    three.wait_formed()
    scenario.step("three nodes form a ring, and n4 is off")


def write_conf(cluster):
    """Writes a corosync.conf that lists exactly the nodes of `cluster` to each of them."""
    for node in cluster.nodes.values():
        write_file(node.disk("/etc/corosync/corosync.conf"),
                   configs.corosync_conf(cluster.topology))


def add_n4(scenario, cluster):
    scenario.step("n4 is added to corosync.conf on every node, and Corosync reloads it")
    write_conf(cluster)
    cluster.node("n1").run(["corosync-cfgtool", "-R"])
    scenario.step("n4 boots, and its clusterd copies the cluster state")
    cluster.node("n4").boot()
    cluster.wait_ready(["n4"])
    scenario.measured("the ring has four nodes after", cluster.wait_formed())
    wait_until(lambda: set(status(cluster, "n4")["cluster"]["members"]) == set(cluster.nodes),
               DEADLINE, "n4 is a member")
    scenario.step("n4 is declared as the spare node, with its fence device")
    cluster.declare(workers=["n1", "n2"], backup="n4", vms_per_node=1)
    wait_online(cluster)
    scenario.step("n4 reaches every fence device:")
    for line in cluster.ctl("n4", "fence-test").splitlines():
        scenario.step(f"    {line}")


if __name__ == "__main__":
    run(body)
