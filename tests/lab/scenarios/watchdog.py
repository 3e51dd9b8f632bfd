#!/usr/bin/python3
"""Nodes without fence devices reset themselves when they are isolated (protocol rule R20).

A network outage of half a lease, a killed daemon and a killed watchdog service must not reset any
node. An isolated node is reset by its watchdog, and its VM restarts only after the reset is
certain. Set CLUSTERD_CUTS=30 to repeat the isolation 30 times and measure the safety margin.
frozen_host.py covers nodes and daemons that hang.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, events, initialize_and_wait, last_event, vms, wait_armed, wait_online)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
LEASE, TIMEOUT = 5.0, 3.0
WAIT = 18.1  # (lease + 4 timeouts) x 1.002 + margin
LATEST_RESET = LEASE + 2 * TIMEOUT
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    watchdogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
    for watchdog in watchdogs.values():
        watchdog.start(TIMEOUT)
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n4", vms_per_node=1,
                            watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}")
        armed = wait_armed(cluster, "n1")
        expect({watchdog["wait_ms"] for watchdog in armed} == {round(WAIT * 1000)},
               f"every node reports a wait of {WAIT:g} s")
        checks = doctor(cluster, "n1")[1]
        resets = find(checks, "isolation_resets_node", within=round(LATEST_RESET * 1000))
        expect(len(resets) == 1, f"doctor reports the time until a reset: {checks}")
        brief_faults_cause_no_reset(scenario, cluster, watchdogs)
        cuts = int(os.environ.get("CLUSTERD_CUTS", "1"))
        margins = [isolate(scenario, cluster, watchdogs, witness) for _ in range(cuts)]
        scenario.step(f"{cuts} isolations: {min(margins):.2f} to {max(margins):.2f} s between the"
                      " end of the VM and its restart")
    scenario.require_no_duplicates(witness)


def brief_faults_cause_no_reset(scenario, cluster, watchdogs):
    before = cluster.qemu_pids()
    scenario.step(f"n1 is isolated for {LEASE / 2:g} s; n2's daemon and n3's watchdog service die")
    cluster.partition(["n1"], ["n2", "n3", "n4"])
    expect(cluster.node("n2").kill_service("clusterd"), "a daemon was killed")
    expect(cluster.node("n3").kill_service("watchdog"), "the watchdog service was killed")
    holds_for(lambda: True, LEASE / 2)
    cluster.heal()
    holds_for(lambda: all(node.powered for node in cluster.nodes.values()), LATEST_RESET + 1,
              "all nodes stay up", 0.2)
    wait_online(cluster)
    wait_armed(cluster, "n1")
    expect(cluster.qemu_pids() == before, "every VM keeps running")
    expect(not any(watchdog.resets() for watchdog in watchdogs.values()), "no watchdog has fired")


def isolate(scenario, cluster, watchdogs, witness):
    """Isolates the node of vm1. Returns the seconds between the end of vm1 and its restart."""
    via = next(name for name in cluster.nodes if name != vms(cluster, "n2")["vm1"]["node"])
    victim = vms(cluster, via)["vm1"]["node"]
    scenario.step(f"{victim} is isolated")
    since, resets = last_event(cluster, via), len(watchdogs[victim].resets())
    cluster.partition([victim], [name for name in cluster.nodes if name != victim])
    fired = wait_until(lambda: len(watchdogs[victim].resets()) > resets, LATEST_RESET + 2,
                       f"the watchdog of {victim} fires")
    expect(fired <= LATEST_RESET, f"the reset is within the bound of R20: {fired:.1f} s")
    margin = wait_recovered(scenario, cluster, witness, "vm1", victim, via)
    cluster.heal()
    rejoin(cluster, victim, since, via)
    return margin


def wait_recovered(scenario, cluster, witness, vm, victim, via):
    """Waits until the VM runs on another node. Returns the safety margin in seconds."""
    uuid = vms(cluster, via)[vm]["uuid"]
    wait_until(lambda: vms(cluster, via)[vm]["state"] == "running"
               and vms(cluster, via)[vm]["node"] != victim, DEADLINE, f"{vm} runs elsewhere", 0.1)
    home = vms(cluster, via)[vm]["node"]
    died = witness.events("vanished", uuid=uuid, node=victim)[-1]["t"]
    began = witness.events("appeared", uuid=uuid, node=home)[-1]["t"]
    death = select(events(cluster, via), "node_dead", node=victim)[-1]
    expect(has(death, "death_by_watchdog", wait=round(WAIT * 1000)),
           f"the expired watchdog timeout confirmed the death: {death}")
    scenario.step(f"    {death['message']}")
    scenario.step(f"    {vm} started on {home} {began - died:.2f} s after it had died")
    expect(began > died + 1.0, "the safety margin is more than 1 s")
    return began - died


def rejoin(cluster, name, since, via):
    cluster.node(name).boot()
    wait_online(cluster)
    wait_armed(cluster, via)
    recorded = select(events(cluster, via, since), "watchdog")
    expect(has(recorded, "watchdog_reset_node", node=name),
           f"the history records the reset: {recorded}")


if __name__ == "__main__":
    # A ring change must fit in the short lease.
    run(body, token_ms=1000)
