#!/usr/bin/python3
# ctest: full
"""A libvirtd that hangs is restarted without harm to its guest.

If that is disabled, and the hang blocks a start, the idle node is fenced and the VM runs elsewhere.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, wait_agents, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

DECLARATION = {"workers": ["n1"], "backup": "n2", "vms_per_node": 1}
RESTART_DEADLINE = 30.0  # the keepalive expires within 20 s
FENCE_DEADLINE = 120.0


def body(scenario):
    with scenario.witness() as witness:
        initialize_and_wait(scenario.cluster, {"vm1": "n1"}, **DECLARATION)
        libvirt_is_restarted(scenario, scenario.cluster)
        idle_node_is_fenced(scenario, scenario.cluster)
    scenario.require_no_duplicates(witness)


def is_reachable(cluster):
    url = f"http://{Guest('vm1', 0, '').address}/healthz"
    request = ["timeout", "5", "busybox", "wget", "-q", "-O", "-", url]
    return cluster.node("n3").run(request, check=False).returncode == 0


def libvirt_is_restarted(scenario, cluster):
    scenario.step("libvirtd hangs on n1 and is restarted, while vm1 keeps running")
    node = cluster.node("n1")
    wait_until(lambda: is_reachable(cluster), RESTART_DEADLINE, "vm1 is reachable")
    before, since = cluster.qemu_pids(), last_event(cluster, "n3")
    starts = node.services()["libvirtd"]["starts"]
    node.kill_service("libvirtd", signal.SIGSTOP)

    def is_restarted():
        expect(is_reachable(cluster), "vm1 stays reachable")
        return node.services()["libvirtd"]["starts"] > starts
    wait_until(is_restarted, RESTART_DEADLINE, "a new libvirtd runs", 0.5)
    wait_agents(cluster, {"vm1": "n1"})
    expect(cluster.qemu_pids() == before and is_reachable(cluster), "vm1 has the same QEMU")
    found = select(events(cluster, "n3", since), "vm_failed", "vm_starting", "fence_started")
    expect(not found, f"nothing was started or fenced: {found}")


def idle_node_is_fenced(scenario, cluster):
    scenario.step("without restart_libvirt, a start hangs on n1, which is fenced")
    node = cluster.node("n1")
    # The timeout exceeds the back-off of restarts, so only the setting can prevent one.
    cluster.declare(settings="conditions: { restart_libvirt: false, stuck_start_timeout: 60s }",
                    **DECLARATION)
    cluster.ctl("n3", "vm", "stop", "vm1")
    expect(not is_reachable(cluster), "vm1 has stopped")
    since = last_event(cluster, "n3")
    node.kill_service("libvirtd", signal.SIGSTOP)
    cluster.ctl("n3", "vm", "start", "vm1", "--no-wait")
    wait_until(lambda: is_reachable(cluster), FENCE_DEADLINE, "vm1 is reachable again", 1.0)
    expect(not node.powered, "n1 is off")
    wait_vms(cluster, "n3", {"vm1": "n2"})
    starts = select(events(cluster, "n3", since), "vm_starting")
    expect([event["node"] for event in starts] == ["n1", "n2"], f"n1 was tried first: {starts}")


if __name__ == "__main__":
    run(body, node_count=3)
