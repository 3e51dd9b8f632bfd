#!/usr/bin/python3
# ctest: full
"""The daemons report when they cannot measure a link, and undo their changes to Corosync.

A daemon restarts while it has lowered Corosync's MTU, and another program holds the probes' port.
A local user floods that port, which must neither make a link count as bad nor hide a fault.
"""

import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, synthetic  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.partial_failures import wait_alarm  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import status, wait_online  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 90.0
HOLD_PORT = f"""import socket, sys
held = socket.socket(type=socket.SOCK_DGRAM)
held.bind(("", {network.PROBE_PORT}))
print(flush=True)
sys.stdin.read()"""


def body(scenario):
    cluster = scenario.cluster
    synthetic.initialize(cluster, DEADLINE)
    wait_online(cluster)
    port_is_flooded(scenario, cluster)
    mtu_is_restored(scenario, cluster)
    port_is_taken(scenario, cluster)


def wait_mtu(cluster, size):
    def mtu(node):
        words = node.run(["corosync-cmapctl", "-g", "runtime.config.totem.knet_mtu"]).stdout
        return int(words.split()[-1])
    wait_until(lambda: all(mtu(node) == size for node in cluster.nodes.values()), DEADLINE,
               f"knet_mtu is {size} on all nodes", 0.5)


def port_is_flooded(scenario, cluster):
    def is_unharmed():
        alarms = [status(cluster, name)["alarms"] for name in cluster.nodes]
        return not has(alarms, "alarm_link_degraded", "alarm_left_ring")
    scenario.step("a local user of n3 floods the port, and the other daemons restart")
    with network.flooded_probes(cluster.node("n3")):
        wait_alarm(cluster, "n3", "alarm_probe_port_flooded")
        for name in ("n2", "n1"):
            cluster.node(name).kill_service("clusterd", signal.SIGTERM)
            holds_for(is_unharmed, 8.0, "all links count as sound", 1.0)
            wait_online(cluster)
        scenario.step("a link that loses packets to n3 is found in spite of the flood")
        network.drop_probes(cluster.topology, "n3", ["b"], 30)
        wait_alarm(cluster, "n3", "alarm_link_degraded", link="1")
        cluster.heal()
    wait_alarm(cluster, "n3", "alarm_probe_port_flooded", raised=False)
    wait_alarm(cluster, "n3", "alarm_link_degraded", raised=False)


def mtu_is_restored(scenario, cluster):
    scenario.step("both links of n3 drop large frames, so all nodes lower the MTU")
    for node in cluster.nodes.values():
        node.run(["corosync-cmapctl", "-s", "totem.knet_mtu", "u32", "1450"])
    for link in RING_LINKS:
        network.drop_large_frames(cluster.topology, "n3", link, 1100)
    wait_mtu(cluster, 1000)
    wait_alarm(cluster, "n1", "alarm_node_condition", node="n3", kind="cluster_link")
    scenario.step("a new daemon restores the operator's MTU after the repair")
    cluster.heal()
    cluster.node("n1").kill_service("clusterd")
    wait_mtu(cluster, 1450)
    wait_online(cluster)


def port_is_taken(scenario, cluster):
    scenario.step("another program holds the port of the probes on n3")
    n3 = cluster.node("n3")
    n3.hold_service("clusterd")
    with subprocess.Popen([*n3.enter(), "python3", "-c", HOLD_PORT], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as holder:
        expect(holder.stdout.readline(), "the program has the port")
        n3.release_service("clusterd")
        wait_online(cluster)
        wait_alarm(cluster, "n3", "alarm_link_control_failed")
        wait_alarm(cluster, "n1", "alarm_link_unmeasured", node="n3")
    wait_alarm(cluster, "n3", "alarm_link_control_failed", raised=False)
    wait_alarm(cluster, "n1", "alarm_link_unmeasured", raised=False)


if __name__ == "__main__":
    run(body, node_count=3, guests=False, hold_clusterd=True,
        services=[synthetic.CONNECTION])
