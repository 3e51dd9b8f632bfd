#!/usr/bin/python3
# ctest: full
"""While the services of a node are down, a local user can bind none of their ports, and still all
other ones. service_ports.py tests when systemd and the package make the reservation.

Each node gets a cgroup of its own as the root of its hierarchy, so the machine is not affected.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, generated_vms  # noqa: E402
from clusterlab.freezer import Freezer  # noqa: E402
from clusterlab.port_user import AS_USER, bindable, everywhere  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.topology import LINKS  # noqa: E402
from clusterlab.view import wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 30.0
SETTINGS = "/etc/clusterd/clusterd.yaml"
STORED = "/var/lib/clusterd/ports"
DEFAULTS = everywhere("tcp", 9465, 9466, 5402, 5404) + everywhere("udp", 5402, 5403, 5404)
MPTCP = "/proc/sys/net/mptcp/enabled"
if os.path.exists(MPTCP):
    DEFAULTS.append("mptcp 0.0.0.0 9466")
OWN_HIERARCHY = """
mount -t cgroup2 none /sys/fs/cgroup
mkdir -p "/sys/fs/cgroup/$0/ports"
mount --bind "/sys/fs/cgroup/$0/ports" /sys/fs/cgroup
echo 0 >/sys/fs/cgroup/cgroup.procs
exec "$@"
"""
# Prints the ports that the kernel assigns to sockets that name none, until none is left.
ASSIGNED = """
import socket
kept = [socket.socket() for _ in range(10)]
for one in kept:
    try:
        one.listen()
        print(one.getsockname()[1])
    except OSError:
        break
"""


class Host:
    def __init__(self, cluster, name):
        self.node = cluster.node(name)
        group = Freezer(cluster.topology.namespace(name), unified=True).group
        self.root = ["unshare", "--mount", "sh", "-ec", OWN_HIERARCHY, os.path.basename(group)]
        self.services = ("clusterd", "heartbeat", *(["beacon"] if self.node.is_satellite else []))
        self.node.run(["sh", "-c", f"[ ! -e {MPTCP} ] || echo 1 >{MPTCP}"])

    def clusterd(self, option):
        return self.node.run([*self.root, "clusterd", option], check=False)

    def stop(self):
        for service in self.services:
            self.node.hold_service(service, signal.SIGTERM)
            wait_until(lambda s=service: self.node.service_pid(s) is None, DEADLINE, "it has ended")

    def start(self):
        for service in self.services:
            self.node.release_service(service)

    def require(self, refused=(), allowed=(), prefix=AS_USER):
        found = bindable(self.node, [*self.root, *prefix], [*refused, *allowed])
        expect(found == list(allowed), f"exactly {allowed} can be bound, but these can: {found}")

    def stored(self):
        return self.node.run(["cat", STORED], check=False).stdout


def default_ports(scenario, host):
    scenario.step(f"the ports of {host.node.name} are reserved, and no others")
    host.stop()
    host.require(allowed=DEFAULTS)
    result = host.clusterd("--reserve-ports")
    host.require(refused=DEFAULTS, allowed=["tcp :: 5403", "udp :: 9466", "tcp :: 7443"])
    expect(result.returncode == 0, f"it reports success: {result}")
    host.require(allowed=DEFAULTS, prefix=[])
    host.require(allowed=["tcp 0.0.0.0 9466"], prefix=["unshare", "--net", *AS_USER])
    host.require(refused=DEFAULTS, prefix=[*AS_USER, "unshare", "--map-root-user"])
    host.start()
    wait_online(scenario.cluster)


def declared_ports(scenario, host):
    scenario.step("the port for sites is reserved once a site is declared, even before the daemon")
    cluster = scenario.cluster
    generated_vms.require_applied(
        cluster, sites={"south": {"addresses": [cluster.node("n2").plan.address(LINKS[0])]}})
    wait_until(lambda: "7443" in host.stored(), DEADLINE, "the daemon has stored the port")
    host.stop()
    host.clusterd("--release-ports")
    host.require(allowed=DEFAULTS)
    host.clusterd("--reserve-ports")
    host.require(refused=DEFAULTS + everywhere("tcp", 7443))


def changed_ports(scenario, host):
    scenario.step("changed ports are reserved, and the former ones until the daemon has restarted")
    kept = [line for line in configs.CLUSTERD_YAML.splitlines(True) if "_listen" not in line]
    write_file(host.node.disk(SETTINGS), "".join(kept) + (
        "metrics_listen: 127.0.0.1:9000\nweb_listen: '[::1]:40001'\nsite_listen: 0.0.0.0:7000\n"
        "console_port: 6000\nlink_probe_port: 6002\n"))
    changed = everywhere("tcp", 9000, 40001, 7000, 6000) + everywhere("udp", 6001, 6002)
    proxy = [f"tcp {host.node.plan.address(LINKS[0])} 9000"]
    expect(host.clusterd("--reserve-ports").returncode == 0, "it reports success")
    host.require(refused=changed + DEFAULTS, allowed=proxy)
    host.start()
    wait_until(lambda: "9000" in host.stored(), DEADLINE, "the daemon has stored its ports")
    host.stop()
    host.clusterd("--reserve-ports")
    host.require(refused=changed, allowed=everywhere("tcp", 9465, 9466, 7443))

    scenario.step("the kernel does not assign a reserved port either")
    host.node.run(["sh", "-c", "echo 40000 40003 >/proc/sys/net/ipv4/ip_local_port_range"])
    assigned = host.node.run([*host.root, *AS_USER, "python3", "-c", ASSIGNED]).stdout.split()
    expect(assigned and "40001" not in assigned, f"only the others are assigned: {assigned}")

    scenario.step("invalid settings are an error, and release nothing")
    write_file(host.node.disk(SETTINGS), "web_listen: [\n")
    result = host.clusterd("--reserve-ports")
    expect(result.returncode == 1 and SETTINGS in result.stderr, f"it names the file: {result}")
    host.require(refused=changed)

    scenario.step("the ports of the largest number of mirrors fit")
    mirrors = range(7800, 7800 + 256)
    write_file(host.node.disk(STORED), host.stored() + "".join(f"tcp {n} *\n" for n in mirrors))
    host.clusterd("--reserve-ports")
    host.require(refused=changed + everywhere("tcp", *mirrors))


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[])
    wait_online(cluster)
    voter, satellite = Host(cluster, "n1"), Host(cluster, "n4")
    cluster.ctl("n1", "disarm", "--reason", "the test stops a beacon together with its daemon")
    for host in (voter, satellite):
        default_ports(scenario, host)
    declared_ports(scenario, voter)
    changed_ports(scenario, voter)


if __name__ == "__main__":
    run(body, node_count=4, satellites=1)
