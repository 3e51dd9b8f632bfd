"""Writes and reads an NV index of a TPM 2.0, in a guest or in the state directory of swtpm.

The command layouts and constants are those of the TCG TPM 2.0 Library, parts 2 and 3.
"""

import contextlib
import os
import shutil
import socket
import struct
import subprocess
import tempfile

from .system import LabError

OWNER = 0x40000001
INDEX = 0x01500016
SHA256 = 0x000B
OWNER_READ_WRITE = 0x00020002
EMPTY_PASSWORD = struct.pack(">IIHBH", 9, 0x40000009, 0, 0, 0)
NV_DEFINE_SPACE, NV_WRITE, NV_READ = 0x12A, 0x137, 0x14E
STATE_FILE = "tpm2-00.permall"


def create(directory, data):
    """Creates a TPM in `directory` whose NV index contains `data`."""
    os.makedirs(directory, mode=0o700)
    with _swtpm(directory) as exchange:
        write_index(exchange, data)


def write_index(exchange, data):
    """Writes `data` to the NV index, and defines the index if necessary. `exchange` sends the bytes
    of one command to a TPM and returns those of the reply."""
    if read_index(exchange, len(data)) is None:
        public = struct.pack(">IHIHH", INDEX, SHA256, OWNER_READ_WRITE, 0, len(data))
        _send(exchange, NV_DEFINE_SPACE, [OWNER], _sized(b"") + _sized(public))
    if _send(exchange, NV_WRITE, [OWNER, INDEX], _sized(data) + bytes(2)) is None:
        raise LabError("the TPM rejected the NV index")


def read_index(exchange, size):
    """Returns `size` bytes of the NV index, or None if it does not exist."""
    reply = _send(exchange, NV_READ, [OWNER, INDEX], struct.pack(">HH", size, 0))
    return reply and reply[6:6 + size]  # after the sizes of the parameters and of the data


def read(directory, size):
    """Returns `size` bytes of the NV index, or None if the TPM or the index does not exist.

    Reads a copy of the state, so the TPM may be in use.
    """
    state = os.path.join(directory, STATE_FILE)
    if not os.path.exists(state):
        return None
    with tempfile.TemporaryDirectory() as copy:
        shutil.copy(state, copy)
        with _swtpm(copy) as exchange:
            return read_index(exchange, size)


def _send(exchange, code, handles, parameters):
    """Runs one command. Returns the body of the reply, or None if the command failed."""
    body = struct.pack(f">{len(handles)}I", *handles) + EMPTY_PASSWORD + parameters
    reply = exchange(struct.pack(">HII", 0x8002, 10 + len(body), code) + body)
    return reply[10:] if reply[6:10] == bytes(4) else None


def _sized(data):
    return struct.pack(">H", len(data)) + data


@contextlib.contextmanager
def _swtpm(directory):
    """Yields a function that sends one command and returns the reply."""
    ours, theirs = socket.socketpair()
    ours.settimeout(30.0)

    def exchange(request):
        ours.sendall(request)
        return ours.recv(4096)

    command = ["swtpm", "chardev", "--tpm2", "--fd", str(theirs.fileno()), "--tpmstate",
               f"dir={directory}", "--flags", "not-need-init,startup-clear"]
    with ours, theirs, subprocess.Popen(command, pass_fds=[theirs.fileno()]) as process:
        try:
            yield exchange
        finally:
            process.terminate()
