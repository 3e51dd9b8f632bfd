"""Runs commands in guests through the QEMU guest agent."""

import base64
import contextlib
import json

from .system import CommandFailed, LabError
from .wait import WaitTimeout, wait_until

AGENT_DELAY = 20.0


def virsh_of(cluster):
    """Returns a function `virsh(vm, *words)` that runs virsh on the node that has the VM's QEMU
    process, and returns the output. It raises LabError unless there is exactly one such node."""
    def virsh(vm, *words):
        nodes = {process.node for process in cluster.qemu_processes() if process.name == vm}
        if len(nodes) != 1:
            raise LabError(f"{vm} must have a QEMU process on one node, not on {sorted(nodes)}")
        return cluster.node(nodes.pop()).run(["virsh", *words], timeout=15.0).stdout
    return virsh


def run_in_guest(virsh, vm, command, deadline=20.0):
    """Runs a shell command in a VM, and returns its output as bytes. For `virsh`, see virsh_of.
    Raises LabError unless the command exits with 0, and WaitTimeout after `deadline` seconds."""
    # The agent may lag behind the first write of a boot, and behind the end of a migration. If it
    # stays silent, the next request fails with libvirt's explanation.
    with contextlib.suppress(WaitTimeout):
        wait_until(lambda: _responds(virsh, vm), AGENT_DELAY)
    pid = _start(virsh, vm, command)
    state = {}

    def exited():
        state.update(_send(virsh, vm, "guest-exec-status", pid=pid))
        return state["exited"]
    wait_until(exited, deadline, f"`{command}` exits in {vm}", deadline / 200)
    if state.get("exitcode") != 0:
        errors = base64.b64decode(state.get("err-data", "")).decode(errors="replace")
        raise LabError(f"`{command}` in {vm}: {state}: {errors}")
    return base64.b64decode(state.get("out-data", ""))


def in_guest(cluster, name, command, wait=True):
    """Runs a shell command in a VM of a lab, and returns its output as text; see run_in_guest.
    Without `wait`, only sends the command, which may end the guest before the agent replies."""
    if wait:
        return run_in_guest(virsh_of(cluster), name, command).decode(errors="replace")
    try:
        _start(virsh_of(cluster), name, command)
    except CommandFailed:
        pass
    return None


def _responds(virsh, vm):
    try:
        _send(virsh, vm, "guest-ping")
    except CommandFailed:
        return False
    return True


def _start(virsh, vm, command):
    arguments = {"path": "/bin/sh", "arg": ["-c", command], "capture-output": True}
    return _send(virsh, vm, "guest-exec", **arguments)["pid"]


def _send(virsh, vm, command, **arguments):
    request = json.dumps({"execute": command, "arguments": arguments})
    return json.loads(virsh(vm, "qemu-agent-command", vm, request))["return"]
