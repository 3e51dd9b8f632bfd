"""A file system that libvirt accepts as shared, so that VMs with image files can migrate."""

import contextlib
import os

from . import network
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
