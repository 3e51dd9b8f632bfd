"""Reads and configures DRBD on emulated hosts, independently of clusterd."""

import pathlib
import re

GROUP = "vms"
STORAGE_LINK = "c"  # a cut between the hosts leaves them their BMCs and the quorum device
SECTOR = 512


def port_of(minor):
    return 7700 + minor


def state(node, minor):
    """Returns the device's line in /proc/drbd, or "" if it has none."""
    text = node.run(["cat", "/proc/drbd"], check=False).stdout
    return "".join(re.findall(rf"^ *{minor}: (.*)", text, re.M))


def resyncs(node, minor):
    """Returns the bytes of each resynchronization that a LeanHost has begun to receive."""
    log = pathlib.Path(node.init_log).read_text(encoding="utf-8", errors="replace")
    return [int(size) << 10 for size in
            re.findall(rf"drbd{minor}: Began resync as SyncTarget \(will sync (\d+) KB", log)]


class Volume:
    """The active logical volume `name`, accessed in the file of the host's data disk."""

    def __init__(self, node, name):
        self._disk = node.data_disk
        table = node.run(["dmsetup", "table", f"{GROUP}-{name.replace('-', '--')}"]).stdout
        self._extents = [(int(row[-1]) * SECTOR, int(row[1]) * SECTOR)
                         for row in map(str.split, table.splitlines())]

    def read(self):
        return b"".join(self._disk.read(*extent) for extent in self._extents)

    def write(self, offset, data):
        """Changes bytes of the volume, without the knowledge of the host."""
        for start, length in self._extents:
            part = data[:max(length - offset, 0)]
            if part:
                self._disk.write(start + offset, part)
            data, offset = data[len(part):], max(offset - length, 0)


def create_resource(cluster, name, minor, mebibytes, sections=""):
    """Sets a resource up as an administrator would, on all nodes of a lab with two. It has internal
    metadata, contains zeros, and is primary on n1. `sections` is more text for its file."""
    hosts = "".join(f"on {plan.name} {{ address {plan.address(STORAGE_LINK)}:{port_of(minor)}; }}\n"
                    for plan in cluster.topology.nodes)

    def create(node_name):
        node = cluster.node(node_name)
        node.write(f"/etc/drbd.d/{name}.res",
                   f"resource {name} {{\ndevice minor {minor}; disk /dev/{GROUP}/{name};"
                   " meta-disk internal;\nnet { ping-int 3; ping-timeout 20; }\n"
                   f"{sections}\n{hosts}}}\n")
        node.shell(f"lvcreate --yes -n {name} -L {mebibytes}M {GROUP}")
        Volume(node, name).write(0, bytes(mebibytes << 20))
        node.shell(f"modprobe drbd; drbdadm create-md --force {name}; drbdadm up {name}; sync;"
                   f" drbdsetup wait-connect {minor}")
    cluster.each_node(create)
    cluster.node("n1").shell(
        f"drbdadm new-current-uuid --clear-bitmap {name}; drbdadm primary {name}")
