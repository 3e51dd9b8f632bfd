"""Runs Prometheus and Alertmanager with the rules in etc/prometheus.

Both run in the switch's namespace, so they reach every node and survive node failures.
"""

import contextlib
import json
import os
import shutil
import subprocess
import time
import urllib.parse

from . import network
from .system import LabError, run, write_file
from .topology import REPOSITORY
from .wait import wait_until

RULES = os.path.join(REPOSITORY, "etc/prometheus/clusterd.rules.yml")
PROMETHEUS, ALERTMANAGER = "127.0.0.1:9090", "127.0.0.1:9093"
START_TIMEOUT = 30.0
ALERTMANAGER_CONFIGURATION = """route: { receiver: lab, group_wait: 1s, group_interval: 1s }
receivers: [ { name: lab } ]
"""


class Alertmanager:
    """A context manager that starts and stops Alertmanager. `files` maps the names of further
    files, to which the configuration may refer, to their content."""

    def __init__(self, cluster, configuration=ALERTMANAGER_CONFIGURATION, files=None):
        self._topology = cluster.topology
        self._folder = os.path.join(self._topology.directory, "monitoring")
        self._files = {"alertmanager.yml": configuration, **(files or {})}
        self._programs = []

    def __enter__(self):
        for name, text in self._files.items():
            write_file(f"{self._folder}/{name}", text)
        try:
            self._start_all()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for program in self._programs:
            program.kill()
            program.wait()

    def send(self, labels, resolved=False):
        """Adds an alert, as Prometheus would. It fires for an hour unless it is resolved."""
        end = time.gmtime(time.time() + (0 if resolved else 3600))
        run([*network.enter(self._topology.switch_namespace), "amtool", "alert", "add",
             f"--alertmanager.url=http://{ALERTMANAGER}", time.strftime("--end=%FT%TZ", end),
             "--start=2020-01-01T00:00:00Z",
             *(f"{name}={value}" for name, value in labels.items())])

    def alerts(self, state="active"):
        """Returns the alerts that are active, or else "suppressed", as {(alert name, VM or node or
        "")}. Returns None if Alertmanager does not respond."""
        reply = self._get(f"http://{ALERTMANAGER}/api/v2/alerts")
        if reply is None:
            return None
        return {(alert["labels"]["alertname"],
                 alert["labels"].get("vm") or alert["labels"].get("node") or "")
                for alert in reply if alert["status"]["state"] == state}

    def _start_all(self):
        self._start("prometheus-alertmanager", "--config.file", "--storage.path",
                    f"--web.listen-address={ALERTMANAGER}", "--cluster.listen-address=")
        wait_until(lambda: self.alerts() is not None, START_TIMEOUT, "Alertmanager responds")

    def _start(self, program, configuration, storage, *options):
        name = program.rpartition("-")[2]
        with open(f"{self._folder}/{name}.log", "wb") as log:
            self._programs.append(subprocess.Popen(
                [*network.enter(self._topology.switch_namespace), program,
                 f"{configuration}={self._folder}/{name}.yml", f"{storage}={self._folder}/{name}",
                 *options], stdout=log, stderr=log, cwd=self._folder))

    def _get(self, url):
        with contextlib.suppress(LabError, ValueError):
            return json.loads(run([*network.enter(self._topology.switch_namespace), "busybox",
                                   "wget", "-q", "-O", "-", url], timeout=5).stdout)
        return None


class Monitoring(Alertmanager):
    """A context manager that starts and stops both programs."""

    def _start_all(self):
        super()._start_all()
        write_file(f"{self._folder}/prometheus.yml", self._configuration())
        shutil.copyfile(RULES, f"{self._folder}/clusterd.rules.yml")
        self._start("prometheus", "--config.file", "--storage.tsdb.path",
                    f"--web.listen-address={PROMETHEUS}")
        wait_until(lambda: self.query("sum(up{job='clusterd'})") == len(self._topology.nodes),
                   START_TIMEOUT, "Prometheus scrapes every node")

    def query(self, expression):
        """Returns the value of an expression, or None unless it yields exactly one series."""
        reply = self._get(f"http://{PROMETHEUS}/api/v1/query?query="
                          + urllib.parse.quote(expression))
        found = reply["data"]["result"] if reply else []
        return float(found[0]["value"][1]) if len(found) == 1 else None

    def points(self, expression, begin, end, step=None):
        """Returns (labels, [[time, value]]) for each series between two Unix times. Without `step`,
        runs an instant query at `end`, which preserves the sort order of the expression."""
        if step:
            query, when = "query_range", {"start": begin, "end": end, "step": step}
        else:
            query, when = "query", {"time": end}
        reply = self._get(f"http://{PROMETHEUS}/api/v1/{query}?"
                          + urllib.parse.urlencode({"query": expression, **when}))
        if reply is None:
            raise LabError(f"the Prometheus query failed: {expression}")
        return [(series["metric"], series["values"] if step else [series["value"]])
                for series in reply["data"]["result"]]

    def fired(self):
        """Returns the names of all alerts that have fired in the last hour."""
        reply = self._get(f"http://{PROMETHEUS}/api/v1/query?query=" + urllib.parse.quote(
            'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))'))
        return {series["metric"]["alertname"] for series in reply["data"]["result"]}

    def _configuration(self):
        # The instance labels have the same form as in etc/prometheus/prometheus.yml.
        targets = json.dumps([{"targets": [f"{node.address('c')}:9465"],
                               "labels": {"cluster": "lab", "instance": f"{node.name}:9465"}}
                              for node in self._topology.nodes])
        return f"""global: {{ scrape_interval: 1s, evaluation_interval: 1s }}
rule_files: [ clusterd.rules.yml ]
alerting: {{ alertmanagers: [ {{ static_configs: [ {{ targets: ["{ALERTMANAGER}"] }} ] }} ] }}
scrape_configs: [ {{ job_name: clusterd, static_configs: {targets} }} ]
"""
