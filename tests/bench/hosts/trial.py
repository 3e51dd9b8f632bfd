"""Observes a guest from outside the cluster while a row of host_failures.py injects its fault."""

import contextlib
import time

from clusterlab.client import WRITE_GAP, Client, HealthCheck
from clusterlab.notices import select
from clusterlab.view import events, last_event, status
from clusterlab.wait import WaitTimeout, wait_until

from .alarms import AlarmSamples, assess

STEADY = 5.0  # seconds for which a guest must serve before its outage has ended
HEALTH_INTERVAL = 2.0  # more frequent queries would slow the recovery down
ALARM_INTERVAL, EMULATED_ALARM_INTERVAL = 2.0, 5.0  # likewise


class Trial:
    """One fault in the lab of a Scenario. The guest `vm` needs an operator if it is not back after
    `deadline` seconds. The Trial raises LabError if a VM runs twice or loses a write. For a guest
    on emulated hosts, which has no network, the caller checks that with its SectorRecords `sector`.

    `result` has the fields of results.py after `observed` and `assess_alarms`. `faulty` has the
    names of the hosts that may be fenced or reset."""

    def __init__(self, scenario, vm, sector=None, deadline=240.0):
        self.scenario = scenario
        self.cluster = scenario.cluster
        self.result = {"unmet": []}
        self.faulty = set()
        self._vm = vm
        self._sector = sector
        self._deadline = deadline
        self._since = None
        self._boots = {}  # host -> the process of the boot that must survive
        self._alarms = AlarmSamples(scenario, self.faulty,
                                    EMULATED_ALARM_INTERVAL if sector else ALARM_INTERVAL)

    def time(self, inject):
        """Calls `inject()`, and measures only the outage, as for another cluster manager."""
        with self._client() as client:
            self._since = time.monotonic()
            inject()
            self._wait_recovery(client)

    @contextlib.contextmanager
    def observed(self):
        """Observes the cluster from the beginning of the block, which must end when its fault has
        taken effect, until the guest serves again. Yields an ExitStack that lasts until then.

        Raises WaitTimeout unless `health` is OK before the fault, because its state during the
        outage would otherwise prove nothing."""
        cluster = self.cluster
        self._wait_healthy()
        self._boots = {name: node.init for name, node in cluster.nodes.items()}
        event = last_event(cluster, "n1")
        with (self._client() as client,
              HealthCheck(cluster, client, WRITE_GAP, HEALTH_INTERVAL) as health,
              self._alarms, contextlib.ExitStack() as stack):
            self.scenario.step("the fault begins")
            began = self._since = time.monotonic()
            yield stack
            self._wait_recovery(client)
            self.result["health_ok"] = round(health.seconds_ok(client.outages(self._vm, began)), 1)
            self.result["lost"] = sorted(self._lost_hosts(event) - self.faulty)

    def assess_alarms(self, name):
        """Compares the alarms that were observed with those that the row `name` must have."""
        self.result["alarms"] = assess(name, self._alarms.samples)

    def repaired(self):
        """Counts the outage only from now on, as for a fault of all hosts."""
        self.scenario.step("the fault is repaired")
        self._since = time.monotonic()

    def require(self, condition, seconds, otherwise):
        """Records the phrase `otherwise` as a miss, unless `condition()` holds within `seconds`."""
        try:
            wait_until(condition, seconds, interval=1.0)
        except WaitTimeout:
            self.scenario.step(f"    missed: {otherwise}")
            self.result["unmet"].append(otherwise)

    def is_healthy(self, name):
        return self.cluster.ctl_result(name, "health").returncode == 0

    def watchdog_wait(self):
        """Returns the seconds after which a silent host has certainly been reset."""
        return status(self.cluster, "n1")["nodes"][0]["watchdog"]["wait_ms"] / 1000

    def crash(self, name):
        """Stops a host as a kernel panic does, so that its BMC still reports "on"."""
        self.scenario.step(f"{name} crashes")
        self.faulty.add(name)
        # A process that waits for the host's own storage server never counts as frozen.
        with contextlib.suppress(WaitTimeout):
            self.cluster.node(name).freeze()

    def boot(self, name):
        """Powers a host on. It counts as sound from now on."""
        self.cluster.node(name).boot()
        self._boots[name] = self.cluster.node(name).init

    @contextlib.contextmanager
    def _client(self):
        if self._sector:
            with Client(self.cluster, [self._vm], self._sector, pings=False) as client:
                yield client
            return
        with (self.scenario.witness() as witness,
              Client(self.cluster, [self._vm], witness.records) as client):
            yield client
        witness.require_ok()

    def _wait_healthy(self):
        try:
            wait_until(lambda: all(map(self.is_healthy, self.cluster.nodes)), self._deadline,
                       "`health` is OK before the fault", 2.0)
        except WaitTimeout:
            print(self.cluster.ctl_result("n1", "health").stdout, flush=True)
            raise

    def _wait_recovery(self, client):
        vm, injected = self._vm, time.monotonic()
        try:
            wait_until(lambda: client.last_reply(vm) > injected + STEADY
                       and not client.outages(vm, time.monotonic() - STEADY),
                       self._deadline, interval=0.5)
        except WaitTimeout:
            self.scenario.step(f"    the guest is not back after {self._deadline:g} s")
            self.result["outage"] = None
            return
        outage = sum(end - begin for begin, end in client.outages(vm, self._since))
        self.scenario.measured("the guest did not serve for", outage)
        self.result["outage"] = round(outage, 1)

    def _lost_hosts(self, event):
        """Returns the hosts that have lost power, or whose fence has begun after the history's
        sequence number `event`. Prints that part of the history."""
        cluster = self.cluster
        lost = {name for name, node in cluster.nodes.items() if node.init != self._boots[name]}
        for name in sorted(set(cluster.nodes) - lost - self.faulty):
            if status(cluster, name)["cluster"]["synced"]:
                print(cluster.ctl(name, "history", "--after", str(event)), end="", flush=True)
                fences = select(events(cluster, name, event), "fence_started")
                return lost | {fence["node"] for fence in fences}
        return lost
