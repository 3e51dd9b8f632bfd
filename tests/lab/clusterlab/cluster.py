"""A lab as one object, for the scenarios, the demo and the `lab` command.

    cluster = Cluster.up("demo", 4)
    cluster.wait_formed()
    cluster.node("n1").power_cut()
    cluster.ctl("n2", "status", "--json")
    cluster.down()

`Cluster.open(prefix)` attaches to a lab that another process has created. This works because all
state is kept in the kernel and in the lab's directory.
"""

import concurrent.futures
import contextlib
import dataclasses
import json
import os
import re
import secrets
import shutil
import signal
import time

from . import declarations, freezer, hosts, image, network, notices, platforms, qemu, witness
from .qdevice import QuorumDevice
from .bmc import Bmc
from .metrics import Metrics
from .node import BEACON
from .shared_mount import mount_shared
from .system import CommandFailed, LabError, ProcessId, all_pids, namespace_inode, run
from .topology import (
    DEFAULT_BIN, MAX_NODES, MAX_NODES_WITH_GUESTS, MAX_VOTERS, Topology, directory_of,
)
from .view import status
from .wait import wait_until
from .watchdog import Watchdog

READY_TIMEOUT = 30.0
MEMBERSHIP_INTERVAL = 0.25  # each query costs Corosync 18 ms of CPU time
# For scripts that apply removals through ctl_result() or ctl_json(), and cannot pass `confirm`.
CONFIRM_REMOVALS = os.environ.get("CLUSTERLAB_CONFIRM_REMOVALS") == "1"
METRICS_URL = "http://127.0.0.1:9465/metrics"


@dataclasses.dataclass(frozen=True)
class Reply:
    """The result of `clusterctl --json`."""

    returncode: int
    documents: list  # one for each line of output: a forecast, progress reports, the result
    stderr: str

    @property
    def final(self):
        """The last document. Raises LabError if there is none."""
        if not self.documents:
            raise LabError(f"clusterctl printed no JSON: {self}")
        return self.documents[-1]

    def find(self, *codes, **args):
        """Applies notices.find to all documents. Raises LabError if there is none."""
        return notices.find([*self.documents[:-1], self.final], *codes, **args)

    def has(self, *codes, **args):
        return bool(self.find(*codes, **args))

    def rejected(self, *codes, **args):
        """Returns whether the command was rejected with one of these notices."""
        return notices.has(self.final, *codes, **args) and self.returncode == 1


class Cluster:
    """A running lab. `voters` and `satellites` are lists of node names."""

    def __init__(self, topology):
        self.topology = topology
        self.nodes = {plan.name: hosts.node_of(topology, plan.name) for plan in topology.nodes}
        self.voters = [plan.name for plan in topology.voters]
        self.satellites = [plan.name for plan in topology.satellites]
        self.bmcs = {plan.name: Bmc(topology, plan) for plan in topology.nodes}
        self.qdevice = QuorumDevice(topology) if topology.qdevice else None

    # --- Lifecycle ---

    @staticmethod
    def up(prefix="lab", node_count=4, *, guests=True, qdevice=False, last_host=False,
           token_ms=1000, bin_directory=DEFAULT_BIN, hold_clusterd=False, own_folders=(),
           services=(), tier="namespaces", full_root=False, platform="", shared_files=False,
           satellites=0):
        """Creates a lab and boots its nodes, after removing any earlier lab with this name.

        Returns when every node is ready; see `wait_ready`. Use `wait_formed` to wait for quorum.

        guests: build the guest image unless it is cached, which takes a few seconds.
        qdevice: add a quorum device. With `last_host`, it keeps a single surviving node quorate.
        hold_clusterd: do not start clusterd until Node.release_service("clusterd").
        own_folders, services: additional per-node directories and services, such as Pacemaker's.
        tier: any other than "namespaces" selects nodes from hosts.py, and returns when they have
            booted. With `full_root`, they have the optional software of tests/packaging/chroot.
        platform: the Debian release whose software the nodes run; see platforms.py. Several, joined
            by "+", go to the nodes in turn.
        shared_files: mount the shared directory so that VMs with image files can migrate.
        satellites: make this many of the nodes, the last ones, satellites. They join in `init`.
        """
        if platform and tier != "namespaces":
            raise LabError(f"the tier {tier} takes no platform; use tests/packaging/release")
        limit = MAX_NODES_WITH_GUESTS if guests else MAX_NODES
        if not 1 <= node_count - satellites <= MAX_VOTERS or node_count > limit:
            raise LabError(f"this lab can have 1 to {MAX_VOTERS} voters and {limit} nodes, not"
                           f" {node_count - satellites} voters and {satellites} satellites")
        if satellites and (tier != "namespaces" or qdevice or node_count - satellites < 3):
            raise LabError("satellites need the tier namespaces, three voters and no quorum device")
        if satellites and not os.access(os.path.join(bin_directory, BEACON), os.X_OK):
            raise LabError(f"satellites need {BEACON}, which is not in {bin_directory}")
        down(prefix)
        topology = Topology(
            prefix=prefix, node_count=node_count, directory=directory_of(prefix),
            bin_directory=os.path.abspath(bin_directory), guests=guests, qdevice=qdevice,
            last_host=last_host, token_ms=token_ms, bmc_password=secrets.token_hex(6),
            own_folders=tuple(own_folders), services=tuple(services), tier=tier,
            platform=platform, satellite_count=satellites,
            platform_roots={one: platforms.root_of(one) for one in platform.split("+") if one},
        )
        os.makedirs(topology.shared_directory)
        with_systemd = tier != "namespaces"
        if with_systemd:
            root = hosts.prepare(topology.directory, topology.bin_directory,
                                 full_root or tier != "containers")
            topology = dataclasses.replace(topology, root=root)
        elif os.path.isdir(topology.bin_directory):
            # The daemon runs its helper programs only from a path that root alone can change.
            copy = shutil.copytree(topology.bin_directory, f"{topology.directory}/bin",
                                   ignore=shutil.ignore_patterns("*_tests", "*_bench", "web-*"))
            for name in ("", *os.listdir(copy)):
                os.chmod(os.path.join(copy, name), 0o755)
            topology = dataclasses.replace(topology, bin_directory=copy)
        for one in topology.platform_roots:
            platforms.add_libraries(topology, one)
        topology.save()
        cluster = Cluster(topology)
        network.build(topology)
        if shared_files:
            mount_shared(topology, topology.shared_directory)
        if cluster.qdevice:
            cluster.qdevice.start()
        for node in cluster.nodes.values():
            node.install()
            if guests and not with_systemd:
                image.preload_capabilities(node)
            if hold_clusterd:
                node.hold_service("clusterd")
        cluster.each_node(lambda name: cluster.bmcs[name].start())
        cluster.each_node(lambda name: cluster.nodes[name].boot())
        if with_systemd:
            cluster.each_node(lambda name: cluster.nodes[name].wait_booted())
            return cluster
        cluster.wait_ready()
        if guests:
            image.guest_image()
            image.share_capabilities(cluster)
        return cluster

    @staticmethod
    def open(prefix="lab"):
        return Cluster(Topology.load(prefix))

    def down(self):
        down(self.topology.prefix)

    # --- Nodes and network ---

    def node(self, name):
        return self.nodes[self.topology.plan(name).name]

    def bmc(self, name):
        return self.bmcs[self.topology.plan(name).name]

    def partition(self, *groups):
        """Splits the network between groups of node names. All BMCs remain reachable."""
        network.partition(self.topology, groups)

    def heal(self):
        network.heal(self.topology)

    # --- Waiting ---

    def wait_ready(self, names=None, deadline=READY_TIMEOUT):
        """Waits until libvirtd, and Corosync or the beacon, run on the nodes (default: all)."""
        for name in names or self.nodes:
            node = self.node(name)
            wait_until(lambda n=node: _ready(n), deadline, f"services of {name} ready")

    def wait_formed(self, names=None, deadline=READY_TIMEOUT):
        """Waits until exactly the voters among these nodes form a quorate ring. Returns the
        elapsed seconds."""
        names = [name for name in names or self.nodes if name not in self.satellites]
        begin = time.monotonic()
        for name in names:
            remaining = max(1.0, deadline - (time.monotonic() - begin))
            wait_until(lambda n=name: self.membership(n) == (set(names), True), remaining,
                       f"{name} is in a quorate ring of {', '.join(names)}", MEMBERSHIP_INTERVAL)
        return time.monotonic() - begin

    def membership(self, name):
        """Returns (member names, quorate) from a node's Corosync, or (set(), False) on failure."""
        with contextlib.suppress(LabError):
            text = self.node(name).run(["corosync-quorumtool", "-s"], check=False, timeout=5).stdout
            listed = text.partition("Membership information")[2]
            members = re.findall(r"^ *[1-9]\d* .* (n\d+)(?: \(local\))?$", listed, re.M)
            return set(members), bool(re.search(r"^Quorate:\s+Yes", text, re.M))
        return set(), False

    # --- clusterctl and metrics ---

    def initialize(self, via="n1", **declaration):
        """Calls `init` and applies a configuration; see declarations.write."""
        self.init(via)
        self.declare(via, **declaration)

    def init(self, via="n1", deadline=READY_TIMEOUT, interval=None):
        """Runs `clusterctl init` on the voter `via`. Then lists the satellites on the voters, and
        waits until they are members."""
        # `init` is rejected until the newly started daemons have formed their group.
        wait_until(lambda: self.ctl_result(via, "init", self.topology.prefix).returncode == 0,
                   deadline, f"`clusterctl init` succeeds on {via}", interval)
        if not self.satellites:
            return
        for name in self.voters:
            self.node(name).write_corosync_conf(with_satellites=True)
        wait_until(lambda: set(self.satellites) <= set(status(self, via)["cluster"]["members"]),
                   deadline, "the satellites are members", interval)

    def lose_state(self):
        """Restarts all daemons without their state. The VMs keep running."""
        for node in self.nodes.values():
            node.hold_service("clusterd", signal.SIGTERM)
        for node in self.nodes.values():
            wait_until(lambda node=node: not node.service_pid("clusterd"), READY_TIMEOUT,
                       f"the daemon of {node.name} has stopped")
            node.run(["find", "/var/lib/clusterd", "-mindepth", "1", "-delete"])
        for node in self.nodes.values():
            node.release_service("clusterd")

    def voter_for(self, name):
        """Returns a node that takes commands: `name` if it is a voter, or else always the same
        voter for that satellite."""
        return self.voters[(self.topology.plan(name).index - 1) % len(self.voters)]

    def declare(self, via="n1", **declaration):
        """Writes and applies a complete configuration; see declarations.write."""
        folder = os.path.join(self.topology.directory, "declarations")
        declarations.write(self.topology, folder, **declaration)
        self.ctl(via, "apply", "-f", os.path.join(folder, "lab.yaml"))

    def ctl(self, name, *words, timeout=60.0):
        """Runs clusterctl on a node. Returns its output, or with --json its last JSON document.

        Confirms whatever the command removes. Raises CommandFailed if the exit code is not 0.
        """
        result = self.ctl_result(name, *words, timeout=timeout, confirm=True)
        if result.returncode != 0:
            raise CommandFailed(["clusterctl", *words], result)
        if "--json" in words:
            return json.loads(result.stdout.strip().split("\n")[-1])
        return result.stdout

    def ctl_result(self, name, *words, timeout=60.0, stdin_text=None, confirm=CONFIRM_REMOVALS):
        """Runs clusterctl on a node and returns the CompletedProcess, whatever the exit code.

        With `confirm`, a command that lacks --allow-removal options is repeated with them.
        """
        def attempt(*more):
            return self.node(name).run(["clusterctl", *words, *more], check=False, timeout=timeout,
                                       stdin_text=stdin_text)
        result = attempt()
        missing = re.findall(r"--allow-removal (\S+)", result.stderr) if confirm else []
        if result.returncode != 1 or not missing:
            return result
        return attempt(*(f"--allow-removal={removal}" for removal in missing))

    def ctl_json(self, name, *words, timeout=60.0, stdin_text=None, confirm=CONFIRM_REMOVALS):
        """Runs `clusterctl --json` on a node and returns a Reply, whatever the exit code."""
        result = self.ctl_result(name, "--json", *words, timeout=timeout, stdin_text=stdin_text,
                                 confirm=confirm)
        documents = [json.loads(line) for line in result.stdout.split("\n") if line]
        return Reply(result.returncode, documents, result.stderr)

    def metrics(self, name):
        """Scrapes the node's metrics."""
        page = self.node(name).run(["busybox", "wget", "-q", "-O", "-", METRICS_URL], timeout=5)
        return Metrics(page.stdout)

    # --- Checks that bypass clusterd ---

    @property
    def shared_directories(self):
        return [self.topology.shared_directory]

    def node_map(self):
        """Returns {network namespace inode: node name}."""
        return qemu.node_map(self.topology)

    def qemu_processes(self):
        """Returns a qemu.QemuProcess for each QEMU process of the lab, read from /proc."""
        return qemu.scan(self.node_map())

    def qemu_pids(self):
        """Returns {VM UUID: [(node name, pid in the machine's namespace)]}."""
        found = {}
        for process in self.qemu_processes():
            found.setdefault(process.uuid, []).append((process.node, process.pid))
        return found

    def agent_ping(self, name, vm, timeout=2.0):
        """Returns whether the VM's guest agent responds through the node's libvirt."""
        command = ["virsh", "-k", "1", "-K", "3", "qemu-agent-command", "--timeout",
                   str(max(1, int(timeout))), vm, '{"execute":"guest-ping"}']
        with contextlib.suppress(LabError):
            reply = self.node(name).run(command, check=False, timeout=timeout + 2.0)
            return reply.returncode == 0 and '"return"' in reply.stdout
        return False

    def each_node(self, action):
        """Runs action(node name) for all nodes in parallel, and raises the first error."""
        with concurrent.futures.ThreadPoolExecutor(max_workers=8) as pool:
            list(pool.map(action, self.nodes))


def down(prefix):
    """Kills all processes of the lab `prefix` and removes its resources, in any state."""
    directory = directory_of(prefix)
    with contextlib.suppress(LabError):
        cluster = Cluster.open(prefix)
        witness.end_all(cluster.topology)
        for node in cluster.nodes.values():
            Watchdog(node).stop()
        cluster.each_node(lambda name: cluster.nodes[name].power_cut())
        for bmc in cluster.bmcs.values():
            bmc.stop()
    for path in _mounts(directory, "fuse.glusterfs"):
        run(["umount", "--lazy", "--no-canonicalize", path])
    _end_strays(prefix)
    _detach_loop_devices(directory)
    network.remove(prefix)
    freezer.remove_groups(prefix)
    shutil.rmtree(directory, ignore_errors=True)


def remaining_resources(prefix):
    """Returns a description of each resource that `down` has failed to remove."""
    found = [f"network namespace {name}" for name in network.namespaces_of(prefix)]
    found += [f"control group {path}" for path in freezer.groups_of(prefix)]
    directory = directory_of(prefix)
    if os.path.exists(directory):
        found.append(f"directory {directory}")
    for pid in all_pids():
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as file:
            if f"{directory}/".encode() in file.read() and pid != os.getpid():
                found.append(f"process {pid}")
    return found + [f"mount {path}" for path in _mounts(directory)]


def _mounts(directory, file_system=""):
    with open("/proc/self/mountinfo", encoding="utf-8") as file:
        return [line.split()[4] for line in file
                if f" {directory}/" in line and f" - {file_system}" in line]


def _loop_devices(directory):
    """Returns the loop devices with a file in `directory` that will not detach by themselves."""
    listing = run(["losetup", "--list", "--noheadings", "--output=NAME,AUTOCLEAR,BACK-FILE"]).stdout
    rows = (line.split(None, 2) for line in listing.splitlines())
    return [row[0] for row in rows
            if len(row) == 3 and row[1] == "0" and row[2].startswith(directory + "/")]


def _detach_loop_devices(directory):
    # The kernel unmounts the file systems of a killed node in the background. A device that a test
    # has already detached can therefore disappear at any moment.
    for device in _loop_devices(directory):
        try:
            run(["losetup", "--detach", device])
        except CommandFailed:
            if device in _loop_devices(directory):
                raise


def _end_strays(prefix):
    """Kills the processes that remain in the lab's network namespaces, such as qnetd or shells."""
    inodes = set()
    for name in network.namespaces_of(prefix):
        with contextlib.suppress(OSError):
            inodes.add(os.stat(os.path.join(network.NAMESPACE_ROOT, name)).st_ino)
    if not inodes:
        return
    strays = [ProcessId.of(pid) for pid in all_pids() if namespace_inode(pid, "net") in inodes]
    for stray in filter(None, strays):
        stray.signal(signal.SIGKILL)
    for stray in filter(None, strays):
        stray.wait_gone(10.0)


def _ready(node):
    services = node.services()
    return bool(services) and all(services[name]["state"] in ("running", "held")
                                  for name in (node.membership_service, "libvirtd"))

