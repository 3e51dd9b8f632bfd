"""Finds out which ports an unprivileged user can bind. A port is written as "tcp ::1 9466"."""

USER = 65534
AS_USER = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
# Prints each argument that it can bind. Any error but a refusal or an occupied port is fatal.
PROGRAM = """
import errno, socket, sys
KINDS = {"tcp": (socket.SOCK_STREAM, 0), "udp": (socket.SOCK_DGRAM, 0),
         "mptcp": (socket.SOCK_STREAM, socket.IPPROTO_MPTCP)}
for port in sys.argv[1:]:
    kind, address, number = port.split()
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, *KINDS[kind]) as one:
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if ":" in address:  # IPv6 may be disabled on loopback
            one.setsockopt(socket.IPPROTO_IP, 15, 1)  # IP_FREEBIND
        try:
            one.bind((address, int(number)))
            print(port)
        except OSError as error:
            if error.errno not in (errno.EPERM, errno.EADDRINUSE):
                raise
"""


def everywhere(kind, *numbers):
    """Returns these ports at each address that would receive the traffic for loopback."""
    return [f"{kind} {address} {number}" for number in numbers
            for address in ("0.0.0.0", "::", "127.0.0.1", "::1", "::ffff:127.0.0.1")]


def bindable(node, prefix, ports):
    """Returns those of `ports` that a program can bind if the command `prefix` starts it."""
    return node.run([*prefix, "python3", "-c", PROGRAM, *ports]).stdout.splitlines()
