#!/usr/bin/python3
# ctest: full
"""Membership with real daemons: creation, node loss, daemon loss, a partition, and a cold start.

No VM is declared. The replicated state must survive, a dead daemon must not count as a dead node,
and a partition without quorum must take no action.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import event_kinds  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import kinds, node_state, status, wait_online  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

ALL = {"n1", "n2", "n3", "n4"}
DEADLINE = 30.0


def body(scenario):
    cluster = scenario.cluster
    init_creates_the_cluster(scenario, cluster)
    coordinator_dies_and_returns(scenario, cluster)
    daemon_death_is_not_node_loss(scenario, cluster)
    even_split_takes_no_action(scenario, cluster)
    cold_start(scenario, cluster)


def init_creates_the_cluster(scenario, cluster):
    scenario.step("no cluster exists until `init` on one node creates it on all nodes")
    wait_until(lambda: status(cluster, "n1")["cluster"]["initialized"] is False, DEADLINE,
               "n1 responds and has no cluster")
    rejected = cluster.ctl_result("n1", "vm", "start", "web")
    expect(rejected.returncode == 1, "a command before init is rejected")
    wait_until(lambda: cluster.ctl_result("n1", "init", "lab").returncode == 0, DEADLINE, "init")
    wait_online(cluster)
    again = cluster.ctl_json("n2", "init", "other")
    expect(again.rejected("init_already_member"), f"a second init is rejected: {again}")


def coordinator_dies_and_returns(scenario, cluster):
    scenario.step("the coordinator loses power, and the next node takes over")
    cluster.node("n1").power_cut()
    wait_until(lambda: status(cluster, "n3")["cluster"]["coordinator"] == "n2", DEADLINE,
               "n2 is the coordinator")
    wait_until(lambda: node_state(cluster, "n3", "n1") == "lost", DEADLINE, "n1 is lost")
    scenario.step("n1 boots, which confirms that its previous boot is dead")
    cluster.node("n1").boot()
    wait_online(cluster)
    expect("node_dead" in kinds(cluster, "n1"), "the previous boot was confirmed dead")
    expect(kinds(cluster, "n1") == kinds(cluster, "n4"), "all replicas have the same history")


def daemon_death_is_not_node_loss(scenario, cluster):
    scenario.step("a daemon is killed: its node is not lost, and the restarted daemon rejoins")
    before = kinds(cluster, "n1")
    cluster.node("n3").hold_service("clusterd")
    wait_until(lambda: node_state(cluster, "n1", "n3") == "daemon_down", DEADLINE,
               "n3's daemon is down")
    cluster.node("n3").release_service("clusterd")
    wait_online(cluster)
    after = set(kinds(cluster, "n1")[len(before):])
    expect(not after & event_kinds("node_lost", "fence_started"),
           f"no node was lost or fenced: {after}")


def even_split_takes_no_action(scenario, cluster):
    scenario.step("2|2 split: neither half acts, and all four nodes rejoin afterwards")
    epoch = status(cluster, "n1")["cluster"]["epoch"]
    cluster.partition({"n1", "n2"}, {"n3", "n4"})
    for name in ("n1", "n4"):
        wait_until(lambda n=name: not status(cluster, n)["cluster"]["quorate"], DEADLINE,
                   f"{name} is not quorate")
    rejected = cluster.ctl_result("n1", "recover", "--accept-state", "n1")
    expect(rejected.returncode == 3, "a change without quorum exits with 3")
    holds_for(lambda: all(status(cluster, n)["cluster"]["epoch"] == epoch for n in ALL), 3.0,
              "neither half starts a new epoch")
    cluster.heal()
    wait_online(cluster)


def cold_start(scenario, cluster):
    scenario.step("all nodes lose power and three return: they resume the stored state without n4")
    epoch = status(cluster, "n1")["cluster"]["epoch"]
    for name in sorted(ALL):
        cluster.node(name).power_cut()
    for name in ("n1", "n2", "n3"):
        cluster.node(name).boot()
    wait_until(lambda: set(status(cluster, "n1")["cluster"]["members"]) == ALL - {"n4"}
               and status(cluster, "n1")["cluster"]["synced"], DEADLINE, "three nodes are synced")
    expect(status(cluster, "n1")["cluster"]["epoch"] > epoch, "the epoch has increased")
    expect(node_state(cluster, "n2", "n4") == "lost", "n4 is lost and not confirmed dead")
    cluster.node("n4").boot()
    wait_online(cluster)


if __name__ == "__main__":
    run(body, guests=False)
