#!/usr/bin/python3
# ctest: full
"""An operator's reason or description cannot forge a line on a terminal, or control it."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import initialize_and_wait, status  # noqa: E402

CONTROLS = "\u009b\u0085\u202e\u2028"
REASON = f"one\nFORGED\rFORGED{CONTROLS}end"
READERS = (("status",), ("status", "--verbose"), ("history",), ("audit",), ("health",),
           ("alarm", "list"), ("doctor",), ("get", "node"),
           ("vm", "show", "vm1"), ("explain", "vm", "vm1"), ("task", "list", "--all"),
           ("what-if", "--down", "n1"), ("vm", "migrate", "vm1", "n2"))


def require_text(cluster, *words):
    """Runs clusterctl, and returns its output, in which the reason must be harmless."""
    # The output is encoded, because a text pipe would turn a carriage return into a line feed.
    result = cluster.node("n1").run(["sh", "-c", 'clusterctl "$@" 2>&1 | xxd -p', "-", *words])
    text = bytes.fromhex(result.stdout).decode()
    expect("--help" not in text, f"{words} is a command: {text}")
    expect(not set(text) & {"\r", *CONTROLS} and "\nFORGED" not in text, f"{words}: {text!r}")
    return text


def body(scenario):
    cluster = scenario.cluster
    initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                        vm_capacity=dict.fromkeys(cluster.nodes, 2))
    for words in (("node", "drain", "n2"), ("disarm",)):
        scenario.step(" ".join(words))
        require_text(cluster, *words, "--reason", REASON)
        shown = {reader: require_text(cluster, *reader) for reader in READERS}
        expect("one FORGED FORGED????end" in shown["history",], "the history has the reason")
    expect("one FORGED" in shown["status",], "the status has the reason")
    expect(has(status(cluster, "n1")["alarms"], "cluster_disarmed", reason=REASON),
           "the arguments in JSON have the reason unchanged")


if __name__ == "__main__":
    run(body, node_count=3)
