#!/usr/bin/python3
# ctest: full
"""Armed watchdogs reset no host after a fault that all hosts share (protocol rule R20).

The faults are daemons that crash or stay down while the storage is lost, a failure of the cluster
network with one link that returns late, and a clean shutdown of one host after another. In between,
a host is isolated while it still has the storage, and its VM must be recovered after one wait.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import common_faults  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage import SharedDevice  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, status, wait_armed, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.watchdog import Watchdog  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
LEASE, TIMEOUT = 12.0, 3.0
WAIT = 25.1  # (lease + 4 timeouts) x 1.002 + margin
LATEST_RESET = LEASE + 2 * TIMEOUT
LATE_LINK = 30.0
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    watchdogs = [Watchdog(node) for node in cluster.nodes.values()]
    for watchdog in watchdogs:
        watchdog.start(TIMEOUT)

    def no_reset_for(seconds):
        holds_for(lambda: sum(len(watchdog.resets()) for watchdog in watchdogs) == resets, seconds,
                  "no watchdog fires", 0.5)

    with scenario.witness() as witness, SharedDevice(cluster, "san") as san:
        # An automatic heartbeat would keep a storage path while the device is blocked.
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n4", vms_per_node=1,
                            watchdog=f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}",
                            storage={"san": san.path}, settings="automatic_heartbeats: false")
        wait_paths(cluster, network=True, storage=True)
        resets, before = 0, cluster.qemu_pids()

        scenario.step("without the storage, all daemons crash repeatedly, and then stay down")
        for name in cluster.nodes:
            san.block(name)
        wait_paths(cluster, network=True, storage=False)
        with common_faults.crashing_daemons(cluster):
            no_reset_for(LATEST_RESET)
        with common_faults.daemons_down(cluster):
            no_reset_for(LATEST_RESET)
            # A process that is blocked on the storage cannot be killed.
            for name in cluster.nodes:
                san.unblock(name)
            scenario.step("clusterd-heartbeat and clusterd-watchdog restart on all hosts meanwhile")
            for service in ("heartbeat", "watchdog"):
                common_faults.restart_service(cluster, service)
            no_reset_for(LATEST_RESET)
        wait_online(cluster)
        wait_paths(cluster, network=True, storage=True)

        scenario.step(f"the network fails for three leases, and n1's link for {LATE_LINK:g} s more")
        common_faults.reboot_switch(cluster, 3 * LEASE, "n1", LATE_LINK, no_reset_for)
        wait_online(cluster)
        no_reset_for(LATEST_RESET)
        expect(cluster.qemu_pids() == before, "every VM keeps running")

        isolated_host_is_recovered(scenario, cluster)
        resets = 1

        scenario.step("three hosts shut down one by one")
        running = cluster.node("n2").boot_id
        for name in ("n1", "n3", "n4"):
            cluster.node(name).shutdown()
        no_reset_for(LATEST_RESET)
        expect(cluster.node("n2").boot_id == running, "the last host keeps running")
    scenario.require_no_duplicates(witness)


def wait_paths(cluster, network, storage):
    def reported():
        found = {(node["watchdog"]["network_path"], node["watchdog"]["storage_path"])
                 for node in status(cluster, "n2")["nodes"] if node["watchdog"]}
        return found == {(network, storage)}
    wait_armed(cluster, "n2")
    wait_until(reported, DEADLINE, f"all leases have network={network}, storage={storage}", 0.5)


def isolated_host_is_recovered(scenario, cluster):
    scenario.step("n1 is isolated, but keeps the storage")
    began = time.monotonic()
    cluster.partition(["n1"], ["n2", "n3", "n4"])
    wait_until(lambda: select(events(cluster, "n2"), "node_dead", node="n1"), DEADLINE,
               "n1 is confirmed dead", 0.2)
    elapsed = time.monotonic() - began
    scenario.measured("it is confirmed dead after", elapsed)
    expect(not cluster.node("n1").powered, "its watchdog has reset it")
    expect(has(events(cluster, "n2"), "death_by_watchdog"), "the watchdog confirmed the death")
    expect(elapsed < WAIT + LEASE / 2, "the storage has not prolonged its lease")
    wait_vms(cluster, "n2", {"vm1": "n4"})
    cluster.heal()
    cluster.node("n1").boot()
    wait_online(cluster)
    wait_armed(cluster, "n2")


if __name__ == "__main__":
    run(body, token_ms=1000)
