#!/usr/bin/python3
# ctest: full
"""Hosts shut down in order, with and without a drain, and their storage returns late.

A drain avoids a target whose migration ports are closed. Without a drain, the BMC's "off" ends the
wait for the host, which is neither fenced nor powered on. When all hosts shut down together, none
waits for the others. After their boot, the VMs start in order as soon as the storage is back, also
the one whose host stays off.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest, disk_element  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.outages import MountedStorage, close_migration_ports, shut_down  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, kinds, last_event, status, vms, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    storage = MountedStorage(cluster)
    hardware = {}
    for index, name in enumerate(HOMES):
        device = Guest(name, index, storage.path).device
        hardware[name] = {"disk_xml": disk_element(device, kind="block")}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=1,
                            vm_capacity=dict.fromkeys(cluster.nodes, 2), after_fence="power_on",
                            migration="{ transport: tcp }", hardware=hardware,
                            keys={"vm2": "start_after: [vm1]"})
        drained(scenario, cluster, storage)
        not_drained(scenario, cluster, storage)
        all_hosts(scenario, cluster, storage)
    scenario.require_no_duplicates(witness)


def drained(scenario, cluster, storage):
    scenario.step("n1 shuts down, and n2 refuses migrations: vm1 migrates to n3")
    since = last_event(cluster, "n2")
    close_migration_ports(cluster, "n2")
    shut_down(cluster, "n1")
    wait_vms(cluster, "n2", {"vm1": "n3", "vm2": "n2"})
    found = kinds(cluster, "n2", since)
    expect(found.count("migration_failed") == 1 and "vm_starting" not in found,
           f"one migration has failed, and no VM was restarted: {found}")
    boot(cluster, storage, "n1")


def not_drained(scenario, cluster, storage):
    scenario.step("n3 shuts down without a drain: vm1 starts on n1")
    since = last_event(cluster, "n2")
    shut_down(cluster, "n3", drain=False)
    scenario.measured("vm1 runs after", wait_vms(cluster, "n2", {"vm1": "n1"}))
    history = events(cluster, "n2", since)
    expect(has(select(history, "node_dead"), "death_by_status") and
           not select(history, "fence_started"), f"queries have replaced the fence: {history}")
    holds_for(lambda: not cluster.node("n3").powered, 5.0, "n3 stays off", 0.5)
    boot(cluster, storage, "n3")


def all_hosts(scenario, cluster, storage):
    scenario.step("all hosts shut down; n2 and n3 boot without their storage")
    since = last_event(cluster, "n2")
    cluster.each_node(lambda name: shut_down(cluster, name))
    for name in ("n2", "n3"):
        cluster.node(name).boot()
    wait_until(lambda: {vm["state"] for vm in vms(cluster, "n2").values()} >= {"failed"},
               2 * DEADLINE, "a start has failed on every node")
    storage.mount("n2", "n3")

    def running():
        return {vm["state"] for vm in vms(cluster, "n2").values()} == {"running"}
    scenario.measured("both VMs run after", wait_until(running, DEADLINE, "both VMs run"))
    order = [event["vm"] for event in select(events(cluster, "n2", since), "vm_running")]
    expect(order[-2:] == ["vm1", "vm2"], f"vm1 has started before vm2: {order}")
    expect(vms(cluster, "n2")["vm2"]["node"] == "n2", "vm2 runs on its own node")
    expect(not cluster.node("n1").powered, "n1 stays off")


def boot(cluster, storage, name):
    cluster.node(name).boot()
    wait_online(cluster)
    storage.mount(name)

    def is_ready():
        report = status(cluster, "n2")
        return (all(node["fenceable"] for node in report["nodes"]) and
                not has(report["alarms"], "alarm_vm_node_not_ready"))
    wait_until(is_ready, DEADLINE, f"{name} can be fenced, and can run the VMs")


if __name__ == "__main__":
    run(body, node_count=3)
