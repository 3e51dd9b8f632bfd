#!/usr/bin/python3
# ctest: full
"""The switch drops the frames of a guest port whose link stays up, as if its VLAN were missing.

The probe finds the port, and the VM migrates over another link. A flapping port moves the VM only
once. If most nodes have the fault, the VM stays, and can still be started. The client is on n4.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, system  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, events, initialize_and_wait, last_event, network_conditions, vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

CLIENT = "n4"
DEADLINE = 90.0
PAGE = f"http://{Guest('vm1', 0, '').address}/healthz"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                            vm_capacity={CLIENT: 0}, migration="{ transport: tcp }",
                            settings=f"conditions: {{ probe_bridges: [{network.GUEST_BRIDGE}] }}")
        migrate_over_link(cluster, "b")
        wait_until(lambda: is_reachable(cluster), DEADLINE, "the client reaches the guest")
        holds_for(lambda: not network_conditions(cluster, CLIENT), 20.0, "no node has a condition")
        since = last_event(cluster, CLIENT)
        lose_port(scenario)
        flap_port(scenario)
        lose_most_ports(scenario)
        moves = select(events(cluster, CLIENT, since), "migration_completed")
        expect(len(moves) == 1, f"the VM was migrated once: {moves}")
        expect(not disruptions(cluster, CLIENT, since), "no VM was restarted, and no node was lost")
        start_without_network(scenario)
    scenario.require_no_duplicates(witness)


def migrate_over_link(cluster, link):
    """Declares each node's address on the link. The names of the nodes resolve to link c."""
    path = os.path.join(cluster.topology.directory, "declarations", "lab.yaml")
    with open(path, encoding="utf-8") as file:
        text = file.read()
    for name, node in cluster.nodes.items():
        heading = f"\n  {name}:\n"
        text = text.replace(heading, f"{heading}    address: {node.plan.address(link)}\n")
    system.write_file(path, text)
    cluster.ctl("n1", "apply", "-f", path)


def is_reachable(cluster):
    request = ["timeout", "2", "busybox", "wget", "-q", "-O", "-", PAGE]
    return cluster.node(CLIENT).run(request, check=False).returncode == 0


def drop_frames(cluster, sent_by=(), sent_to=()):
    """Drops the frames of these nodes on the guests' link, replacing earlier cuts."""
    network.cut(cluster.topology, [(source, target) for source in cluster.nodes
                                   for target in cluster.nodes
                                   if source in sent_by or target in sent_to], links=("c",))


def wait_phases(cluster, phases):
    wait_until(lambda: network_conditions(cluster, CLIENT) == phases, DEADLINE,
               f"the conditions are {phases}")


def lose_port(scenario):
    scenario.step("the port of n1 drops all frames, and the VM leaves n1")
    cluster = scenario.cluster
    drop_frames(cluster, sent_by=["n1"], sent_to=["n1"])
    expect(not is_reachable(cluster), "the guest is unreachable")
    scenario.measured("the client reaches the guest again after", wait_until(
        lambda: is_reachable(cluster), DEADLINE, "the client reaches the guest"))
    wait_phases(cluster, {"n1": "active"})


def flap_port(scenario):
    scenario.step("the port fails twice more, in one direction each, and counts as flapping")
    cluster = scenario.cluster
    for direction, phase in (("sent_by", "active"), ("sent_to", "flapping")):
        drop_frames(cluster)
        wait_phases(cluster, {"n1": "recovering"})
        drop_frames(cluster, **{direction: ["n1"]})
        wait_phases(cluster, {"n1": phase})
        expect(is_reachable(cluster), "the guest stays reachable")


def lose_most_ports(scenario):
    scenario.step("the other ports fail too, that of the VM's node last, and the VM stays")
    cluster = scenario.cluster
    host = vms(cluster, CLIENT)["vm1"]["node"]
    phases = {"n1": "flapping"}
    for names in (set(cluster.nodes) - {"n1", host}, set(cluster.nodes)):
        drop_frames(cluster, sent_by=names)
        phases = dict.fromkeys(names, "active") | phases
        wait_phases(cluster, phases)
    holds_for(lambda: vms(cluster, CLIENT)["vm1"]["node"] == host, 10.0, f"vm1 stays on {host}")


def start_without_network(scenario):
    scenario.step("the VM starts although no node has a network")
    cluster = scenario.cluster
    cluster.ctl(CLIENT, "vm", "stop", "vm1", "--force")
    cluster.ctl(CLIENT, "vm", "start", "vm1")
    expect(vms(cluster, CLIENT)["vm1"]["state"] == "running", "the VM runs")
    drop_frames(cluster)
    wait_until(lambda: is_reachable(cluster), DEADLINE, "the client reaches the guest")


if __name__ == "__main__":
    run(body, node_count=4)
