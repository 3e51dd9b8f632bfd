"""Measures the downtime of the guests' web servers.

`python3 page_watch.py ADDRESS...` runs inside a node and requests /healthz from each address 20
times a second until its standard input is closed. It then prints the JSON object
{address: longest interval between two successful responses, in seconds}.
"""

import http.client
import json
import subprocess
import sys
import threading
import time

INTERVAL = 0.05
REQUEST_TIMEOUT = 0.25


class PageWatch:
    """`with PageWatch(node, addresses) as watch: ...`, then `watch.gaps`."""

    def __init__(self, node, addresses):
        self._node = node
        self._addresses = list(addresses)
        self._process = None
        self.gaps = {}

    def __enter__(self):
        self._process = self._node.popen([sys.executable, __file__, *self._addresses],
                                         stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._process.stdout.readline()  # every server has responded once
        return self

    def __exit__(self, *_):
        output, _ = self._process.communicate(timeout=30)
        self.gaps = json.loads(output)


def _responds(address):
    connection = http.client.HTTPConnection(address, timeout=REQUEST_TIMEOUT)
    try:
        connection.request("GET", "/healthz")
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def _watch(address, gaps, answered, stop):
    last = None
    while not stop.is_set():
        if _responds(address):
            now = time.monotonic()
            gaps[address] = max(gaps.get(address, 0.0), now - (last or now))
            last = now
            answered.release()
        stop.wait(INTERVAL)
    if last is not None:  # include an outage that has not ended
        gaps[address] = max(gaps[address], time.monotonic() - last)


def main(addresses):
    gaps, stop = {}, threading.Event()
    threads = []
    for address in addresses:
        answered = threading.Semaphore(0)
        thread = threading.Thread(target=_watch, args=(address, gaps, answered, stop))
        thread.start()
        threads.append((thread, answered))
    for _, answered in threads:
        answered.acquire()
    print("watching", flush=True)
    sys.stdin.read()
    stop.set()
    for thread, _ in threads:
        thread.join()
    print(json.dumps(gaps))


if __name__ == "__main__":
    main(sys.argv[1:])
