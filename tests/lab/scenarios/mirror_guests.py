#!/usr/bin/python3
# ctest: full
"""A bridged guest cannot take the address of a mirror's peer, even on a node without a copy.

The mirrors are between n1 and n2, and the guest runs on n3. Their devices do not exist, and a web
server on n1 takes the place of DRBD. mirror_filter.py tests the other half of the filter.
"""

import contextlib
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, generated_vms, network  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import initialize_and_wait, status  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from mirror_filter import FILTER  # noqa: E402

BRIDGE = network.GUEST_BRIDGE
DEADLINE = 40.0
# The addresses of n1 and n2, and the port. n3 has no address in the last network.
MIRRORS = {"four": ("10.99.2.241", "10.99.2.242", 7800), "six": ("fd00:99::1", "fd00:99::2", 7801),
           "far": ("10.97.0.1", "10.97.0.2", 7802)}
OTHER_PORT = 7900
SERVER = """import socket, sys, threading
def serve(server):
    while True:
        with server.accept()[0] as client:
            client.recv(1024)
            client.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\nconnected")
for port in sys.argv[1:]:
    server = socket.create_server(("", int(port)), family=socket.AF_INET6, dualstack_ipv6=True)
    threading.Thread(target=serve, args=[server], daemon=True).start()
print(flush=True)
sys.stdin.read()"""


def with_prefix(address):
    return address + ("/64" if ":" in address else "/24")


@contextlib.contextmanager
def listening(node):
    ports = [str(port) for *_, port in MIRRORS.values()]
    with node.popen(["python3", "-c", SERVER, str(OTHER_PORT), *ports], stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE) as server:
        expect(server.stdout.readline(), "the ports are open")
        yield


def connects(cluster, address, port):
    host = f"[{address}]" if ":" in address else address
    return "connected" in in_guest(cluster, "vm1",
                                   f"timeout 2 wget -q -O - http://{host}:{port}/; true")


def takes_neighbor_entry(cluster, local, peer):
    """Returns whether n1 finds a machine at the peer's address, which only the guest has."""
    n1 = cluster.node("n1")
    n1.configure_network([f"neigh flush dev {BRIDGE}"])
    connects(cluster, local, OTHER_PORT)
    n1.run(["timeout", "1", "bash", "-c", f": >/dev/tcp/{peer}/{OTHER_PORT}"], check=False)
    return "lladdr" in n1.run(["ip", "neigh", "show", peer]).stdout


def check_filter(cluster):
    for name, (local, peer, port) in MIRRORS.items():
        expect(not connects(cluster, local, port), f"the guest does not reach the port of {name}")
        expect(name == "far" or not takes_neighbor_entry(cluster, local, peer),
               f"the guest cannot announce {peer}")
    expect(connects(cluster, MIRRORS["far"][0], OTHER_PORT),
           "an address outside the node's networks remains usable for other ports")


def other_domain(interface):
    xml = bare_guest.domain_xml(interface).replace("vm1", "named")
    return xml.replace(bare_guest.UUID, bare_guest.UUID[:-1] + "0")


def check_declarations(cluster):
    cluster.node("n3").run(["virsh", "net-define", "/dev/stdin"], stdin_text=(
        "<network><name>direct</name><forward mode='bridge'>"
        f"<interface dev='{BRIDGE}'/></forward></network>"))
    path = os.path.join(cluster.topology.shared_directory, "named.xml")
    for kind, source, is_rejected in (
            ("bridge", f"<source bridge='{BRIDGE}'/>", False),
            ("bridge", f"<source bridge='{BRIDGE}'/><target dev='named0'/>", True),
            ("direct", f"<source dev='{BRIDGE}' mode='bridge'/>", True),
            ("network", "<source network='direct'/>", True)):
        write_file(path, other_domain(
            f"<interface type='{kind}'><mac address='52:54:00:00:77:01'/>{source}</interface>"))
        reply = generated_vms.apply(cluster, "--dry-run",
                                    vms={"named": {"domain": path, "state": "stopped"}})
        expect(reply.has("config_mirror_exposed") == is_rejected
               and (reply.returncode == 1) == is_rejected, f"{source}: {reply}")


def check_alarm(cluster):
    def is_raised():
        return has(status(cluster, "n3")["alarms"], "alarm_mirror_exposed")
    expect(not is_raised(), "a filtered guest raises no alarm")
    n3 = cluster.node("n3")
    xml = other_domain(f"<interface type='bridge'><source bridge='{BRIDGE}'/>"
                       "<target dev='named0'/><model type='virtio'/></interface>")
    n3.run(["virsh", "create", "/dev/stdin", "--paused"], stdin_text=xml)
    wait_until(is_raised, DEADLINE, "the alarm is raised", 1.0)
    n3.run(["virsh", "destroy", "named"])


def body(scenario):
    cluster = scenario.cluster
    n1, n3 = cluster.node("n1"), cluster.node("n3")

    def is_loaded():
        return "clusterd_mirror_guests" in n3.run(["nft", "list", "tables"]).stdout

    with scenario.witness() as witness, listening(n1):
        initialize_and_wait(cluster, {"vm1": "n3"}, workers=["n3"], vms_per_node=1)
        for node in (n1, n3):
            node.run(["sh", "-ec", f"cd /proc/sys/net/ipv6/conf/{BRIDGE}; echo 0 >accept_dad;"
                      " echo 0 >disable_ipv6"])
        n3.configure_network([f"address add fd00:99::3/64 dev {BRIDGE}"])
        in_guest(cluster, "vm1", "echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad;"
                 " ip -4 addr flush dev eth0")
        for local, peer, port in MIRRORS.values():
            n1.configure_network([f"address add {with_prefix(local)} dev {BRIDGE}"])
            in_guest(cluster, "vm1", f"ip addr add {with_prefix(peer)} dev eth0")
            wait_until(lambda end=(local, port): connects(cluster, *end), DEADLINE,
                       f"the guest connects as {peer} before the declaration")
            expect(takes_neighbor_entry(cluster, local, peer), f"the guest announces {peer}")

        scenario.step("the declaration of the mirrors shuts the guest out")
        generated_vms.require_applied(cluster, mirrors={name: {
            "nodes": ["n1", "n2"], "minor": port, "port": port,
            "existing": {node: {"device": f"/dev/missing/{name}", "address": address}
                         for node, address in zip(("n1", "n2"), addresses)}}
            for name, (*addresses, port) in MIRRORS.items()})
        wait_until(lambda: not connects(cluster, *MIRRORS["four"][::2]), DEADLINE,
                   "the guest is shut out")
        check_filter(cluster)

        scenario.step("the script of nftables.service restores the filter")
        n3.run(["sh", "-ec", f"nft delete table bridge clusterd_mirror_guests; {FILTER}"])
        expect(is_loaded(), "the table exists again")

        scenario.step("a guest that the filter would not cover cannot be declared")
        check_declarations(cluster)

        scenario.step("such a guest raises an alarm if it runs")
        check_alarm(cluster)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
