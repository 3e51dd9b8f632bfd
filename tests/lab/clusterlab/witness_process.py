"""Runs the witness (witness.py) in a separate process and reads its events."""

import concurrent.futures
import contextlib
import json
import os
import subprocess
import sys

from .records import Records, require_none
from .system import LabError
from .wait import wait_until

STOP_TIMEOUT = 10.0


class Inconclusive(LabError):
    """The witness found no violation, but was paused for long enough to have missed one."""


class WitnessProcess:
    """A context manager that runs `lab witness`, and follows the guests' writes in `records`.

    With `data`, leaving the context raises DataLoss if an acknowledged write is lost. It does not
    check the witness's result: the caller must then call `require_ok` or check `summary`."""

    def __init__(self, cluster, path=None, *, activity=False, data=False, locked=()):
        self.records = Records.of(cluster)
        self._cluster = cluster
        self._data = data
        self.path = path or os.path.join(cluster.topology.directory, "witness.jsonl")
        self._prefix = cluster.topology.prefix
        self._options = (["--active"] if activity else []) + [f"--locked={vm}" for vm in locked]
        self._options += ["--sites"] * (len(cluster.shared_directories) > 1)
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
        self.records.__enter__()
        return self

    def __exit__(self, error_type, *_):
        self.stop()
        self.records.__exit__()
        if self._data and error_type is None:
            self._verify_data()

    def _verify_data(self):
        """Reads the disks of each guest whose agent responds. For any other VM, it can only check
        that each boot found all earlier records."""
        hosts = {process.name: process.node for process in self._cluster.qemu_processes()}

        def verify(vm):
            require_none(self.records.overwritten(vm))
            if vm in hosts and self._cluster.agent_ping(hosts[vm], vm):
                return f"{vm}: {self.records.verify(vm)} records read"
            return f"{vm}: not readable, checked up to its last boot"
        with concurrent.futures.ThreadPoolExecutor(max_workers=3) as pool:
            results = list(pool.map(verify, self.records.vms()))
        if results:
            print(f"no acknowledged write is lost ({'; '.join(results)})", flush=True)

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

    @property
    def pid(self):
        return self._process.pid

    def found_violation(self):
        """Returns whether the finished witness has seen a VM run twice or, with `data`, a write
        being lost. Without a summary, a violation must be assumed."""
        if not self.events("end") or self.summary["reasons"]:
            return True
        return self._data and any(map(self.records.overwritten, self.records.vms()))

    def require_ok(self):
        """Returns the summary. Raises LabError after a violation, or Inconclusive after a pause."""
        summary = self.summary
        if summary["result"] == "inconclusive":
            raise Inconclusive(f"the witness was paused for {summary['longest_gap']} s, so it could"
                               " have missed a violation; repeat the run with less other load")
        if summary["result"] != "ok":
            raise LabError(f"witness: {'; '.join(summary['reasons'])} (see {self.path})")
        return summary
