#!/usr/bin/python3
# ctest: full
"""Wall clocks step by hours under armed watchdogs: no lease ends or lasts for it (protocol R20).

First while all is well. Then a host is cut off, and the clocks go the worst way: its own back, as
if its lease had hours left, those of the others ahead, as if they had waited for long enough.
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
    found_and_wait, harm, last_event, node_state, wait_armed, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

LEASE, TIMEOUT = 5.0, 3.0
LATEST = LEASE + 2 * TIMEOUT
WAIT = 18.1  # from the last ping, which may be a second or two older than the cut
HOUR = 3600


def body(scenario):
    cluster = scenario.cluster
    dogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
    for name, node in cluster.nodes.items():
        dogs[name].start(TIMEOUT)
        node.set_wall_clock(0)
        expect(node.kill_service("watchdog", signal.SIGTERM), "the next keeper has that clock")
        node.release_service("clusterd")
    with scenario.witness() as witness:
        found_and_wait(cluster, {"vm1": "n1", "vm2": "n2"}, workers=["n1", "n2"], backup="n3",
                       vms_per_node=1, watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}")
        wait_armed(cluster, "n1")
        before, seen = cluster.qemu_pids(), last_event(cluster, "n2")
        set_clocks(scenario, {"n1": 3, "n2": -3, "n3": -1})
        holds_for(lambda: all(node.powered for node in cluster.nodes.values()), LATEST + 1,
                  "all hosts live", 0.2)
        expect(cluster.qemu_pids() == before and not harm(cluster, "n2", seen), "nothing happened")

        scenario.step("n1 is cut off")
        cut = time.monotonic()
        cluster.partition(["n1"], ["n2", "n3"])
        set_clocks(scenario, {"n1": -3})
        wait_until(lambda: node_state(cluster, "n2", "n1") == "lost", LATEST, "n1 is lost")
        set_clocks(scenario, {"n2": 3, "n3": 5})
        wait_until(dogs["n1"].resets, LATEST, "the watchdog of n1 fires")
        scenario.measured("reset after", time.monotonic() - cut, LATEST)
        wait_vms(cluster, "n2", {"vm1": "n3"})
        waited = time.monotonic() - cut
        scenario.measured("vm1 runs on n3 after", waited)
        expect(waited > WAIT - 2, "the others have waited as long as ever")
    scenario.saw_no_vm_twice(witness)


def set_clocks(scenario, hours):
    """Makes the clocks of nodes wrong by so many hours, and sees that their daemons believe it."""
    scenario.step(f"hours by which the clocks are wrong: {hours}")
    for name, ahead in hours.items():
        node = scenario.cluster.node(name)
        node.set_wall_clock(ahead * HOUR)
        headers = node.run(["busybox", "wget", "-S", "-O", "/dev/null", METRICS_URL]).stderr
        date = email.utils.parsedate_to_datetime(re.search("Date: (.*)", headers)[1])
        expect(round((date.timestamp() - time.time()) / HOUR) == ahead, f"{name} says {date}")


if __name__ == "__main__":
    run(body, node_count=3, hold_clusterd=True, programs={"faketime": "faketime"})
