"""A cluster of three real daemons with VMs of libvirt's test driver, and the names of its objects.

The VMs run on n1 and n2. n3 is empty, so that draining and fencing it moves no more VMs at
the large size.
"""

import contextlib
import json
import os
import pathlib
import secrets
import shutil
from collections.abc import Callable, Iterator
from typing import Any

from clusterlab import backups, synthetic
from clusterlab.cluster import Cluster, down
from clusterlab.system import LabError, write_file
from clusterlab.view import wait_online
from clusterlab.wait import wait_until

from . import sample_files
from .meter import Meter
from .web_client import WebClient

NAME = "interfaces"
VIA = "n1"
TEAMS = 10
PASSWORD = "only for the benchmark"


def vm_name(number: int) -> str:
    return f"{synthetic.PREFIX}{number:05}"


class Placeholders(dict[str, str]):
    """For str.format_map. Queries a missing value when it is first needed, and raises LabError if
    the cluster has no such object."""

    def __init__(self, known: dict[str, str], lookups: dict[str, Callable[[], object]]) -> None:
        super().__init__(known)
        self._lookups = lookups

    def __missing__(self, key: str) -> str:
        lookup = self._lookups[key]
        try:
            self[key] = str(lookup())
        except (LookupError, StopIteration) as error:
            raise LabError(f"the cluster has no {key}") from error
        return self[key]


class Lab:
    """Use running() to get one."""

    def __init__(self, cluster: Any, size: int) -> None:
        self.cluster, self.size = cluster, size
        self.node = cluster.node(VIA)
        self.deadline = 120 + size / 10
        self.web = WebClient(cluster.topology.namespace(VIA), self.deadline)
        self.directory = pathlib.Path(cluster.topology.directory)
        self.work = self.directory / "work"  # the working directory of the commands
        self._vault = backups.Repository(cluster)
        self._alert_token = secrets.token_hex(16)
        self._initialize()
        self._declare()
        self.token: str = self.ctl("token", "create", "benchmark", "--role=administrator").strip()
        self.meter = Meter(node.service_pid("clusterd") for node in cluster.nodes.values())
        self.meter.settle(1.0)
        self.meter.measure_idle()
        self._require_changes_logged()

    def ctl(self, *words: str) -> Any:
        return self.cluster.ctl(VIA, *words, timeout=self.deadline)

    def change(self) -> None:
        """Adds a log entry, which ends every cache of the daemons, and waits for its aftermath."""
        self.ctl("vm", "reset-health", vm_name(self.size - 1))
        self.meter.settle(0.02)

    def placeholders(self) -> Placeholders:
        """Returns the values for one recipe."""
        def alarm() -> Any:
            alarms = self.ctl("alarm", "list", "--json")["alarms"]
            return next(one for one in alarms if one["fingerprint"])

        def log_in(password: str) -> Any:
            body = json.dumps({"user": "bench", "password": password})
            return self.web.post("/api/v1/login", body, {}).json()["session"]

        def failover() -> Any:
            def ended() -> list[Any]:
                return [one["id"] for one in self.ctl("failover", "list", "--json")["failovers"]
                        if one["phases_ms"]["last_active"] is not None]
            wait_until(ended, self.deadline, "a failover ends", 0.5)
            return ended()[0]

        known = {"vm": vm_name(0), "other_vm": vm_name(2), "new_vm": vm_name(self.size),
                 "token": self.token, "alert_token": self._alert_token, "password": PASSWORD,
                 "password_file": self._vault.password_file, "location": self._vault.location,
                 "work": str(self.work)}
        return Placeholders(known, {
            "alarm": lambda: alarm()["problem"],
            "fingerprint": lambda: alarm()["fingerprint"],
            "failover": failover,
            "point": lambda: self.ctl("backup", "list", "--json")["points"][-1]["id"],
            "previous_version": lambda: self._config_version() - 1,
            "session": lambda: log_in(PASSWORD),
            "new_session": lambda: log_in(f"{PASSWORD} too"),
            "task": lambda: self.ctl("task", "list", "--all", "--json")["tasks"][0]["id"],
            "unused_volume": lambda: "{storage}/{name}".format_map(
                self.ctl("storage", "volumes", "--unused", "--json")["volumes"][0]),
        })

    def _config_version(self) -> int:
        return int(self.ctl("status", "--json")["cluster"]["config_version"])

    def _initialize(self) -> None:
        token_file = str(self.directory / "alert-token")
        write_file(token_file, self._alert_token, mode=0o600)
        self.cluster.wait_formed(deadline=self.deadline)
        for name in ("n2", "n3"):  # the test driver's own domain would prevent a drain
            self.cluster.node(name).run(["virsh", "-c", synthetic.URI, "destroy", "test"])
        synthetic.initialize(self.cluster, self.deadline,
                             f"web_actions: true\nalert_token_file: {token_file}\n")
        wait_online(self.cluster, deadline=self.deadline)
        self._vault.create(VIA)

    def _declare(self) -> None:
        """Applies work/config. work/changed differs from it in every VM, and
        declarations/new.yaml has one more VM, for n3."""
        source, pool = self.directory / "declarations", self.directory / "shared/pool"
        pool.mkdir()
        write_file(str(source / "shared.yaml"), json.dumps({
            "storage": {"pool": {"directory": str(pool)}},
            "repositories": {"vault": self._vault.declaration()},
            # The test driver does not take the daemon's request for a shutdown.
            "profiles": {"saved": {"backup": {"repository": "vault", "every": "0s"},
                                   "shutdown_timeout": "100ms"}}}))
        for team in range(TEAMS):
            homes = {number: f"n{1 + number % 2}" for number in range(team, self.size, TEAMS)}
            keys = ("profile: saved", "priority: 400", f"labels: {{ team: t{team} }}")
            synthetic.write_vms(self.cluster.topology, f"team{team}", homes, "\n    ".join(keys),
                                reserved=("n3",))
        first = source / "team0.yaml"
        first.write_text(first.read_text().replace("priority", "group: few\n    priority", 1))
        shutil.copytree(source, self.work / "config", copy_function=os.link)
        shutil.copytree(source / "domains", self.work / "changed/domains", copy_function=os.link)
        for path in source.glob("*.yaml"):
            (self.work / "changed" / path.name).write_text(
                path.read_text().replace("priority: 400", "priority: 600"))
        sample_files.write(self.work, sorted(source.glob("domains/*.xml")))
        synthetic.write_vms(self.cluster.topology, "new", {self.size: "n3"}, reserved=("n3",))
        self.ctl("apply", "-f", str(self.work / "config"))
        self.ctl("vm", "create", "generated", "--disk", "4MiB", "--memory", "64MiB", "--network",
                 "none", "--stopped", "--to", str(self.work))
        # libvirt counts, so that waiting costs the daemons nothing.
        wait_until(lambda: sum(map(synthetic.count_running, self.cluster.nodes.values()))
                   >= self.size, self.deadline, f"{self.size} VMs run", max(0.2, self.size / 5000))

    def _require_changes_logged(self) -> None:
        def log_index() -> float:
            return float(self.cluster.metrics(VIA).value("clusterd_log_index"))
        self.change()
        before = log_index()
        self.change()
        wait_until(lambda: log_index() > before, 5.0, "a repeated change adds a log entry")


@contextlib.contextmanager
def running(size: int, bin_directory: str, keep: bool) -> Iterator[Lab]:
    """Replaces any earlier lab of this benchmark with one in which `size` VMs run."""
    try:
        yield Lab(Cluster.up(NAME, 3, guests=False, hold_clusterd=True, token_ms=3650,
                             bin_directory=bin_directory, services=[synthetic.CONNECTION]), size)
    finally:
        if not keep:
            down(NAME)
