#!/usr/bin/python3
# ctest: full timeout=900
"""One line in a profile makes the backups of 12 writing guests due at once. The jobs reach the
limits of the nodes and of the repository but never exceed them, although the coordinator's daemon
is killed midway. Every VM gets a restore point. The jobs are counted in /proc, not by clusterd."""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, notices, view  # noqa: E402
from clusterlab.backup_load import CAPTURE, MOVER, BackupLoad  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

NODES = ["n1", "n2", "n3"]
VMS_PER_NODE = 4
# Neither limit implies the other: one node could take all four jobs, and three nodes could run six.
NODE_LIMIT = 2
REPOSITORY_LIMIT = 4
BACKUPS_BEFORE_KILL = 3
TOKEN_MS = 10000  # the emulated guests overload a small machine while they boot
DEADLINE = 400.0


def declaration(vault, homes, profile=""):
    return {"workers": NODES, "vms_per_node": VMS_PER_NODE,
            "settings": f"limits: {{ parallel_backups_per_node: {NODE_LIMIT} }}",
            "keys": dict.fromkeys(homes, "profile: gold"),
            "sections": f"{backups.section([vault])}\nprofiles: {{ gold: {{ {profile} }} }}"}


def kill_coordinator(scenario, cluster, load):
    """Kills the daemon when a backup has just begun on its node. Returns the VM of that backup."""
    wait_until(lambda: len(load.vms(MOVER)) >= BACKUPS_BEFORE_KILL, DEADLINE,
               f"{BACKUPS_BEFORE_KILL} backups have begun", 0.5)
    node = view.status(cluster, "n1")["cluster"]["coordinator"]
    older, begun = load.current(MOVER, node), set()
    wait_until(lambda: begun.update(load.current(MOVER, node) - older) or begun, DEADLINE,
               f"a backup begins on {node}")
    expect(cluster.node(node).kill_service("clusterd"), f"the daemon of {node} was not running")
    vm = begun.pop().vm
    scenario.step(f"the daemon of the coordinator {node} was killed during the backup of {vm}")
    return vm


def wait_backed_up(cluster, homes):
    def done():
        report = view.status(cluster, "n2").get("backups")
        return report and not report["jobs"] and set(homes) == {
            vm["name"] for vm in report["vms"] if vm["backup"]["state"] == "ok"}
    wait_until(done, DEADLINE, "every VM is backed up", 2.0)


def check_limits(scenario, load, homes):
    scenario.step(f"{len(load.samples)} samples, longest gap {load.longest_gap:.2f} s")
    for kind in (MOVER, CAPTURE):
        peaks = {node: load.peak(kind, node) for node in NODES}
        scenario.step(f"    {kind}s at once: {peaks}, and {load.peak(kind)} in the cluster")
        expect(load.vms(kind) == set(homes), f"no {kind} was seen: {set(homes) - load.vms(kind)}")
        expect(max(peaks.values()) == NODE_LIMIT, f"the {kind}s of a node peak at {NODE_LIMIT}")
    # The captures of a killed daemon remain until it returns, but they do not use the repository.
    expect(load.peak(MOVER) == REPOSITORY_LIMIT, f"all movers peak at {REPOSITORY_LIMIT}")


def body(scenario):
    cluster = scenario.cluster
    homes = {guest.name: node for node, guest
             in declarations.plan_guests(cluster.topology, NODES, VMS_PER_NODE)}
    vault = backups.Repository(cluster, slow_key=True, parallel_jobs=REPOSITORY_LIMIT)
    vault.create()
    with Records.of(cluster) as records:
        cluster.initialize(**declaration(vault, homes))
        wait_until(lambda: set(records.vms()) == set(homes), DEADLINE, "every guest writes", 1.0)
        view.wait_vms(cluster, "n1", homes)
        acks = {vm: records.acks(vm) for vm in homes}
        guests = cluster.qemu_pids()

        scenario.step(f"{len(homes)} guests write, and their profile gets a backup policy")
        with BackupLoad(cluster) as load:
            cluster.declare(**declaration(vault, homes, vault.policy(every="24h")))
            interrupted = kill_coordinator(scenario, cluster, load)
            wait_backed_up(cluster, homes)
        end = time.monotonic()
        check_limits(scenario, load, homes)
        failed = notices.find(view.events(cluster, "n2"), "backup_job_failed")
        expect({job["args"]["error"] for job in failed} == {"interrupted"}
               and len(failed) <= NODE_LIMIT, f"only the killed daemon's jobs failed: {failed}")
        expect(cluster.qemu_pids() == guests, "every guest has kept its process")
        for vm in homes:
            records.wait_write(vm, after=end)
        backups.wait_clean(cluster)

        scenario.step("every VM has a point, and those of four VMs have their records")
        points = {point["vm"]: point for point in backups.require(
            cluster, "n2", "list", *vault.arguments).final["points"]}
        expect(set(points) == set(homes), f"these VMs have no point: {set(homes) - set(points)}")
        for vm in (interrupted, "vm4", "vm8", "vm12"):
            backups.require_records(vault.read_disks(points[vm]), acks[vm])


if __name__ == "__main__":
    run(body, node_count=len(NODES), token_ms=TOKEN_MS, programs={"restic": "restic"})
