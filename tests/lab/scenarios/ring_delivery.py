#!/usr/bin/python3
# ctest: full
"""A daemon reports that Corosync does not deliver, and claims no state as reached.

Corosync gives no notification in either case: the switch drops the large frames of one link while
all nodes are up, and then Corosync hangs on the node that runs the VM. The link probes are off,
because the daemons would otherwise repair the first fault (see partial_failures.py).
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, network, synthetic  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.partial_failures import wait_large_frames  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import node_state, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

VM = f"{synthetic.PREFIX}00001"
ALARMS = ("alarm_ring_stalled", "alarm_ring_unconfirmed")
PROBE_TIMEOUT = 18.0  # RingMonitor::kTimeout
DEADLINE = 90.0
CRITICAL = 2


def body(scenario):
    cluster = scenario.cluster
    synthetic.initialize(cluster, DEADLINE, node_settings="link_probe_port: 0\n")
    started = time.monotonic()
    cluster.ctl("n1", "apply", "-f", synthetic.write_vms(cluster.topology, "vms", {1: "n3"}))
    wait_online(cluster)
    wait_vms(cluster, "n1", {VM: "n3"})
    cluster.ctl("n1", "disarm")  # a fence would end the faults before they are reported

    scenario.step("a healthy cluster raises no alarm")
    holds_for(lambda: not any(has_alarm(cluster, name) for name in cluster.nodes),
              started + PROBE_TIMEOUT + 2 - time.monotonic(), "no alarm", 1.0)
    large_frames_are_dropped(scenario, cluster)
    corosync_hangs(scenario, cluster)


def large_frames_are_dropped(scenario, cluster):
    wait_large_frames(cluster)
    scenario.step("the switch drops frames above 1,000 bytes on the first link of n2")
    network.drop_large_frames(cluster.topology, "n2", "a", 1000)
    waited = wait_until(lambda: all(has_alarm(cluster, name) for name in cluster.nodes),
                        DEADLINE, "every node raises an alarm", 0.5)
    scenario.measured("every node reports it after", waited)
    for name in cluster.nodes:
        expect_reported_everywhere(cluster, name)

    scenario.step("the alarms end when the switch is repaired")
    cluster.heal()
    wait_online(cluster, deadline=DEADLINE)
    for name in cluster.nodes:
        wait_until(lambda n=name: cluster.metrics(n).value("clusterd_ring_delivers") == 1,
                   DEADLINE, f"the ring delivers on {name}", 0.5)
    wait_vms(cluster, "n3", {VM: "n3"})


def corosync_hangs(scenario, cluster):
    scenario.step("Corosync hangs on n3, so that every call to it blocks")
    cluster.node("n3").kill_service("corosync", signal.SIGSTOP)
    waited = wait_until(lambda: has_alarm(cluster, "n3"), DEADLINE, "an alarm on n3", 0.5)
    scenario.measured("n3 reports it after", waited)
    expect_reported_everywhere(cluster, "n3")
    expect(vms(cluster, "n3")[VM]["state"] == "unknown", "n3 does not report the VM as running")
    for words in (("vm", "start", VM), ("node", "drain", "n1", "--dry-run"), ("rebalance",)):
        reply = cluster.ctl_json("n3", *words)
        expect(reply.final["result"] == "unavailable", f"{words} is unavailable on n3: {reply}")

    scenario.step("n1 has lost n3, and does not claim that its VM runs")
    wait_until(lambda: node_state(cluster, "n1", "n3") == "lost", DEADLINE, "n3 is lost")
    expect(not has_alarm(cluster, "n1"), "the ring of the other nodes delivers")
    for words in (("vm", "start", VM), ("vm", "migrate", VM, "--to", "n3"), ("wait", "vm", VM)):
        reply = cluster.ctl_json("n1", "--timeout", "1s", *words)
        expect(reply.returncode != 0, f"{words} does not succeed on n1: {reply}")
    cluster.node("n3").kill_service("corosync", signal.SIGCONT)


def has_alarm(cluster, name):
    return has(status(cluster, name)["alarms"], *ALARMS)


def expect_reported_everywhere(cluster, name):
    health = cluster.ctl_json(name, "health")
    expect(health.returncode == CRITICAL and health.has(*ALARMS), f"health on {name}: {health}")
    expect(cluster.metrics(name).value("clusterd_ring_delivers") == 0, f"the metric on {name}")
    page = cluster.node(name).run(
        ["busybox", "wget", "-q", "-O", "-", f"http://127.0.0.1:{configs.WEB_PORT}/"]).stdout
    expect('data-code="ring_stalled"' in page, f"the headline of the web console on {name}")


if __name__ == "__main__":
    run(body, node_count=3, guests=False, token_ms=5000, hold_clusterd=True,
        services=[synthetic.CONNECTION])
