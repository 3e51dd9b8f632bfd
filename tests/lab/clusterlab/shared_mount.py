"""A file system that libvirt accepts as shared, so that VMs with image files can migrate."""

import contextlib
import os

from . import network
from .guests import Guest, disk_element
from .power_loss import make_mounts_private
from .system import run


def mount_shared(topology, path):
    """Mounts a folder over itself with bindfs, under the type of GlusterFS. Only nodes that boot
    later see it. The server runs on the switch, so it ends with the lab. Raises CommandFailed."""
    # With one thread, a long fsync would pause the witness.
    run([*network.enter(topology.switch_namespace), "bindfs", "--xattr-none", "--multithreaded",
         "-o", "subtype=glusterfs", path, path])


@contextlib.contextmanager
def shared_mount(cluster, name):
    """Mounts the new folder `name` of the shared directory with mount_shared, and yields its path.
    Power-cycles all nodes, without waiting for them, because only those that this process boots see
    the mount."""
    path = os.path.join(cluster.topology.shared_directory, name)
    os.mkdir(path)
    make_mounts_private()
    mount_shared(cluster.topology, path)
    try:
        for node in cluster.nodes.values():
            node.power_cut()
            node.boot()
        yield path
    finally:
        run(["umount", "--lazy", path])


class HangingMount:
    """The shared directory, mounted at `path` on each running node through a server of its own.

    While a node's server is stopped, calls on that node neither fail nor return, as with a hard NFS
    mount. libvirt accepts the mount as shared. It ends with the node's boot; see mount().
    """

    def __init__(self, cluster):
        self._cluster = cluster
        self._servers = {}  # by node, the pid in its namespace
        self.path = os.path.join(cluster.topology.directory, "pool")
        os.mkdir(self.path)
        for name in cluster.nodes:
            self.mount(name)

    def mount(self, node):
        """Mounts the directory on a node. Raises CommandFailed."""
        self._cluster.node(node).run([
            "bindfs", "--xattr-none", "--multithreaded", "-o", "subtype=glusterfs",
            self._cluster.topology.shared_directory, self.path])
        found = self._cluster.node(node).run(["pgrep", "--newest", "--exact", "bindfs"])
        self._servers[node] = int(found.stdout)

    def disks(self, names):
        """Returns the argument `hardware` that puts the disks of these VMs below `path`."""
        uuids = {name: Guest(name, int(name.removeprefix("vm")) - 1, "").uuid for name in names}
        return {name: {"disk_xml": disk_element(f"{self.path}/{uuid}.raw", driver="cache='none'")}
                for name, uuid in uuids.items()}

    def hang(self, node):
        """Makes all I/O of the node below `path` hang. Raises CommandFailed."""
        self._signal(node, "STOP")

    def repair(self, node):
        """Lets that I/O continue. Raises CommandFailed."""
        self._signal(node, "CONT")

    def _signal(self, node, name):
        self._cluster.node(node).run(["kill", f"-{name}", self._servers[node]])
