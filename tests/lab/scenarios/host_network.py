#!/usr/bin/python3
# ctest: full
"""Faults of a host's network and of libvirt's ports are reported, and do not stop a failover.

The VM `silent` has no operating system and sends no packet, so the switch can learn its port only
from clusterd's announcement. It uses the guests' bridge and a bridge that has no uplink. It has
`migration: restart`, so the default policy for a lost uplink must leave it running.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, system  # noqa: E402
from clusterlab.libvirt_tls import (  # noqa: E402
    TCP_PORT, TLS_PORT, idle_connections, install_certificates)
from clusterlab.notices import find, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import LINKS, REPOSITORY  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, doctor, events, last_event, network_conditions, status, vms, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

MAC = "52:54:00:00:18:01"
MAX_CLIENTS = 512
FILTER_LIMIT = 256
FILTER = os.path.join(REPOSITORY, "etc/setup/libvirt-filter")
CLIENTS = "/etc/clusterd/libvirt-clients"
DOMAIN = f"""<domain type='qemu'><name>silent</name>
<uuid>5d3c1a00-0000-4000-8000-000000000018</uuid><memory unit='MiB'>32</memory>
<os><type arch='x86_64'>hvm</type></os><devices>
<interface type='bridge'><source bridge='{network.GUEST_BRIDGE}'/><mac address='{MAC}'/>
<model type='virtio'/><rom enabled='no'/></interface>
<interface type='bridge'><source bridge='isolated'/><mac address='52:54:00:00:18:02'/>
<model type='virtio'/><rom enabled='no'/></interface>
</devices></domain>"""
DECLARATION = """vms:
  silent: { domain: silent.xml, migration: restart, placement: { prefer: [n1, n2] } }
"""


def body(scenario):
    cluster = scenario.cluster
    install_certificates(cluster, f"max_clients = {MAX_CLIENTS}\n")
    for node in cluster.nodes.values():
        node.run(["ip", "link", "add", "isolated", "up", "type", "bridge"])
    # Admission control would reject a `vm start` while no second node has an uplink.
    cluster.initialize(workers=["n1"], backup="n2", vms_per_node=0, vm_capacity={"n2": 1},
                       settings="admission: warn\n  conditions: { clear_after: 2s }")
    wait_online(cluster)
    folder = os.path.join(cluster.topology.directory, "declarations")
    system.write_file(f"{folder}/silent.xml", DOMAIN)
    system.write_file(f"{folder}/silent.yaml", DECLARATION)
    cluster.ctl("n1", "apply", "-f", f"{folder}/silent.yaml")
    wait_announced(scenario, "n1")
    check_uplinks(scenario)
    check_filter(scenario)
    check_full_libvirt(scenario)


def wait_announced(scenario, name):
    """Waits until the VM runs on the node, and the switch sends its frames there."""
    cluster = scenario.cluster
    wait_vms(cluster, "n3", {"silent": name})

    def ports():
        table = system.run(["bridge", "-n", cluster.topology.switch_namespace, "-j", "fdb"]).stdout
        return {entry["ifname"] for entry in json.loads(table) if entry["mac"] == MAC}
    scenario.measured(f"the switch has learned the port of {name} after", wait_until(
        lambda: ports() == {cluster.node(name).plan.port("c")}, 20.0, "the VM is announced"))


def wait_alarms(cluster, code, names):
    """Waits until exactly these nodes have the alarm `code`."""
    def raised():
        alarms = find(status(cluster, "n3")["alarms"], code)
        return sorted(alarm["args"]["node"] for alarm in alarms) == names
    return wait_until(raised, 40.0, f"{names} have the alarm {code}", 0.3)


def cut_uplinks(cluster, names):
    """Takes down the switch ports of the guests' bridge of exactly these nodes."""
    network.batch(cluster.topology.switch_namespace, [
        f"link set {node.plan.port('c')} {'down' if name in names else 'up'}"
        for name, node in cluster.nodes.items()])
    wait_alarms(cluster, "alarm_uplink_down", names)
    wait_until(lambda: sorted(network_conditions(cluster, "n3")) == names, 40.0,
               f"{names} have a condition")


def stop_and_start(cluster):
    cluster.ctl("n3", "vm", "stop", "silent", "--force")
    cluster.ctl("n3", "vm", "start", "silent")


def check_uplinks(scenario):
    cluster = scenario.cluster
    scenario.step("the uplinks of the preferred nodes are down, so the VM starts on n3")
    since = last_event(cluster, "n3")
    cut_uplinks(cluster, ["n1"])
    cut_uplinks(cluster, ["n1", "n2"])
    expect(not disruptions(cluster, "n3", since), "the evacuation does not stop the VM")
    expect(cluster.ctl_result("n3", "health").returncode != 0, "the cluster is not healthy")
    stop_and_start(cluster)
    wait_announced(scenario, "n3")
    scenario.step("the VM still starts when all uplinks are down")
    cut_uplinks(cluster, ["n1", "n2", "n3"])
    stop_and_start(cluster)
    expect(vms(cluster, "n3")["silent"]["state"] == "running", "the VM runs")
    cut_uplinks(cluster, [])
    stop_and_start(cluster)
    wait_announced(scenario, "n1")


def port_checks(cluster):
    return [(result, check["code"]) for result, category, check in doctor(cluster, "n2")[1]
            if category == "libvirt" and check["code"].startswith("doctor_libvirt_")]


def admit(cluster, names):
    """Loads the filter on n2."""
    system.write_file(cluster.node("n2").disk(CLIENTS), "".join(
        f"{name} {cluster.node(name).plan.address(link)}\n" for name in names for link in LINKS))
    cluster.node("n2").run([FILTER])


def check_filter(scenario):
    scenario.step("only nodes reach the TLS port of n2, and they cannot use up libvirt's clients")
    cluster = scenario.cluster
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    stranger = network.enter(cluster.topology.switch_namespace)

    def accepted(prefix):
        with idle_connections(prefix, n2.plan.address("c"), TLS_PORT, 1) as count:
            return count == 1
    expect(accepted(stranger), "the port is open without the filter")
    expect(port_checks(cluster) == [("warning", "doctor_libvirt_port_exposed")], "doctor warns")
    admit(cluster, ["n2", "n3"])
    expect(not accepted(n1.enter()), "n1 is refused while it is not listed")
    expect(port_checks(cluster) == [("warning", "doctor_libvirt_port_outdated")], "n1 is missed")
    admit(cluster, cluster.nodes)
    invalid = n2.run([FILTER, "/dev/stdin"], stdin_text="n1 0.0.0.0/0\n", check=False)
    expect(invalid.returncode != 0 and not accepted(stranger), "another host is refused")
    expect(port_checks(cluster) == [("ok", "doctor_libvirt_port_ok")], "doctor finds the filter")
    n1.run(["virsh", "-c", "qemu+tls://n2/system", "hostname"])
    with idle_connections(n1.enter(), n2.plan.address("c"), TLS_PORT, MAX_CLIENTS + 50) as count:
        expect(0 < count <= FILTER_LIMIT, f"{count} connections were accepted")
        n2.run(["virsh", "hostname"])
    wait_until(lambda: accepted(n1.enter()), 10.0, "closed connections no longer count")
    check_untracked(cluster)
    n2.run(["nft", "flush", "table", "inet", "clusterd_libvirt"])
    expect(port_checks(cluster) == [("problem", "doctor_libvirt_port_exposed")],
           "a lost filter is a problem")


def check_untracked(cluster):
    """Corosync is exempt from connection tracking only while that drops its packets."""
    n2 = cluster.node("n2")

    def require_state(state, hook, rule=""):
        n2.run(["nft", "-f", "-"], stdin_text=(
            f"table inet host {{ chain test {{ type filter hook {hook};"
            f" udp dport 5405 ct state {state} counter accept; {rule} }}; }}\n"))
        wait_until(lambda: "packets 0 " not in n2.run(["nft", "list table inet host"]).stdout, 20.0,
                   f"Corosync's packets are {state}")
        n2.run(["nft", "delete table inet host"])
    require_state("established", "input priority filter")
    # The limit of the table belongs to the whole machine. This rule drops where a full table would,
    # directly after connection tracking, whose priority is -200.
    require_state("untracked", "prerouting priority -199", "udp dport 5405 drop;")
    require_state("established", "input priority filter")


def check_full_libvirt(scenario):
    scenario.step("libvirt on the spare node accepts no new connection")
    cluster = scenario.cluster
    n2 = cluster.node("n2")

    def tolerated():
        return status(cluster, "n3")["cluster"]["reserve"]["tolerated"]

    def flood(node):
        return idle_connections(node.enter(), "127.0.0.1", TCP_PORT, MAX_CLIENTS + 50)
    wait_until(lambda: tolerated() == 1, 30.0, "the reserve covers one failure")
    with flood(n2):
        with flood(cluster.node("n3")):
            scenario.measured("the alarms are raised after", wait_alarms(
                cluster, "alarm_node_cannot_start_vms", ["n2", "n3"]))
            expect(tolerated() == 0, "both nodes have left the reserve")
        wait_alarms(cluster, "alarm_node_cannot_start_vms", ["n2"])
        wait_until(lambda: tolerated() == 1, 30.0, "n3 counts in the reserve again")
        scenario.step("n1 loses power, and the VM starts on n3 at the first attempt")
        since = last_event(cluster, "n3")
        cluster.node("n1").power_cut()
        wait_announced(scenario, "n3")
        starts = select(events(cluster, "n3", since), "vm_starting")
        expect([event["node"] for event in starts] == ["n3"], f"only n3 was tried: {starts}")
    wait_alarms(cluster, "alarm_node_cannot_start_vms", [])


if __name__ == "__main__":
    run(body, node_count=3)
