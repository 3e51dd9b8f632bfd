#!/usr/bin/python3
"""A pause of the witness repeats a test once, and never gives a violation a second chance.

Each case is a small test in a lab of its own. Its second run would pass, unless it pauses again.
"""

import contextlib
import io
import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities  # noqa: E402
from clusterlab.guests import NAMESPACE  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import complete_path, read_stat  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.witness import MAX_GAP  # noqa: E402

DEADLINE = 60.0


def pause(witness):
    os.kill(witness.pid, signal.SIGSTOP)
    wait_until(lambda: read_stat(witness.pid).state == "T", DEADLINE, "the witness has stopped")
    time.sleep(1.1 * MAX_GAP)
    os.kill(witness.pid, signal.SIGCONT)


def time_out(*_):
    wait_until(lambda: False, 0.0)


def run_twice_and_time_out(node, witness):
    for _ in range(2):
        node.popen(["qemu-system-x86_64", "-machine", "none", "-display", "none",
                    "-uuid", str(NAMESPACE)])
    wait_until(lambda: witness.events("duplicate"), DEADLINE, "the duplicate is detected")
    time_out()


# Each case has the number of runs with a pause, what follows the pause, and the expected number of
# runs and exit code.
CASES = {
    "a pause and a timeout": (1, time_out, (2, 0)),
    "a pause in each run": (2, lambda *_: None, (2, 1)),
    "a pause and a VM that runs twice": (1, run_twice_and_time_out, (1, 1)),
    "a pause and a wrong result": (1, lambda *_: expect(False, "the data is intact"), (1, 1)),
    "a pause and a broken invariant": (1, lambda *_: holds_for(lambda: False, DEADLINE), (1, 1)),
}


def check(name, pauses, action, expected):
    witnesses = []

    def body(scenario):
        with scenario.witness() as witness:
            if len(witnesses) < pauses:
                pause(witness)
            witnesses.append(witness)
            if len(witnesses) <= pauses:
                action(scenario.cluster.node("n1"), witness)
        scenario.require_no_duplicates(witness)

    output = io.StringIO()
    try:
        with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
            run(body, node_count=1, guests=False, hold_clusterd=True)
    except SystemExit as end:
        found = (len(witnesses), end.code)
    print(f"{name}: {found[0]} runs, exit code {found[1]}", flush=True)
    expect(found == expected, f"expected {expected}; the output was:\n{output.getvalue()}")


if __name__ == "__main__":
    complete_path()
    capabilities.require()
    for title, case in CASES.items():
        check(title, *case)
    print("passed")
