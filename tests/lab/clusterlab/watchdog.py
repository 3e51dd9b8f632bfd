#!/usr/bin/python3
"""Emulates the hardware watchdog of a node.

    watchdog.py LAB-DIRECTORY NODE TIMEOUT

clusterd-watchdog writes to a FIFO instead of /dev/watchdog. This process runs outside the node, so
its timer keeps running while the node is frozen. If no byte arrives for TIMEOUT seconds, it cuts
the node's power and records the time. It boots a container again, but no other node. A 'V' disarms
the timer until the next byte, and so does a loss of power.
"""

import json
import os
import select
import sys

if __name__ == "__main__":
    sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from clusterlab.configs import WATCHDOG_FILE  # noqa: E402
from clusterlab.hosts import SHARED, TEST_ROOT, Container  # noqa: E402
from clusterlab.node import Node  # noqa: E402
from clusterlab.system import load_process, save_process, spawn_detached  # noqa: E402
from clusterlab.topology import Topology  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from clusterlab.witness import now  # noqa: E402


class Watchdog:
    """Controls the watchdog process of one node. `down` stops it."""

    def __init__(self, node):
        self._node = node
        self._directory = node.directory

    def start(self, timeout):
        """Creates the device with a timeout in seconds, and waits until it exists."""
        fifo = _fifo(self._node)
        process = spawn_detached(
            [sys.executable, "-B", "-E", "-s", os.path.abspath(__file__),
             self._node.topology.directory, self._node.name, timeout],
            log=os.path.join(self._directory, "watchdog.log"))
        save_process(os.path.join(self._directory, "watchdog.pid"), process)
        wait_until(lambda: os.path.exists(fifo), 5.0, f"the watchdog of {self._node.name}")

    def arm_by_default(self):
        """Restarts the daemon with the setting that `cluster setup` writes for a real watchdog."""
        with open(self._node.disk("/etc/clusterd/clusterd.yaml"), "a", encoding="ascii") as file:
            file.write("arm_watchdog: auto\n")
        self._node.kill_service("clusterd")

    def stop(self):
        process = load_process(os.path.join(self._directory, "watchdog.pid"))
        if process:
            process.kill()

    def resets(self):
        """Returns [{fed, reset}]: the last keepalive and the reset, on the witness's clock."""
        try:
            with open(_record(self._directory), encoding="ascii") as file:
                return [json.loads(line) for line in file]
        except FileNotFoundError:
            return []


def install_watchdog(host, timeout=10):
    """Gives a running Container a watchdog that `cluster setup` finds, and returns it. By default
    it fires as iTCO_wdt does, at the second expiry of clusterd's timeout. The cluster needs
    `allow_unsafe_watchdog` to trust a FIFO."""
    watchdog = Watchdog(host)
    watchdog.start(timeout)
    list_watchdog(host, "iTCO_wdt")
    host.shell(f"ln -s {SHARED}/{os.path.basename(_fifo(host))} {TEST_ROOT}/dev/watchdog0")
    return watchdog


def list_watchdog(host, identity, state="inactive"):
    """Sets what the sysfs of a Container reports about its watchdog."""
    entry = f"{TEST_ROOT}/sys/class/watchdog/watchdog0"
    host.shell(f"mkdir -p {entry} {TEST_ROOT}/dev; echo '{identity}' >{entry}/identity;"
               f" echo {state} >{entry}/state")


def _fifo(node):
    if node.topology.tier != "containers":
        return node.disk(WATCHDOG_FILE)
    # An overlay file system would give the container another pipe of the same name.
    return os.path.join(node.topology.shared_directory, f"watchdog-{node.name}")


def _record(directory):
    return os.path.join(directory, "watchdog.jsonl")


def main():
    directory, name, timeout = sys.argv[1:4]
    topology = Topology.load_from(directory)
    node = (Container if topology.tier == "containers" else Node)(topology, name)
    fifo = _fifo(node)
    os.mkfifo(fifo)
    # With O_RDWR, a read never returns end-of-file when the writer closes the FIFO.
    device = os.open(fifo, os.O_RDWR | os.O_NONBLOCK)
    fed = boot = None
    while True:
        remaining = None if fed is None else max(0.0, fed + float(timeout) - now())
        if select.select([device], [], [], remaining)[0]:
            fed = None if os.read(device, 4096).endswith(b"V") else now()
            boot = node.init
            continue
        if boot is None or node.init != boot:
            fed = None
            continue
        node.power_cut()
        with open(_record(node.directory), "a", encoding="ascii") as file:
            file.write(json.dumps({"fed": fed, "reset": now()}) + "\n")
        fed = None
        if isinstance(node, Container):
            node.boot()


if __name__ == "__main__":
    main()
