#!/usr/bin/python3
"""Measures what fault tolerance saves and costs, beside the same guest without it.

  sudo tests/bench/fault_tolerance.py

The guest's host loses power RUNS times (default: 3) in each mode. Prints the median outages that a
client sees, and the latency and the throughput of the guest. Takes the options of a lab test.
"""

import contextlib
import datetime
import os
import statistics
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import pairs, view  # noqa: E402
from clusterlab.pairs import ADDRESS, DEADLINE, VM  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.write_client import Connection, Writer, await_handshake  # noqa: E402

RUNS = int(os.environ.get("RUNS", 3))
REQUESTS = 100
BULK_KIB = 32 << 10
ALLOWANCE = 1.0  # seconds beyond detection and fencing
ROWS = ("detection and fencing, s", "outage until a new connection, s",
        "outage of the held connection, s", "latency of a flushed write, ms",
        "latency of a reply without I/O, ms", "throughput, MiB/s")


def seconds_of(action):
    began = time.monotonic()
    action()
    return time.monotonic() - began


def measure_speed(lab):
    """Returns the last three ROWS."""
    with contextlib.closing(Connection(lab.cluster.topology, ADDRESS)) as connection:
        def latency(command, number):
            return 1000 * statistics.median(
                seconds_of(lambda: connection.request(command, number)) for _ in range(REQUESTS))
        return (latency("w", 1), latency("s", 0),
                BULK_KIB / 1024 / seconds_of(lambda: connection.request("s", BULK_KIB)))


def measure_outage(lab, writer):
    """Returns the first three ROWS."""
    cluster = lab.cluster
    victim = view.vms(cluster, "n1")[VM]["node"]
    via = min(set(cluster.nodes) - {victim})
    since = view.last_event(cluster, via)
    began, began_at = time.monotonic(), time.time()
    cluster.node(victim).power_cut()
    await_handshake(cluster.topology, ADDRESS, DEADLINE)
    reachable = time.monotonic() - began
    writer.wait_progress(DEADLINE)
    dead = next(event for event in view.events(cluster, via, since) if event["kind"] == "node_dead")
    cluster.node(victim).boot()
    view.wait_online(cluster, deadline=DEADLINE)
    return (datetime.datetime.fromisoformat(dead["at"]).timestamp() - began_at, reachable,
            writer.outage(began))


def measure(scenario, lab, fault_tolerant):
    """Returns all ROWS."""
    def settle():
        view.wait_agents(lab.cluster, {VM: view.vms(lab.cluster, "n1")[VM]["node"]})
        if fault_tolerant:
            lab.wait_protected()
    scenario.step(f"fault_tolerant: {fault_tolerant}")
    settle()
    speed = measure_speed(lab)
    outages = []
    with Writer(lab.cluster.topology, ADDRESS) as writer:
        for _ in range(RUNS):
            settle()
            outages.append(measure_outage(lab, writer))
            scenario.step("    " + ", ".join(f"{value:.2f}" for value in outages[-1]))
        writer.require_complete()
        expect(not fault_tolerant or writer.connections == 1, "the connection survives")
    return (*map(statistics.median, zip(*outages)), *speed)


def body(scenario):
    lab = pairs.PairLab(scenario.cluster, fault_tolerant=False)
    plain = measure(scenario, lab, False)
    lab.declare(True)
    lab.cluster.ctl("n1", "vm", "stop", VM, "--force")
    lab.cluster.ctl("n1", "vm", "start", VM)
    paired = measure(scenario, lab, True)
    print(f"{'Median':36} ordinary fault tolerant    ratio")
    for row, one, other in zip(ROWS, plain, paired):
        print(f"{row:36} {one:8.2f} {other:14.2f} {other / one:8.2f}")
    for row, outage in zip(ROWS[1:3], paired[1:3]):
        result = "met" if outage <= paired[0] + ALLOWANCE else "missed"
        print(f"{row}: {outage - paired[0]:.2f} beyond fencing, target {ALLOWANCE}: {result}")
    print("status:", lab.wait_state("protected")["fault_tolerance"])


if __name__ == "__main__":
    run(body, **pairs.LAB, programs=pairs.PROGRAMS)
