#!/usr/bin/python3
# ctest: full
"""Two hosts with a quorum node recover from a loss of power that no fence device can confirm.

n3 runs without libvirt, and its daemon notices when libvirt appears. While n3 is off, the loss of
one host does not reset the other.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, events, initialize_and_wait, status, wait_armed, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
LEASE, TIMEOUT = 12.0, 3.0
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    watchdogs = [Watchdog(cluster.node(name)) for name in HOMES.values()]
    for watchdog in watchdogs:
        watchdog.start(TIMEOUT)
    small = cluster.node("n3")
    small.hold_service("libvirtd")
    write_file(small.disk("/etc/clusterd/clusterd.yaml"),
               configs.CLUSTERD_YAML.replace("qemu:///system", "none"))
    small.power_cut()
    small.boot()
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], vms_per_node=1, quorum_node="n3",
                            watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}")
        wait_armed(cluster, "n3")
        wait_until(lambda: not status(cluster, "n3")["alarms"], DEADLINE, "no alarm remains", 0.5)
        problems = [found for result, _, found in doctor(cluster, "n3")[1] if result == "problem"
                    and found["code"] != "doctor_suspend_enabled"]  # that of the lab's machine
        expect(not problems, f"doctor accepts the quorum node: {problems}")

        scenario.step("n1 loses power")
        cluster.node("n1").power_cut()
        scenario.measured("its VM runs after",
                          wait_vms(cluster, "n3", {"vm1": "n2", "vm2": "n2"}, DEADLINE))
        expect(has(events(cluster, "n3"), "death_by_watchdog"), "the watchdog confirmed the death")

        scenario.step("n3 loses power too, and n2 keeps its VMs")
        before, resets = cluster.qemu_pids(), watchdogs[1].resets()
        small.power_cut()
        holds_for(lambda: watchdogs[1].resets() == resets, LEASE + 2 * TIMEOUT, "n2 stays up", 0.5)
        small.boot()
        cluster.node("n1").boot()
        wait_online(cluster)
        wait_armed(cluster, "n3")
        expect(cluster.qemu_pids() == before, "every VM has kept running")

        scenario.step("libvirt is started on n3")
        small.release_service("libvirtd")
        wait_until(lambda: has(status(cluster, "n1")["alarms"], "alarm_node_cannot_start_vms",
                               node="n3"), DEADLINE, "an alarm names n3", 0.5)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000)
