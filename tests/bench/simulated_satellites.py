"""Adds satellites with simulated hypervisors to a lab. simulated_satellites.cc runs them."""

import os
import subprocess

from clusterlab.system import write_file
from clusterlab.view import status
from clusterlab.wait import wait_until

NETWORK = "10.98.0"  # one address for each of them, which a real satellite owns
PROCESSES = 2


class SimulatedSatellites:
    """`count` satellites, whose ids follow those of the lab's nodes. `count` may be 0."""

    def __init__(self, cluster, count):
        self.cluster = cluster
        self.ids = range(len(cluster.nodes) + 1, len(cluster.nodes) + 1 + count)
        self.names = [f"n{number}" for number in self.ids]
        self.processes = []

    def join(self, via, bin_directory, deadline):
        """Lists, starts and declares the satellites, and waits until all are members."""
        if not self.ids:
            return
        host = self.cluster.node(self.cluster.satellites[0])
        host.configure_network([f"route add local {NETWORK}.0/24 dev lo"])
        entries = "".join(f"    node {{\n        nodeid: {number}\n        name: n{number}\n"
                          f"        ring0_addr: {NETWORK}.{index + 1}\n    }}\n"
                          for index, number in enumerate(self.ids))
        gateway = self.cluster.topology.plan(host.name).address("a")
        for name, node in self.cluster.nodes.items():
            if name in self.cluster.voters:
                node.configure_network([f"route add {NETWORK}.0/24 via {gateway}"])
            path = node.disk("/etc/corosync/corosync.conf")
            with open(path, encoding="utf-8") as file:
                text = file.read()
            write_file(path, text.replace("satellites {\n", "satellites {\n" + entries))
        share = -(-len(self.ids) // PROCESSES)
        for first in range(0, len(self.ids), share):
            ids = self.ids[first:first + share]
            self.processes.append(host.popen(
                [os.path.join(bin_directory, "simulated_satellites"), str(ids[0]), str(len(ids))],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
                start_new_session=True))
        self.set_nice(-10)  # below the real daemons, but above the many fence agents
        wait_until(lambda: set(self.names) <= set(status(self.cluster, via)["cluster"]["members"]),
                   deadline, "the simulated satellites are members", 2)
        self.cluster.ctl(via, "apply", "-f", self._write_declarations(), timeout=deadline)

    def set_nice(self, value):
        for process in self.processes:
            with open(f"/proc/{process.pid}/autogroup", "w", encoding="ascii") as file:
                file.write(str(value))

    def _write_declarations(self):
        """Without fence devices, the proof of the reserve would skip these nodes."""
        folder = self.cluster.topology.shared_directory
        devices, nodes = ["fence_devices:"], ["nodes:"]
        for name in self.names:
            write_file(f"{folder}/{name}.power", "on")
            devices.append(f"  bmc-{name}: {{ agent: fence_dummy,"
                           f" options: {{ status_file: {folder}/{name}.power }} }}")
            nodes.append(f"  {name}: {{ fencing: [[bmc-{name}]] }}")
        path = os.path.join(self.cluster.topology.directory, "declarations", "simulated.yaml")
        write_file(path, "\n".join(devices + nodes) + "\n")
        return path

    def _send(self, command):
        """Returns (running VMs, lowest log index) for each process."""
        for process in self.processes:
            print(command, file=process.stdin)
        replies = [process.stdout.readline().split() for process in self.processes]
        if not all(replies):
            raise RuntimeError("a process with simulated satellites has ended")
        return [(int(running), int(index)) for running, index in replies]

    def count_running(self):
        return sum(running for running, _ in self._send("status"))

    def lose_disks(self):
        self._send("lose-disks")

    def catch_up(self, log_index, deadline):
        """Waits until all have applied the whole log, whose length `log_index()` returns."""
        def is_current():
            length = log_index()
            return all(index >= length for _, index in self._send("status"))
        wait_until(is_current, deadline, "the simulated satellites have applied the log", 1)

    def stop(self):
        for process in self.processes:
            process.communicate()
