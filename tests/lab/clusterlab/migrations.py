"""Helpers for scenarios that inject a fault during a live migration.

The guests are emulated, so clusterd pauses them for the whole copy. The state of
the source therefore does not show how far a migration has come.
"""

import os
import re

from .declarations import LOOP_DEVICES
from .scenario import expect
from .view import status, vms, wait_online
from .wait import wait_until

DEADLINE = 90.0
TIMED_OUT = 124  # the exit status of timeout(1)


def limit_bandwidth(cluster, bandwidth):
    """Limits migrations to `bandwidth` MiB/s. A guest has about 80 MiB to copy."""
    path = os.path.join(cluster.topology.directory, "declarations", "slow.yaml")
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"cluster:\n  migration: {{ transport: tcp, bandwidth: {bandwidth} }}\n"
                   f"  {LOOP_DEVICES}\n")
    cluster.ctl("n2", "apply", "-f", path)


def start_migration(cluster, name, target, via="n4"):
    """Starts a migration and waits until the target is receiving. Returns the source node."""
    source = vms(cluster, via)[name]["node"]
    cluster.ctl(via, "vm", "migrate", name, "--to", target, "--no-wait")
    incoming = ["virsh", "domstate", "--reason", name]
    wait_until(lambda: "migrating" in cluster.node(target).run(incoming, check=False).stdout,
               DEADLINE, f"{name} is migrating to {target}")
    return source


def remaining_memory(node, name):
    """Returns the MiB that the source `node` has yet to copy, or infinity if that is unknown."""
    job = node.run(["virsh", "domjobinfo", name], check=False).stdout
    remaining = re.search(r"Memory remaining: ([0-9.]+) MiB", job)
    return float(remaining.group(1)) if remaining else float("inf")


def sends_memory(node, address):
    """Returns whether `node` has a connection to one of libvirt's migration ports at `address`."""
    return bool(node.run(["ss", "-Htn", "state", "established",
                          f"dport >= 49152 and dport <= 49215 and dst {address}"]).stdout)


def wait_running(scenario, cluster, name, via="n4"):
    """Waits until the VM is running, its guest agent responds, and no operation is in progress.
    Returns the VM's node."""
    node = None  # saved here, because a cleanup operation may start right after the wait

    def settled():
        nonlocal node
        report = status(cluster, via)
        vm = {vm["name"]: vm for vm in report["vms"]}.get(name)
        node = vm and vm["state"] == "running" and not report["operations"] and vm["node"]
        # The status may name a node whose failure has not been detected yet.
        return node and cluster.agent_ping(node, name)
    elapsed = wait_until(settled, DEADLINE, f"{name} is running and its guest agent responds", 0.2)
    scenario.step(f"    {name} is running on {node} after {elapsed:.1f} s")
    return node


def isolate_target_while_paused(scenario, name, target, via):
    """Isolates the target while QEMU sends the last pages, which locks its monitor. Requires that
    the guest continues on the source. The target is online again afterwards."""
    scenario.step("the target is isolated while the paused guest's last pages are sent")
    cluster = scenario.cluster
    source = cluster.node(vms(cluster, via)[name]["node"])
    before = cluster.qemu_pids()
    # QEMU ignores its bandwidth limit for the last pages, so the link itself is slowed down.
    queue = ["dev", source.plan.interface("c"), "root"]
    source.run(["tc", "qdisc", "add", *queue, "tbf", "rate", "32mbit", "burst", "64kb", "latency",
                "50ms"])
    start_migration(cluster, name, target, via)
    wait_until(lambda: remaining_memory(source, name) < float("inf"), DEADLINE, "the copy begins")
    # With this downtime in milliseconds, all remaining pages are the last ones.
    source.run(["virsh", "migrate-setmaxdowntime", name, "1000000"])
    query = ["timeout", "2", "virsh", "domjobinfo", name]
    wait_until(lambda: source.run(query, check=False).returncode == TIMED_OUT, DEADLINE,
               "the monitor is locked")
    state = ["virsh", "domstate", name]
    expect("paused" in source.run(state).stdout, "the guest is paused")
    cluster.partition([target], [other for other in cluster.nodes if other != target])
    source.run(["tc", "qdisc", "delete", *queue])
    scenario.measured("the guest continues after", wait_until(
        lambda: "running" in source.run(state).stdout, DEADLINE, "the guest continues", 0.2))
    expect(wait_running(scenario, cluster, name, via) == source.name, f"{name} has not moved")
    expect(cluster.qemu_pids() == before, "every guest keeps its process")
    cluster.heal()
    cluster.node(target).boot()
    wait_online(cluster)
