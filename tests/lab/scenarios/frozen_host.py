#!/usr/bin/python3
# ctest: full
"""All processes of a node are frozen for 30 s, and its VM is recovered on another node.

The witness counts a frozen QEMU as running, because it would write again as soon as it resumes. The
frozen copy must therefore be gone before the new copy starts. In the first part, the BMC powers n2
off within seconds. In the second part there are only watchdogs: the hardware watchdog of n3 keeps
counting, and resets the node long before the other nodes start vm3. The test prints where the VM
existed in each second.

partition_and_freeze.py covers a frozen node that cannot be fenced, and operator_commands.py covers
one that was wrongly confirmed dead.
"""

import itertools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, vms, wait_agents, wait_armed, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402
from clusterlab.witness import now  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DECLARATION = {"workers": ["n1", "n2", "n3"], "backup": "n4", "vms_per_node": 1}
FROZEN = 30.0
LEASE, TIMEOUT = 5.0, 3.0  # of the watchdogs; the other nodes wait for 18.1 s


def body(scenario):
    cluster = scenario.cluster
    watchdogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, **DECLARATION)
        scenario.step("n2 freezes, and has a BMC")
        freeze(scenario, witness, "n2", "vm2", "death_by_fence", devices=["bmc-n2"])

        for watchdog in watchdogs.values():
            watchdog.start(TIMEOUT)
        cluster.declare(watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}", **DECLARATION)
        wait_armed(cluster, "n1")
        scenario.step("n3 freezes, and has only a watchdog")
        freeze(scenario, witness, "n3", "vm3", "death_by_watchdog")
        fired = {name for name, watchdog in watchdogs.items() if watchdog.resets()}
        expect(fired == {"n3"}, f"only the watchdog of n3 has fired: {fired}")
    scenario.require_no_duplicates(witness)


def freeze(scenario, witness, victim, vm, code, **args):
    """Freezes a node for up to 30 s. The notice `code` with `args` must confirm its death."""
    cluster = scenario.cluster
    uuid, since, begin = vms(cluster, "n1")[vm]["uuid"], last_event(cluster, "n1"), now()
    cluster.node(victim).freeze()
    wait_vms(cluster, "n1", {vm: "n4"}, FROZEN)
    before = cluster.qemu_pids()
    holds_for(lambda: not cluster.node(victim).powered, begin + FROZEN - now(),
              f"{victim} is off", 0.2)
    print_timeline(scenario, witness, uuid, victim, begin)
    [death] = select(events(cluster, "n1", since), "node_dead")
    scenario.step(f"    {death['message']}")
    expect(has(death, code, **args), f"the death was confirmed by {code}: {death}")
    scenario.step(f"    {victim} boots and starts no VM")
    cluster.node(victim).boot()
    wait_online(cluster)
    expect(cluster.qemu_pids() == before, "every VM keeps its process")
    wait_agents(cluster, {vm: "n4"})


def print_timeline(scenario, witness, uuid, victim, begin):
    """Prints where the VM existed in each second since `begin`, and checks for an overlap."""
    wait_until(lambda: lifetimes(witness, uuid)[-1][0] == "n4", 5.0,
               "the witness has seen it on n4")
    found = lifetimes(witness, uuid)

    def location(second):
        there = [node for node, start, end in found if start <= begin + second < end]
        return " and ".join(f"{'frozen' if node == victim else 'running'} on {node}"
                            for node in there) or "nowhere"
    for what, seconds in itertools.groupby(range(int(FROZEN) + 1), key=location):
        seconds = list(seconds)
        scenario.step(f"    second {seconds[0]:2} to {seconds[-1]:2}: {what}")
    died, began = found[-2][2] - begin, found[-1][1] - begin
    scenario.step(f"    ended on {victim} after {died:.2f} s, started on n4 after {began:.2f} s")
    expect(died < began, "the frozen copy ended before the new one started")


def lifetimes(witness, uuid):
    """Returns (node, start, end) for each QEMU process of a VM, oldest first, in witness time."""
    ends = {(event["node"], event["pid"]): event["t"]
            for event in witness.events("vanished", uuid=uuid)}
    return [(event["node"], event["t"], ends.get((event["node"], event["pid"]), float("inf")))
            for event in witness.events("appeared", uuid=uuid)]


if __name__ == "__main__":
    run(body)
