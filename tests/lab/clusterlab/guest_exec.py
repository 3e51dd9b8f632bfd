"""Runs commands in guests through the QEMU guest agent."""

import base64
import json

from .scenario import expect
from .view import vms
from .wait import wait_until


def in_guest(cluster, name, command, wait=True):
    """Runs a shell command in a VM. With `wait`, raises Failure unless it exits with 0."""
    node = cluster.node(vms(cluster, "n1")[name]["node"])

    def send(request):
        reply = node.run(["virsh", "qemu-agent-command", name, json.dumps(request)],
                         check=wait, timeout=10.0)
        return json.loads(reply.stdout)["return"] if reply.returncode == 0 else None
    started = send({"execute": "guest-exec",
                    "arguments": {"path": "/bin/sh", "arg": ["-c", command],
                                  "capture-output": True}})
    if not wait:
        return
    state = {}

    def exited():
        nonlocal state
        state = send({"execute": "guest-exec-status", "arguments": {"pid": started["pid"]}})
        return state["exited"]
    wait_until(exited, 20.0, f"`{command}` exits in {name}", 0.2)
    errors = base64.b64decode(state.get("err-data", "")).decode(errors="replace")
    expect(state.get("exitcode") == 0, f"`{command}` in {name}: {state}: {errors}")
