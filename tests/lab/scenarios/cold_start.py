#!/usr/bin/python3
# ctest: full
"""All nodes lose power at once, and some do not return or return without their state.

A missing node whose BMC reports "off" is confirmed dead immediately, because the BMC was verified
while the node ran. A node whose BMC reports "on" may still be booting: it is fenced after
startup_wait (20 s here), and only then does its VM restart. Without a majority of intact states, no
VM starts until an operator accepts a state.
"""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import actions  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, node_state, status, wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
WITHOUT_N1 = {"vm1": "n4", "vm2": "n2", "vm3": "n3"}
ALL = ("n1", "n2", "n3", "n4")
STARTUP_WAIT = 20.0
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1)
        missing_node_is_off(scenario, cluster)
        missing_node_is_on(scenario, cluster)
        wiped_and_missing(scenario, cluster)
        majority_is_wiped(scenario, cluster)
    scenario.require_no_duplicates(witness)


def missing_node_is_off(scenario, cluster):
    scenario.step("all nodes lose power; n1 stays off, and its BMC confirms that")
    since = last_event(cluster, "n2")
    power_cut_all(cluster)
    boot(cluster, "n2", "n3", "n4")
    took = wait_vms(cluster, "n2", WITHOUT_N1)
    scenario.measured("all VMs run after", took)
    death = death_of(cluster, "n1", since)
    scenario.step(f"    {death['message']}, after {seconds_to(cluster, death, since):.1f} s")
    expect(seconds_to(cluster, death, since) < STARTUP_WAIT, "startup_wait did not apply")
    wait_agents(cluster, WITHOUT_N1)
    boot(cluster, "n1")
    wait_online(cluster)


def missing_node_is_on(scenario, cluster):
    scenario.step("vm1 returns to n1; all nodes lose power, and n1 boots without Corosync")
    cluster.ctl("n1", "vm", "stop", "vm1")
    cluster.ctl("n1", "vm", "start", "vm1")
    wait_vms(cluster, "n1", HOMES)
    # An "off" status confirms a death only if the device has reported "on" during that boot.
    wait_until(lambda: all(node["fenceable"] for node in status(cluster, "n2")["nodes"]), DEADLINE,
               "every fence device is verified")
    since = last_event(cluster, "n2")
    # The power is cut before the other nodes detect this.
    cluster.node("n1").hold_service("corosync")
    power_cut_all(cluster)
    boot(cluster, *ALL)
    wait_until(lambda: node_state(cluster, "n2", "n1") in ("lost", "fencing"), DEADLINE,
               "n1 is lost")
    wait_vms(cluster, "n2", {"vm2": "n2", "vm3": "n3"})
    scenario.measured("vm1 runs on n4 after", wait_vms(cluster, "n2", WITHOUT_N1))
    expect(not cluster.node("n1").powered, "n1 is powered off")
    history = events(cluster, "n2", since)
    death = death_of(cluster, "n1", since)
    expect(seconds_to(cluster, death, since) >= STARTUP_WAIT,
           "n1 was fenced only after startup_wait")
    started = select(history, "vm_starting", vm="vm1")
    expect([event["at_ms"] >= death["at_ms"] for event in started] == [True],
           "vm1 started once, after the fence")
    scenario.step(f"    {death['message']}, after {seconds_to(cluster, death, since):.1f} s")
    cluster.node("n1").release_service("corosync")
    boot(cluster, "n1")
    wait_online(cluster)


def wiped_and_missing(scenario, cluster):
    scenario.step("all nodes lose power; n4 stays off and n3 is wiped: two of four states remain")
    actions.enable(cluster, "n1")
    client = actions.Client(cluster, "n1", "operator")
    power_cut_all(cluster)
    wipe(cluster, "n3")
    boot(cluster, "n1", "n2", "n3")
    nothing_starts(scenario, cluster)
    reply = cluster.ctl_json("n1", "recover", "--accept-state", "n1")
    expect(reply.rejected("recover_node_missing", node="n4"),
           f"recover is rejected while n4 may have a newer state: {reply}")
    expect(client.post("whoami")[0] == 401, "a token of an untrusted state is refused")
    boot(cluster, "n4")
    operator_accepts(scenario, cluster, "--keep-credentials")
    expect(client.post("whoami")[0] == 200, "the token is valid again")


def majority_is_wiped(scenario, cluster):
    scenario.step("all nodes lose power, and three of four lose their state")
    power_cut_all(cluster)
    wipe(cluster, "n2", "n3", "n4")
    boot(cluster, *ALL)
    nothing_starts(scenario, cluster)
    operator_accepts(scenario, cluster, "--revoke-credentials")
    expect(cluster.ctl_json("n1", "token", "revoke", "operator").has("credential_unknown"),
           "the token is gone")


def nothing_starts(scenario, cluster):
    wait_until(lambda: has(status(cluster, "n1")["cluster"].get("blocked_by"),
                           "state_not_accepted"),
               DEADLINE, "the status reports an untrusted state")
    holds_for(lambda: not cluster.qemu_pids(), 5.0, "no VM starts", 0.2)


def operator_accepts(scenario, cluster, choice):
    wait_until(lambda: set(status(cluster, "n1")["cluster"]["members"]) == set(ALL), DEADLINE,
               "all nodes are members")
    recover = ["recover", "--accept-state", "n1"]
    wait_until(lambda: cluster.ctl_json("n1", *recover).rejected("recover_credentials_undecided"),
               DEADLINE, "only the decision about the token is missing", 0.5)
    wait_until(lambda: cluster.ctl_result("n1", *recover, choice).returncode == 0,
               DEADLINE, "an operator accepts n1's state", 0.5)
    wait_online(cluster)
    took = wait_vms(cluster, "n2", WITHOUT_N1)
    scenario.measured("all VMs run on their previous nodes after", took)


def power_cut_all(cluster):
    cluster.each_node(lambda name: cluster.node(name).power_cut())


def boot(cluster, *names):
    for name in names:
        cluster.node(name).boot()


def wipe(cluster, *names):
    for name in names:
        folder = cluster.node(name).disk("/var/lib/clusterd")
        shutil.rmtree(folder)
        os.mkdir(folder, 0o700)


def death_of(cluster, name, since):
    deaths = [event for event in events(cluster, "n2", since)
              if event["kind"] == "node_dead" and event["node"] == name]
    expect(len(deaths) == 1, f"{name} was confirmed dead once: {deaths}")
    return deaths[0]


def seconds_to(cluster, event, since):
    """Returns the seconds from the first view after the sequence number `since` to `event`."""
    first = select(events(cluster, "n2", since), "view_installed")[0]
    return (event["at_ms"] - first["at_ms"]) / 1000


if __name__ == "__main__":
    run(body, programs={"curl": "curl"})
