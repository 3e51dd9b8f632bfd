"""Helpers for scenarios that inject a fault during a live migration."""

import os
import re

from .view import status, vms
from .wait import wait_until

DEADLINE = 90.0


def limit_bandwidth(cluster, bandwidth):
    """Limits migrations to `bandwidth` MiB/s. A guest has about 80 MiB to copy."""
    path = os.path.join(cluster.topology.directory, "declarations", "slow.yaml")
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"cluster:\n  migration: {{ transport: tcp, bandwidth: {bandwidth} }}\n")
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
