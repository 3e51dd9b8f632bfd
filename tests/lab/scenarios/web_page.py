#!/usr/bin/python3
"""The web console of every node in a real browser, during a failover.

First, hostile HTTP clients must not disturb Corosync or the daemon on n1. Then the page is opened
on each node, and its what-if forecast must equal that of clusterctl. Finally n2 loses power, and
the open page must show the alarm and the recovery without a reload. The page of n2 must offer the
other nodes.
"""

import contextlib
import json
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, network  # noqa: E402
from clusterlab.configs import WEB_PORT  # noqa: E402
from clusterlab.ring_log import rings  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import initialize_and_wait, status  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
LOST = "n2"
HOSTILE_SECONDS = 6
MAX_GROWTH_MIB = 96  # 64 MiB of unread replies, plus the memory needed to build them
PLAYWRIGHT = os.path.join(REPOSITORY, "tests/web/node_modules/playwright-core")


def body(scenario):
    cluster = scenario.cluster
    expect(os.path.isdir(PLAYWRIGHT), "Playwright is installed (npm ci --prefix tests/web)")
    scenario.step("four VMs on two workers, and a spare node")
    initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=2)
    hostile_clients(scenario, cluster)
    forecast = cluster.ctl("n3", "what-if", "--down", LOST, "--json")["actions"]
    origins = [f"http://{node.address('c')}:{WEB_PORT}" for node in cluster.topology.nodes]
    with browser(cluster, "failover.mjs", LOST, *origins) as next_report:
        for name in cluster.nodes:
            loaded = next_report()["loaded"]
            scenario.step(f"the page of {name}: {loaded}")
            expect(loaded == name, f"the page was served by {name}")
        shown = next_report()["whatIf"]
        expect(shown == {action["vm"]: action["to"] for action in forecast},
               f"the page and clusterctl have the same forecast: {shown}, {forecast}")
        expect(next_report()["ready"], "the page receives live updates")
        scenario.step(f"{LOST} loses power while the page of n3 is open")
        cluster.node(LOST).power_cut()
        timing = next_report()
        scenario.measured("the page shows the loss after", timing["noticed"] / 1000)
        scenario.measured("the page shows the recovery after", timing["recovered"] / 1000)
        scenario.step(f"    {timing['failover']}")


def hostile_clients(scenario, cluster):
    scenario.step(f"hostile clients attack the web server of n1 for {HOSTILE_SECONDS} s")
    node = cluster.node("n1")
    pid, begin = node.service_pid("clusterd"), time.time()
    epoch = status(cluster, "n1")["cluster"]["epoch"]
    before = memory_mib(pid)
    script = os.path.join(os.path.dirname(capabilities.__file__), "http_garbage.py")
    result = subprocess.run(
        [*network.enter(cluster.topology.switch_namespace), "python3", "-B", script,
         cluster.topology.plan("n1").address("c"), str(WEB_PORT), str(HOSTILE_SECONDS)],
        check=True, capture_output=True, text=True, timeout=60)
    growth = memory_mib(pid) - before
    scenario.step(f"    responses by status: {result.stdout.strip()}; grew by {growth:.0f} MiB")
    expect(json.loads(result.stdout).get("200"), "some requests succeeded")
    expect(growth < MAX_GROWTH_MIB, f"memory is bounded: {growth:.0f} MiB")
    for name in cluster.nodes:
        later = [ring for ring in rings(cluster.node(name)) if ring.time >= begin]
        expect(not later, f"{name} never lost the token: {later}")
    expect(status(cluster, "n1")["cluster"]["epoch"] == epoch, "the epoch did not change")
    expect(node.service_pid("clusterd") == pid, "the daemon was not restarted")


def memory_mib(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("VmRSS:")) / 1024


@contextlib.contextmanager
def browser(cluster, name, *arguments):
    """Runs a script of tests/web in the lab's network. Yields a function that reads its next
    report. With `resume`, that function first sends the line for which the script waits."""
    script = subprocess.Popen(
        [*network.enter(cluster.topology.switch_namespace),
         "node", os.path.join(REPOSITORY, "tests/web", name), *arguments],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def next_report(resume=False):
        if resume:
            print(file=script.stdin, flush=True)
        line = script.stdout.readline()
        expect(line, "the browser script is running (see its errors above)")
        return json.loads(line)
    try:
        yield next_report
        expect(script.wait(30) == 0, "the browser script succeeded")
    finally:
        script.terminate()
        script.wait()


if __name__ == "__main__":
    # The load must not disturb the ring, even with the shortest recommended token.
    run(body, node_count=3, token_ms=1000, programs=capabilities.WEB_PROGRAMS)
