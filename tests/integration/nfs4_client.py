"""A client of NFSv4.1 and 4.2 (RFC 8881) that can open and lock a file, and nothing else.

The kernel's client cannot be used: a test must not load modules into its machine's kernel.
"""

import os
import socket
import struct

LOCK, OPEN, PUTROOTFH, EXCHANGE_ID, CREATE_SESSION, SEQUENCE = 12, 18, 24, 42, 43, 53
RECLAIM_COMPLETE = 58
OK, DELAY, DENIED, CLID_INUSE, BADSESSION = 0, 10008, 10010, 10017, 10052


def words(*numbers):
    return struct.pack(f">{len(numbers)}I", *numbers)


def opaque(data):
    return words(len(data)) + data + bytes(-len(data) % 4)


def send_record(connection, data):
    connection.sendall(words(0x80000000 | len(data)) + data)


def read_record(connection):
    """Returns one RPC message, or nothing at the end of the connection."""
    data = b""
    while mark := connection.recv(4, socket.MSG_WAITALL):
        size = int.from_bytes(mark, "big")
        data += connection.recv(size & 0x7fffffff, socket.MSG_WAITALL)
        if size & 0x80000000:
            break
    return data


class Client:
    """One boot of a host. Like Linux, it manages its lease as root without further groups."""

    def __init__(self, address, owner, minor_version=2):
        self.minor_version = minor_version
        self.connection = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
        for port in range(200, 512):
            try:
                self.connection.bind(("", port))
                break
            except OSError:
                continue
        self.connection.connect((address, 2049))
        self.requests = self.sequence = 0
        reply = self.require(
            words(EXCHANGE_ID) + os.urandom(8) + opaque(owner.encode()) + words(0x101, 0, 0))
        self.client_id = reply[8:16]
        channel = words(0, 8192, 8192, 4096, 8, 1, 0)
        reply = self.require(words(CREATE_SESSION) + reply[8:20] + words(0) + 2 * channel +
                             words(0x40000000, 1, 0))
        self.session = reply[8:24]
        self.require(self.next_sequence(), words(RECLAIM_COMPLETE, 0))

    def compound(self, *operations):
        """Returns the status and the results."""
        self.requests += 1
        credentials = words(0) + opaque(b"host") + words(0, 0, 0)
        send_record(self.connection,
                    words(self.requests, 0, 2, 100003, 4, 1, 1) + opaque(credentials) +
                    words(0, 0, 0, self.minor_version, len(operations)) + b"".join(operations))
        reply = read_record(self.connection)
        assert reply[:24] == words(self.requests, 1, 0, 0, 0, 0), reply
        return int.from_bytes(reply[24:28], "big"), reply[36:]

    def require(self, *operations):
        status, results = self.compound(*operations)
        assert status == OK, status
        return results

    def next_sequence(self):
        self.sequence += 1
        return words(SEQUENCE) + self.session + words(self.sequence, 0, 0, 0)

    def renew(self):
        """Returns BADSESSION if the server has discarded this client."""
        return self.compound(self.next_sequence())[0]

    def lock(self, name):
        """Opens or creates the file, and locks it for writing. Returns OK or DENIED."""
        owner = self.client_id + opaque(b"qemu")
        both_without_delegation, mode_666 = 0x403, words(2, 0, 2) + opaque(words(0o666))
        current_state = words(1, 0, 0, 0)
        return self.compound(
            self.next_sequence(), words(PUTROOTFH),
            words(OPEN, 0, both_without_delegation, 0) + owner + words(1, 0) + mode_666 +
            words(0) + opaque(name.encode()),
            words(LOCK, 2, 0) + struct.pack(">QQ", 100, 1) + words(1, 0) + current_state +
            words(0) + owner)[0]
