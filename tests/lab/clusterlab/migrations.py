"""Migrations that something is to happen to."""

import os
import re

from .view import status, vms
from .wait import wait_until

DEADLINE = 90.0


def slow_down(cluster, bandwidth):
    """From now on a migration gets so many MiB/s: a guest has some 80 MiB to bring along."""
    path = os.path.join(cluster.topology.directory, "declarations", "slow.yaml")
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"cluster:\n  migration: {{ transport: tcp, bandwidth: {bandwidth} }}\n")
    cluster.ctl("n2", "apply", "-f", path)


def begin(cluster, name, target, asked="n4"):
    """Begins to move a VM; returns where it comes from when its memory is on the way."""
    source = vms(cluster, asked)[name]["node"]
    cluster.ctl(asked, "vm", "migrate", name, "--to", target, "--no-wait")
    incoming = ["virsh", "domstate", "--reason", name]
    wait_until(lambda: "migrating" in cluster.node(target).run(incoming, check=False).stdout,
               DEADLINE, f"{name} is on its way to {target}")
    return source


def memory_left(node, name):
    """MiB of a leaving guest's memory that are still to be copied; infinite: it is not known."""
    job = node.run(["virsh", "domjobinfo", name], check=False).stdout
    left = re.search(r"Memory remaining: ([0-9.]+) MiB", job)
    return float(left.group(1)) if left else float("inf")


def runs_once(scenario, cluster, name, asked="n4"):
    """Waits until the cluster says where it runs, and its agent answers there; returns where."""
    where = None  # a moment later what is left elsewhere may be under way again

    def settled():
        nonlocal where
        told = status(cluster, asked)
        vm = {vm["name"]: vm for vm in told["vms"]}.get(name)
        where = vm and vm["state"] == "running" and not told["operations"] and vm["node"]
        # It may have arrived on a host that has just died, and that nobody misses yet.
        return where and cluster.agent_ping(where, name)
    taken = wait_until(settled, DEADLINE, f"{name} runs, and its agent answers", 0.2)
    scenario.step(f"    {name} runs on {where} after {taken:.1f} s")
    return where
