"""A file system that libvirt accepts as shared, so that VMs with image files can migrate."""

import contextlib
import os
import subprocess

from .power_loss import make_mounts_private
from .system import run
from .wait import wait_until


@contextlib.contextmanager
def shared_mount(cluster, name):
    """Mounts the new folder `name` of the shared directory with bindfs, under the type of
    GlusterFS, and yields its path. Power-cycles all nodes, without waiting for them, because only
    those that this process boots see the mount."""
    path = os.path.join(cluster.topology.shared_directory, name)
    os.mkdir(path)
    make_mounts_private()
    with subprocess.Popen(["bindfs", "-f", "--xattr-none", "-o", "subtype=glusterfs", path,
                           path]) as server:
        try:
            wait_until(lambda: os.path.ismount(path), 30.0, f"{path} is mounted")
            for node in cluster.nodes.values():
                node.power_cut()
                node.boot()
            yield path
        finally:
            server.kill()
            run(["umount", "--lazy", path])
