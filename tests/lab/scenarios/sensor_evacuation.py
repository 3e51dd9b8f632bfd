#!/usr/bin/python3
# ctest: full
"""Sensors of a node's BMC fail while a client keeps a TCP connection to the node's guest.

By default the failures only raise alarms. With `sensor: evacuate`, a failed power supply empties
the node, and the connection survives. After the repair the condition ends, and the VM stays on its
new node. A BMC that stops responding raises an alarm and moves nothing.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.bmc_sensors import SENSORS  # noqa: E402
from clusterlab.connection_watch import PORT, SERVER, ConnectionWatch  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, vms, vms_on)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
CLIENT = "n3"
DEADLINE = 90.0


def declaration(policy=""):
    return {"workers": ["n1"], "vms_per_node": 1, "migration": "{ transport: tcp }",
            "vm_capacity": {CLIENT: 0},
            "settings": f"conditions: {{ sensor_interval: 1s, clear_after: 5s{policy} }}"}


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, **declaration())
        address = start_echo_server(cluster)
        with ConnectionWatch(cluster.node(CLIENT), address) as watch:
            only_alarms(scenario, cluster)
            evacuation(scenario, cluster)
            since = last_event(cluster, CLIENT)
            repair(scenario, cluster)
            unreadable(scenario, cluster)
            expect_no_move(cluster, since, "n2")
        expect(watch.longest_wait is not None, "the client's connection has survived")
        scenario.step(f"    the client waited at most {watch.longest_wait:.2f} s for a reply")
    scenario.require_no_duplicates(witness)


def start_echo_server(cluster):
    """Returns the guest's address once the client can connect to it."""
    address = Guest("vm1", 0, "").address
    in_guest(cluster, "vm1", SERVER)
    connect = [sys.executable, "-c",
               f"import socket; socket.create_connection(('{address}', {PORT}), 2)"]
    wait_until(lambda: cluster.node(CLIENT).run(connect, check=False).returncode == 0, DEADLINE,
               "the guest accepts connections")
    return address


def wait_conditions(cluster, count):
    def reported():
        report = status(cluster, CLIENT)
        return report["nodes"] and count == len(
            find(report["alarms"], "alarm_node_condition", node="n1"))
    wait_until(reported, DEADLINE, f"n1 has {count} conditions")


def expect_no_move(cluster, since, node):
    moves = select(events(cluster, CLIENT, since), "migration_started", "vm_starting")
    expect(not moves and vms_on(cluster, CLIENT, node) == {"vm1"}, f"vm1 stays on {node}: {moves}")


def only_alarms(scenario, cluster):
    scenario.step("by default, a failed power supply, fan and temperature only raise alarms")
    since = last_event(cluster, CLIENT)
    for failed in (True, False):
        for sensor in SENSORS:
            cluster.bmc("n1").set_sensor_failed(sensor, failed)
        wait_conditions(cluster, len(SENSORS) if failed else 0)
    expect_no_move(cluster, since, "n1")


def evacuation(scenario, cluster):
    scenario.step("with `sensor: evacuate`, a failed power supply empties n1")
    cluster.declare(**declaration(", sensor: evacuate"))
    since = last_event(cluster, CLIENT)
    cluster.bmc("n1").set_sensor_failed("PS1 Status", True)
    wait_until(lambda: select(events(cluster, CLIENT, since), "migration_completed", vm="vm1"),
               DEADLINE, "vm1 has migrated")
    expect(vms(cluster, CLIENT)["vm1"]["node"] == "n2", "vm1 runs on n2")
    wait_conditions(cluster, 1)


def repair(scenario, cluster):
    scenario.step("after the repair, the condition ends")
    cluster.bmc("n1").set_sensor_failed("PS1 Status", False)
    wait_conditions(cluster, 0)


def unreadable(scenario, cluster):
    scenario.step("the BMC of the VM's new node stops responding")
    cluster.bmc("n2").stop()
    wait_until(lambda: has(status(cluster, "n2"), "alarm_sensors_unreadable"), 2 * DEADLINE,
               "n2 reports that its sensors cannot be read")
    cluster.bmc("n2").start()
    wait_until(lambda: not has(status(cluster, "n2"), "alarm_sensors_unreadable"), DEADLINE,
               "n2 reads its sensors again")


if __name__ == "__main__":
    run(body, node_count=3)
