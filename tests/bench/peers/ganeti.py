"""Writes a cluster in the text format of Ganeti's htools, and parses the N+1 result of hcheck.

The VMs use the disk template `ext` (shared storage). Otherwise hcheck would check their mirrors
instead of searching for evacuation targets. Each node gets one extra MiB, because htools rejects an
exact fit (new_mem <= 0 in Node.hs) and the other programs accept it.
"""

import re

from peers.clusters import OVERCOMMIT
from peers.measure import PeerError

GROUP = "00000000-0000-4000-8000-000000000001"
DISK = 1024
NODE_DISK = 10**9  # large enough never to limit placement
ISPECS = "1024,1,1024,1,1,1|1,1,1,1,0,1;1048576,1024,1048576,16,8,12"
FAILING = re.compile(r"Cluster statistics initially\n(?:    .*\n)*?"
                     r"    Nodes not directly evacuateable: (\d+)\n")


def write_text(cluster, path):
    used = {node.name: 0 for node in cluster.nodes}
    for vm in cluster.vms:
        used[vm.node] += vm.memory
    lines = [f"default|{GROUP}|preferred||", ""]
    for node in cluster.nodes:
        lines.append(f"{node.name}|{node.memory + 1}|0|{node.memory + 1 - used[node.name]}"
                     f"|{NODE_DISK}|{NODE_DISK}|{node.vcpus}|N|{GROUP}|1||N|0|0|1.0")
    lines.append("")
    tags = {}
    for number, (one, other) in enumerate(cluster.pairs(), 1):
        for name in (one, other):
            tags.setdefault(name, []).append(f"apart:{number}")
    for vm in cluster.vms:
        lines.append(f"{vm.name}|{vm.memory}|{DISK}|{vm.vcpus}|running|Y|{vm.node}||ext"
                     f"|{','.join(tags.get(vm.name, []))}|1|0")
    lines += ["", "htools:iextags:apart", ""]
    lines += [f"{owner}|{ISPECS}|ext|{OVERCOMMIT}.0|1000.0" for owner in ("", "default")]
    with open(path, "w", encoding="ascii") as file:
        file.write("\n".join(lines) + "\n")


def command(path):
    """Omits --machine-readable, which makes hcheck compute everything twice."""
    return ["hcheck", "--no-simulation", "-t", path]


def failing_nodes(output):
    """Returns the number of nodes whose failure cannot be tolerated."""
    found = FAILING.search(output)
    if found is None:
        raise PeerError(f"cannot parse the output of hcheck:\n{output}")
    return int(found[1])


def reserve_result(output):
    failing = failing_nodes(output)
    return f"no: {failing} nodes" if failing else "yes"
