#!/usr/bin/python3
# ctest: full
"""Without health.address and health.networks, a guest can direct a probe only at itself.

No declaration has the guest's address, as with DHCP. The other addresses belong to n2, but clusterd
does not know that, so they stand for a switch and for storage servers.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network  # noqa: E402
from clusterlab.declarations import plan_guests  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import disruptions, initialize_and_wait, last_event, status, vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from guest_address import COUNT_PROBES, DEADLINE, misdirected_packets, wait_healthy  # noqa: E402

HEALTH = ("{ probes: [ { name: web, http: { port: 80, path: /healthz }, interval: 1s, timeout: 2s,"
          " failure_threshold: 5 } ] }")
NEIGHBOR, STORAGE, ROUTED = "10.99.2.240", "10.99.1.240", "10.98.0.7"
IPV6 = "fd00:99::"


def body(scenario):
    cluster = scenario.cluster
    n1, n2 = cluster.nodes.values()
    own = plan_guests(cluster.topology, ["n1"], 1)[0][1].address
    bridge = network.GUEST_BRIDGE
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1,
                            health={"vm1": HEALTH})
        wait_healthy(cluster)
        before = last_event(cluster, "n1")
        n2.configure_network([f"address add {NEIGHBOR}/32 dev {bridge}",
                              f"address add {STORAGE}/32 dev {n2.plan.interface('b')}",
                              f"address add {ROUTED}/32 dev lo"])
        n1.configure_network([f"route add {ROUTED} via {n2.plan.address('c')}"])
        n1.run(["nft", "-f", "-"], stdin_text=COUNT_PROBES.format(guest=own))

        previous = "ip -4 addr flush dev eth0"
        for address in (NEIGHBOR, STORAGE, ROUTED):
            scenario.step(f"the guest reports {address}")
            in_guest(cluster, "vm1", "echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore;"
                     f" ip addr add {address}/32 dev lo; {previous}")
            previous = f"ip addr del {address}/32 dev lo"

            def is_rejected(reported=address):
                expect(misdirected_packets(n1) == 0, f"n1 sent no probe to {reported}")
                alarms = find(status(cluster, "n2")["alarms"], "alarm_vm_health_unknown")
                return reported in str(alarms)
            wait_until(is_rejected, DEADLINE, f"an alarm names {address}")

        scenario.step("the guest is probed at an IPv6 address of its own")
        n1.run(["sh", "-ec", f"echo 0 >/proc/sys/net/ipv6/conf/{bridge}/disable_ipv6;"
                f" ip address add {IPV6}1/64 dev {bridge} nodad"])
        in_guest(cluster, "vm1", "echo 0 > /proc/sys/net/ipv6/conf/eth0/accept_dad;"
                 f" ip addr add {IPV6}2/64 dev eth0; {previous}")
        wait_healthy(cluster)
        expect(not disruptions(cluster, "n1", before), "no rejected address caused a restart")

        scenario.step("a guest that does not reply to ARP fails its probe, and is restarted")
        in_guest(cluster, "vm1", f"ip link set eth0 arp off; ip addr add {own}/24 dev eth0;"
                 f" ip addr del {IPV6}2/64 dev eth0")
        n1.configure_network([f"neigh flush dev {bridge}"])
        wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "unhealthy"
                   or disruptions(cluster, "n1", before), DEADLINE, "vm1 is unhealthy", 0.5)
        wait_healthy(cluster)
        expect(disruptions(cluster, "n1", before), "vm1 was restarted")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2)
