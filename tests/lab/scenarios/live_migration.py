#!/usr/bin/python3
# capability: Live migration
"""Draining a node whose guests run web servers, and failures during a live migration.

A VM with an active block job is not migrated. Two VMs then leave n1 one at a time without a
restart, and the test measures how long their web servers are unreachable. Finally migrations are
slowed down, and one of these fails during each: the source's daemon, its libvirtd, the target, the
target's network (during the last pages), and the source. The VM must always run
exactly once, on the reported node.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.migrations import (  # noqa: E402
    isolate_target_while_paused, limit_bandwidth, remaining_memory, sends_memory, start_migration,
    wait_running)
from clusterlab.notices import select  # noqa: E402
from clusterlab.page_watch import PageWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, vms, vms_on, wait_online)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1"}
FAST = "{ transport: tcp }"
DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], backup="n4", vms_per_node=2,
                            migration=FAST,
                            settings="limits: { parallel_migrations_per_node: 1 }")
        wait_until(lambda: all((vm["readiness"] or {}).get("ready") == list(cluster.nodes)
                               for vm in vms(cluster, "n2").values()),
                   DEADLINE, "every node has identified the loop devices")
        block_job_prevents_migration(scenario, cluster)
        drain(scenario, cluster)
        rebalance(scenario, cluster)
        limit_bandwidth(cluster, 4)
        daemon_dies(scenario, cluster)
        libvirtd_dies(scenario, cluster)
        target_dies(scenario, cluster)
        isolate_target_while_paused(scenario, "vm1", "n1", via="n4")
        source_dies(scenario, cluster)
    scenario.require_no_duplicates(witness)


def block_job_prevents_migration(scenario, cluster):
    scenario.step("vm1 is not migrated while its disk is being copied")
    home = cluster.node("n1")
    home.run(["virsh", "blockcopy", "vm1", "vda", "/var/lib/libvirt/copy.raw", "--format", "raw",
              "--transient-job"])
    reply = cluster.ctl_json("n2", "vm", "migrate", "vm1")
    expect(reply.returncode == 1 and "virsh blockjob vm1 vda --abort" in reply.stderr,
           f"the error names the command that aborts the job: {reply}")
    expect(vms(cluster, "n2")["vm1"]["node"] == "n1", "vm1 remains on n1")
    home.run(["virsh", "blockjob", "vm1", "vda", "--abort"])


def drain(scenario, cluster):
    scenario.step("n1 is drained as what-if predicts")
    forecast = cluster.ctl("n2", "what-if", "--drain", "n1", "--json")["actions"]
    expect({action["vm"] for action in forecast if action["action"] == "migrate"} == set(HOMES),
           f"two migrations are predicted: {forecast}")
    before = processes(cluster)
    since = last_event(cluster, "n2")
    addresses = [Guest(name, number, "").address for number, name in enumerate(HOMES)]
    with PageWatch(cluster.node("n4"), addresses) as watch:
        reply = cluster.ctl_json("n2", "node", "drain", "n1", timeout=DEADLINE)
    expect(reply.returncode == 0 and reply.has("reply_drain_done", node="n1"),
           f"the drain succeeds: {reply}")
    history = events(cluster, "n2", since)
    migrations = select(history, "migration_completed")
    expect(len(migrations) == 2 and not select(history, "vm_starting", "vm_failed"),
           f"two VMs were migrated, and none was restarted: {history}")
    for event in migrations:
        scenario.step(f"    {event['message']}")
    expect(not before & processes(cluster), "every VM has a new QEMU process")
    outages = sorted(watch.gaps.values())
    scenario.step(f"    unreachable for {', '.join(f'{gap:.2f}' for gap in outages)} s")
    for address in addresses:
        request = ["busybox", "wget", "-q", "-O", "-", f"http://{address}/healthz"]
        wait_until(lambda r=request: cluster.node("n4").run(r, check=False).returncode == 0,
                   DEADLINE, f"{address} is reachable on its new node")
    expect(not vms_on(cluster, "n2", "n1"), "n1 is empty")
    cluster.ctl("n2", "node", "undrain", "n1")


def rebalance(scenario, cluster):
    scenario.step("`rebalance --yes` returns the VMs to their preferred node; it is drained again")
    before = vms_on(cluster, "n2", "n1")
    output = cluster.ctl("n2", "rebalance", "--yes", timeout=DEADLINE)
    expect(not before and vms_on(cluster, "n2", "n1") == set(HOMES), f"all VMs run on n1: {output}")
    cluster.ctl("n2", "node", "drain", "n1", timeout=DEADLINE)
    cluster.ctl("n2", "node", "undrain", "n1")


def processes(cluster):
    """Returns the QEMU processes of all VMs."""
    return {process for found in cluster.qemu_pids().values() for process in found}


def daemon_dies(scenario, cluster):
    scenario.step("the source's clusterd dies during a migration")
    source = start_migration(cluster, "vm1", "n1")
    before = processes(cluster)
    cluster.node(source).kill_service("clusterd")
    expect(wait_running(scenario, cluster, "vm1") == source, f"vm1 remains on {source}")
    expect(processes(cluster) <= before, "no guest was restarted")


def libvirtd_dies(scenario, cluster):
    scenario.step("the source's libvirtd dies after the copy, before the target has replied")
    source = start_migration(cluster, "vm1", "n1")
    before = processes(cluster)
    node = cluster.node(source)
    address = cluster.node("n1").plan.address("c")
    wait_until(lambda: sends_memory(node, address), DEADLINE, "the copy begins")
    # Empty pages take no time, so a lower limit could be passed between two queries.
    wait_until(lambda: remaining_memory(node, "vm1") < 56, DEADLINE, "half the memory is copied")
    cluster.node("n1").kill_service("libvirtd", signal.SIGSTOP)  # QEMU continues to copy
    node.run(["virsh", "migrate-setspeed", "vm1", "1000"])
    state = ["virsh", "domstate", "--reason", "vm1"]
    wait_until(lambda: not sends_memory(node, address), DEADLINE, "the copy is complete", 0.05)
    time.sleep(0.8)  # for libvirt to call the target; its keepalive would expire after 5 s
    node.kill_service("libvirtd")
    cluster.node("n1").kill_service("libvirtd", signal.SIGCONT)
    expect(wait_running(scenario, cluster, "vm1") == source, f"vm1 remains on {source}")
    # The restarted libvirtd leaves the guest paused.
    wait_until(lambda: "running (unpaused)" in node.run(state, check=False).stdout, DEADLINE,
               "clusterd has resumed the guest")
    expect(processes(cluster) <= before, "no guest was restarted")


def target_dies(scenario, cluster):
    scenario.step("the target loses power during a migration")
    source = start_migration(cluster, "vm1", "n1")
    wait_until(lambda: vms(cluster, "n4")["vm1"]["migration_progress"], DEADLINE,
               "another node reports the progress")
    state = cluster.node(source).run(["virsh", "domstate", "vm1"]).stdout
    expect("paused" in state, f"the emulated guest is paused during the copy: {state}")
    cluster.node("n1").power_cut()
    expect(wait_running(scenario, cluster, "vm1") == source, f"vm1 remains on {source}")
    cluster.node("n1").boot()
    wait_online(cluster)


def source_dies(scenario, cluster):
    scenario.step("the source loses power during a migration")
    where = {name: vm["node"] for name, vm in vms(cluster, "n3").items()}
    name = next((name for name, node in where.items() if node == "n2"), "vm1")
    source = start_migration(cluster, name, "n1")
    via = next(node for node in ("n3", "n4") if node != source)
    cluster.node(source).power_cut()
    expect(wait_running(scenario, cluster, name, via) != source, f"{name} restarts on another node")


if __name__ == "__main__":
    # The ring must change before libvirt's keepalive ends the migration, as in production.
    run(body, node_count=4, token_ms=1000)
