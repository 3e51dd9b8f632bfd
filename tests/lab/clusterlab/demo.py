"""The demo (tests/lab/demo): a node with three VMs loses power, and its VMs are recovered."""

import argparse
import sys
import time

from . import capabilities
from .cluster import Cluster, down
from .notices import select
from .system import LabError, complete_path
from .topology import DEFAULT_BIN
from .view import events, last_event, wait_agents, wait_online, wait_vms
from .wait import WaitTimeout, wait_until
from .witness_process import WitnessProcess

NAME = "demo"
LOST, VIA, BACKUP = "n1", "n2", "n4"
HOMES = {f"vm{number}": f"n{(number + 2) // 3}" for number in range(1, 10)}
AFFECTED = {name for name, home in HOMES.items() if home == LOST}
WITNESS_MESSAGES = {
    "appeared": "QEMU process of {name} started on {node} (pid {pid})",
    "vanished": "QEMU process of {name} ended on {node} (pid {pid})",
    "duplicate": "ERROR: VM {uuid} is running twice",
    "locked_out": "ERROR: only the image lock prevented a second copy of {name} on {node}",
    "two_writers": "ERROR: two guests wrote to the disk of VM {uuid}",
    "gap": "ERROR: no scan for {seconds} s; the machine is overloaded",
}
LEGEND = """\
Times are seconds since the power cut. "history" lines are clusterd's event history. "witness" lines
come from an independent observer that checks that no VM ever runs twice.
"""
NEXT_STEPS = """
The cluster is still running. Try these commands as root:
  export CLUSTERD_LAB_NAME=demo
  tests/lab/lab exec n2 -- clusterctl status --watch
  tests/lab/lab exec n2 -- clusterctl explain vm vm1
  tests/lab/lab power-on n1          # n1 rejoins without VMs
  tests/lab/lab power-cut n3         # causes another failover
  tests/lab/lab down                 # removes the cluster"""


class Timeline:
    """Prints the history events and witness events that occur after its creation."""

    def __init__(self, cluster, witness):
        self._cluster, self._witness = cluster, witness
        self._sequence = last_event(cluster, VIA)
        self._witnessed = len(witness.events())
        self._begin = time.time()
        self._boot_to_wall = self._begin - time.clock_gettime(time.CLOCK_BOOTTIME)
        self.guests_up = set()  # the VMs whose guest agents have responded since then

    def print_new(self):
        history = events(self._cluster, VIA, self._sequence)
        if history:
            self._sequence = history[-1]["sequence"]
        self.guests_up |= {event["vm"] for event in select(history, "guest_agent_up")}
        lines = [(event["at_ms"] / 1000, "history", event["message"]) for event in history]
        for event in self._witness.events()[self._witnessed:]:
            self._witnessed += 1
            if message := WITNESS_MESSAGES.get(event["event"]):
                lines.append((event["t"] + self._boot_to_wall, "witness", message.format(**event)))
        for at, source, text in sorted(lines, key=lambda line: line[0]):
            print(f"{at - self._begin:+8.2f} s  {source}  {text}", flush=True)


def main():
    parser = argparse.ArgumentParser(prog="tests/lab/demo", description=__doc__)
    parser.add_argument("--keep", action="store_true", help="leave the cluster running")
    parser.add_argument("--bin", default=DEFAULT_BIN, help=argparse.SUPPRESS)
    options = parser.parse_args()
    complete_path()
    capabilities.require()
    try:
        run_demo(options)
        return 0
    except (LabError, WaitTimeout) as error:
        print(f"The demo failed: {error}", file=sys.stderr)
        return 1
    finally:
        if not options.keep:
            down(NAME)


def run_demo(options):
    announce("Starting four nodes on this machine, each with Corosync, libvirt and an IPMI BMC")
    cluster = Cluster.up(NAME, 4, bin_directory=options.bin)
    cluster.wait_formed()
    with WitnessProcess(cluster) as witness:
        announce(f"Booting three VMs each on n1, n2 and n3. {BACKUP} is the backup node")
        cluster.initialize(via=VIA, workers=["n1", "n2", "n3"], backup=BACKUP)
        wait_online(cluster)
        wait_vms(cluster, VIA, HOMES)
        wait_agents(cluster, HOMES)
        show_command(cluster, "status")
        announce(f"Cutting the power of {LOST}, which runs {', '.join(sorted(AFFECTED))}")
        print(LEGEND, flush=True)
        timeline = Timeline(cluster, witness)
        cluster.node(LOST).power_cut()

        def recovered():
            timeline.print_new()
            return AFFECTED <= timeline.guests_up
        wait_until(recovered, 120.0, "the guest agents of the recovered VMs respond", 0.1)
    summary = witness.require_ok()
    announce(f"The VMs of {LOST} are running again")
    show_command(cluster, "status")
    failover = cluster.ctl(VIA, "failover", "list", "--json")["failovers"][-1]
    show_command(cluster, "failover", "show", str(failover["id"]))
    announce(f"No VM ran twice (the witness checked {summary['scans']} times, at most"
             f" {summary['longest_gap']} s apart)")
    print(NEXT_STEPS if options.keep else
          "Removing the cluster. Run the demo with --keep to explore it yourself.", flush=True)


def announce(text):
    print(f"\n==> {text}", flush=True)


def show_command(cluster, *arguments):
    output = cluster.ctl(VIA, *arguments).rstrip()
    print(f"\n{VIA}# clusterctl {' '.join(arguments)}\n{output}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
