"""The `tests/lab/lab` command.

Exit codes: 0 success; 1 failure, with the reason on stderr; 2 usage error; 77 this machine cannot
run a lab. `exec` returns the exit code of its command.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import time

from . import capabilities, declarations, network, platforms
from .cluster import Cluster, down
from .sites import Sites, recovery_name
from .system import LabError, complete_path
from .topology import DEFAULT_BIN, directory_of
from .wait import WaitTimeout
from .witness import watch_until_stopped

NAME_VARIABLE = "CLUSTERD_LAB_NAME"


def main():
    arguments = _parser().parse_args()
    complete_path()
    try:
        return arguments.action(arguments) or 0
    except (LabError, WaitTimeout) as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


# --- Lifecycle ---


def do_up(options):
    guests = not options.no_guests
    capabilities.require(guests, options.qdevice)
    begin = time.monotonic()
    cluster = Cluster.up(
        options.name, options.nodes, guests=guests, qdevice=options.qdevice,
        token_ms=options.token, bin_directory=options.bin, hold_clusterd=options.hold_clusterd,
        platform=options.platform, satellites=options.satellites,
    )
    cluster.wait_formed()
    elapsed = time.monotonic() - begin
    print(f"Lab {options.name!r}: {options.nodes} nodes reached quorum in {elapsed:.1f} s")
    if "clusterd" not in cluster.node("n1").services():
        print(f"clusterd was not started: it is not in {cluster.topology.bin_directory}")
    if cluster.satellites:
        cluster.init()
        print(f"The cluster is initialized, with the satellites {', '.join(cluster.satellites)}")
    print(f"Files: {cluster.topology.directory}")


def do_down(options):
    down(options.name)
    down(recovery_name(options.name))


def do_status(options):
    cluster = Cluster.open(options.name)
    report = status(cluster)
    if options.json:
        print(json.dumps(report, indent=1))
        return
    print(f"Lab {options.name!r} in {cluster.topology.directory}")
    guests = report["guests"]
    for name, node in report["nodes"].items():
        if not node["powered"]:
            print(f"{name}  off     BMC {node['bmc']}")
            continue
        ring = ",".join(node["members"]) or "?"
        quorum = "quorate" if node["quorate"] else "not quorate"
        services = "  ".join(f"{s} {state['state']}" for s, state in node["services"].items())
        power = "FROZEN" if node["frozen"] else "on"
        place = "satellite" if name in cluster.satellites else f"members {ring} ({quorum})"
        print(f"{name}  {power:6}  BMC {node['bmc']}  {place}  {services}")
        for guest in (g for g in guests if g["node"] == name):
            print(f"      {guest['name']}  {guest['uuid']}  pid {guest['pid']}")
    for first, second in report["cuts"]:
        print(f"cut: {first} -> {second}")


def status(cluster):
    """Returns the state of the lab as JSON-compatible data."""
    nodes = {}
    for name, node in cluster.nodes.items():
        powered, frozen = node.powered, node.frozen
        has_ring = powered and not frozen and not node.is_satellite
        members, quorate = cluster.membership(name) if has_ring else (set(), False)
        nodes[name] = {
            "powered": powered, "frozen": frozen, "bmc": cluster.bmcs[name].status(),
            "members": sorted(members), "quorate": quorate, "services": node.services(),
        }
    return {
        "nodes": nodes, "cuts": network.cuts(cluster.topology),
        "guests": [{"node": p.node, "name": p.name, "uuid": p.uuid, "pid": p.pid}
                   for p in cluster.qemu_processes()],
    }


def do_shell(options):
    node = Cluster.open(options.name).node(options.node)
    shell = ["bash", "--norc", "-i"] if sys.stdin.isatty() else ["bash", "--norc"]
    environment = {**node.environment(), "PS1": f"root@{options.node}:\\w# "}
    return subprocess.call([*node.enter(), *shell], env=environment)


def do_exec(options):
    node = Cluster.open(options.name).node(options.node)
    argv = options.command[1:] if options.command[:1] == ["--"] else options.command
    if not argv:
        raise LabError("exec: no command given")
    return subprocess.call([*node.enter(), *argv], env=node.environment())


# --- Power and network ---


def do_power_cut(options):
    if not _node(options).power_cut():
        print(f"{options.node} is already off")


def do_power_on(options):
    if not _node(options).boot():
        print(f"{options.node} is already on")


def do_reboot(options):
    node = _node(options)
    if options.hard:
        node.power_cut()
    else:
        node.shutdown()
    node.boot()


def do_partition(options):
    Cluster.open(options.name).partition(*[group.split(",") for group in options.groups])


def do_heal(options):
    Cluster.open(options.name).heal()


def do_freeze(options):
    node = _node(options)
    if options.seconds is None:
        node.freeze()
    else:
        node.stall(options.seconds)


def do_thaw(options):
    _node(options).thaw()


def do_bmc(options):
    bmc = Cluster.open(options.name).bmc(options.node)
    if options.operation == "start":
        bmc.start()
    elif options.operation == "stop":
        bmc.stop()
    elif options.operation == "lie":
        bmc.set_lying(True)
    elif options.operation == "slow":
        if options.seconds is None:
            raise LabError("bmc slow: the delay in seconds is required")
        bmc.set_delay(options.seconds)
    else:
        print(bmc.command("chassis", "power", options.operation))


# --- Services ---


def do_kill_daemon(options):
    if not _node(options).kill_service(options.service):
        raise LabError(f"{options.service} is not running on {options.node}")


def do_hold_daemon(options):
    number = signal.SIGTERM if options.term else signal.SIGKILL
    _node(options).hold_service(options.service, number)


def do_release_daemon(options):
    _node(options).release_service(options.service)


def do_crash_loop(options):
    _node(options).crash_service(options.service, options.life)


# --- Witness and configuration ---


def do_witness(options):
    cluster = (Sites if options.sites else Cluster).open(options.name)
    return watch_until_stopped(cluster, options.out, activity=options.active, locked=options.locked)


def do_declare(options):
    cluster = Cluster.open(options.name)
    workers = options.workers.split(",")
    path = declarations.write(
        cluster.topology, options.out, workers=workers, backup=options.backup,
        vms_per_node=options.vms_per_node, after_fence=options.after_fence,
        migration=declarations.MIGRATION,
    )
    print(path)


# --- Arguments ---


def _node(options):
    return Cluster.open(options.name).node(options.node)


def _parser():
    parser = argparse.ArgumentParser(prog="lab", description="Run a test cluster on one machine.")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(name, action, text, *, node=False, service=False):
        added = commands.add_parser(name, help=text, description=text)
        added.set_defaults(action=action)
        added.add_argument("--name", metavar="PREFIX", type=_lab_name,
                           default=os.environ.get(NAME_VARIABLE, "lab"),
                           help=f"name of the lab (default: ${NAME_VARIABLE} or 'lab')")
        if node:
            added.add_argument("node", help="n1, n2, ...")
        if service:
            added.add_argument("--service", default="clusterd",
                               help="clusterd (default), corosync, beacon, libvirtd or qdevice")
        return added

    up = command("up", do_up, "create and boot a lab, replacing any lab with the same name")
    up.add_argument("--nodes", type=int, default=4)
    up.add_argument("--satellites", type=int, default=0, metavar="COUNT",
                    help="make the last nodes satellites, and run `clusterctl init`")
    up.add_argument("--no-guests", action="store_true", help="do not build the guest image")
    up.add_argument("--qdevice", action="store_true", help="add a quorum device with one vote")
    up.add_argument("--token", type=int, default=1000, metavar="MS", help="Corosync token timeout")
    up.add_argument("--bin", default=DEFAULT_BIN, metavar="DIR", help="directory of clusterd")
    platforms.add_option(up)
    up.add_argument("--hold-clusterd", action="store_true", help="do not start clusterd")
    command("down", do_down, "stop a lab and remove its files")
    show = command("status", do_status, "show nodes, services, guests and network faults")
    show.add_argument("--json", action="store_true")
    command("shell", do_shell, "open a shell on a node", node=True)
    run = command("exec", do_exec, "run a command on a node: lab exec n1 -- CMD...", node=True)
    run.add_argument("command", nargs=argparse.REMAINDER)

    command("power-cut", do_power_cut, "cut the power of a node", node=True)
    command("power-on", do_power_on, "boot a node", node=True)
    reboot = command("reboot", do_reboot, "shut down a node cleanly and boot it", node=True)
    reboot.add_argument("--hard", action="store_true", help="cut the power instead")
    partition = command("partition", do_partition, "split the network: lab partition n1,n2 n3,n4")
    partition.add_argument("groups", nargs="+")
    command("heal", do_heal, "end all network partitions")
    freeze = command("freeze", do_freeze, "suspend all processes of a node", node=True)
    freeze.add_argument("--seconds", type=float, help="resume them after this time")
    command("thaw", do_thaw, "resume a frozen node", node=True)
    bmc = command("bmc", do_bmc, "inject a fault into a node's BMC, or use it over IPMI", node=True)
    bmc.add_argument("operation", choices=["stop", "start", "lie", "slow", "on", "off", "status"],
                     help="lie: always report 'off'; slow: delay all requests; start: clear all"
                          " faults; on, off, status: send that IPMI power command")
    bmc.add_argument("seconds", type=float, nargs="?", help="the delay for 'slow'")

    command("kill-daemon", do_kill_daemon, "kill clusterd; the node's init restarts it", node=True,
            service=True)
    hold = command("hold-daemon", do_hold_daemon, "kill clusterd and keep it stopped", node=True,
                   service=True)
    hold.add_argument("--term", action="store_true", help="send SIGTERM instead of SIGKILL")
    command("release-daemon", do_release_daemon, "undo hold-daemon or crash-loop", node=True,
            service=True)
    crash = command("crash-loop", do_crash_loop, "kill clusterd after each start", node=True,
                    service=True)
    crash.add_argument("--life", type=float, default=0.5, metavar="S",
                       help="seconds from each start to the kill")

    witness = command("witness", do_witness, "check that no VM runs twice, until interrupted")
    witness.add_argument("--out", required=True, metavar="FILE", help="event log (JSON lines)")
    witness.add_argument("--locked", action="append", default=[], metavar="VM",
                         help="allow starts of VM to fail on its image lock")
    witness.add_argument("--sites", action="store_true", help="also watch the lab's recovery site")
    witness.add_argument("--active", action="store_true",
                         help="also record when libvirt lists a domain as active")
    declare = command("declare", do_declare, "write a cluster configuration and domain XML files")
    declare.add_argument("--workers", default="n1,n2,n3")
    declare.add_argument("--backup", default="n4")
    declare.add_argument("--vms-per-node", type=int, default=3)
    declare.add_argument("--after-fence", choices=["stay_off", "power_on"], default="stay_off")
    declare.add_argument("--out", required=True, metavar="DIR")
    return parser


def _lab_name(text):
    try:
        directory_of(text)
    except LabError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text
