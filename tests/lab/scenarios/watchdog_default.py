#!/usr/bin/python3
# ctest: full
"""A watchdog that is armed by default makes no fault worse (protocol rule R20).

It stays off until a storage renews its lease, so a switch that reboots resets no host before or
after that. Neither does a restart of clusterd-heartbeat while the daemon and Corosync are down.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import common_faults  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage import SharedDevice  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, initialize_and_wait, status, wait_armed, wait_online)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

HOMES = {"vm1": "n1"}
LEASE, TIMEOUT = 10.0, 2.0
LATEST_RESET = LEASE + 2 * TIMEOUT
DEADLINE = 60.0
DECLARATION = {"workers": ["n1"], "backup": "n3", "vms_per_node": 1, "bmcs": True,
               "watchdog": f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}",
               "on_quorum_loss": "auto", "settings": "automatic_heartbeats: false"}


def body(scenario):
    cluster = scenario.cluster
    watchdogs = [Watchdog(node) for node in cluster.nodes.values()]
    for watchdog in watchdogs:
        watchdog.start(TIMEOUT)
        watchdog.arm_by_default()

    def no_reset_for(seconds):
        holds_for(lambda: not any(watchdog.resets() for watchdog in watchdogs), seconds,
                  "no watchdog fires", 0.5)

    def reboot_switch(seconds):
        common_faults.reboot_switch(cluster, seconds, "n1", 1.0, no_reset_for)
        wait_online(cluster)

    with scenario.witness() as witness, SharedDevice(cluster, "san") as san:
        initialize_and_wait(cluster, HOMES, **DECLARATION)
        before = cluster.qemu_pids()
        scenario.step("without a heartbeat, the watchdogs stay off, and the switch reboots")
        expect_question(cluster)
        reboot_switch(LATEST_RESET + 2)

        scenario.step("a heartbeat arms them, and the switch reboots for three leases")
        cluster.declare(**DECLARATION, storage={"san": san.path})
        expect(all(one["storage_path"] for one in wait_armed(cluster, "n1")), "they have the path")
        reboot_switch(3 * LEASE)

        scenario.step("clusterd-heartbeat restarts on n1, where the daemon and Corosync are down")
        wait_armed(cluster, "n1")
        with common_faults.daemons_down(cluster):  # so that no node fences n1
            n1 = cluster.node("n1")
            n1.hold_service("corosync")
            n1.kill_service("heartbeat")
            no_reset_for(LATEST_RESET + 2)
            expect(n1.services()["heartbeat"]["starts"] > 1, "the service was restarted")
            expect_port_is_freed(scenario, san)
            n1.release_service("corosync")
            cluster.wait_formed()
        wait_online(cluster)
        no_reset_for(TIMEOUT)
        expect(cluster.qemu_pids() == before, "the VM keeps running")
    scenario.require_no_duplicates(witness)


def expect_question(cluster):
    def waiting():
        return all(node["watchdog"] and has(node["watchdog"], "watchdog_awaits_second_path")
                   and not node["watchdog"]["armed"] for node in status(cluster, "n1")["nodes"])
    wait_until(waiting, DEADLINE, "every watchdog awaits a second path")
    wait_until(lambda: has([check for _, _, check in doctor(cluster, "n1")[1]],
                           "doctor_watchdog_awaits_path"), DEADLINE, "doctor asks", 1.0)
    expect(not has(status(cluster, "n1"), "alarm_watchdog_not_armed"), "that is no alarm")


def expect_port_is_freed(scenario, san):
    scenario.step("a clusterd-heartbeat that hangs on the storage leaves its port to the next one")
    node = scenario.cluster.node("n2")

    def is_bound():
        return ":151B " in node.run(["cat", "/proc/net/udp"]).stdout  # 5403
    expect(is_bound(), "the renewer has its port")
    san.block("n2")
    node.kill_service("heartbeat", signal.SIGTERM)
    wait_until(lambda: not is_bound(), 3.0, "the port is free")
    san.unblock("n2")
    wait_until(is_bound, LEASE / 2, "the next renewer has it")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000)
