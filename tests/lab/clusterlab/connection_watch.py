"""Keeps one TCP connection to a guest open and in use.

`python3 connection_watch.py ADDRESS PORT` runs inside a node and exchanges 20 lines a second with
an echo server until its standard input is closed. It then prints the longest wait for a reply, in
seconds. It never reconnects, and fails if the connection breaks.
"""

import itertools
import select
import socket
import subprocess
import sys
import time

PORT = 7
SERVER = f"setsid nc -ll -p {PORT} -e cat < /dev/null > /dev/null 2>&1 &"  # for the guest's shell
INTERVAL = 0.05
TIMEOUT = 30.0


class ConnectionWatch:
    """`with ConnectionWatch(node, address) as watch: ...`, then `watch.longest_wait`, which is
    None if the connection broke. The guest must be running SERVER."""

    def __init__(self, node, address):
        self._node = node
        self._address = address
        self._process = None
        self.longest_wait = None

    def __enter__(self):
        self._process = self._node.popen([sys.executable, __file__, self._address, str(PORT)],
                                         stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._process.stdout.readline()  # the server has replied once
        return self

    def __exit__(self, *_):
        output, _ = self._process.communicate(timeout=3 * TIMEOUT)
        if self._process.returncode == 0:
            self.longest_wait = float(output)


def main(address, port):
    longest, stopping = 0.0, False
    with socket.create_connection((address, int(port)), TIMEOUT) as connection:
        replies = connection.makefile("rb")
        for number in itertools.count():
            line, sent = b"%d\n" % number, time.monotonic()
            connection.sendall(line)
            if replies.readline() != line:
                sys.exit(f"the connection to {address} broke at line {number}")
            longest = max(longest, time.monotonic() - sent)
            if number == 0:
                print("watching", flush=True)
            if stopping:  # this exchange began after the end of the watch
                break
            stopping = bool(select.select([sys.stdin], [], [], INTERVAL)[0])
    print(longest)


if __name__ == "__main__":
    main(*sys.argv[1:])
