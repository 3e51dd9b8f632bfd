#!/usr/bin/python3
# ctest: full
"""Three nodes lose power one after another, and the spare node finally runs all VMs alone.

The quorum device is configured as in etc/corosync/four-nodes-and-qdevice.conf. When the first node
dies, the next coordinator cannot reach the quorum device and is the only node without quorum. At
the end the quorum device stops too: the last node keeps quorum, and `doctor` reports the device.
Every ring change waits two seconds for the device's vote, which must not cost the last node its
trust in the cluster state.
"""

import json
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, initialize_and_wait, status, wait_agents, wait_reserve, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
LAST = "n4"
QDEVICE_STATES = ("qdevice_voting", "qdevice_not_running", "qdevice_not_responding",
                  "qdevice_not_voting")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup=LAST, vms_per_node=1)
        checks = qdevice_checks(cluster)
        expect(checks == [("ok", "qdevice_voting")], f"the quorum device votes: {checks}")
        reserve_follows_the_device(scenario, cluster)
        homes = dict(HOMES)
        scenario.step("n2 loses its connection to the quorum device")
        cluster.node("n2").hold_service("qdevice", signal.SIGTERM)
        wait_reserve(cluster, LAST, 0, "quorum")  # n2 would lose its quorum with any failure
        for vm, node in HOMES.items():
            scenario.step(f"power cut of {node}")
            cluster.node(node).power_cut()
            homes[vm] = LAST
            scenario.measured(f"{vm} runs on {LAST} after", wait_vms(cluster, LAST, homes))
            if node == "n1":
                check_n2_is_bypassed(cluster)
        wait_agents(cluster, homes)
        expect([process.node for process in cluster.qemu_processes()] == [LAST] * len(HOMES),
               f"every VM runs once, on {LAST}")

        scenario.step("the quorum device stops")
        cluster.qdevice.stop()
        wait_until(lambda: ("warning", "qdevice_not_responding") in qdevice_checks(cluster), 15.0,
                   "doctor reports that the quorum device does not respond")
        holds_for(lambda: cluster.membership(LAST) == ({LAST}, True),
                  5 * cluster.topology.token, f"{LAST} keeps quorum", 0.5)
    scenario.require_no_duplicates(witness)


def reserve_follows_the_device(scenario, cluster):
    """With lms, Corosync keeps the votes of a disconnected device; the reserve must not."""
    # The votes suffice for three failures, but min_healthy allows only two at the same time.
    wait_reserve(cluster, LAST, 2, "fencing")
    scenario.step("the quorum device's server stops and starts again")
    cluster.qdevice.stop()
    wait_reserve(cluster, LAST, 0, "quorum")

    def what_if():
        return json.loads(cluster.ctl_result(LAST, "what-if", "--down", "n1", "--json").stdout)
    wait_until(lambda: what_if()["blocked_by"], 30.0, "every node has reported the disconnection")
    forecast = what_if()
    expect(forecast["blocked_by"]["code"] == "quorum" and not forecast["feasible"]
           and not forecast["actions"], f"what-if recovers nothing: {forecast}")
    cluster.qdevice.start()
    wait_reserve(cluster, LAST, 2, "fencing")


def check_n2_is_bypassed(cluster):
    report = status(cluster, LAST)
    expect(report["cluster"]["coordinator"] == "n3", f"n3 is the coordinator: {report['cluster']}")
    expect(has(report["alarms"], "alarm_node_cannot_start_vms", node="n2"),
           f"an alarm reports that n2 cannot start VMs: {report['alarms']}")
    cluster.node("n2").release_service("qdevice")
    wait_until(lambda: ("ok", "qdevice_voting") in qdevice_checks(cluster, "n2"), 30.0,
               "n2 reaches the quorum device")
    cluster.node("n2").run(["corosync-cmapctl", "-s", "quorum.cancel_wait_for_all", "u8", "1"])
    wait_until(lambda: status(cluster, LAST)["cluster"]["coordinator"] == "n2", 30.0,
               "n2 has quorum again")


def qdevice_checks(cluster, via=LAST):
    """Returns (result, code) for the checks of `doctor` on the state of the quorum device."""
    return [(check["result"], check["code"])
            for check in find(doctor(cluster, via)[1], *QDEVICE_STATES)]


if __name__ == "__main__":
    run(body, qdevice=True, last_host=True)
