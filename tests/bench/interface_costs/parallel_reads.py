"""How long a cheap request waits behind many expensive ones, which all differ."""

import concurrent.futures
import contextlib
import functools
import itertools
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence

from clusterlab.system import LabError

from .lab import Lab, vm_name

READS = 50
PAUSE = 0.05  # between two cheap requests
ADMIN_SOCKET = "control-admin.sock"
HEADER = struct.Struct("<III")  # of a control message: magic, version and length
ANSWERED = (0, 1)  # the first byte of a reply: done, or rejected as an infeasible what-if is


def _longest_wait(lab: Lab, expensive: Sequence[Callable[[], object]],
                  cheap: Callable[[int], object]) -> float:
    """Repeats the cheap request until each of `expensive`, which waits for a reply, has ended."""
    waits = []
    with concurrent.futures.ThreadPoolExecutor(len(expensive)) as pool:
        replies = [pool.submit(one) for one in expensive]
        for number in itertools.count():
            begin = time.monotonic()
            cheap(number)
            waits.append(time.monotonic() - begin)
            if not concurrent.futures.wait(replies, PAUSE).not_done:
                break
        for reply in replies:
            reply.result()
    lab.meter.settle(0.1)
    return max(waits)


def over_http(lab: Lab) -> float:
    """Returns the seconds for one VM, behind inventories and pages."""
    def one_vm(number: int) -> None:
        status = lab.web.get(f"/api/v1/vms/{vm_name(number % lab.size)}").status
        if status != 200:
            raise LabError(f"the cheap request has the status {status}")

    def expensive(number: int) -> Callable[[], None]:
        address = f"{'/vms' if number % 2 else '/api/v1/vms'}?selector=team!=none{number}"
        connection = lab.web.send("GET", address)

        def wait() -> None:
            # Decompressing the bodies here would delay the cheap request in this process.
            with contextlib.closing(connection), connection.getresponse() as response:
                if response.status != 200:
                    raise LabError(f"{address} has the status {response.status}")
        return wait
    return _longest_wait(lab, [expensive(number) for number in range(READS)], one_vm)


def _read_message(connection: socket.socket) -> bytes:
    with connection.makefile("rb") as file:
        header = file.read(HEADER.size)
        if len(header) < HEADER.size:
            raise LabError("the control connection was closed")
        return header + file.read(HEADER.unpack(header)[2])


def _connect(lab: Lab) -> tuple[socket.socket, bytes]:
    """Returns a connection to the daemon, and its greeting."""
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(lab.deadline)
    connection.connect(lab.node.live_path(f"/run/clusterd/{ADMIN_SOCKET}"))
    return connection, _read_message(connection)


def _request_of(lab: Lab, *words: str) -> bytes:
    """Returns the first message that clusterctl sends for a command."""
    daemon, greeting = _connect(lab)
    daemon.close()
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{folder}/{ADMIN_SOCKET}")
        listener.listen()
        listener.settimeout(lab.deadline)
        program = f"{lab.cluster.topology.bin_directory}/clusterctl"
        with subprocess.Popen([program, "--run-dir", folder, *words], stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL) as process, listener.accept()[0] as client:
            client.sendall(greeting)
            request = _read_message(client)
            process.kill()
    return request


def _expensive_commands(lab: Lab) -> list[list[str]]:
    """clusterctl applies a selector itself, so that would not make the requests differ."""
    commands = [["status"], ["get", "config"]]
    for options in itertools.product(("", "--down", "--drain"), repeat=len(lab.cluster.nodes)):
        if any(options):
            commands.append(["what-if", *(f"{option}={node}" for option, node
                                          in zip(options, lab.cluster.nodes) if option)])
    return commands + [["explain", "vm", vm_name(number % lab.size)]
                       for number in range(READS - len(commands))]


def over_control_socket(lab: Lab) -> float:
    """Returns the seconds for `task list`. The requests of clusterctl are replayed, because 50
    clients that parse their replies would take the processors."""
    def list_tasks(_: int) -> None:
        with _connect(lab)[0] as connection:
            connection.sendall(cheap)
            wait(connection)

    def wait(connection: socket.socket) -> None:
        if (reply := _read_message(connection))[HEADER.size] not in ANSWERED:
            raise LabError(f"a read was not answered: {reply[:200]!r}")

    cheap = _request_of(lab, "task", "list")
    requests = [_request_of(lab, *words) for words in _expensive_commands(lab)]
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(_connect(lab)[0]) for _ in requests]
        for connection, request in zip(connections, requests):
            connection.sendall(request)
        replies = [functools.partial(wait, one) for one in connections]
        longest = _longest_wait(lab, replies, list_tasks)
    return longest
