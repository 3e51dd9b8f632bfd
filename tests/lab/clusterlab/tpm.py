"""Writes and reads an NV index in the state directory of an emulated TPM 2.0, through swtpm.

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
    public = struct.pack(">IHIHH", INDEX, SHA256, OWNER_READ_WRITE, 0, len(data))
    with _swtpm(directory) as send:
        defined = send(NV_DEFINE_SPACE, [OWNER], _sized(b"") + _sized(public))
        if defined is None or send(NV_WRITE, [OWNER, INDEX], _sized(data) + bytes(2)) is None:
            raise LabError(f"the TPM in {directory} rejected the NV index")


def read(directory, size):
    """Returns `size` bytes of the NV index, or None if the TPM or the index does not exist.

    Reads a copy of the state, so the TPM may be in use.
    """
    state = os.path.join(directory, STATE_FILE)
    if not os.path.exists(state):
        return None
    with tempfile.TemporaryDirectory() as copy:
        shutil.copy(state, copy)
        with _swtpm(copy) as send:
            reply = send(NV_READ, [OWNER, INDEX], struct.pack(">HH", size, 0))
    return reply and reply[6:6 + size]  # after the sizes of the parameters and of the data


def _sized(data):
    return struct.pack(">H", len(data)) + data


@contextlib.contextmanager
def _swtpm(directory):
    """Yields a function that runs one command and returns the reply, or None if it failed."""
    ours, theirs = socket.socketpair()
    ours.settimeout(30.0)

    def send(code, handles, parameters):
        body = struct.pack(f">{len(handles)}I", *handles) + EMPTY_PASSWORD + parameters
        ours.sendall(struct.pack(">HII", 0x8002, 10 + len(body), code) + body)
        reply = ours.recv(4096)
        return reply[10:] if reply[6:10] == bytes(4) else None

    command = ["swtpm", "chardev", "--tpm2", "--fd", str(theirs.fileno()), "--tpmstate",
               f"dir={directory}", "--flags", "not-need-init,startup-clear"]
    with ours, theirs, subprocess.Popen(command, pass_fds=[theirs.fileno()]) as process:
        try:
            yield send
        finally:
            process.terminate()
