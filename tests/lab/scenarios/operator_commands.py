#!/usr/bin/python3
# ctest: full
"""Operator commands around a failure: `disarm`, `node fence`, `cancel-fence` and `confirm-dead`.

A disarmed cluster recovers no VM. A cancelled fence restarts only on command. A live node is fenced
only with --force, and its VM is then recovered. A frozen node that was wrongly confirmed dead
destroys its VMs as soon as it resumes, and rejoins as a new boot.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, fence_agents_running, initialize_and_wait, kinds, last_event, node_state, status, vms,
    wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DEADLINE = 60.0
DISARMED_SECONDS = 8.0  # several times the duration of a failover
DISARM_REASON = "switch replacement"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1)
        disarmed_cluster_does_nothing(scenario, cluster)
        live_node_is_fenced_by_force(scenario, cluster)
        fence_is_cancelled(scenario, cluster)
    scenario.require_no_duplicates(witness)
    wrongly_confirmed_node_cleans_up(scenario, cluster)


def disarmed_cluster_does_nothing(scenario, cluster):
    scenario.step("n1 loses power in a disarmed cluster, which takes no action")
    since = last_event(cluster, "n2")
    cluster.ctl("n2", "disarm", "--reason", DISARM_REASON)
    cluster.node("n1").power_cut()
    wait_until(lambda: "node_lost" in kinds(cluster, "n2", since), DEADLINE, "n1 is lost")
    holds_for(lambda: len(cluster.qemu_pids()) == 2, DISARMED_SECONDS, "no VM is started", 0.2)
    report = status(cluster, "n3")
    expect(report["cluster"]["armed"] is False, "the status shows that the cluster is disarmed")
    expect(has(report["alarms"], "cluster_disarmed", reason=DISARM_REASON),
           f"an alarm names the reason: {report['alarms']}")
    expect(cluster.metrics("n3").value("clusterd_armed") == 0, "clusterd_armed is 0")
    # If the power pre-check succeeded, n1 is confirmed dead and only the VM's start is blocked.
    # Otherwise the fence is blocked, and the VM's state is unknown.
    node = next(entry for entry in report["nodes"] if entry["name"] == "n1")
    vm = vms(cluster, "n3")["vm1"]
    blocker = vm["reason"] if node["state"] == "dead" else node["reason"]
    expect(has(blocker, "cluster_disarmed", reason=DISARM_REASON),
           f"the reason is shown: {blocker}")
    expected = "pending" if node["state"] == "dead" else "unknown"
    expect(vm["state"] == expected, f"n1 is {node['state']}, vm1 is {vm['state']}")
    scenario.step("the cluster is armed, and vm1 is recovered")
    cluster.ctl("n3", "arm")
    wait_recovered(scenario, cluster, "n2", "vm1")
    rejoin(cluster, "n1")


def live_node_is_fenced_by_force(scenario, cluster):
    scenario.step("n2 is alive, so fencing it requires --force")
    reply = cluster.ctl_json("n3", "node", "fence", "n2")
    expect(reply.rejected("manual_fence_node_alive", node="n2"), f"the fence is rejected: {reply}")
    expect(cluster.node("n2").powered, "n2 keeps running")
    cluster.ctl("n3", "node", "fence", "n2", "--force")
    wait_recovered(scenario, cluster, "n3", "vm2")
    expect(not cluster.node("n2").powered, "n2 is powered off")
    rejoin(cluster, "n2")


def fence_is_cancelled(scenario, cluster):
    scenario.step("n3 and its BMC lose power; the fence is cancelled, and then requested again")
    since = last_event(cluster, "n2")
    cluster.bmc("n3").stop()
    cluster.node("n3").power_cut()
    wait_until(lambda: "fence_started" in kinds(cluster, "n2", since), DEADLINE, "a fence begins")
    cluster.ctl("n2", "node", "cancel-fence", "n3")
    wait_until(lambda: not fence_agents_running(cluster), 5.0, "the fence agent has ended")
    begun = kinds(cluster, "n2", since).count("fence_started")
    holds_for(lambda: kinds(cluster, "n2", since).count("fence_started") == begun, 10.0,
              "the fence is not retried", 0.5)
    expect(vms(cluster, "n2")["vm3"]["state"] == "unknown", "vm3 is unknown")
    cluster.bmc("n3").start()
    cluster.ctl("n2", "node", "fence", "n3")
    wait_recovered(scenario, cluster, "n2", "vm3")
    rejoin(cluster, "n3")


def wrongly_confirmed_node_cleans_up(scenario, cluster):
    scenario.step("n4 only freezes, and an operator wrongly confirms that it is dead")
    since = last_event(cluster, "n1")
    cluster.bmc("n4").stop()
    cluster.node("n4").freeze()
    wait_until(lambda: "fence_started" in kinds(cluster, "n1", since), DEADLINE, "a fence begins")
    cluster.ctl("n1", "node", "confirm-dead", "n4", "--confirm", "n4", "--force")
    expect("node_dead" in kinds(cluster, "n1", since), "n4 is confirmed dead")
    # The VMs of n4 now start elsewhere, unless the frozen QEMU's disk lock prevents it.
    before = qemus_on(cluster, "n4")
    expect(before, "n4 still has its VMs")
    scenario.step("n4 resumes")
    begin = time.monotonic()
    cluster.node("n4").thaw()
    wait_until(lambda: not qemus_on(cluster, "n4"), DEADLINE, "n4 has destroyed its VMs", 0.02)
    scenario.measured("its VMs are gone after", time.monotonic() - begin)
    cluster.bmc("n4").start()
    wait_until(lambda: node_state(cluster, "n1", "n4") == "online", DEADLINE, "n4 is online")
    scenario.measured("it is online again after", time.monotonic() - begin)
    alarms = select(events(cluster, "n1", since), "alarm")
    expect(has(alarms, "fenced_node_rejoined", node="n4"), f"the history has an alarm: {alarms}")
    wait_until(lambda: all(vm["state"] == "running" for vm in vms(cluster, "n1").values()),
               DEADLINE, "every VM runs again")


def wait_recovered(scenario, cluster, via, vm):
    """Waits until the VM runs on n4 and its guest agent responds."""
    scenario.measured(f"{vm} runs on n4 after", wait_vms(cluster, via, {vm: "n4"}))
    wait_agents(cluster, {vm: "n4"})


def rejoin(cluster, name):
    cluster.node(name).boot()
    wait_online(cluster)


def qemus_on(cluster, name):
    """Returns the QEMU processes of one node."""
    return [process for process in cluster.qemu_processes() if process.node == name]


if __name__ == "__main__":
    # With a longer token, the power pre-check would leave no fence for `disarm` to block.
    run(body, token_ms=1000)
