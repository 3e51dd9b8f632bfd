"""The demo (tests/lab/demo): a node or a whole site loses power, and its VMs are recovered."""

import argparse
import subprocess
import sys
import time

from . import capabilities
from .cluster import Cluster, down
from .declarations import MIGRATION
from .notices import select
from .sites import PLAN, Sites, accept_loss, recovery_name
from .system import LabError, complete_path
from .topology import DEFAULT_BIN
from .view import events, last_event, wait_agents, wait_online, wait_vms
from .wait import WaitTimeout, wait_until
from .witness_process import WitnessProcess

NAME = "demo"
LOST, VIA, BACKUP = "n1", "n2", "n4"
HOMES = {f"vm{number}": f"n{(number + 2) // 3}" for number in range(1, 10)}
AFFECTED = {name for name, home in HOMES.items() if home == LOST}
# A loop device has no identity, so clusterd could not verify that all nodes see the same disk.
LAB = {"node_count": 4, "shared_files": True}
IMAGE_FILES = dict.fromkeys(HOMES, {"block": False})
PROGRAMS = {"bindfs": "bindfs"}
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
  tests/lab/lab exec n2 -- clusterctl vm migrate vm1 --to n1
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
    parser.add_argument("--disaster", action="store_true", help="recover at a second site")
    parser.add_argument("--bin", default=DEFAULT_BIN, help=argparse.SUPPRESS)
    options = parser.parse_args()
    complete_path()
    capabilities.require(programs=PROGRAMS)
    try:
        (run_disaster if options.disaster else run_demo)(options)
        return 0
    except (LabError, WaitTimeout) as error:
        print(f"The demo failed: {error}", file=sys.stderr)
        return 1
    finally:
        if not options.keep:
            down(NAME)
            down(recovery_name(NAME))


def run_demo(options):
    announce("Starting four nodes on this machine, each with Corosync, libvirt and an IPMI BMC")
    cluster = Cluster.up(NAME, **LAB, bin_directory=options.bin)
    cluster.wait_formed()
    show_failover(cluster)
    print(NEXT_STEPS if options.keep else
          "Removing the cluster. Run the demo with --keep to explore it yourself.", flush=True)


def show_failover(cluster):
    with WitnessProcess(cluster) as witness:
        announce(f"Booting three VMs each on n1, n2 and n3. {BACKUP} is the backup node")
        cluster.initialize(via=VIA, workers=["n1", "n2", "n3"], backup=BACKUP, migration=MIGRATION,
                           hardware=IMAGE_FILES)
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


def run_disaster(options):
    announce(f"Starting the site {NAME} with three nodes, and {recovery_name(NAME)} with one")
    home = Cluster.up(NAME, 3, bin_directory=options.bin)
    home.wait_formed()
    sites = Sites.add_recovery_site(home, 1)
    recovery = sites.recovery
    with WitnessProcess(sites) as witness:
        announce("Booting three VMs, pairing the sites and declaring a recovery plan")
        sites.protect({"vm1": "n1", "vm2": "n2", "vm3": "n3"})
        show_site_command(recovery, "status")
        announce("Testing the plan on an isolated network, while the VMs keep running")
        show_site_command(recovery, "test", PLAN)
        announce(f"Cutting the power of all nodes of {NAME}")
        sites.wait_protected(recovery)
        disaster = sites.power_cut(home)
        show_site_command(recovery, "failover", PLAN, "--confirm-down", NAME)
        sites.wait_owner(recovery)
        sites.wait_readdressed()
        for vm in sites.vms:
            print(f"{vm} responds at its new address, and has lost the writes of"
                  f" {accept_loss(witness.records, vm, disaster):.1f} s", flush=True)
        announce(f"The power returns at {NAME}, which starts none of the VMs")
        sites.power_on(home)
        sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it becomes the standby")
        show_site_command(home, "status")
        announce("Failing back")
        show_site_command(home, "failback", PLAN, "--yes")
        sites.wait_owner(home)
        checked = sum(map(witness.records.verify, sites.vms))
        sites.wait_protected(recovery)
        show_site_command(home, "status")
    announce(f"The failback has lost none of {checked} records, and no VM ran twice (the witness"
             f" checked both sites {witness.require_ok()['scans']} times)")
    print(f"Both sites are still running. Remove them with: tests/lab/lab down --name {NAME}"
          if options.keep else "Removing both sites.", flush=True)


def show_site_command(site, *arguments):
    print(f"\n{site.topology.prefix}# clusterctl site {' '.join(arguments)}", flush=True)
    with site.node("n1").popen(["clusterctl", "site", *arguments],
                               stdin=subprocess.DEVNULL) as command:
        if command.wait() != 0:
            raise LabError(f"clusterctl exited with {command.returncode}")


def announce(text):
    print(f"\n==> {text}", flush=True)


def show_command(cluster, *arguments):
    output = cluster.ctl(VIA, *arguments).rstrip()
    print(f"\n{VIA}# clusterctl {' '.join(arguments)}\n{output}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
