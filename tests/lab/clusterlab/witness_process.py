"""Runs the witness (witness.py) in a separate process and reads its events."""

import contextlib
import json
import os
import subprocess
import sys

from .system import LabError
from .wait import wait_until

STOP_TIMEOUT = 10.0


class WitnessProcess:
    """A context manager that runs `lab witness`. Leaving the context does not check the result:
    the caller must then call `require_ok` or check `summary`."""

    def __init__(self, cluster, path=None, *, activity=False):
        self.path = path or os.path.join(cluster.topology.directory, "witness.jsonl")
        self._prefix = cluster.topology.prefix
        self._options = ["--active"] if activity else []
        self._process = None

    def __enter__(self):
        lab = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "lab")
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.path)
        self._process = subprocess.Popen(
            [sys.executable, lab, "witness", "--name", self._prefix, "--out", self.path,
             *self._options], stdin=subprocess.DEVNULL)
        wait_until(lambda: self.events("start") or self._process.poll() is not None, 10.0,
                   "witness starts")
        if self._process.poll() is not None:
            raise LabError("the witness exited immediately")
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        if self._process.poll() is None:
            self._process.terminate()
            try:
                self._process.wait(STOP_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()

    def events(self, kind=None, **fields):
        """Returns the events so far, oldest first, optionally filtered by kind and fields."""
        found = []
        with contextlib.suppress(FileNotFoundError), open(self.path, encoding="utf-8") as file:
            for line in file:
                if not line.endswith("\n"):
                    break  # still being written
                event = json.loads(line)
                if kind in (None, event["event"]) and fields.items() <= event.items():
                    found.append(event)
        return found

    @property
    def summary(self):
        """The `end` event. Raises LabError if the witness has not written it."""
        ends = self.events("end")
        if not ends:
            raise LabError(f"the witness wrote no summary; see {self.path}")
        return ends[-1]

    def require_ok(self):
        """Returns the summary. Raises LabError with the reasons if the result is not ok."""
        summary = self.summary
        if summary["result"] != "ok":
            raise LabError(f"witness: {'; '.join(summary['reasons'])} (see {self.path})")
        return summary
