#!/usr/bin/python3
# ctest: full timeout=600
"""With the default settings, a node whose daemon does not return is fenced only when a VM waits,
no guest works there, and its clusterd-heartbeat reports that (R22).
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 90.0
RESTART_WAIT = 60.0


def crash(cluster, vm):
    os.kill(next(qemu.pid for qemu in cluster.qemu_processes() if qemu.name == vm), signal.SIGKILL)


def reason_is(cluster, code):
    nodes = view.status(cluster, "n2")["nodes"]
    return has(next(node["reason"] for node in nodes if node["name"] == "n1"), code)


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    with scenario.witness() as witness:
        view.initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, workers=["n1"], backup="n3",
                                 vms_per_node=2)
        since = view.last_event(cluster, "n2")
        scenario.step("the daemon stays down and vm1 crashes, but vm2 works")
        node.hold_service("clusterd")
        crash(cluster, "vm1")
        holds_for(lambda: node.powered, RESTART_WAIT + 8, "n1 is not fenced", 1.0)
        view.wait_agents(cluster, {"vm2": "n1"})

        scenario.step("vm2 crashes too, and a fence is announced")
        crash(cluster, "vm2")
        wait_until(lambda: reason_is(cluster, "daemon_down_fence_due"), 20.0, "a fence is due", 0.5)

        scenario.step("without clusterd-heartbeat, the census expires and prevents the fence")
        node.hold_service("heartbeat")
        wait_until(lambda: reason_is(cluster, "daemon_down_census_outdated"), 20.0,
                   "the census is outdated", 0.5)
        expect(node.powered, "n1 was fenced without a recent census")

        scenario.step("clusterd-heartbeat returns, so n1 is fenced and both VMs restart")
        node.release_service("heartbeat")
        scenario.measured("the VMs run on n3 after",
                          view.wait_vms(cluster, "n2", {"vm1": "n3", "vm2": "n3"}, DEADLINE))
        expect(has(view.events(cluster, "n2", since), "fence_started_daemon_down", node="n1"),
               "the history does not name the cause")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
