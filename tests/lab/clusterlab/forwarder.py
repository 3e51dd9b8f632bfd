"""Makes a port of a node reachable on this machine's loopback interface, for a browser.

The socket is bound on the machine, and served by a process in the node's network namespace. That
process survives a power cut of the node, and ends when the lab is removed.
"""

import os
import socket
import sys

from . import network
from .system import spawn_detached

# Accepts connections on its standard input, and runs its arguments for each.
SERVER = """import socket, subprocess, sys
listener = socket.socket(fileno=0)
while True:
    with listener.accept()[0] as connection:
        subprocess.Popen(sys.argv[1:], stdin=connection, stdout=connection)
"""


def forward(node, port):
    """Returns a new port of 127.0.0.1 that leads to `port` on the node's loopback interface."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        spawn_detached([*network.enter(node.topology.namespace(node.name)), sys.executable, "-c",
                        SERVER, "busybox", "nc", "127.0.0.1", port],
                       log=os.path.join(node.directory, "forwarder.log"),
                       before_exec=lambda: os.dup2(listener.fileno(), 0))
        return listener.getsockname()[1]
