#!/usr/bin/python3
# ctest: full
"""A node fails and its fence device does not respond, so its death cannot be confirmed.

Its VMs stay unknown and are not started. The status, `explain` and the metrics report this, and the
fence is retried with a back-off. Only `confirm-dead` releases the VMs. slow_fence_device.py covers
a device that responds slowly.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, node_state, vms, wait_agents, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
DEADLINE = 90.0  # two fences of three attempts each, and the back-off between them


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], backup="n3", vms_per_node=1,
                            fence_timeout="3s")
        no_vm_is_recovered(scenario, cluster)
        operator_confirms_death(scenario, cluster)
    scenario.require_no_duplicates(witness)


def no_vm_is_recovered(scenario, cluster):
    scenario.step("n1 and its BMC lose power together")
    since = last_event(cluster, "n2")
    cluster.bmc("n1").stop()
    cluster.node("n1").power_cut()
    wait_until(lambda: len(failures(cluster, since)) >= 2, DEADLINE, "two failed fences")
    attempts = failures(cluster, since)
    pause = (attempts[1]["at_ms"] - attempts[0]["at_ms"]) / 1000
    scenario.step(f"    {attempts[0]['message']}")
    scenario.step(f"    tried again after {pause:.1f} s")
    reported = vms(cluster, "n2")
    for name in HOMES:
        expect(reported[name]["state"] == "unknown", f"{name} is {reported[name]['state']}")
    reasons = cluster.ctl("n2", "explain", "vm", "vm1", "--json")["reasons"]
    expect(has(reasons, "vm_node_unconfirmed", node="n1"), f"explain names the node: {reasons}")
    expect(node_state(cluster, "n2", "n1") in ("lost", "fencing"), "n1 is lost")
    metrics = cluster.metrics("n2")
    expect(metrics.value("clusterd_vm_state", vm="vm1", state="unknown") == 1,
           "the metrics show vm1 as unknown")
    failed = metrics.value("clusterd_fence_total", node="n1", outcome="failed") or 0
    unknown = metrics.value("clusterd_fence_total", node="n1", outcome="unknown") or 0
    expect(failed + unknown >= 1, "the metrics count the attempts")
    holds_for(lambda: not cluster.qemu_pids(), 5.0, "no VM is started", 0.2)
    expect(not select(events(cluster, "n2", since), "vm_starting"), "no start was attempted")


def operator_confirms_death(scenario, cluster):
    scenario.step("an operator confirms that n1 is dead")
    reply = cluster.ctl_json("n2", "node", "confirm-dead", "n1")
    expect(reply.rejected("ctl_death_not_confirmed"), f"the name must be repeated: {reply}")
    reply = cluster.ctl_json("n2", "node", "confirm-dead", "n3", "--confirm", "n3")
    expect(reply.rejected("confirm_dead_in_ring"), f"a member cannot be confirmed dead: {reply}")
    command = ("node", "confirm-dead", "n1", "--confirm", "n1")
    wait_until(lambda: cluster.ctl_result("n2", *command).returncode == 0, 15.0,
               "the heartbeats of n1 are known to have stopped", 1.0)
    homes = {name: "n3" for name in HOMES}
    scenario.measured("its VM runs on n3 after", wait_vms(cluster, "n2", homes))
    wait_agents(cluster, homes)
    expect(node_state(cluster, "n2", "n1") == "dead", "n1 is dead")
    deaths = select(events(cluster, "n2"), "node_dead")
    expect(has(deaths[-1], "command_confirm_dead"), f"an operator confirmed it: {deaths[-1]}")


def failures(cluster, since):
    return select(events(cluster, "n2", since), "fence_failed")


if __name__ == "__main__":
    run(body, node_count=3)
