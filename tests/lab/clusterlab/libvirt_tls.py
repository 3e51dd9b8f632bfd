"""Opens libvirt's TLS port on lab nodes, and occupies libvirt's ports with idle connections."""

import contextlib
import os
import subprocess

from . import system
from .topology import REPOSITORY

PROGRAM = os.path.join(REPOSITORY, "etc/examples/migration-certificates")
SETTINGS = "/etc/libvirt/libvirtd.conf"
TLS_PORT = 16514
TCP_PORT = 16509

# Prints how many connections were accepted, and holds them for as long as its input is open.
HOLD = """
import contextlib, socket, sys
held = []
for _ in range(int(sys.argv[3])):
    with contextlib.suppress(ConnectionRefusedError):
        held.append(socket.create_connection((sys.argv[1], int(sys.argv[2])), 20))
print(len(held), flush=True)
sys.stdin.read()
"""


def install_certificates(cluster, settings="", addresses=None):
    """Installs the certificates on every node, and restarts libvirtd with TLS enabled and with the
    additional lines `settings`. `addresses` has the `address` of each node, if they declare one."""
    folder = cluster.topology.directory
    hosts = addresses or {name: name for name in cluster.nodes}
    system.run(["env", "-C", folder, "QEMU_GROUP=libvirt-qemu", PROGRAM, *hosts.values()])
    for name, node in cluster.nodes.items():
        node.run(["tar", "-C", "/", "-xf", f"{folder}/migration-certificates/{hosts[name]}.tar"])
        with open(node.disk(SETTINGS), encoding="utf-8") as file:
            text = file.read()
        system.write_file(node.disk(SETTINGS),
                          text.replace("listen_tls = 0", "listen_tls = 1") + settings)
        node.kill_service("libvirtd")


@contextlib.contextmanager
def idle_connections(prefix, address, port, count):
    """Opens `count` connections from the namespaces that the command line `prefix` enters. Yields
    the number that were not refused, and closes them at the end of the block."""
    with subprocess.Popen([*prefix, "python3", "-c", HOLD, address, str(port), str(count)],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        yield int(client.stdout.readline())
