#!/usr/bin/python3
# ctest: full alone
"""Balancing by measured load, with a real busy guest.

vm1 and vm2 run on n1, which has one processor for guests. A short spike in vm1 causes no migration.
A lasting load makes `rebalance` recommend one, and automatic balancing then carries it out. The
nodes share one kernel, so they all report the same pressure, which another lab would raise.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, vms_on)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1"}
WINDOW = 5  # seconds; the nodes then take one sample each second
SPIN = "sh -c 'while :; do :; done'"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], vms_per_node=2,
                            migration="{ transport: tcp }",
                            settings="balance: { mode: manual }\n  overcommit: { vcpus: 32 }")
        favor(cluster, "vm1")
        set_mode(cluster, "auto")
        wait_until(lambda: len(load(cluster)["nodes"]) == 3 and 0 <= cpus(cluster, "vm1") < 0.2,
                   60.0, "all nodes share their load, and vm1 is idle", 0.5)
        since = last_event(cluster, "n2")
        spike(scenario, cluster)
        lasting_load(scenario, cluster)
        moved = select(events(cluster, "n2", since), "migration_started")
        expect(len(moved) == 1, f"exactly one VM has migrated: {moved}")
    scenario.require_no_duplicates(witness)


def favor(cluster, vm):
    """Lets the guest have a whole processor, even if the test machine is busy."""
    (_, pid), = cluster.qemu_pids()[Guest(vm, list(HOMES).index(vm), "").uuid]
    for thread in os.listdir(f"/proc/{pid}/task"):
        os.setpriority(os.PRIO_PROCESS, int(thread), -15)
    # If the kernel schedules sessions as groups, a thread's priority counts only within its group.
    if os.path.exists(f"/proc/{pid}/autogroup"):
        with open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as file:
            file.write("-15")


def set_mode(cluster, mode):
    """Sets the balancing mode, removes the preferences, and makes the allocations negligible."""
    path = os.path.join(cluster.topology.directory, "declarations", "lab.yaml")
    with open(path, encoding="utf-8") as file:
        text = re.sub(r".*prefer.*\n", "", file.read())
    text = re.sub(r"capacity: .*", "capacity: { memory: 16GiB, vcpus: 2 }", text)
    write_file(path, re.sub(r"balance: .*",
                            f"balance: {{ mode: {mode}, stabilization_window: {WINDOW}s }}", text))
    cluster.ctl("n1", "apply", "-f", path)


def load(cluster):
    return status(cluster, "n2")["load"]


def cpus(cluster, name):
    """Returns the smoothed number of processors that the VM uses, or -1 without a sample."""
    return next((vm["cpus"] for vm in load(cluster)["vms"] if vm["name"] == name), -1)


def spike(scenario, cluster):
    scenario.step(f"a spike of 4 s causes no migration; before it: {load(cluster)}")
    expect(all(vm["memory"] > 16 << 20 for vm in load(cluster)["vms"]), "memory is measured")
    in_guest(cluster, "vm1", f"timeout 4 {SPIN}; true")
    holds_for(lambda: vms_on(cluster, "n2", "n1") == set(HOMES) and cpus(cluster, "vm1") < 0.5,
              15.0, "both VMs stay on n1, and vm1 counts as idle", 0.5)


def lasting_load(scenario, cluster):
    scenario.step("a lasting load overloads n1, and `rebalance` recommends a migration")
    set_mode(cluster, "manual")
    in_guest(cluster, "vm1", SPIN, wait=False)

    def recommended():
        return cluster.ctl("n3", "rebalance", "--dry-run", "--json")["migrations"]
    try:
        wait_until(recommended, 40.0, "a migration is recommended", 1.0)
    finally:
        scenario.step(f"    {load(cluster)}")
    moves = [(move["vm"], move["reason"]) for move in recommended()]
    expect(moves == [("vm2", "overload")], f"the idle neighbor is to leave: {moves}")
    wait_until(lambda: cluster.metrics("n3").value("clusterd_node_overloaded", node="n1") == 1,
               40.0, "the metric shows the overload", 0.5)
    scenario.step(cluster.ctl("n2", "get", "nodes"))

    scenario.step("automatic balancing migrates vm2, and then comes to rest")
    set_mode(cluster, "auto")
    wait_until(lambda: vms_on(cluster, "n2", "n1") == {"vm1"}, 60.0, "vm2 leaves n1", 0.5)
    holds_for(lambda: vms_on(cluster, "n2", "n1") == {"vm1"}, 15.0, "vm1 stays on n1", 1.0)


if __name__ == "__main__":
    run(body, node_count=3)
