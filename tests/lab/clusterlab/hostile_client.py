#!/usr/bin/python3
"""A hostile local user, run inside a node: `hostile_client.py UID ACTION [ARGUMENT...]`.

The program starts as root and changes to UID. Every action prints one line of JSON when it is in
place, and then continues until its standard input is closed. The actions are the functions listed
in ACTIONS.
"""

import contextlib
import errno
import fcntl
import json
import os
import random
import select
import socket
import struct
import sys
import threading
import time

PUBLIC_SOCKET = "/run/clusterd/control.sock"
ADMIN_SOCKET = "/run/clusterd/control-admin.sock"
FOLDERS = ("/run/clusterd", "/var/lib/clusterd")
TIMEOUT = 20.0

# See clusterd/adapters/control/protocol.h, and ControlRequest in clusterd/model/api/control.h.
HEADER = struct.Struct("<4sII")
MAGIC, VERSION = b"CLD1", 4
REJECTED = 1
REQUESTS = {
    "status": b"\x00\x00",
    "configuration": b"\x01",
    "fence-test": b"\x0a" + bytes(4),
    "what-if": b"\x0b" + struct.pack("<II2sI", 1, 2, b"n2", 0),
}


def connect():
    client = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        client.connect(ADMIN_SOCKET if os.getuid() == 0 else PUBLIC_SOCKET)
    except OSError:
        client.close()
        raise
    client.settimeout(TIMEOUT)
    return client


def listen_abstract(name):
    """Listens on an abstract socket whose name is padded as libqb pads it."""
    return socket.create_server(b"\0" + name.encode().ljust(107, b"\0"), family=socket.AF_UNIX)


def message(body):
    return HEADER.pack(MAGIC, VERSION, len(body)) + body


def final_code(data):
    """Sends `data` on a new connection. Returns the ReplyCode of the daemon's final reply."""
    with connect() as client, client.makefile("rb") as stream:
        with contextlib.suppress(BrokenPipeError):  # the daemon has rejected the connection
            client.sendall(data)
        while True:
            _, _, length = HEADER.unpack(stream.read(HEADER.size))
            reply = stream.read(length)
            if not reply[-1]:  # `more`
                return reply[0]


def garbage(_keep, count):
    """Sends `count` invalid messages. Reports how many were rejected."""
    rng = random.Random(count)

    def invalid(number):
        noise = rng.randbytes(rng.randrange(16, 4000))
        return (noise, message(b"\xff" + noise), HEADER.pack(MAGIC, VERSION, 2**32 - 1) + noise,
                HEADER.pack(MAGIC, VERSION + 1, len(noise)) + noise)[number % 4]
    return {"rejected": sum(final_code(invalid(n)) == REJECTED for n in range(int(count)))}


def idle(keep, count):
    """Opens `count` connections and sends nothing."""
    return {"opened": len([keep(connect()) for _ in range(int(count))])}


def flood(_keep, threads, *names):
    """Sends the named REQUESTS without pause. Every other thread does not wait for the replies."""
    def send(data, waits):
        while True:
            if waits:
                final_code(data)
                continue
            with connect() as client, contextlib.suppress(BrokenPipeError):
                client.recv(HEADER.size)
                client.sendall(data)
    for number in range(int(threads)):
        data = message(REQUESTS[names[number // 2 % len(names)]])
        threading.Thread(target=send, args=(data, number % 2 == 0), daemon=True).start()
    return {}


def linger(keep):
    """Passes sockets whose last close blocks for an hour: one that the daemon reads, one behind an
    invalid header, and one as out-of-band data. The daemon must be stopped meanwhile, so that it
    holds the last reference to each."""
    server = keep(socket.create_server(("127.0.0.1", 0)))
    for before, flags in ((b"", 0), (bytes(HEADER.size), 0), (b"", socket.MSG_OOB)):
        with socket.create_connection(server.getsockname()) as passed:
            keep(server.accept()[0])
            passed.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                while True:
                    passed.send(bytes(1 << 16))
            passed.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 3600))
            client = keep(connect())
            client.sendall(before)
            rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", passed.fileno()))
            try:
                client.sendmsg([b"C"], [rights], flags)
            except OSError as error:
                passed.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes(8))
                if error.errno != errno.EOPNOTSUPP:  # a kernel without out-of-band data
                    raise
    return {}


def status(_keep):
    """Reports the ReplyCode of a request for the status."""
    return {"code": final_code(message(REQUESTS["status"]))}


def occupy(keep, *ports):
    """Takes the TCP ports, an abstract socket name, and a lock on every file that it can open."""
    for port in ports:
        keep(socket.create_server(("0.0.0.0", int(port))))
    keep(listen_abstract("clusterd"))
    opened = []
    for top in FOLDERS:
        for folder, _, files in os.walk(top):
            for path in (folder, *(os.path.join(folder, name) for name in files)):
                with contextlib.suppress(OSError):
                    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
                    opened.append(path)
                    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    fcntl.lockf(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    return {"opened": opened}


def survey(_keep):
    """Reports the abstract sockets of the node, and what this user can write in FOLDERS."""
    with open("/proc/net/unix", encoding="utf-8", errors="replace") as table:
        paths = {line.split()[-1].rstrip("@") for line in table}
    writable = [path for top in FOLDERS for folder, _, files in os.walk(top)
                for path in (folder, *(os.path.join(folder, name) for name in files))
                if os.access(path, os.W_OK)]
    return {"abstract": sorted(path for path in paths if path.startswith("@")),
            "writable": writable}


def impersonate(keep, folder):
    """Listens in `folder` like the daemon, and reports success for every request."""
    server = keep(socket.create_server(f"{folder}/control.sock", family=socket.AF_UNIX))

    def serve():
        while True:
            client = keep(server.accept()[0])
            with contextlib.suppress(BrokenPipeError):
                client.sendall(message(bytes(9) + b"\x01") + message(bytes(10)))
    threading.Thread(target=serve, daemon=True).start()
    return {}


def impersonate_corosync(keep):
    """Listens on Corosync's sockets. Fails as soon as a client sends anything."""
    def serve(server):
        while True:
            with server.accept()[0] as client:
                if client.recv(1):
                    raise RuntimeError("a client took this process for Corosync")
    for name in ("cpg", "cmap", "quorum", "votequorum"):
        threading.Thread(target=serve, args=(keep(listen_abstract(name)),), daemon=True).start()
    return {}


def attack_links(keep, source, voter, satellite, port):
    """From the address `source`, holds idle connections to the TCP port of `voter`, sends garbage
    on new ones, and floods the UDP port of `satellite`. Fails if the voter accepts no connection at
    first, or if the satellite replies."""
    def tcp():
        return socket.create_connection((voter, int(port)), 1.0, (source, 0))

    def connect_repeatedly(use):
        while True:
            with contextlib.suppress(ConnectionError, TimeoutError):  # the voter defends itself
                use(tcp())
            time.sleep(0.01)

    def stay_idle(client):
        waiting.append(client)
        if len(waiting) > 300:
            waiting.pop(0).close()

    def send_garbage(client):
        noise = rng.randbytes(rng.randrange(1, 4000))
        handshake = b"\x16\x03\x01" + struct.pack(">H", len(noise)) + noise
        with client:
            client.sendall(rng.choice((noise, handshake, handshake[:7], bytes(1 << 18))))

    def flood_probes():
        while True:
            for size in (*range(200), 1400, 60000):
                probes.send(rng.randbytes(size))
            if select.select([probes], [], [], 0.05)[0]:
                raise RuntimeError(f"the beacon has replied to garbage: {probes.recv(100)}")
    rng, waiting = random.Random(source), [tcp()]
    probes = keep(socket.socket(type=socket.SOCK_DGRAM))
    probes.bind((source, 0))
    probes.connect((satellite, int(port)))
    for target, *arguments in ((connect_repeatedly, stay_idle), (connect_repeatedly, send_garbage),
                               (flood_probes,)):
        threading.Thread(target=target, args=arguments, daemon=True).start()
    return {}


ACTIONS = {action.__name__: action
           for action in (garbage, idle, flood, linger, status, occupy, survey, impersonate,
                          impersonate_corosync, attack_links)}


def main(uid, action, *arguments):
    os.setgroups([])
    os.setgid(int(uid))
    os.setuid(int(uid))
    # A failure in any thread ends the program, so that the scenario notices it.
    threading.excepthook = lambda failure: (print(repr(failure.exc_value), file=sys.stderr),
                                            os._exit(1))
    kept = []
    result = ACTIONS[action](lambda thing: kept.append(thing) or thing, *arguments)
    print(json.dumps(result), flush=True)
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
