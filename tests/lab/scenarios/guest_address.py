#!/usr/bin/python3
# ctest: full
"""A real guest agent reports the address of a BMC, of another node's second Corosync link, and an
address outside health.networks. The host sends no probe to any of them, the VM's health is unknown,
and the VM is not restarted. The check resumes when the guest also reports its own address.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import plan_guests  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import disruptions, initialize_and_wait, last_event, vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
HEALTH = ("{ networks: [10.99.0.0/16], probes: [ { name: web, http: { port: 80, path: /healthz },"
          " interval: 1s, timeout: 2s, failure_threshold: 5 } ] }")
COUNT_PROBES = """
table ip probes {{
  counter misdirected {{}}
  chain output {{
    type filter hook output priority 0
    tcp dport 80 ip daddr != {guest} counter name misdirected
  }}
}}
"""


def misdirected_packets(node):
    listed = node.run(["nft", "-j", "list", "counter", "ip", "probes", "misdirected"]).stdout
    return json.loads(listed)["nftables"][-1]["counter"]["packets"]


def wait_healthy(cluster):
    wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "healthy", DEADLINE, "vm1 is healthy")


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    other = cluster.topology.plan("n2")
    own_address = plan_guests(cluster.topology, ["n1"], 1)[0][1].address
    initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                        health={"vm1": HEALTH})
    node.run(["nft", "-f", "-"], stdin_text=COUNT_PROBES.format(guest=own_address))
    node.run(["ip", "route", "add", "10.98.0.0/24", "dev", other.interface("c")])
    wait_healthy(cluster)
    before = last_event(cluster, "n1")

    # The guest adds each address to its loopback interface, so that it sends no ARP replies for it.
    previous = "ip -4 addr flush dev eth0"
    for address in (other.bmc_address, other.address("b"), "10.98.0.7"):
        scenario.step(f"the guest reports {address}")
        in_guest(cluster, "vm1", "echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore;"
                 f" ip addr add {address}/32 dev lo; {previous}")
        previous = f"ip addr del {address}/32 dev lo"

        def rejected(reported=address):
            expect(misdirected_packets(node) == 0, f"n1 sent no probe to {reported}")
            vm = vms(cluster, "n2")["vm1"]
            return vm["health"] == "unknown" and any(
                reported in notice["args"]["reason"]
                for notice in find(vm["reason"], "check_not_run"))
        wait_until(rejected, DEADLINE, f"status shows that {address} is rejected")

    scenario.step("the guest reports a node's address first and its own address second")
    in_guest(cluster, "vm1", f"ip addr add {other.address('a')}/32 dev eth0;"
             f" ip addr add {own_address}/24 dev eth0")
    wait_healthy(cluster)
    expect(misdirected_packets(node) == 0, "n1 sent no probe to a rejected address")
    expect(not disruptions(cluster, "n1", before), "no rejected address caused a restart")


if __name__ == "__main__":
    run(body, node_count=2)
