"""The lab's network: a namespace for each node, and one for the switch with a bridge per link.

Faults are injected in the switch, so that packets are dropped without an error on the nodes. The
BMC addresses belong to the switch, so a partition between nodes does not affect them. Each fault
has its own nftables chain, so faults of different kinds, or on different ports, add up.
"""

import contextlib
import itertools
import json
import os
import re
import subprocess
import tempfile
import time

from .system import LabError, run
from .topology import LINKS, MAX_NODES_ON_LINK_C, MORE_BMCS, QNETD_ADDRESS, RING_LINKS
from .wait import wait_until

NAMESPACE_ROOT = "/run/netns"
GUEST_BRIDGE = "vmbr0"  # in each node, connects the guests to link c
FAULT_TABLE = "clusterlab"
MAX_NODES_WITH_ARP = 8
FLAP_CYCLES = 100
DELAY_PROGRAMS = {"vde_switch": "vde-switch", "wirefilter": "vde-wirefilter"}
PROBE_PORT = 5404
SATELLITE_PORT = 5402  # TCP on a voter, and UDP on a satellite
# Sends about 2,500 datagrams and 25 MB a second to each address, until its input is closed.
FLOOD = f"""import select, socket, sys
out = socket.socket(type=socket.SOCK_DGRAM)
while not select.select([sys.stdin], [], [], 0.1)[0]:
    for address in sys.argv[1:]:
        for size in [60000] * 40 + [1400] * 100 + [1] * 110:
            out.sendto(bytes(size), (address, {PROBE_PORT}))
"""


def enter(namespace):
    """Returns the prefix that makes a command line run in a network namespace.

    `ip netns exec` would also change the mount namespace and hide the control groups.
    """
    return ["nsenter", f"--net={NAMESPACE_ROOT}/{namespace}"]


def namespaces_of(prefix):
    """Returns the names of the existing network namespaces of the lab `prefix`."""
    try:
        names = os.listdir(NAMESPACE_ROOT)
    except FileNotFoundError:
        return []
    # Match the whole name, so that lab "a" does not claim the namespaces of lab "a-b".
    return sorted(name for name in names if re.fullmatch(rf"{prefix}-(sw|n\d+)", name))


def build(topology):
    """Creates all namespaces, bridges and veth pairs. The nodes remain unplugged."""
    switch = topology.switch_namespace
    node_namespaces = [topology.namespace(node.name) for node in topology.nodes]
    for namespace in [switch, *node_namespaces]:
        run(["ip", "netns", "add", namespace])
        # Disable IPv6, whose duplicate address detection sends packets on links that must be
        # silent.
        run([*enter(namespace), "sh", "-c",
             "for f in all default; do echo 1 > /proc/sys/net/ipv6/conf/$f/disable_ipv6; done"
             " 2>/dev/null; ip link set lo up"])
    batch(switch, _switch_lines())
    batch(switch, itertools.chain.from_iterable(_cable_lines(topology, n) for n in topology.nodes))
    for node in topology.nodes:
        batch(topology.namespace(node.name), node_lines(node))
    for node in topology.voters if topology.node_count > MAX_NODES_ON_LINK_C else ():
        batch(topology.namespace(node.name), [f"route add {MORE_BMCS}.0/24 dev {GUEST_BRIDGE}"])


def remove(prefix):
    """Removes the lab's namespaces and their devices. All processes must have exited."""
    for namespace in namespaces_of(prefix):
        run(["ip", "netns", "delete", namespace])


def attach_taps(topology, node):
    """Bridges each link of a node to a device tapLINK, for an emulator that takes its addresses."""
    lines = [f"link delete {GUEST_BRIDGE}"]
    for link in LINKS:
        lines += [f"address flush dev {node.interface(link)}", f"tuntap add tap{link} mode tap",
                  f"link add br{link} up type bridge", f"link set tap{link} master br{link} up",
                  f"link set {node.interface(link)} master br{link}"]
    batch(topology.namespace(node.name), lines)


def plug(topology, node):
    """Brings up both ends of all links of a node that boots. Removes the firewall rules of its
    last boot, such as a link that clusterd has blocked, because the namespace outlives the boot."""
    run([*enter(topology.namespace(node.name)), "nft", "flush", "ruleset"])
    batch(topology.switch_namespace, [f"link set {node.port(link)} up" for link in LINKS])
    inside = [f"link set {node.interface(link)} up" for link in LINKS]
    batch(topology.namespace(node.name),
          [*inside, "neigh flush all", *_neighbour_lines(topology, node)])


def _neighbour_lines(topology, node):
    """The kernel keeps at most 1,024 learned addresses for all namespaces together, which is too
    few for a large ring. Permanent entries do not count."""
    if topology.node_count <= MAX_NODES_WITH_ARP:
        return
    for link in ("a", "b"):
        yield f"link set {node.interface(link)} address {node.mac(link)}"
    for peer, link in itertools.product(topology.nodes, ("a", "b")):
        if peer != node:
            yield (f"neigh replace {peer.address(link)} lladdr {peer.mac(link)}"
                   f" dev {node.interface(link)} nud permanent")


def unplug(topology, node):
    """Takes down the node's switch ports, so that not even a TCP reset leaves the node."""
    batch(topology.switch_namespace, [f"link set {node.port(link)} down" for link in LINKS])


def partition(topology, groups, links=LINKS):
    """Drops all packets between nodes of different groups on `links`, replacing earlier cuts.

    `groups` are lists of node names. A node that is in no group keeps all its connections.
    """
    seen = list(itertools.chain.from_iterable(groups))
    if len(seen) != len(set(seen)):
        raise LabError("partition: a node is in two groups")
    pairs = set()
    for one, other in itertools.combinations(groups, 2):
        for first, second in itertools.product(one, other):
            pairs.add((first, second))
            pairs.add((second, first))
    cut(topology, sorted(pairs), links)


def cut(topology, pairs, links=LINKS):
    """Drops packets from `first` to `second`, in that direction only, for each pair."""
    cut_links(topology, [(first, second, link) for first, second in pairs for link in links])


def cut_links(topology, triples):
    """Drops packets for each (source node, destination node, link), replacing earlier cuts."""
    rules = []
    for first, second, link in triples:
        source, target = topology.plan(first).port(link), topology.plan(second).port(link)
        rules.append(f'iifname "{source}*" oifname "{target}*" drop')
    _set_fault(topology, "cuts", rules)


def sever(topology, first, second):
    """Drops all packets between two nodes on the Corosync links, replacing earlier cuts."""
    partition(topology, [[first], [second]], RING_LINKS)


def drop_probes(topology, name, links=RING_LINKS, percent=100, udp_port=PROBE_PORT):
    """Drops a random `percent` of the link probes to a node. Its firewall could drop them all."""
    port = topology.plan(name).port
    match = f"udp dport {udp_port} numgen random mod 100 <= {percent - 1}"
    _set_fault(topology, f"probes_{name}",
               [f'oifname "{port(link)}*" {match} drop' for link in links])


@contextlib.contextmanager
def flooded_probes(node):
    """Lets an unprivileged user of `node` flood its port of the link probes on each link, until the
    block ends or the node loses power. The flood would fill the port's buffer in every round."""
    addresses = [node.plan.address(link) for link in RING_LINKS]
    with node.popen(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups",
                     "/usr/bin/python3", "-c", FLOOD, *addresses], cwd="/", stdin=subprocess.PIPE):
        yield


def drop_large_frames(topology, name, link, size):
    """Drops frames above `size` bytes to and from a node on one link."""
    _drop_on_port(topology, "size", name, link, f"meta length > {size}")


def stall_migrations(topology, name, link):
    """Lets QEMU connect to libvirt's migration ports on a node's link, but drops the memory."""
    _drop_on_port(topology, "migration", name, link, "tcp dport 49152-49215 meta length > 500")


def lose_frames(topology, name, link, percent):
    """Drops a random `percent` (below 100) of the frames in each direction of a node's link."""
    _drop_on_port(topology, "loss", name, link, f"numgen random mod 100 < {percent}")


def flap(topology, name, link, seconds):
    """Makes a node's link drop all frames for whole `seconds` and then pass them for as long,
    FLAP_CYCLES times. The link keeps its carrier."""
    begins = (int(time.time()) + 2 * seconds * cycle for cycle in range(FLAP_CYCLES))
    periods = ", ".join(f"{begin}-{begin + seconds}" for begin in begins)
    _drop_on_port(topology, "flap", name, link, f"meta time {{ {periods} }}")


@contextlib.contextmanager
def delayed(topology, name, link, milliseconds):
    """Delays each direction of a node's link until the block ends; `heal` does not end it. Needs
    DELAY_PROGRAMS, because not every kernel has netem. Raises LabError if the link has a delay.

    The frames pass through two taps with wirefilter between them. The name of the tap on the
    link's bridge begins with that of the port, so that the other faults still apply."""
    switch, port = topology.switch_namespace, topology.plan(name).port(link)
    bridge, near, far = f"delay-{port}", f"tap-{port}", f"{port}-delayed"

    def start(*argv):
        process = stack.enter_context(subprocess.Popen(
            [*enter(switch), *argv], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))
        stack.callback(process.kill)

    def attached(tap):
        return "NO-CARRIER" not in run(["ip", "-n", switch, "link", "show", tap]).stdout
    with contextlib.ExitStack() as stack:
        batch(switch, [f"link add {bridge} up type bridge"])
        stack.callback(batch, switch, [f"link set {port} master br{link}",
                                       *(f"link delete {each}" for each in (bridge, near, far))])
        batch(switch, [f"tuntap add {near} mode tap", f"link set {near} master {bridge} up",
                       f"tuntap add {far} mode tap", f"link set {far} master br{link} up"])
        hub = os.path.join(stack.enter_context(tempfile.TemporaryDirectory()), "hub")
        start("vde_switch", "--hub", "--tap", near, "--sock", hub)
        wait_until(lambda: os.path.exists(f"{hub}/ctl") and attached(near), 10.0, "the hub runs")
        start("wirefilter", "-v", f"{hub}:tap://{far}", "-d", str(milliseconds))
        wait_until(lambda: attached(far), 10.0, "wirefilter runs")
        batch(switch, [f"link set {port} master {bridge}"])
        yield


def set_uplink(topology, name, up):
    """Sets the carrier of the uplink of a node's guest bridge. `heal` does not restore it, but a
    boot does. Without it, the node reaches no BMC either."""
    port = topology.plan(name).port("c")
    batch(topology.switch_namespace, [f"link set {port} {'up' if up else 'down'}"])


def _drop_on_port(topology, kind, name, link, match):
    port = topology.plan(name).port(link)
    # A delayed frame crosses two bridges, and must be matched only once.
    _set_fault(topology, f"{kind}_{port}", [
        f'{way} {{ "{port}", "{port}-delayed" }} {other} != "tap-{port}" {match} drop'
        for way, other in (("iifname", "oifname"), ("oifname", "iifname"))])


def _set_fault(topology, name, rules):
    """Replaces the rules of the fault `name` atomically, and keeps all other faults."""
    chain = f"bridge {FAULT_TABLE} {name}"
    lines = [f"add table bridge {FAULT_TABLE}",
             f"add chain {chain} {{ type filter hook forward priority 0; }}",
             f"flush chain {chain}", *(f"add rule {chain} {rule}" for rule in rules), ""]
    _nft(topology, ["-f", "-"], "\n".join(lines))


def heal(topology):
    """Removes all cuts, size limits, losses, flapping and filters of the probes."""
    lines = [f"table bridge {FAULT_TABLE}", f"delete table bridge {FAULT_TABLE}", ""]
    _nft(topology, ["-f", "-"], "\n".join(lines))


def cuts(topology):
    """Returns the current cuts as sorted (source port, destination port) pairs."""
    listed = json.loads(_nft(topology, ["-j", "list", "ruleset"]).stdout)["nftables"]
    found = []
    for rule in (entry["rule"] for entry in listed if "rule" in entry):
        if rule["chain"] == "cuts":
            found.append(tuple(part["match"]["right"].rstrip("*")
                               for part in rule["expr"] if "match" in part))
    return sorted(found)


def set_switch_address(topology, address, present):
    """Adds or removes an address of the switch on link c."""
    verb = "replace" if present else "delete"
    run(["ip", "-n", topology.switch_namespace, "address", verb, f"{address}/24", "dev", "brc"],
        check=present)


def _switch_lines():
    for link in LINKS:
        yield f"link add br{link} type bridge stp_state 0 forward_delay 0 mcast_snooping 0"
        yield f"link set br{link} up"
    yield f"address add {QNETD_ADDRESS}/24 dev brc"


def _cable_lines(topology, node):
    for link in LINKS:
        peer = f"peer name {node.interface(link)} netns {topology.namespace(node.name)}"
        yield f"link add {node.port(link)} type veth {peer}"
        yield f"link set {node.port(link)} master br{link}"


def node_lines(node):
    """Yields the commands of `ip` that configure the interfaces of a node."""
    for link in ("a", "b"):
        yield f"address add {node.address(link)}/24 dev {node.interface(link)}"
    # Without a fixed MAC address, the bridge's address could change when a guest's tap is added.
    yield f"link add {GUEST_BRIDGE} address 52:54:00:99:00:{node.index:02x} type bridge"
    yield f"link set {node.interface('c')} master {GUEST_BRIDGE}"
    yield f"address add {node.address('c')}/24 dev {GUEST_BRIDGE}"
    yield f"link set {GUEST_BRIDGE} up"


def batch(namespace, lines):
    """Runs commands of `ip` in a network namespace."""
    run(["ip", "-n", namespace, "-batch", "-"], stdin_text="\n".join(lines) + "\n")


def _nft(topology, arguments, text=None):
    return run([*enter(topology.switch_namespace), "nft", *arguments], stdin_text=text)
