"""The link between two sites. Their switches route between 10.98.1.0/24 and 10.98.2.0/24.

Each node has an address of its site's range on link c. Nothing else crosses the link.
"""

import json
import os

from . import hosts, network
from .system import run, spawn_detached
from .wait import wait_until

INTERFACE = "wan"


class Wan:
    """The link between the labs with the topologies `home` and `recovery`."""

    def __init__(self, home, recovery):
        self._ends = {1: home, 2: recovery}

    def addresses(self, topology):
        """Returns the addresses at which the other site reaches the nodes of this one."""
        number = 1 if topology == self._ends[1] else 2
        return [f"10.98.{number}.{10 + node.index}" for node in topology.nodes]

    def build(self, round_trip_ms=0, megabits=0):
        """Creates the link, with a delay and a bandwidth limit in Mbit/s if they are not 0."""
        if round_trip_ms:
            self._build_delay_line(round_trip_ms / 2)
        else:
            network.batch(self._ends[1].switch_namespace, [
                f"link add {INTERFACE} type veth peer name {INTERFACE}"
                f" netns {self._ends[2].switch_namespace}"])
        for number, topology in self._ends.items():
            other = 3 - number
            network.batch(topology.switch_namespace, [
                f"address add 10.98.0.{number}/24 dev {INTERFACE}", f"link set {INTERFACE} up",
                f"address add 10.98.{number}.1/24 dev brc",
                f"route add 10.98.{other}.0/24 via 10.98.0.{other}"])
            for node, address in zip(topology.nodes, self.addresses(topology)):
                hosts.node_of(topology, node.name).configure_network([
                    f"address add {address}/24 dev {network.GUEST_BRIDGE}",
                    f"route add 10.98.{other}.0/24 via 10.98.{number}.1"])
        if megabits:
            self.limit(1000 * megabits)
        self.heal()

    def limit(self, kilobits):
        """Limits each direction to this many kbit/s. With 0, it removes an earlier limit."""
        burst = "64kb" if kilobits >= 1000 else "4kb"  # a longer queue would delay for seconds
        queue = ["tbf", "rate", f"{kilobits}kbit", "burst", burst, "latency", "100ms"]
        for topology in self._ends.values():
            run(["tc", "-n", topology.switch_namespace, "qdisc", "replace" if kilobits else "del",
                 "dev", INTERFACE, "root", *(queue if kilobits else ())])

    def cut(self):
        """Drops all packets between the sites, without an error on the nodes."""
        self._forward(0)

    def heal(self):
        self._forward(1)

    def bytes_carried(self):
        """Returns the bytes that have crossed the link in both directions, with all headers."""
        shown = run(["ip", "-n", self._ends[1].switch_namespace, "-j", "-s", "link", "show",
                     INTERFACE]).stdout
        counters = json.loads(shown)[0]["stats64"]
        return counters["tx"]["bytes"] + counters["rx"]["bytes"]

    def _forward(self, value):
        for topology in self._ends.values():
            run([*network.enter(topology.switch_namespace), "sh", "-c",
                 f"echo {value} > /proc/sys/net/ipv4/ip_forward"])

    def _build_delay_line(self, delay_ms):
        # wirefilter also works on kernels without netem. `down` ends the processes, because they
        # are in the switch's namespace.
        home, recovery = self._ends.values()
        enter, far = network.enter(home.switch_namespace), f"{INTERFACE}-far"
        hub, log = os.path.join(home.directory, "wan"), os.path.join(home.directory, "wan.log")
        spawn_detached([*enter, "sh", "-c",
                        f"sleep infinity | vde_switch --hub --tap {INTERFACE} --sock {hub}"],
                       log=log)
        wait_until(lambda: os.path.exists(f"{hub}/ctl"), 10.0, "vde_switch listens")
        spawn_detached([*enter, "sh", "-c",
                        f"sleep infinity | wirefilter -v {hub}:tap://{far} -d {delay_ms:g}"],
                       log=log)
        wait_until(lambda: run([*enter, "ip", "link", "show", far], check=False).returncode == 0,
                   10.0, "wirefilter creates its interface")
        network.batch(home.switch_namespace, [
            f"link set {far} netns {recovery.switch_namespace} name {INTERFACE}"])
