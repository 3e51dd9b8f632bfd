#!/usr/bin/python3
# ctest: full
"""Wall clock steps of several hours neither shorten nor extend a watchdog lease (rule R20).

The clocks first step in a healthy cluster. Then a node is isolated, and the clocks step in the
worst directions: its own clock backwards, as if its lease had hours left, and those of the other
nodes forwards, as if they had already waited long enough.
"""

import email.utils
import os
import re
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.cluster import METRICS_URL  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, initialize_and_wait, last_event, node_state, wait_armed, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

LEASE, TIMEOUT = 5.0, 3.0
LATEST_RESET = LEASE + 2 * TIMEOUT
WAIT = 18.1  # counted from the last ping, which may precede the isolation by 2 s
HOUR = 3600


def body(scenario):
    cluster = scenario.cluster
    watchdogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
    for name, node in cluster.nodes.items():
        watchdogs[name].start(TIMEOUT)
        node.set_wall_clock(0)
        expect(node.kill_service("watchdog", signal.SIGTERM),
               "the watchdog service restarts with the adjustable clock")
        node.release_service("clusterd")
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n2"}, workers=["n1", "n2"], backup="n3",
                            vms_per_node=1,
                            watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}")
        wait_armed(cluster, "n1")
        before, since = cluster.qemu_pids(), last_event(cluster, "n2")
        set_clocks(scenario, {"n1": 3, "n2": -3, "n3": -1})
        holds_for(lambda: all(node.powered for node in cluster.nodes.values()), LATEST_RESET + 1,
                  "all nodes stay up", 0.2)
        expect(cluster.qemu_pids() == before and not disruptions(cluster, "n2", since),
               "the clock steps have no effect")

        scenario.step("n1 is isolated")
        cut = time.monotonic()
        cluster.partition(["n1"], ["n2", "n3"])
        set_clocks(scenario, {"n1": -3})
        wait_until(lambda: node_state(cluster, "n2", "n1") == "lost", LATEST_RESET, "n1 is lost")
        set_clocks(scenario, {"n2": 3, "n3": 5})
        wait_until(watchdogs["n1"].resets, LATEST_RESET, "the watchdog of n1 fires")
        expect(time.monotonic() - cut <= LATEST_RESET, "the reset is within the bound of R20")
        wait_vms(cluster, "n2", {"vm1": "n3"})
        waited = time.monotonic() - cut
        scenario.measured("vm1 runs on n3 after", waited)
        expect(waited > WAIT - 2, "the other nodes waited for the full timeout")
    scenario.require_no_duplicates(witness)


def set_clocks(scenario, hours):
    """Sets the clock offsets in {node: hours}, and checks that each daemon uses its new time."""
    scenario.step(f"clock offsets in hours: {hours}")
    for name, ahead in hours.items():
        node = scenario.cluster.node(name)
        node.set_wall_clock(ahead * HOUR)
        headers = node.run(["busybox", "wget", "-S", "-O", "/dev/null", METRICS_URL]).stderr
        date = email.utils.parsedate_to_datetime(re.search("Date: (.*)", headers)[1])
        expect(round((date.timestamp() - time.time()) / HOUR) == ahead, f"{name} reports {date}")


if __name__ == "__main__":
    # A ring change must fit in the short lease.
    run(body, node_count=3, token_ms=1000, hold_clusterd=True,
        programs={"faketime": "faketime"})
