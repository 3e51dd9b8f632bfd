#!/usr/bin/python3
# ctest: full alone timeout=900
"""Nine guests on an overloaded machine are not restarted by their health checks.

Every processor runs a busy loop next to the emulated guests, whose agents and web servers are
checked with the preset `normal`. Suspect guests and correlated failures are allowed. No guest may
be stopped, started or migrated, no node may be lost, and a real Prometheus may fire no alert.

CLUSTERD_MINUTES sets the duration (default: 2). CLUSTERD_LOAD is a shell command that replaces the
busy loop, such as a run of the simulator. Its $1 is the number of the processor, from 0.
"""

import contextlib
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities  # noqa: E402
from clusterlab.monitoring import Monitoring  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

MINUTES = float(os.environ.get("CLUSTERD_MINUTES", "2"))
LOAD = os.environ.get("CLUSTERD_LOAD", "while :; do :; done")
WORKERS = ["n1", "n2", "n3"]
HOMES = {f"vm{number + 1}": WORKERS[number // 3] for number in range(9)}
DEADLINE = 300.0
HEALTH = ("{ preset: normal, guest_agent: {},"
          " probes: [ { name: web, http: { port: 80, path: /healthz, body: ok } } ] }")
DISRUPTIONS = ("vm_stopping", "vm_starting", "migration_completed", "vm_failed", "vm_unhealthy",
               "node_lost")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness, contextlib.ExitStack() as stack:
        initialize_and_wait(cluster, HOMES, workers=WORKERS, backup="n4",
                            health=dict.fromkeys(HOMES, HEALTH))
        wait_until(lambda: count_healthy(cluster) == len(HOMES), DEADLINE, "all are healthy", 1.0)
        monitoring = stack.enter_context(Monitoring(cluster))
        since, before = last_event(cluster, "n4"), cluster.qemu_pids()
        scenario.step(f"{os.cpu_count()} busy loops, for {MINUTES:g} minutes")
        loops = [subprocess.Popen(["/bin/sh", "-c", LOAD, "load", str(processor)])
                 for processor in range(os.cpu_count())]
        try:
            holds_for(lambda: cluster.qemu_pids() == before, MINUTES * 60,
                      "every guest keeps its process", 5.0)
        finally:
            for loop in loops:
                loop.kill()
                loop.wait()
        history = events(cluster, "n4", since)
        for event in history:
            scenario.step(f"    {event['message']}")
        expect(not select(history, *DISRUPTIONS), "no VM or node was disrupted")
        expect(not monitoring.fired(), f"no alert was fired: {monitoring.fired()}")
        wait_until(lambda: count_healthy(cluster) == len(HOMES), DEADLINE, "all are healthy again",
                   1.0)
    scenario.require_no_duplicates(witness)


def count_healthy(cluster):
    return sum(vm["health"] == "healthy" for vm in vms(cluster, "n4").values())


if __name__ == "__main__":
    # The load must not disturb the ring, even with the shortest recommended token.
    run(body, token_ms=1000, programs=capabilities.ALERTS_PROGRAMS)
