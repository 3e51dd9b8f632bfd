"""Debian guests that boot from their own disks, built by the scripts in ../bootable."""

import contextlib
import glob
import os
import pathlib
import tempfile

from . import network
from .image import DATABASE_RECIPE, cached, debian_root
from .system import run
from .wait import wait_until

RECIPE = os.path.join(os.path.dirname(DATABASE_RECIPE), "bootable")
PACKAGE_SCRIPTS = [f"{DATABASE_RECIPE}/bootstrap", f"{RECIPE}/install"]
CLOUD_SCRIPTS = [*PACKAGE_SCRIPTS, f"{RECIPE}/write-disk"]
CLOUD_MODULES = "virtio_pci virtio_blk virtio_net virtio_scsi sd_mod"
PROGRAMS = {"xorriso": "xorriso", "mmdebstrap": "mmdebstrap", "sfdisk": "fdisk",
            "dpkg-scanpackages": "dpkg-dev", "ssh": "openssh-client"}
DEADLINE = 1200.0


def cloud_image():
    """Returns the path of a cached raw image that cloud-init configures at its first boot."""
    def build(folder):
        with _root_copy(folder) as root:
            _write_cloud_disk(root, f"{folder}/disk.raw")
    return cached("cloud", CLOUD_SCRIPTS, build, CLOUD_MODULES) + "/disk.raw"


def database_cloud_image():
    """Like cloud_image(), but returns a qcow2 image with the database of database.py."""
    create = f"{DATABASE_RECIPE}/create"

    def build(folder):
        with _root_copy(folder) as root:
            # `install` has removed the server, but has left its user and its libraries.
            for parent in ("etc", "usr/lib", "usr/share", "var/lib"):
                run(["cp", "-a", f"{debian_root()}/{parent}/postgresql", f"{root}/{parent}"],
                    timeout=DEADLINE)
            run([create, root], timeout=DEADLINE)
            _write_cloud_disk(root, f"{folder}/disk.raw")
        run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", f"{folder}/disk.raw",
             f"{folder}/disk.qcow2"], timeout=DEADLINE)
        os.unlink(f"{folder}/disk.raw")
    return cached("postgresql", [*CLOUD_SCRIPTS, create], build, CLOUD_MODULES) + "/disk.qcow2"


def vmware_export(preparation):
    """Returns the cached folder that write-ova has filled. The shell script `preparation` runs in
    the guest's root directory before the export."""
    def build(folder):
        with _root_copy(folder) as root:
            run(["chroot", root, "sh", "-ec", preparation], timeout=DEADLINE)
            run([f"{RECIPE}/write-ova", root, folder], timeout=DEADLINE)
    inputs = [*PACKAGE_SCRIPTS, *sorted(glob.glob(f"{RECIPE}/*"))]
    return pathlib.Path(cached("vmware", inputs, build, preparation))


class SshClient:
    """A client on the switch of a Cluster. `login` is USER@ADDRESS, and `key` its key file."""

    def __init__(self, cluster, login, key):
        self._login = login
        self._ssh = [*network.enter(cluster.topology.switch_namespace), "ssh", "-F", "none", "-i",
                     key, "-oBatchMode=yes", "-oConnectTimeout=60", "-oStrictHostKeyChecking=no",
                     "-oUserKnownHostsFile=/dev/null", "-oKexAlgorithms=curve25519-sha256", login]

    def run(self, command):
        """Waits until the guest accepts the login, and returns the output of a shell command.
        Raises WaitTimeout or CommandFailed."""
        wait_until(lambda: run([*self._ssh, "true"], check=False, timeout=DEADLINE).returncode == 0,
                   DEADLINE, f"{self._login} can log in", 5.0)
        return run([*self._ssh, command], timeout=DEADLINE).stdout


def _write_cloud_disk(root, path):
    run([f"{RECIPE}/write-disk", root, path, *CLOUD_MODULES.split()], timeout=DEADLINE)


@contextlib.contextmanager
def _root_copy(folder):
    def install(root):
        run(["cp", "-aT", debian_root(), root], timeout=DEADLINE)
        run([f"{RECIPE}/install", root], timeout=DEADLINE)
    with tempfile.TemporaryDirectory(dir=folder) as root:
        run(["cp", "-aT", cached("bootable", PACKAGE_SCRIPTS, install), root], timeout=DEADLINE)
        yield root
