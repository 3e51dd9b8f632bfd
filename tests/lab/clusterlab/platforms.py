"""Runs the nodes of a lab with the software of another Debian release.

Such a node has the directories /usr and /etc of a cached system, which tests/packaging/chroot
makes. The lab's tools, the storage servers and the guests' kernel remain those of the machine.
"""

import glob
import os
import re
import shutil

from .system import run
from .topology import REPOSITORY

RELEASES = {"debian12": "bookworm", "debian13": "trixie", "debian13-backports": "trixie-backports"}
OPTIONAL_PACKAGES = ("swtpm", "swtpm-tools", "ovmf", "qemu-block-extra", "virtinst", "curl")
LIBRARIES = "lib/x86_64-linux-gnu"

# Runs in the node's mount namespace. The arguments are the root, the directory with the added
# libraries, the node's directory and the command. /usr comes last, because it replaces `mount`.
ENTER = """
mkdir -p "$3/etc" /var/lib/swtpm-localca
mount --bind "$1/var/lib/swtpm-localca" /var/lib/swtpm-localca  # its owner's id differs
work=$(mktemp -d "$3/work.XXXXXX")
mount -t overlay none -o "lowerdir=$1/etc,upperdir=$3/etc,workdir=$work,index=off,volatile" /etc
mount -t overlay none -o "lowerdir=$1/usr:$2/usr" /usr
shift 3
exec "$@"
"""


def add_option(parser):
    """Adds --platform to an ArgumentParser."""
    parser.add_argument("--platform", choices=RELEASES, default="",
                        help="the software that the nodes run (default: that of this machine)")


def root_of(platform):
    """Returns the root directory of a platform, with the software of a node. The first call takes
    about two minutes. Raises CommandFailed if it fails."""
    with open(f"{REPOSITORY}/tests/lab/packages-node", encoding="ascii") as file:
        wanted = {*re.sub("#.*", "", file.read()).split(), *OPTIONAL_PACKAGES}
    if platform != "debian12":  # the whole set would install the clients of several clouds
        wanted = wanted - {"fence-agents"} | {"fence-agents-ipmilan"}
    return run(["env", f"CLUSTERD_DEBIAN_RELEASE={RELEASES[platform]}",
                f"{REPOSITORY}/tests/packaging/chroot", "--lab", *sorted(wanted)],
               timeout=1200).stdout.strip()


def add_libraries(topology, platform):
    """Gives the nodes those libraries of clusterd's programs that the platform lacks, because the
    programs were built for the machine. libvirt, Corosync and glibc are always the platform's."""
    folder = f"{topology.directory}/{platform}/usr/{LIBRARIES}"
    os.makedirs(folder)
    # ldd fails for a script, but still lists the libraries of the other files.
    listing = run(["ldd", *glob.glob(f"{topology.bin_directory}/*")], check=False).stdout
    for name, path in set(re.findall(r"(\S+) => (/\S+)", listing)):
        if not os.path.lexists(f"{topology.platform_roots[platform]}/usr/{LIBRARIES}/{name}"):
            shutil.copy(path, f"{folder}/{name}")


def enter(topology, name):
    """Returns the prefix that runs a command with the software of the node `name`. The command
    must be in a private mount namespace."""
    platform = topology.platform_of(name)
    if not platform:
        return []
    return ["sh", "-ec", ENTER, "sh", topology.platform_roots[platform],
            f"{topology.directory}/{platform}", topology.node_directory(name)]


def versions(node):
    """Returns the versions that a running node reports, as "libvirt 9.0.0, QEMU 7.2.22"."""
    numbers = re.findall(r"\d+\.\d+\.\d+", node.run(["virsh", "version", "--daemon"]).stdout)
    return f"libvirt {numbers[-1]}, QEMU {numbers[-2]}"
