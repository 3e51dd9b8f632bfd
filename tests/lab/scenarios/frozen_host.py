#!/usr/bin/python3
# ctest: full
"""A node freezes or its daemon hangs, and its VM is recovered on another node.

The witness counts a frozen QEMU as running, because it would write again as soon as it resumes. The
frozen copy must therefore be gone before the new copy starts. In the first part, the BMC powers n2
off within seconds. In the second part there are only watchdogs: the hardware watchdog of n3 keeps
counting, and resets the node long before the other nodes start vm3. A daemon that is only
starved of processor time causes no reset. One that hangs does, if clusterd-heartbeat is down too.

partition_and_freeze.py covers a frozen node that cannot be fenced, and operator_commands.py covers
one that was wrongly confirmed dead.
"""

import contextlib
import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import event_kinds, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, kinds, last_event, wait_agents, wait_armed, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DECLARATION = {"workers": ["n1", "n2", "n3"], "backup": "n4", "vms_per_node": 1}
LEASE, TIMEOUT = 5.0, 3.0  # of the watchdogs; the other nodes wait for 18.1 s
LATEST_RESET = LEASE + 2 * TIMEOUT
STARVED, RUNS, ROUNDS = 1.2, 0.3, 10  # the other nodes would demote the daemon after 2 s


def body(scenario):
    cluster = scenario.cluster
    watchdogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, **DECLARATION)
        scenario.step("n2 freezes, and has a BMC")
        with recovery(scenario, witness, "n2", "vm2", "death_by_fence", devices=["bmc-n2"]):
            cluster.node("n2").freeze()

        for watchdog in watchdogs.values():
            watchdog.start(TIMEOUT)
        cluster.declare(watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}", **DECLARATION)
        wait_armed(cluster, "n1")
        starved_daemon_causes_no_reset(scenario, cluster, watchdogs)
        scenario.step("n3 freezes, and has only a watchdog")
        with recovery(scenario, witness, "n3", "vm3", "death_by_watchdog"):
            cluster.node("n3").freeze()
        fired = {name for name, watchdog in watchdogs.items() if watchdog.resets()}
        expect(fired == {"n3"}, f"only the watchdog of n3 has fired: {fired}")
        wait_armed(cluster, "n1")
        scenario.step("n1's daemon hangs (SIGSTOP) and is not replaced, and no renewer runs")
        with recovery(scenario, witness, "n1", "vm1", "death_by_watchdog"):
            cluster.node("n1").hold_service("heartbeat")
            cluster.node("n1").hold_service("clusterd", signal.SIGSTOP)
            wait_until(watchdogs["n1"].resets, LATEST_RESET, "n1 is reset within the bound of R20")
            cluster.node("n1").release_service("heartbeat")
            cluster.node("n1").release_service("clusterd")
    scenario.require_no_duplicates(witness)


@contextlib.contextmanager
def recovery(scenario, witness, victim, vm, code, **args):
    """After the fault in the block, the notice `code` with `args` must confirm the node's death."""
    cluster = scenario.cluster
    since = last_event(cluster, "n4")
    yield
    wait_vms(cluster, "n4", {vm: "n4"})
    expect(not cluster.node(victim).powered, f"{victim} is off")
    before = cluster.qemu_pids()
    [death] = select(events(cluster, "n4", since), "node_dead")
    expect(has(death, code, **args), f"the death was confirmed by {code}: {death}")
    scenario.step(f"    {victim} boots and starts no VM")
    cluster.node(victim).boot()
    wait_online(cluster)
    expect(cluster.qemu_pids() == before, "every VM keeps its process")
    wait_agents(cluster, {vm: "n4"})
    ended = witness.events("vanished", name=vm, node=victim)[-1]["t"]
    began = witness.events("appeared", name=vm, node="n4")[-1]["t"]
    expect(ended < began, "the old copy ended before the new one started")


def starved_daemon_causes_no_reset(scenario, cluster, watchdogs):
    scenario.step(f"n2's daemon is stopped for {STARVED:g} s of every {STARVED + RUNS:g} s")
    before, since = cluster.qemu_pids(), last_event(cluster, "n1")
    node, begin = cluster.node("n2"), time.monotonic()
    starts = node.services()["clusterd"]["starts"]
    for _ in range(ROUNDS):
        for number, duration in ((signal.SIGSTOP, STARVED), (signal.SIGCONT, RUNS)):
            expect(node.kill_service("clusterd", number), "the daemon is running")
            holds_for(lambda: node.powered, duration, "n2 stays up")
    scenario.step(f"    n2 stayed up for {time.monotonic() - begin:.1f} s")
    wait_online(cluster)
    expect(node.services()["clusterd"]["starts"] == starts, "the daemon was not restarted")
    expect(cluster.qemu_pids() == before, "every VM keeps running")
    expect(not any(watchdog.resets() for watchdog in watchdogs.values()), "no watchdog has fired")
    recorded = set(kinds(cluster, "n1", since))
    expect(not recorded & event_kinds("node_lost", "node_dead", "fence_started"),
           f"no node was lost: {recorded}")


if __name__ == "__main__":
    # A ring change must fit in the short lease.
    run(body, token_ms=1000)
