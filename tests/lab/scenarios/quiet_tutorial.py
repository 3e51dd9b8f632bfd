#!/usr/bin/python3
# ctest: full timeout=1500
"""While a reader follows "Your first cluster" and then creates a repository and a VM, `health`
reports only what the reader has caused.

tutorial.py checks the data. This test is separate, because a busy machine raises true alarms.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import hosts, network  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.problems import NODE_FAILURE, ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import DEADLINE, Tutorial, match_bmc  # noqa: E402
from clusterlab.view import status, wait_armed, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

NO_POLICY = "alarm_vm_without_backup"
# Without n2, the cluster has no reserve. Its daemon leaves, so that its watchdog resets it.
DRILLED_NODE = ("alarm_reserve_insufficient", "alarm_vms_unprotected", "alarm_node_daemon_down")
BACKUPS = f"""
repositories:
  vault:
    location: {hosts.SHARED}/vault
    secrets: {{ password: /etc/clusterd/secrets/bmc }}
profiles:
  daily: {{ backup: {{ repository: vault, every: 24h, quiesce: never }} }}
"""


def body(scenario):
    cluster = scenario.cluster
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    tutorial = Tutorial(scenario)
    for node in cluster.nodes.values():
        match_bmc(node)
    tutorial.prepare(watchdogs=True)
    tutorial.follow(until="Store the BMC password")
    with ProblemWatch(scenario, n2, "alarm_vm_undeclared", "vm_defined_on_node") as watch:
        tutorial.follow(until="This line of")
        # The node learns from an event of libvirt that `virsh undefine` has removed the definition.
        watch.wait_quiet(5.0)
        tutorial.follow(until="Test the failover")
        watch.expect(*NODE_FAILURE)
        tutorial.follow(until="Pull the power cords")
        wait_recovery(cluster, watch)
        watch.expect(*NODE_FAILURE, node=n1)
        tutorial.follow(until="Run a drill")
        wait_recovery(cluster, watch)
        tutorial.follow(until="prove the fencing")
        watch.expect(*NODE_FAILURE, *DRILLED_NODE)
        tutorial.follow()
        wait_recovery(cluster, watch)
        expect({"alarm_vm_undeclared", "alarm_node_dead"} <= watch.seen,
               f"the samples include the intended problems: {watch.seen}")

        scenario.step("a repository is declared and created, but web1 gets no policy")
        watch.expect("alarm_repository_unusable", NO_POLICY)
        n1.write("/root/backups.yaml", BACKUPS)
        cluster.ctl("n1", "apply", "-f", "/root/backups.yaml")
        wait_until(lambda: "alarm_repository_unusable" in watch.seen, DEADLINE,
                   "the repository is reported as missing")
        cluster.ctl("n1", "backup", "init", "vault")
        watch.expect(NO_POLICY)

        scenario.step("a VM is created")
        n1.shell("clusterctl vm create new --memory 64MiB --disk 8MiB --profile daily"
                 f" --network {network.GUEST_BRIDGE}")
        watch.sample()
        wait_until(lambda: all(vm["readiness"]["best"] == "ready"
                               for vm in status(cluster, "n1")["vms"]),
                   DEADLINE, "the other nodes have checked the VM", 0.5)


def wait_recovery(cluster, watch):
    """Waits until the failed node is back. No problem may remain then."""
    wait_until(lambda: all(node.powered for node in cluster.nodes.values()), DEADLINE,
               "every host has power")
    wait_online(cluster)
    wait_armed(cluster, "n1")
    watch.wait_quiet(DEADLINE)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000, tier="containers", shared_files=True,
        programs=HOST_PROGRAMS | {"bindfs": "bindfs", "restic": "restic"})
