"""The demo (tests/lab/demo): a node or a whole site loses power, and its VMs are recovered."""

import argparse
import os
import subprocess
import sys
import time

from . import actions, capabilities, generated_vms, network, shared_mount
from .client import PING_GAP, Client
from .cluster import Cluster, down
from .configs import WEB_PORT
from .declarations import MIGRATION, TUTORIAL_IPMI
from .forwarder import forward
from .guests import Guest
from .notices import select
from .scenario import TOKEN_MS
from .sites import PLAN, Sites, accept_loss, recovery_name
from .system import LabError, complete_path, write_file
from .topology import DEFAULT_BIN
from .view import events, last_event, vms, wait_online, wait_vms
from .wait import WaitTimeout, wait_until
from .witness_process import WitnessProcess

NAME = "demo"
LOST, VIA, SPARE = "n1", "n2", "n5"
AFFECTED = "web1"
HOMES = {AFFECTED: LOST, "web2": VIA}
DEADLINE = 180.0
# Four nodes remain after the failure, so the cluster could survive another one.
LAB = {"node_count": 5, "shared_files": True, "token_ms": TOKEN_MS, "hold_clusterd": True}
PROGRAMS = {**generated_vms.PROGRAMS, **shared_mount.PROGRAMS}
STORAGE = """\
storage:
  shared: {{ directory: {directory} }}
vms:
"""
VM = """\
  {name}:
    memory: {memory}
    disks: {{ vda: {{ image: {image} }} }}
    networks: {{ eth0: {{ bridge: {bridge}, address: {address}/24 }} }}
    placement: {{ prefer: [{home}] }}
    health: {{ probes: [{{ name: web, http: {{ port: 80, path: /healthz }} }}] }}
"""
WITNESS_MESSAGES = {
    "appeared": "QEMU process of {name} started on {node} (pid {pid})",
    "vanished": "QEMU process of {name} ended on {node} (pid {pid})",
    "duplicate": "ERROR: VM {uuid} is running twice",
    "locked_out": "ERROR: only the image lock prevented a second copy of {name} on {node}",
    "two_writers": "ERROR: two guests wrote to the disk of VM {uuid}",
    "gap": "ERROR: no scan for {seconds} s; the machine is overloaded",
}
LEGEND = """\
Times are seconds since the power cut. "client" lines come from a client that pings the VMs, and
"history" lines from clusterd. The "witness" is an independent check that no VM ever runs twice.
"""
NEXT_STEPS = """
The cluster is still running. Open its web console in a browser on this machine:

  {address}

Reading needs no login. To act there, create a user with the second of these commands, and click
"Log in". Run them as root:

  export CLUSTERD_LAB_NAME={name}
  tests/lab/lab exec n2 -- clusterctl user create alice --role administrator
  tests/lab/lab exec n2 -- clusterctl status --watch
  tests/lab/lab power-cut n1         # causes another failover
  tests/lab/lab power-on n1
  tests/lab/lab down                 # removes the cluster

docs/tutorial/first-failover.md continues from here."""


class Timeline:
    """Prints what the history, the witness and the client record after its creation."""

    def __init__(self, cluster, witness, client):
        self._cluster, self._witness, self._client = cluster, witness, client
        self._sequence = last_event(cluster, VIA)
        self._witnessed = len(witness.events())
        self._wall, self._boot = time.time(), time.clock_gettime(time.CLOCK_BOOTTIME)
        self._begin = time.monotonic()
        self._client_lines = set()
        self.outages = {}  # VM -> the seconds of its last outage that has ended
        self.finished = False  # the history has the end of a failover

    def seconds_at(self, unix_ms):
        return unix_ms / 1000 - self._wall

    def print_new(self):
        lines = [*self._new_history(), *self._new_witness_events(), *self._new_outages()]
        for seconds, source, text in sorted(lines, key=lambda line: line[0]):
            print(f"{seconds:+8.2f} s  {source:7}  {text}", flush=True)

    def _new_history(self):
        for event in events(self._cluster, VIA, self._sequence):
            self._sequence = event["sequence"]
            self.finished = self.finished or event["kind"] == "failover_done"
            if not select([event], "view_installed"):  # `history` shows these only with --verbose
                yield self.seconds_at(event["at_ms"]), "history", event["message"]

    def _new_witness_events(self):
        for event in self._witness.events()[self._witnessed:]:
            self._witnessed += 1
            if message := WITNESS_MESSAGES.get(event["event"]):
                yield event["t"] - self._boot, "witness", message.format(**event)

    def _new_outages(self):
        lines = set()
        for vm in self._client.vms:
            last_reply = self._client.last_reply(vm)
            for begin, end in self._client.outages(vm, self._begin):
                lines.add((begin + PING_GAP - self._begin, "client", f"{vm} does not reply"))
                if end <= last_reply:
                    self.outages[vm] = end - begin
                    lines.add((end - self._begin, "client",
                               f"{vm} replies again, after {end - begin:.1f} s"))
        lines -= self._client_lines
        self._client_lines |= lines
        return lines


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
    announce("Starting five nodes on this machine, each with Corosync, libvirt and an IPMI BMC")
    cluster = Cluster.up(NAME, **LAB, bin_directory=options.bin)
    cluster.wait_formed()
    set_up(cluster)
    with WitnessProcess(cluster) as witness:
        show_declaration(cluster)
        _, answered = show_failover(cluster, witness)
        show_return(cluster)
    show_witness(witness)
    if options.keep:
        offer_console(cluster)
    else:
        print("Removing the cluster. Run the demo with --keep to explore it and its web console.")
    show_answer(answered)


def set_up(cluster):
    """Makes a cluster without VMs from a lab that was created with LAB."""
    generated_vms.busybox_disk(with_address=True)  # a later build would disturb the cluster
    actions.configure(cluster.node(VIA))
    for node in cluster.nodes.values():
        node.release_service("clusterd")
    cluster.initialize(via=VIA, workers=[], backup=SPARE, migration=MIGRATION,
                       ipmi_options=TUTORIAL_IPMI,
                       vm_capacity=dict.fromkeys(cluster.nodes, 8))
    wait_online(cluster)


def show_declaration(cluster):
    """Applies a file with the VMs of HOMES, and waits until they are protected."""
    announce(f"Declaring two VMs. {SPARE} is the spare node")
    storage = os.path.join(cluster.topology.shared_directory, "vms")
    os.mkdir(storage)
    text = STORAGE.format(directory=storage)
    for number, (name, home) in enumerate(HOMES.items()):
        text += VM.format(name=name, home=home, memory=generated_vms.MEMORY,
                          image=generated_vms.busybox_disk(with_address=True),
                          bridge=network.GUEST_BRIDGE, address=Guest(name, number, "").address)
    path = os.path.join(cluster.topology.directory, "vms.yaml")
    write_file(path, text)
    print(f"\n{VIA}# cat {path}\n{text}", end="", flush=True)
    show_command(cluster, "apply", "-f", path)
    wait_vms(cluster, VIA, HOMES, DEADLINE)
    wait_healthy(cluster)
    show_command(cluster, "status")


def show_failover(cluster, witness):
    """Cuts the power of LOST. Returns the seconds for which the client has lost AFFECTED, and
    those from the power cut until its web server has passed its check."""
    with Client(cluster, HOMES) as client:
        announce(f"Cutting the power of {LOST}, which runs {AFFECTED}. Only its BMC keeps running")
        print(LEGEND, flush=True)
        timeline = Timeline(cluster, witness, client)
        cluster.node(LOST).power_cut()

        def recovered():
            timeline.print_new()
            return (timeline.finished and AFFECTED in timeline.outages
                    and client.silence(AFFECTED) < PING_GAP)
        wait_until(recovered, DEADLINE, f"the client reaches {AFFECTED} again", 0.3)
    failover = cluster.ctl(VIA, "failover", "list", "--json")["failovers"][-1]
    guest, = failover["vms"]
    if guest["state"] != "healthy":
        raise LabError(f"the web server of {AFFECTED} has not answered: {guest['state']}")
    announce(f"{AFFECTED} has recovered, and the cluster could survive another failure")
    wait_ready(cluster, set(cluster.nodes) - {LOST})
    show_command(cluster, "status")
    show_command(cluster, "failover", "show", str(failover["id"]))
    answered = timeline.seconds_at(failover["ring_at_ms"] + guest["healthy_ms"])
    return timeline.outages[AFFECTED], answered


def show_answer(seconds):
    announce(f"The web server of {AFFECTED} answered its check {seconds:.1f} s after the power cut")


def show_return(cluster):
    """Powers LOST on, and returns its VM. Raises WaitTimeout unless `health` becomes OK."""
    announce(f"Powering {LOST} on, and moving {AFFECTED} back without a reboot")
    cluster.node(LOST).boot()
    wait_online(cluster, deadline=DEADLINE)
    wait_ready(cluster, set(cluster.nodes))
    show_command(cluster, "vm", "migrate", AFFECTED, "--to", LOST)
    wait_healthy(cluster)
    show_command(cluster, "status")
    show_command(cluster, "health")


def show_witness(witness):
    """Prints the result of the finished witness. Raises LabError unless it is good."""
    summary = witness.require_ok()
    announce(f"No VM ran twice (the witness checked {summary['scans']} times, at most"
             f" {summary['longest_gap']} s apart)")


def offer_console(cluster):
    """Prints and returns an address of the web console, which works until the lab is removed."""
    address = f"http://127.0.0.1:{forward(cluster.node(VIA), WEB_PORT)}/"
    print(NEXT_STEPS.format(address=address, name=cluster.topology.prefix), flush=True)
    return address


def wait_ready(cluster, nodes):
    """Waits until these nodes have verified that they can run every VM."""
    wait_until(lambda: all(nodes <= set((vm["readiness"] or {}).get("ready", ()))
                           for vm in vms(cluster, VIA).values()),
               DEADLINE, f"{sorted(nodes)} are ready for all VMs", 0.5)


def wait_healthy(cluster):
    """Waits until every guest has passed its check and can fail over, and `health` is OK."""
    wait_until(lambda: {vm["health"] for vm in vms(cluster, VIA).values()} == {"healthy"},
               DEADLINE, "all guests are healthy", 1.0)
    wait_ready(cluster, set(cluster.nodes))
    wait_until(lambda: cluster.ctl_result(VIA, "health").returncode == 0, DEADLINE,
               "`clusterctl health` is OK", 0.5)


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
    output = cluster.ctl(VIA, *arguments, timeout=DEADLINE).rstrip()
    print(f"\n{VIA}# clusterctl {' '.join(arguments)}\n{output}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
