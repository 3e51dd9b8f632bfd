#!/usr/bin/python3
# ctest: full
"""The limits of `node drain`, on four nodes with a quorum device and real guests.

On n1, one VM has `migration: never` and one has `migration: restart`. Both `--dry-run` and the
drain report the VM that remains. Draining n2 as well breaks the reserve, as predicted, but not the
quorum, so a third drain is rejected. The two drained nodes are then shut down, and the cluster
keeps working. Before all this, vm4 waits for vm3 to become healthy, and starts when
start_after_timeout expires.
"""

import os
import re
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import event_kinds, find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    kinds, last_event, node_state, status, vms, vms_on, wait_agents, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
START_AFTER_TIMEOUT = 15.0
DEADLINE = 120.0
NEVER_HEALTHY = ("{ on_unhealthy: alert, guest_agent: {},"
                 " probes: [ { name: app, tcp: { port: 81 }, required: true } ] }")


def body(scenario):
    cluster = scenario.cluster
    initialize_with_qdevice(scenario, cluster)
    with scenario.witness() as witness:
        begin = time.monotonic()
        # n3 holds only two VMs, so without n4 it cannot take those that have left n1 and n2.
        cluster.declare(workers=["n1", "n2"], backup="n4", vms_per_node=2, vm_capacity={"n3": 2},
                        migration="{ transport: tcp }", health={"vm3": NEVER_HEALTHY},
                        timers=f"{{ start_after_timeout: {START_AFTER_TIMEOUT:g}s }}",
                        keys={"vm1": "migration: never", "vm2": "migration: restart",
                              "vm4": "start_after: [vm3]"})
        start_after_times_out(scenario, cluster, begin)
        one_vm_remains(scenario, cluster)
        second_drain_breaks_the_reserve(scenario, cluster)
        third_drain_is_rejected(scenario, cluster)
        drained_nodes_shut_down(scenario, cluster)
    scenario.require_no_duplicates(witness)


def initialize_with_qdevice(scenario, cluster):
    """Creates the cluster once the quorum device votes, because its vote counts per view."""
    for name in cluster.nodes:
        wait_until(lambda n=name: total_votes(cluster, n) == 5, DEADLINE, "the quorum device votes",
                   0.25)
    for node in cluster.nodes.values():
        node.release_service("clusterd")
    name = cluster.topology.prefix
    wait_until(lambda: cluster.ctl_result("n1", "init", name).returncode == 0, DEADLINE, "init")
    wait_online(cluster)
    scenario.step("four nodes and a quorum device have five votes")


def total_votes(cluster, name):
    result = cluster.node(name).run(["corosync-quorumtool", "-s"], check=False).stdout
    return int((re.search(r"^Total votes:\s+(\d+)", result, re.M) or [0, 0])[1])


def start_after_times_out(scenario, cluster, begin):
    scenario.step("vm4 starts after vm3, whose application never responds")
    wait_vms(cluster, "n1", {"vm3": "n2"})
    wait_until(lambda: has(vms(cluster, "n1")["vm4"]["reason"], "start_after_not_healthy",
                           vm="vm3"),
               START_AFTER_TIMEOUT, "the status shows that vm4 waits for vm3", 0.1)
    wait_vms(cluster, "n1", HOMES)
    waited = time.monotonic() - begin
    scenario.measured("vm4 runs after", waited)
    expect(waited > START_AFTER_TIMEOUT, f"vm4 waited for {START_AFTER_TIMEOUT:g} s")
    health = vms(cluster, "n1")["vm3"]["health"]
    expect(health != "healthy", f"vm3 is not healthy: {health}")
    wait_agents(cluster, HOMES)


def one_vm_remains(scenario, cluster):
    scenario.step("n1 is drained: vm1 has `migration: never`, and vm2 has `migration: restart`")
    before = cluster.qemu_pids()
    stays = vms(cluster, "n2")["vm1"]["uuid"]
    forecast, result = drain(scenario, cluster, "n1")
    staying = {vm["vm"]: vm["reason"] for vm in forecast["staying"]}
    expect(list(staying) == ["vm1"] and has(staying["vm1"], "relocation_forbidden"),
           f"the forecast shows that vm1 remains: {staying}")
    remaining = find(find(result, "reply_drain_partial", node="n1"), "remains_no_target", vm="vm1")
    expect(has(remaining, "relocation_forbidden"), f"the result shows that vm1 remains: {result}")
    expect(vms_on(cluster, "n2", "n1") == {"vm1"}, "only vm1 is on n1")
    expect(cluster.qemu_pids()[stays] == before[stays], "vm1 keeps its process")
    wait_agents(cluster, {"vm2": vms(cluster, "n2")["vm2"]["node"]})


def second_drain_breaks_the_reserve(scenario, cluster):
    scenario.step("n2 is drained as well: two nodes and the quorum device still have quorum")
    forecast, result = drain(scenario, cluster, "n2")
    expect(has(result, "reply_drain_done", node="n2"), f"n2 is empty: {result}")
    expect(forecast["reserve_before"]["ok"] and not forecast["reserve"]["ok"],
           f"the drain breaks the reserve: {forecast['reserve']}")


def drain(scenario, cluster, name):
    """Drains a node and checks the predicted reserve. Returns the forecast and the result."""
    forecast = cluster.ctl_json("n4", "node", "drain", name, "--dry-run").final
    expect(node_state(cluster, "n4", name) == "online", "--dry-run does not drain the node")
    begin = time.monotonic()
    result = cluster.ctl("n4", "node", "drain", name, "--json", timeout=DEADLINE)
    scenario.measured("the drain finished after", time.monotonic() - begin)
    expect(node_state(cluster, "n4", name) == "maintenance", f"{name} is drained")
    wait_until(lambda: tolerance(status(cluster, "n4")["cluster"]["reserve"])
               == tolerance(forecast["reserve"]), DEADLINE, "the reserve is as predicted", 0.5)
    scenario.step(f"    tolerated host failures: {forecast['reserve_before']['tolerated']} before,"
                  f" {forecast['reserve']['tolerated']} now")
    return forecast, result


def tolerance(reserve):
    return reserve and (reserve["ok"], reserve["tolerated"])


def third_drain_is_rejected(scenario, cluster):
    scenario.step("draining n3 is rejected, because the cluster would lose quorum")
    before = cluster.qemu_pids()
    reply = cluster.ctl_json("n4", "node", "drain", "n3")
    expect(reply.rejected("drain_would_lose_quorum", nodes=["n1", "n2", "n3"]),
           f"the drain is rejected: {reply}")
    expect(node_state(cluster, "n4", "n3") == "online", "n3 stays online")
    expect(cluster.qemu_pids() == before, "no VM was migrated")


def drained_nodes_shut_down(scenario, cluster):
    scenario.step("n1 and n2 shut down, and n3 and n4 can still start VMs")
    since = last_event(cluster, "n4")
    cluster.ctl("n4", "vm", "stop", "vm1")
    for name in ("n1", "n2"):
        cluster.node(name).shutdown()
    wait_until(lambda: cluster.membership("n4") == ({"n3", "n4"}, True), DEADLINE,
               "n3 and n4 are quorate", 0.25)

    def is_synced():
        ring = status(cluster, "n4")["cluster"]
        return ring["synced"] and set(ring["members"]) == {"n3", "n4"}
    wait_until(is_synced, DEADLINE, "n3 and n4 are synced")
    cluster.ctl("n4", "vm", "start", "vm1")
    expect(vms(cluster, "n4")["vm1"]["node"] in ("n3", "n4"), "vm1 runs")
    result = set(kinds(cluster, "n4", since))
    expect(not result & event_kinds("node_lost", "fence_started"),
           f"no node was lost or fenced: {result}")


if __name__ == "__main__":
    run(body, qdevice=True, hold_clusterd=True)
