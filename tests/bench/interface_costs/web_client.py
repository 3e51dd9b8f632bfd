"""HTTP requests to the loopback interface of a lab node, without a process for each."""

import contextlib
import ctypes
import dataclasses
import gzip
import http.client
import json
import os
import socket
from collections.abc import Iterator, Mapping
from typing import Any

from clusterlab import configs, network

CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)


@dataclasses.dataclass(frozen=True)
class Response:
    status: int
    body: bytes  # uncompressed

    def json(self) -> Any:
        return json.loads(self.body)


def _join_network(descriptor: int) -> None:
    if _LIBC.setns(descriptor, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextlib.contextmanager
def _in_network(namespace: str) -> Iterator[None]:
    """Affects only the calling thread. A socket stays in the namespace in which it was created."""
    with (open("/proc/thread-self/ns/net", "rb") as own,
          open(os.path.join(network.NAMESPACE_ROOT, namespace), "rb") as other):
        _join_network(other.fileno())
        try:
            yield
        finally:
            _join_network(own.fileno())


class WebClient:
    """Any thread may use it. Failures raise OSError or http.client.HTTPException."""

    def __init__(self, namespace: str, timeout: float) -> None:
        self._namespace = namespace
        self._timeout = timeout

    def send(self, method: str, address: str, body: str | None = None,
             headers: Mapping[str, str] | None = None) -> http.client.HTTPConnection:
        """Sends a request on a new connection, and does not wait for the response."""
        connection = http.client.HTTPConnection("127.0.0.1", configs.WEB_PORT)
        with _in_network(self._namespace):
            connection.sock = socket.create_connection((connection.host, connection.port),
                                                       self._timeout)
        connection.request(method, address, body, {"Accept-Encoding": "gzip", **(headers or {})})
        return connection

    def get(self, address: str) -> Response:
        return receive(self.send("GET", address))

    def post(self, address: str, body: str, headers: Mapping[str, str]) -> Response:
        return receive(self.send("POST", address, body,
                                 {"Content-Type": "application/json", **headers}))


def receive(connection: http.client.HTTPConnection) -> Response:
    """Reads the response, or the beginning of an event stream, and closes the connection."""
    with contextlib.closing(connection), connection.getresponse() as response:
        is_stream = response.getheader("Content-Type", "").startswith("text/event-stream")
        body = response.read1() if is_stream else response.read()
        is_compressed = response.getheader("Content-Encoding") == "gzip"
        return Response(response.status, gzip.decompress(body) if is_compressed else body)
