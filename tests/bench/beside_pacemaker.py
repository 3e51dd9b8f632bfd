#!/usr/bin/python3
"""Compares clusterd with a running Pacemaker cluster, using the same lab nodes and guests.

  sudo tests/bench/beside_pacemaker.py [--failover] [--monitor] [--migrate] [--first-write]
                                       [--vms 30] [--runs 3]

--failover: A node with three VMs loses power, --runs times for each cluster manager and for a
satellite of clusterd, each time in a new lab. Prints the time until the first and the last VM are
active elsewhere: from the new ring, and from the power cut. A satellite is in no ring.

--monitor: One of three nodes runs --vms guests, whose guest agents and web servers are checked
every 10 s. Pacemaker is also measured with a monitor that only queries the domain state. Prints the
processor time on that node.

--migrate: Three VMs are live-migrated off a node, two at a time, alternately by `clusterctl node
drain` and by Pacemaker's standby mode. Prints the time until all of them are running elsewhere.

--first-write: A node with one VM on Ceph RBD and one on iSCSI loses power, --runs times for each
cluster manager. Prints the time from the power cut until each guest has completed a write.

By default all four run, which takes about half an hour. Installs the packages in
tests/bench/packages, unless Pacemaker is installed and --first-write does not run.
"""

import argparse
import contextlib
import dataclasses
import itertools
import os
import shutil
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

from clusterlab import capabilities, declarations, pacemaker_lab  # noqa: E402
from clusterlab.cluster import Cluster, down  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.node import BEACON  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.ring_log import ring_without  # noqa: E402
from clusterlab.satellite_checks import wait_fenceable  # noqa: E402
from clusterlab.storage_servers import Ceph, Iscsi, wait_client_known  # noqa: E402
from clusterlab.system import all_pids, complete_path, read_stat  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from clusterlab.view import vms, wait_agents, wait_online  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402
from clusterlab.witness_process import WitnessProcess  # noqa: E402
from failover import wait_fence_monitor  # noqa: E402
from peers.measure import PeerError, install_peers  # noqa: E402

HOME = "n1"
NODES = 3
SATELLITES = 2  # in addition to NODES, in the lab that loses a satellite
SATELLITE_HOME = f"n{NODES + 1}"
# Shares of Pacemaker's time from the power cut to the last VM. "dedicated" is a satellite whose BMC
# has `dedicated_port`.
SATELLITE_TARGETS = {"satellite": 0.35, "dedicated": 0.25}
MOVING = 3
WINDOW = 90.0  # seconds: nine monitors of each guest
TIMEOUT = 600.0
# The long token timeout keeps the ring stable while many guests boot on a few cores.
TOKEN_MS = 3000
FAILOVER_TOKEN_MS = 1000
CLUSTERD = ("clusterd", "heartbeat", "watchdog")
PACEMAKER = ("pacemaker",)
VM_AGENT = "/usr/lib/ocf/resource.d/heartbeat/VirtualDomain"


def main():
    options = arguments()
    complete_path()
    every = not (options.failover or options.monitor or options.migrate or options.first_write)
    try:
        if options.first_write or every or not has_pacemaker():
            install_peers()
    except PeerError as error:
        sys.exit(f"beside_pacemaker.py: {error}")
    capabilities.require(programs=pacemaker_lab.PROGRAMS)
    for program in ("clusterd", BEACON) if options.failover or every else ("clusterd",):
        if not os.access(os.path.join(options.bin, program), os.X_OK):
            sys.exit(f"beside_pacemaker.py: {program} is not in {options.bin};"
                     " run tests/run --build")
    if options.failover or every:
        print_failovers(failovers(options))
    if options.monitor or every:
        print_costs(options)
    if options.migrate or every:
        print_drains(drains(options))
    if options.first_write or every:
        print_first_writes(first_writes(options))


def has_pacemaker():
    return all(map(shutil.which, [*pacemaker_lab.PROGRAMS, VM_AGENT]))


def arguments():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--failover", action="store_true", help="measure the failover time")
    parser.add_argument("--monitor", action="store_true", help="measure the cost of monitoring")
    parser.add_argument("--migrate", action="store_true", help="measure the drain time")
    parser.add_argument("--first-write", action="store_true",
                        help="measure the time to the first write on RBD and on iSCSI")
    parser.add_argument("--vms", type=int, default=30, help="number of monitored VMs (default: 30)")
    parser.add_argument("--runs", type=int, default=3,
                        help="number of failovers and of drains (default: 3)")
    parser.add_argument("--bin", default=DEFAULT_BIN)
    return parser.parse_args()


# --- Labs ---


@contextlib.contextmanager
def clusterd_lab(options, count, token_ms=TOKEN_MS, disks=None, home=HOME, satellites=0,
                 **declaration):
    """A lab in which clusterd runs `count` guests on `home`. `disks(cluster)` creates their disks,
    and returns the `hardware` of declarations.write. The `satellites` follow the NODES voters."""
    name = "beside-clusterd"
    try:
        cluster = Cluster.up(name, NODES + satellites, bin_directory=options.bin,
                             token_ms=token_ms, satellites=satellites)
        cluster.wait_formed()
        cluster.initialize(workers=[home], backup="n3", vms_per_node=count,
                           hardware=disks and disks(cluster), **declaration)
        wait_online(cluster)
        try:
            yield cluster
        except WaitTimeout:
            print(cluster.ctl_result("n3", "history").stdout, file=sys.stderr)
            raise
    finally:
        down(name)


@contextlib.contextmanager
def pacemaker_lab_with(count, token_ms=TOKEN_MS, disks=None, **declaration):
    """The same lab with the same guests, run by Pacemaker."""
    name = "beside-pacemaker"
    try:
        cluster = pacemaker_lab.up(name, NODES, token_ms=token_ms)
        folder = os.path.join(cluster.topology.directory, "declarations")
        declarations.write(cluster.topology, folder, workers=[HOME], backup="n3",
                           vms_per_node=count, hardware=disks and disks(cluster), **declaration)
        pacemaker_lab.declare(cluster, guests(count), folder, home=HOME, lean=True)
        wait_agents(cluster, {guest.name: HOME for guest in guests(count)}, TIMEOUT)
        yield cluster, folder
    finally:
        down(name)


def guests(count):
    """Returns guests with the same names and addresses as declarations.plan_guests."""
    return [Guest(f"vm{number + 1}", number, "") for number in range(count)]


# --- Failover ---


@dataclasses.dataclass(frozen=True)
class Failover:
    """The seconds from a power cut until the first and the last VM are active, and until the new
    ring. `ring` is None if the lost node is a satellite."""

    first: float
    last: float
    ring: float | None


def failovers(options):
    """Returns {label: [the Failover of each run]}."""
    rows = {"clusterd": [], "satellite": [], "dedicated": [], "Pacemaker": []}

    def record(label, run):
        rows[label].append(run)
        print(f"  {label}: {run.first:.2f} s, {run.last:.2f} s from the power cut", file=sys.stderr)
    for _ in range(options.runs):
        record("satellite", clusterd_failover(options, SATELLITE_HOME, SATELLITES))
        record("dedicated", clusterd_failover(options, SATELLITE_HOME, SATELLITES, True))
        record("clusterd", clusterd_failover(options, HOME, satellites=0))
        with pacemaker_lab_with(MOVING, FAILOVER_TOKEN_MS) as (cluster, _):
            pacemaker_lab.fence(cluster)
            record("Pacemaker", power_is_lost(cluster, HOME))
    return rows


def clusterd_failover(options, lost, satellites, dedicated_ports=False):
    with clusterd_lab(options, MOVING, FAILOVER_TOKEN_MS, home=lost, satellites=satellites,
                      dedicated_ports=dedicated_ports,
                      timers="{ fence_monitor_interval: 10s }") as cluster:
        wait_agents(cluster, {guest.name: lost for guest in guests(MOVING)}, TIMEOUT)
        wait_fenceable(cluster, "n3")
        wait_fence_monitor(cluster, lost)
        return power_is_lost(cluster, lost)


def power_is_lost(cluster, lost):
    """Cuts the power of the node `lost`, which runs all guests. Returns the Failover."""
    with WitnessProcess(cluster, activity=True) as witness:
        cut = time.time()
        witness_cut = time.clock_gettime(time.CLOCK_BOOTTIME)
        cluster.node(lost).power_cut()

        def active():
            return {event["uuid"]: event["t"] for event in witness.events("active")
                    if event["node"] != lost}
        wait_until(lambda: len(active()) == MOVING, TIMEOUT, "all guests run elsewhere")
        ring = None
        if lost in cluster.voters:
            ring = ring_without(cluster.node("n3"), lost, cut).time - cut
    witness.require_ok()
    times = active().values()
    return Failover(min(times) - witness_cut, max(times) - witness_cut, ring)


def print_failovers(rows):
    print_medians("the new ring", "clusterd", {
        label: [(run.first - run.ring, run.last - run.ring) for run in runs]
        for label, runs in rows.items() if runs[0].ring is not None})
    print_medians("the power cut", "Pacemaker", {
        label: [(run.first, run.last) for run in runs] for label, runs in rows.items()})
    for label, target in SATELLITE_TARGETS.items():
        ours, theirs = (statistics.median(run.last for run in rows[one])
                        for one in (label, "Pacemaker"))
        ratio = ours / theirs
        print(f"Power cut to last VM, {label} to Pacemaker: ratio {ratio:.3f}, target at most"
              f" {target} ({'met' if ratio <= target else 'missed'})")
    print(flush=True)


def print_medians(origin, baseline, rows):
    """Prints {label: [seconds to the first and last VM, for each run]}, and ratios to one row."""
    print(f"A node with {MOVING} VMs loses power; median seconds from {origin},"
          f" and ratios to {baseline}:")
    medians = {label: [statistics.median(times) for times in zip(*runs)]
               for label, runs in rows.items()}
    base_first, base_last = medians[baseline]
    for label, (first, last) in medians.items():
        print(f"  {label:10} first VM {first:5.2f}  ratio {first / base_first:5.2f}"
              f"   last VM {last:5.2f}  ratio {last / base_last:5.2f}")
    print()


# --- First write ---


def network_disks(cluster):
    ceph = Ceph(cluster)
    ceph.add_user("libvirt")
    return {"vm1": {"disk_xml": ceph.add_image("vm1", "libvirt")},
            "vm2": {"disk_xml": Iscsi(cluster).add_image("vm2")}}


def first_writes(options):
    """Returns {manager: [seconds to the first write on RBD and on iSCSI, for each run]}."""
    rows = {"clusterd": [], "Pacemaker": []}
    for _ in range(options.runs):
        with clusterd_lab(options, 2, FAILOVER_TOKEN_MS, network_disks,
                          timers="{ fence_monitor_interval: 10s }") as cluster:
            wait_agents(cluster, {guest.name: HOME for guest in guests(2)}, TIMEOUT)
            wait_fence_monitor(cluster, HOME)
            wait_client_known(cluster, HOME, "vm1")
            rows["clusterd"].append(writes_after_power_cut(cluster))
        with pacemaker_lab_with(2, FAILOVER_TOKEN_MS, network_disks) as (cluster, _):
            pacemaker_lab.fence(cluster)
            rows["Pacemaker"].append(writes_after_power_cut(cluster))
        for label, runs in rows.items():
            print(f"  {label}: {runs[-1][0]:.2f} s, {runs[-1][1]:.2f} s", file=sys.stderr)
    return rows


def writes_after_power_cut(cluster):
    names = [guest.name for guest in guests(2)]
    with Records.of(cluster) as records:
        for name in names:
            records.wait_write(name, deadline=TIMEOUT)
        cut = time.monotonic()
        cluster.node(HOME).power_cut()
        seconds = [records.wait_new_boot(name, after=cut, deadline=TIMEOUT) - cut
                   for name in names]
        for name in names:
            records.verify(name)
    return seconds


def print_first_writes(rows):
    print("A node loses power; median seconds until its guests have completed a write:")
    for label, runs in rows.items():
        rbd, iscsi = (statistics.median(times) for times in zip(*runs))
        print(f"  {label:10} RBD {rbd:6.2f}   iSCSI {iscsi:6.2f}   difference {rbd - iscsi:6.2f}")
    print(flush=True)


# --- Monitoring ---


@contextlib.contextmanager
def monitored_lab(options):
    """A lab in which clusterd checks `options.vms` healthy guests on HOME."""
    health = {guest.name: f"{{ preset: normal, boot_grace: 10m, address: {guest.address},"
                          " guest_agent: {}, probes: [ { name: web,"
                          " http: { port: 80, path: /healthz, body: ok } } ] }"
              for guest in guests(options.vms)}
    with clusterd_lab(options, options.vms, health=health) as cluster:
        def healthy():
            reported = vms(cluster, HOME)
            return len(reported) == options.vms and all(
                vm["health"] == "healthy" and vm["node"] == HOME for vm in reported.values())
        wait_until(healthy, TIMEOUT, f"all guests are healthy on {HOME}", 2.0)
        yield cluster


def costs_of_clusterd(options):
    with monitored_lab(options) as cluster:
        yield "clusterd: agent and HTTP", costs(cluster, CLUSTERD)


def costs_of_pacemaker(options):
    with pacemaker_lab_with(options.vms) as (cluster, folder):
        yield "Pacemaker: domain state only", costs(cluster, PACEMAKER)
        pacemaker_lab.declare_again(cluster, guests(options.vms), folder, home=HOME, lean=False)
        yield "Pacemaker: agent and HTTP", costs(cluster, PACEMAKER)


def costs(cluster, managers, seconds=WINDOW):
    """Returns the percentage of a core that each group of services on HOME uses."""
    groups = {"manager": managers, "libvirtd": ["libvirtd"], "corosync": ["corosync"]}
    node = cluster.node(HOME)
    roots = {label: [node.service_pid(name) for name in names] for label, names in groups.items()}
    before = {label: spent(pids) for label, pids in roots.items()}
    time.sleep(seconds)
    if roots["manager"] != [node.service_pid(name) for name in managers]:
        raise PeerError(f"one of {', '.join(managers)} was restarted during the measurement")
    return {label: 100 * (spent(pids) - before[label]) / seconds for label, pids in roots.items()}


def spent(roots):
    """Returns the CPU seconds of these processes and their descendants, including exited ones."""
    stats = {pid: stat for pid in all_pids() if (stat := read_stat(pid))}

    def family(pid):
        stat = stats[pid]
        return stat.cpu + stat.reaped + sum(family(child) for child, stat in stats.items()
                                            if stat.parent == pid)
    return sum(family(pid) for pid in roots if pid in stats)


def print_costs(options):
    """Prints each row immediately, because the next one takes minutes."""
    print(f"{options.vms} VMs on one node, checked every 10 s for {WINDOW:g} s; % of a core:")
    print(f"  {'':28} {'manager':>8} {'libvirtd':>8} {'corosync':>8} {'manager, ratio':>14}")
    own = None
    for label, row in itertools.chain(costs_of_clusterd(options), costs_of_pacemaker(options)):
        own = own or row["manager"]
        print(f"  {label:28} {row['manager']:8.2f} {row['libvirtd']:8.2f} {row['corosync']:8.2f}"
              f" {row['manager'] / own:14.1f}", flush=True)
    print()


# --- Drain ---


@dataclasses.dataclass
class Drain:
    """Drains HOME with `command`, records the time, and calls `restore` to bring the VMs back."""

    cluster: Cluster
    command: list
    restore: callable
    seconds: list = dataclasses.field(default_factory=list)

    def run(self):
        begin = time.monotonic()
        process = self.cluster.node(HOME).popen(self.command, stdout=subprocess.DEVNULL)
        wait_until(self._elsewhere, TIMEOUT, f"all guests run, and none on {HOME}", 0.05)
        self.seconds.append(time.monotonic() - begin)
        if process.wait() != 0:
            raise PeerError(f"{' '.join(self.command)} exited with {process.returncode}")
        self.restore()
        wait_until(self.at_home, TIMEOUT, f"all guests run on {HOME}", 0.5)

    def _elsewhere(self):
        # Check /proc first, which is cheap. libvirt ends the source process once the target runs.
        return (all(process.node != HOME for process in self.cluster.qemu_processes())
                and len(self._running(self.cluster.nodes)) == MOVING)

    def at_home(self):
        return (len(self.cluster.qemu_processes()) == MOVING
                and len(self._running([HOME])) == MOVING)

    def _running(self, names):
        listing = ["virsh", "-q", "list", "--name", "--state-running"]
        return [vm for name in names for vm in self.cluster.node(name).run(listing).stdout.split()]


def drains(options):
    """Returns {manager: seconds of each run}."""
    migration = "{ transport: tcp }"
    with (clusterd_lab(options, MOVING, migration=migration) as ours,
          pacemaker_lab_with(MOVING, migration=migration) as (theirs, _)):
        def return_ours():
            ours.ctl(HOME, "node", "undrain", HOME)
            ours.ctl(HOME, "rebalance", "--yes", timeout=TIMEOUT)

        def return_theirs():
            theirs.node(HOME).run(pacemaker_lab.standby(HOME, "off"))
            pacemaker_lab.settle(theirs)
        contenders = {
            "clusterctl node drain": Drain(
                ours, ["clusterctl", "node", "drain", HOME], return_ours),
            "Pacemaker, node standby": Drain(
                theirs, pacemaker_lab.standby(HOME, "on"), return_theirs),
        }
        wait_agents(ours, {guest.name: HOME for guest in guests(MOVING)}, TIMEOUT)
        for _ in range(options.runs):
            for label, drain in contenders.items():
                drain.run()
                print(f"  {label}: {drain.seconds[-1]:.2f} s", file=sys.stderr)
        return {label: drain.seconds for label, drain in contenders.items()}


def print_drains(rows):
    print(f"Seconds to migrate {MOVING} VMs off a node, two at a time:")
    own = statistics.median(next(iter(rows.values())))
    for label, seconds in rows.items():
        median = statistics.median(seconds)
        each = " ".join(f"{one:.2f}" for one in seconds)
        print(f"  {label:28} median {median:6.2f}  ratio {median / own:5.1f}  ({each})")
    print(flush=True)


if __name__ == "__main__":
    main()
