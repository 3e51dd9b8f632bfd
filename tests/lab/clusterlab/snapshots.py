"""Snapshots of VMs whose guests only halt. A test writes to their disks through QEMU.

`via` is the node on which clusterctl runs.
"""

import json

from . import view
from .generated_vms import DEADLINE
from .scenario import expect
from .wait import wait_until

MARK_OFFSET, MARK_LENGTH = 1 << 20, 1 << 16


def ctl(cluster, *words, via="n1"):
    """Runs `clusterctl vm WORDS --yes`, and returns the Reply, whatever its exit code."""
    return cluster.ctl_json(via, "vm", *map(str, words), "--yes", timeout=DEADLINE)


def require(cluster, *words, via="n1"):
    """Like ctl(), but raises Failure unless the command succeeds."""
    reply = ctl(cluster, *words, via=via)
    expect(reply.returncode == 0, f"`vm {' '.join(map(str, words))}` succeeds: {reply}")
    return reply


def listed(cluster, vm, via="n1"):
    """Returns {name: its entry in `vm snapshot list`}, oldest first."""
    report = require(cluster, "snapshot", "list", vm, via=via).final
    return {one["name"]: one for one in report["snapshots"]}


def states(cluster, vm, via="n1"):
    """Returns {name: state}."""
    return {name: one["state"] for name, one in listed(cluster, vm, via).items()}


def host_of(cluster, vm, via="n1"):
    """Waits until the VM runs, and returns its Node."""
    def running():
        report = view.vms(cluster, via).get(vm, {})
        found[:] = [report.get("node")]
        return report.get("state") == "running"
    found = []
    wait_until(running, DEADLINE, f"{vm} runs", 0.2)
    return cluster.node(found[0])


def write_mark(cluster, vm, mark, via="n1"):
    """Fills a range of each writable disk of the running VM with the byte `mark`, and flushes it.
    QEMU reports a failed write only in its log."""
    node = host_of(cluster, vm, via)
    monitor = ["virsh", "qemu-monitor-command", vm]
    for disk in json.loads(node.run([*monitor, "query-block"]).stdout)["return"]:
        if disk.get("inserted", {}).get("ro", True) or "virtio-backend" not in disk["qdev"]:
            continue
        for request in (f"write -P {mark} {MARK_OFFSET} {MARK_LENGTH}", "flush"):
            node.run([*monitor, "--hmp", f'qemu-io -d {disk["qdev"]} "{request}"'])


def mark_of(content):
    """Returns the mark in the bytes of a disk, or None if its range has different bytes."""
    found = set(content[MARK_OFFSET:MARK_OFFSET + MARK_LENGTH])
    return found.pop() if len(found) == 1 else None
