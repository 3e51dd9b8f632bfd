#!/usr/bin/python3
"""Three hosts lose their power one after the other: the backup host runs all VMs in the end, alone.

Its arbiter votes as etc/corosync/four-nodes-and-arbiter.conf says. When the first one dies, the
host that would coordinate cannot ask it, and alone has no quorum. At last the arbiter ends, too:
the host that is left goes on, and `clusterctl doctor` tells.
"""

import json
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, found_and_wait, status, wait_agents, wait_reserve, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
LAST = "n4"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        found_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup=LAST, vms_per_node=1)
        told = arbiter_findings(cluster)
        expect(told == [("ok", "the arbiter answers, and votes for this host")], f"{told}")
        reserve_follows_the_device(scenario, cluster)
        homes = dict(HOMES)
        scenario.step("n2 loses its way to the arbiter")
        cluster.node("n2").hold_service("qdevice", signal.SIGTERM)
        wait_reserve(cluster, LAST, 0, "quorum")  # n2 would lose its quorum with any failure
        for vm, host in HOMES.items():
            scenario.step(f"power cut of {host}")
            cluster.node(host).power_cut()
            homes[vm] = LAST
            scenario.measured(f"{vm} runs on {LAST} after", wait_vms(cluster, LAST, homes))
            if host == "n1":
                goes_on_without_n2(cluster)
        wait_agents(cluster, homes)
        expect([process.node for process in cluster.qemu_processes()] == [LAST] * len(HOMES),
               f"every VM runs once, on {LAST}")

        scenario.step("the arbiter ends")
        cluster.arbiter.stop()
        wait_until(lambda: "does not answer" in str(arbiter_findings(cluster)), 15.0,
                   "the doctor tells")
        holds_for(lambda: cluster.membership(LAST) == ({LAST}, True), 5.0,
                  f"{LAST} keeps the quorum", 0.5)
    scenario.saw_no_vm_twice(witness)


def reserve_follows_the_device(scenario, cluster):
    """With lms, Corosync keeps the votes of a disconnected device; the reserve must not."""
    # The votes suffice for three failures, but min_healthy allows only two at the same time.
    wait_reserve(cluster, LAST, 2, "fencing")
    scenario.step("the quorum device's server stops and starts again")
    cluster.arbiter.stop()
    wait_reserve(cluster, LAST, 0, "quorum")

    def what_if():
        return json.loads(cluster.ctl_result(LAST, "what-if", "--down", "n1", "--json").stdout)
    wait_until(lambda: what_if()["blocked_by"], 30.0, "every node has reported the disconnection")
    forecast = what_if()
    expect(forecast["blocked_by"]["code"] == "quorum" and not forecast["feasible"]
           and not forecast["actions"], f"what-if recovers nothing: {forecast}")
    cluster.arbiter.start()
    wait_reserve(cluster, LAST, 2, "fencing")


def goes_on_without_n2(cluster):
    told = status(cluster, LAST)
    expect(told["cluster"]["coordinator"] == "n3", f"n3 coordinates: {told['cluster']}")
    expect(any("n2 can start nothing" in alarm for alarm in told["alarms"]), f"{told['alarms']}")
    cluster.node("n2").release_service("qdevice")
    wait_until(lambda: "votes for this host" in str(arbiter_findings(cluster, "n2")), 30.0,
               "n2 reaches the arbiter")
    cluster.node("n2").run(["corosync-cmapctl", "-s", "quorum.cancel_wait_for_all", "u8", "1"])
    wait_until(lambda: status(cluster, LAST)["cluster"]["coordinator"] == "n2", 30.0,
               "n2 has its quorum again")


def arbiter_findings(cluster, asked=LAST):
    """What the doctor on a host says of the arbiter but for its patience, which the lab's
    short token makes a warning."""
    return [(verdict, text) for verdict, _, text in doctor(cluster, asked)[1]
            if text.startswith("the arbiter") and "believes" not in text]


if __name__ == "__main__":
    run(body, arbiter=True, last_host=True)
