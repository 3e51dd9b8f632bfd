#!/usr/bin/python3
# ctest: full
"""The reserve is OK only if a failover would work: with the memory that the hosts need themselves,
with the uplinks of Linux and Open vSwitch bridges, and after the first query of a fence device.

The nodes declare neither `capacity` nor `host_reserved`.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import notices, system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
DOMAIN = """<domain type='qemu'><name>{name}</name>
<uuid>5d3c1a00-0000-4000-8000-00000000009{number}</uuid><memory unit='MiB'>{memory}</memory>
<os><type arch='x86_64'>hvm</type></os><devices>{devices}</devices></domain>"""
INTERFACE = """<interface type='bridge'><source bridge='{bridge}'/>{port}<model type='virtio'/>
<mac address='52:54:00:00:96:0{number}'/><rom enabled='no'/></interface>"""
START_OPEN_VSWITCH = """
mkdir /run/openvswitch && cd /run/openvswitch
ovsdb-tool create conf.db /usr/share/openvswitch/vswitch.ovsschema
ovsdb-server --detach --remote=punix:db.sock /run/openvswitch/conf.db
ovs-vsctl --no-wait init
ovs-vswitchd --detach
ovs-vsctl add-br ovs0 -- set bridge ovs0 datapath_type=netdev
ovs-vsctl add-port ovs0 own0 -- set interface own0 type=internal
"""


def folder_of(cluster):
    return os.path.join(cluster.topology.directory, "declarations")


def declare(cluster, name, number, settings, memory=32, devices=""):
    path = os.path.join(folder_of(cluster), name)
    system.write_file(f"{path}.xml",
                      DOMAIN.format(name=name, number=number, memory=memory, devices=devices))
    system.write_file(f"{path}.yaml", f"vms:\n  {name}: {{domain: {name}.xml, {settings}}}\n")
    return cluster.ctl_json("n1", "apply", "-f", f"{path}.yaml")


def reserve(cluster):
    return status(cluster, "n3")["cluster"]["reserve"]


def wait_isolated(cluster, vm, nodes):
    def isolated():
        readiness = vms(cluster, "n3")[vm]["readiness"]
        return {one["node"]: one["cause"] for one in readiness["problems"]}
    wait_until(lambda: isolated() == dict.fromkeys(nodes, "no_uplink"), 40.0,
               f"exactly {nodes} lack the uplink of {vm}")


def add_card(node, name):
    node.run(["ip", "link", "add", name, "up", "type", "veth", "peer", "name", f"{name}-far"])
    node.run(["ip", "link", "set", f"{name}-far", "up"])


def check_margin(scenario):
    scenario.step("a VM that needs almost all memory of a host is rejected")
    cluster = scenario.cluster
    node = status(cluster, "n1")["nodes"][0]
    expect(node["memory_total"] == node["capacity"]["memory"], "a failover may use all memory")
    expect(node["margin"]["host"] > 1024 * MIB, f"the host reports its margin: {node['margin']}")
    reply = declare(cluster, "huge", 0, "state: running", node["memory_total"] // MIB - 256)
    expect(reply.rejected("admission_denied"), "the margin is kept")


def check_open_vswitch(scenario):
    scenario.step("an Open vSwitch bridge has an uplink only on n1, and then also on n2")
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.run(["sh", "-ec", f"exec >/dev/null 2>&1\n{START_OPEN_VSWITCH}"])
        add_card(node, "card1")
    port = "<virtualport type='openvswitch'/>"
    declare(cluster, "switched", 1, "state: stopped",
            devices=INTERFACE.format(bridge="ovs0", port=port, number=1))
    wait_isolated(cluster, "switched", [])
    cluster.node("n1").run(["ovs-vsctl", "add-port", "ovs0", "card1"])
    wait_isolated(cluster, "switched", ["n2", "n3"])
    cluster.node("n2").run(["ovs-vsctl", "add-port", "ovs0", "card1"])
    wait_isolated(cluster, "switched", ["n3"])
    cluster.node("n2").run(["ip", "link", "set", "card1-far", "down"])
    wait_isolated(cluster, "switched", ["n2", "n3"])


def check_linux_bridge(scenario):
    scenario.step("a private bridge gets an uplink on n1 alone")
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.run(["ip", "link", "add", "tenant", "up", "type", "bridge"])
    declare(cluster, "bridged", 2, "placement: {prefer: [n1]}",
            devices=INTERFACE.format(bridge="tenant", port="", number=2))
    wait_vms(cluster, "n3", {"bridged": "n1"})
    wait_until(lambda: reserve(cluster)["ok"], 30.0, "the reserve is OK")
    expect(not status(cluster, "n3")["alarms"], "a private network raises no alarm")
    add_card(cluster.node("n1"), "card0")
    cluster.node("n1").run(["ip", "link", "set", "card0", "master", "tenant"])
    wait_isolated(cluster, "bridged", ["n2", "n3"])
    wait_until(lambda: reserve(cluster)["tolerated"] == 0, 10.0, "the reserve is insufficient")
    expect(notices.has(status(cluster, "n3")["alarms"], "alarm_uplink_down", node="n2"),
           "an alarm names the node")


def check_first_query(scenario, path):
    scenario.step("a fence device is declared under a new name, and responds slowly")
    cluster = scenario.cluster
    cluster.bmc("n2").set_delay(8.0)
    with open(path, encoding="ascii") as file:
        text = file.read()
    device = status(cluster, "n1")["nodes"][1]["fence_devices"][0]["name"]
    system.write_file(path, text.replace(device, "renamed"))
    cluster.ctl("n1", "apply", "-f", path)
    expect("Reserve: checking" in cluster.ctl_result("n1", "status").stdout, "status is checking")
    health = cluster.ctl_result("n1", "health")
    expect(health.returncode == 3 and "checking" in health.stdout, f"health: {health.stdout}")
    cluster.bmc("n2").set_delay(0.0)
    wait_until(lambda: reserve(cluster)["ok"], 60.0, "the reserve is OK")


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[], fence_timeout="60s",
                       fence_options=", ipmitool_timeout: 60, power_timeout: 50")
    wait_online(cluster)
    path = os.path.join(folder_of(cluster), "lab.yaml")
    with open(path, encoding="ascii") as file:
        text = re.sub(r"^    (capacity|host_reserved):.*\n", "", file.read(), flags=re.MULTILINE)
    system.write_file(path, text)
    cluster.ctl("n1", "apply", "-f", path)
    check_margin(scenario)
    declare(cluster, "plain", 3, "placement: {prefer: [n2]}")
    wait_vms(cluster, "n3", {"plain": "n2"})
    check_first_query(scenario, path)
    check_open_vswitch(scenario)
    check_linux_bridge(scenario)
    scenario.step("n1 loses power, and its VM still starts on a node without the uplink")
    cluster.node("n1").power_cut()
    wait_until(lambda: (vm := vms(cluster, "n3")["bridged"])["state"] == "running"
               and vm["node"] != "n1", 60.0, "bridged runs elsewhere")


if __name__ == "__main__":
    run(body, node_count=3, programs={"ovs-vswitchd": "openvswitch-switch"})
