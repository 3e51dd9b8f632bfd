"""What open pages cost while the cluster changes. Each behaves as clusterd/web/assets/page.js."""

import concurrent.futures
import contextlib
import socket
import threading
import time

from clusterlab.system import LabError

from .lab import Lab, vm_name
from .web_client import WebClient

ADDRESSES = ("/", "/vms", f"/vms/{vm_name(0)}", "/nodes", "/events")
PROBE_INTERVAL = 3.0
CHANGES = 8  # one in each second; an even number leaves the VM running


class OpenPage:
    """Refreshes after each event `changed`, and after a probe, with one request at a time."""

    def __init__(self, web: WebClient, address: str) -> None:
        self._web, self._address = web, address
        self._stream = web.send("GET", "/api/v1/events")
        self._socket = self._stream.sock
        self._outdated, self._closed = threading.Event(), threading.Event()
        self._refreshed_at = 0.0
        self._pool = concurrent.futures.ThreadPoolExecutor(3)
        self._outdated.set()
        self._work = [self._pool.submit(one) for one in (self._listen, self._probe, self._refresh)]

    def close(self) -> None:
        """Raises the error of any request that has failed."""
        self._closed.set()
        self._outdated.set()
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._pool.shutdown()
        self._stream.close()
        for work in self._work:
            work.result()

    def _listen(self) -> None:
        changes = 0
        with self._stream.getresponse() as response:
            for line in response:
                if line == b"event: changed\n":
                    changes += 1
                    self._outdated.set()
        if not self._closed.is_set() or not changes:
            raise LabError(f"the event stream of {self._address} has ended after {changes} changes")

    def _probe(self) -> None:
        while not self._closed.wait(PROBE_INTERVAL):
            self._web.get("/icon.svg")
            if time.monotonic() - self._refreshed_at >= PROBE_INTERVAL / 2:
                self._outdated.set()

    def _refresh(self) -> None:
        while self._outdated.wait():
            self._outdated.clear()
            if self._closed.is_set():
                return
            self._refreshed_at = time.monotonic()
            if (status := self._web.get(self._address).status) != 200:
                raise LabError(f"{self._address} has the status {status}")


def _share_during_changes(lab: Lab) -> float:
    before = lab.meter.read()
    for change in range(CHANGES):
        address = f"/api/v1/vms/{vm_name(0)}/{'start' if change % 2 else 'stop'}"
        response = lab.web.post(address, "", {"Authorization": f"Bearer {lab.token}"})
        if response.status != 202:
            raise LabError(f"{address}: {response}")
        time.sleep(max(0.0, before.time + change + 1 - time.monotonic()))
    return lab.meter.since(before) / (time.monotonic() - before.time)


def share_of_a_processor(lab: Lab) -> float:
    """Returns what the pages add to the cost of stopping and starting one VM in turn."""
    without_pages = _share_during_changes(lab)
    with contextlib.ExitStack() as stack:
        for address in ADDRESSES:
            stack.callback(OpenPage(lab.web, address).close)
        lab.meter.settle(0.1)  # the first load is not a refresh
        with_pages = _share_during_changes(lab)
    lab.meter.settle(0.1)
    return max(0.0, with_pages - without_pages)
