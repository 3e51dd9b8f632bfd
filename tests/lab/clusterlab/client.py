"""A client on the switch that pings the guests. It measures outages without clusterd's help."""

import contextlib
import itertools
import subprocess
import threading
import time

from . import network
from .guests import Guest
from .system import LabError
from .wait import wait_until

INTERVAL = 0.2
PING_GAP = 1.0  # seconds without a reply that count as an outage
WRITE_GAP = 3.0  # the same for a completed write, which a guest attempts once a second
UNREACHABLE = 30.0  # seconds without a reply after which `health` must not be OK
BOOT = 20.0  # seconds from the start of QEMU in which a guest may not reply yet
RELEARN = 3.0  # seconds in which the client finds a guest again after a repair


class Client:
    """Context manager that pings the guests `vms`, which have the lab's first addresses in this
    order. With their Records in `records`, a guest must also complete its writes, because it still
    replies while its disk hangs. Without `pings`, only the writes count.

    Entering waits until all reply, or raises WaitTimeout. Times are those of time.monotonic()."""

    def __init__(self, cluster, vms, records=None, pings=True):
        self.vms = list(vms)
        self._topology = cluster.topology
        self._records = records
        self._replies = {vm: [] for vm in vms if pings}
        self._stack = None

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            for number, vm in enumerate(self._replies):
                address = Guest(vm, number, self._topology.shared_directory).address
                ping = stack.enter_context(subprocess.Popen(
                    [*network.enter(self._topology.switch_namespace), "busybox", "ping", "-i",
                     str(INTERVAL), address], stdout=subprocess.PIPE, text=True))
                reader = threading.Thread(target=self._read, args=(ping.stdout, vm))
                reader.start()
                stack.callback(reader.join)
                stack.callback(ping.kill)
            wait_until(lambda: all(times for vm in self.vms for times, _ in self._signs(vm)), 60.0,
                       "the guests reply")
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def last_reply(self, vm):
        return min(times[-1] for times, _ in self._signs(vm))

    def silence(self, vm):
        """Returns the seconds since the guest's last reply."""
        return time.monotonic() - self.last_reply(vm)

    def wait_outage(self, vm, since, deadline):
        """Waits until the guest replies after a fault that took effect at `since`. Returns the
        longest time between two replies since then. Raises WaitTimeout after `deadline` seconds."""
        # A reply from before the fault may be read a little later.
        wait_until(lambda: self.last_reply(vm) > since + 2.0, deadline, f"{vm} is reached again")
        return max(later - earlier for times, _ in self._signs(vm)
                   for earlier, later in itertools.pairwise(times) if later > since)

    def outages(self, vm, since):
        """Returns the (begin, end) of each outage after `since`, in order and without overlaps.
        One that still lasts ends now."""
        now, merged = time.monotonic(), []
        gaps = sorted((max(earlier, since), later) for times, limit in self._signs(vm)
                      for earlier, later in itertools.pairwise([*times, now])
                      if later > since and later - earlier > limit)
        for begin, end in gaps:
            if merged and begin <= merged[-1][1]:
                merged[-1] = merged[-1][0], max(end, merged[-1][1])
            else:
                merged.append((begin, end))
        return merged

    def _signs(self, vm):
        """Yields the times of each kind of reply, with the longest gap that is no outage."""
        if vm in self._replies:
            yield self._replies[vm], PING_GAP
        if self._records:
            yield [ack.time for ack in self._records.acks(vm)], WRITE_GAP

    def _read(self, lines, vm):
        for line in lines:
            if " bytes from " in line:
                self._replies[vm].append(time.monotonic())


class HealthCheck:
    """Context manager that queries `health` on every node, every `interval` seconds, while a guest
    of the Client has been unreachable for `after` seconds. It ignores the VMs in `stopped`."""

    def __init__(self, cluster, client, after=UNREACHABLE, interval=0.5):
        self.client = client
        self.stopped = set()
        self.queries = 0
        self.while_booting = 0
        self._cluster = cluster
        self._after = after
        self._interval = interval
        self._rounds = []  # (time, whether any node has reported OK)
        self._violations = []
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._end.set()
        self._thread.join()

    def require_truthful(self):
        """Raises LabError if `health` has been OK during an outage, or if the check has ended."""
        self._require_running()
        if self._violations:
            raise LabError("; ".join(self._violations))

    def seconds_ok(self, outages):
        """Returns for how long any node has reported OK during these Client.outages. The time
        before the first query counts as OK. Raises LabError if the check has ended."""
        self._require_running()
        total = 0.0
        for begin, end in outages:
            rounds = [(begin, True), *(one for one in self._rounds if begin < one[0] < end),
                      (end, False)]
            total += sum(until - since for (since, ok), (until, _) in itertools.pairwise(rounds)
                         if ok)
        return total

    def _require_running(self):
        if not self._thread.is_alive():
            raise LabError("the check of `health` has ended")

    def _watch(self):
        while not self._end.wait(self._interval):
            silent = {vm: self.client.last_reply(vm) for vm in self.client.vms
                      if self.client.silence(vm) >= self._after and vm not in self.stopped}
            if not silent:
                continue
            name = next(filter(self._is_ok, self._cluster.nodes), None)
            self._rounds.append((time.monotonic(), name is not None))
            for vm, last in silent.items() if name else ():
                self._evaluate(vm, last, name)

    def _is_ok(self, name):
        if self._cluster.node(name).frozen:
            return False
        try:
            result = self._cluster.ctl_result(name, "health", timeout=2.0)
        except LabError:  # the node is off, so it reports nothing
            return False
        self.queries += 1
        return result.returncode == 0

    def _evaluate(self, vm, last, name):
        silence, now = time.monotonic() - last, time.clock_gettime(time.CLOCK_BOOTTIME)
        if silence < UNREACHABLE:
            return
        if any(process.name == vm and now - process.started < BOOT
               for process in self._cluster.qemu_processes()):
            self.while_booting += 1
        elif not self._end.wait(RELEARN) and self.client.last_reply(vm) == last:
            self._violations.append(
                f"`health` was OK on {name} when {vm} had been unreachable for {silence:.0f} s")
