"""Samples `clusterctl health`, to find the alarms that come and go between a test's checks."""

import json
import threading

from .system import LabError
from .wait import wait_until

INTERVAL = 0.3
# The other nodes notice the silence of a node before Corosync removes it.
NODE_FAILURE = ("alarm_link_down", "alarm_node_lost", "alarm_node_fencing", "alarm_node_dead",
                "alarm_node_unavailable", "monitor_node_state")
# All nodes of a lab share the processors of one machine, so this alarm is true on a busy one.
BUSY_MACHINE = "alarm_node_overloaded"


def causes(problems):
    """Returns those problems of `health --json` that no earlier one explains."""
    first = {}
    for index, problem in enumerate(problems):
        first.setdefault(problem.get("group", f"state {index}"), problem)
    return list(first.values())


class ProblemWatch:
    """A context manager that queries `health` on one node, and fails at its end if that has
    reported a cause that the test did not expect at the time. Each such cause is also logged when
    it appears, so one run shows them all."""

    def __init__(self, scenario, node, *expected, interval=INTERVAL):
        self.samples = 0
        self.seen = set()  # the codes of all causes
        self._scenario = scenario
        self._node = node
        self._expected = set(expected)
        self._interval = interval
        self._present = set()  # the unexpected codes of the last sample
        self._unexpected = {}
        self._lock = threading.Lock()
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, failure, *_):
        was_running = self._thread.is_alive()
        self._end.set()
        self._thread.join()
        if failure is None and (self._unexpected or not was_running or not self.samples):
            raise LabError(f"in {self.samples} samples, `health` has reported {self._unexpected}"
                           + ("" if was_running else ", and the sampling has ended early"))

    def expect(self, *codes, node=None):
        """From now on, tolerates only the causes with these codes, and queries `node` if it is
        given. Takes a sample at once."""
        with self._lock:
            self._expected = set(codes)
            self._node = node or self._node
        self.sample()

    def sample(self):
        """Queries the node, and returns the causes."""
        with self._lock:
            result = self._node.run(["clusterctl", "health", "--json"], check=False)
            found = causes(json.loads(result.stdout)["problems"])
            self.samples += 1
            messages = {cause["code"]: cause["message"] for cause in found}
            self.seen.update(messages)
            before, self._present = self._present, set(messages) - self._expected - {BUSY_MACHINE}
            for code in sorted(self._present - before):
                self._unexpected.setdefault(code, messages[code])
                self._scenario.step(f"    unexpected: {code}: {messages[code]}")
            return found

    def wait_quiet(self, deadline, *codes):
        """Waits until only the causes with these codes remain, and then tolerates only them."""
        wait_until(lambda: {cause["code"] for cause in self.sample()} <= {*codes, BUSY_MACHINE},
                   deadline, "the intended problems have ended", self._interval)
        self.expect(*codes)

    def _watch(self):
        while not self._end.wait(self._interval):
            self.sample()
