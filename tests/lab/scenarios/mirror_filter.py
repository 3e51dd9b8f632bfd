#!/usr/bin/python3
# ctest: full
"""Only root on the peer reaches the port of a mirror. Programs take the place of DRBD."""

import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402

FILTER = os.path.join(REPOSITORY, "etc/setup/mirror-filter")
PORT = 7800
USER = 65534
LISTEN = """import os, socket, sys
os.setuid(int(sys.argv[1]))
server = socket.create_server((sys.argv[2], int(sys.argv[3])))
print(flush=True)
sys.stdin.read()"""
CONNECT = """import os, socket, sys
import encodings.idna
os.setuid(int(sys.argv[1]))
try:
    socket.create_connection((sys.argv[2], int(sys.argv[3])), 1)
    print("connected")
except TimeoutError:
    pass"""


def body(scenario):
    cluster = scenario.cluster
    n1, n2, n3 = cluster.nodes.values()
    address = n1.plan.address("c")

    def connects(client, user=0, listener=0):
        with subprocess.Popen([*n1.enter(), "python3", "-c", LISTEN, str(listener), address,
                               str(PORT)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
            expect(server.stdout.readline(), "the port is open")
            command = [*client, "python3", "-c", CONNECT, str(user), address, str(PORT)]
            return bool(system.run(command).stdout)

    # The namespace of a guest is connected to n2, which gives it its own address.
    n2.run(["sh", "-ec", """ip netns add guest
        ip link add nat up type veth peer name nat netns guest
        ip address add 169.254.9.1/30 dev nat
        ip -n guest address add 169.254.9.2/30 dev nat
        ip -n guest link set nat up
        ip -n guest route add default via 169.254.9.1
        echo 1 >/proc/sys/net/ipv4/ip_forward
        nft 'table ip guest { chain out { type nat hook postrouting priority 100;
          iifname nat masquerade; }; }'"""])
    intruders = {
        "another node": (n3.enter(),),
        "another host": (network.enter(cluster.topology.switch_namespace),),
        "a local user": (n1.enter(), USER),
        "a user of the peer": (n2.enter(), USER),
        "a guest of the peer": ([*n2.enter(), "ip", "netns", "exec", "guest"],),
        "a user who listens on the port": (n2.enter(), 0, USER)}
    for name, intruder in intruders.items():
        expect(connects(*intruder), f"{name} gets a connection without the filter")
    for node, peer in ((n1, n2), (n2, n1)):
        node.run(["sh", "-ec", f"""mkdir -p /run/clusterd/mirrors; cd /run/clusterd/mirrors
            echo {node.plan.address("c")} {peer.plan.address("c")} {PORT} >a.port
            echo 2001:db8::1 2001:db8::2 {PORT + 1} >b.port
            {FILTER}"""])
    expect(connects(n2.enter()), "the peer connects")
    invalid = n1.run(["sh", "-c", f"echo 0.0.0.0/0 {address} 1 >/run/clusterd/mirrors/c.port;"
                                  f" {FILTER}"], check=False)
    expect(invalid.returncode != 0, "an invalid file is rejected")
    for name, intruder in intruders.items():
        expect(not connects(*intruder), f"{name} gets no connection")
    n1.run(["sh", "-ec", f"rm /run/clusterd/mirrors/*.port; {FILTER}"])
    expect(connects(n3.enter()), "the port is free when the mirror is gone")


if __name__ == "__main__":
    run(body, node_count=3)
