"""The lab's network: a namespace for each node, and one for the switch with a bridge per link.

Faults are injected in the switch, so that packets are dropped without an error on the nodes. The
BMC addresses belong to the switch, so a partition between nodes does not affect them.
"""

import itertools
import json
import os
import re

from .system import LabError, run
from .topology import QNETD_ADDRESS, LINKS

NAMESPACE_ROOT = "/run/netns"
GUEST_BRIDGE = "vmbr0"  # in each node, connects the guests to link c
FAULT_TABLE = "clusterlab"
MAX_NODES_WITH_ARP = 8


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
    """Brings up both ends of all links of a node."""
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
        rules.append(f'  iifname "{source}" oifname "{target}" drop')
    _replace_faults(topology, rules)


def drop_large_frames(topology, name, link, size):
    """Drops frames above `size` bytes to and from a node on one link, replacing earlier cuts."""
    port = topology.plan(name).port(link)
    _replace_faults(topology, [f'  {direction} "{port}" meta length > {size} drop'
                               for direction in ("iifname", "oifname")])


def _replace_faults(topology, rules):
    table = [
        f"table bridge {FAULT_TABLE}", f"delete table bridge {FAULT_TABLE}",
        f"table bridge {FAULT_TABLE} {{",
        " chain cuts { type filter hook forward priority 0; policy accept;",
        *rules, " }", "}", "",
    ]
    _nft(topology, ["-f", "-"], "\n".join(table))


def heal(topology):
    """Removes all cuts."""
    lines = [f"table bridge {FAULT_TABLE}", f"delete table bridge {FAULT_TABLE}", ""]
    _nft(topology, ["-f", "-"], "\n".join(lines))


def cuts(topology):
    """Returns the current cuts as sorted (source port, destination port) pairs."""
    listed = json.loads(_nft(topology, ["-j", "list", "ruleset"]).stdout)["nftables"]
    found = []
    for rule in (entry["rule"] for entry in listed if "rule" in entry):
        ends = [part["match"]["right"] for part in rule["expr"] if "match" in part]
        found.append(tuple(ends))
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
