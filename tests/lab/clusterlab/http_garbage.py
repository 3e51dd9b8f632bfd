#!/usr/bin/python3
"""Attacks the daemon's web server: `http_garbage.py HOST PORT SECONDS`.

Threads send random bytes, send expensive and malformed requests without pause, or never read the
responses. After half of the time, 1,000 more connections send nothing or an incomplete request.
Prints the number of responses for each HTTP status as JSON.
"""

import collections
import contextlib
import json
import random
import resource
import socket
import sys
import threading
import time

IDLE_CONNECTIONS = 1000
HEAD = b" HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
TARGETS = (b"/", b"/api/v1/status", b"/api/v1/what-if?down=n1&down=n2", b"/..%2f..%2fetc/shadow",
           b"/%ff%fe", b"/%", b"/?vm=" + b"x" * 9000, b"/" + b"x" * 60000, b"/api/v1/events")


def main(host, port, seconds):
    resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
    end = time.monotonic() + seconds
    statuses = collections.Counter()
    workers = [send_requests] * 3 + [send_random_bytes, ignore_responses]
    threads = [threading.Thread(target=work, args=((host, port), end, statuses, number))
               for number, work in enumerate(workers)]
    for thread in threads:
        thread.start()
    time.sleep(seconds / 2)
    connections = [open_idle((host, port), number) for number in range(IDLE_CONNECTIONS)]
    for thread in threads:
        thread.join()
    for idle in connections:
        idle.close()
    print(json.dumps(statuses))


def open_idle(address, number):
    """Returns a connection that never completes a request."""
    idle = socket.socket()
    idle.setblocking(False)
    idle.connect_ex(address)
    if number % 2:
        with contextlib.suppress(OSError):
            idle.send(b"GET / HTTP/1.1\r\nHost: ")
    return idle


def connected(address):
    return socket.create_connection(address, timeout=10)


def send_requests(address, end, statuses, seed):
    rng = random.Random(seed)
    while time.monotonic() < end:
        with contextlib.suppress(OSError), connected(address) as client:
            client.sendall(b"GET " + rng.choice(TARGETS) + HEAD)
            statuses[client.recv(65536)[9:12].decode("ascii", "replace")] += 1


def send_random_bytes(address, end, _statuses, seed):
    rng = random.Random(seed)
    while time.monotonic() < end:
        with contextlib.suppress(OSError), connected(address) as client:
            client.sendall(rng.randbytes(rng.randrange(1, 70000)))


def ignore_responses(address, end, _statuses, _seed):
    clients = collections.deque(maxlen=100)
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            clients.append(connected(address))
            clients[-1].sendall((b"GET /api/v1/status" + HEAD) * 100)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]))
