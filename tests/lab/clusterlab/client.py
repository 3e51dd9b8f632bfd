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
UNREACHABLE = 30.0  # seconds without a reply after which `health` must not be OK
BOOT = 20.0  # seconds from the start of QEMU in which a guest may not reply yet
RELEARN = 3.0  # seconds in which the client finds a guest again after a repair


class Client:
    """Context manager that pings the guests `vms`, which are vm1, vm2, ... in this order. Entering
    waits until all reply, or raises WaitTimeout. Times are those of time.monotonic()."""

    def __init__(self, cluster, vms):
        self.vms = list(vms)
        self._topology = cluster.topology
        self._replies = {vm: [] for vm in vms}
        self._stack = None

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            for number, vm in enumerate(self.vms):
                address = Guest(vm, number, self._topology.shared_directory).address
                ping = stack.enter_context(subprocess.Popen(
                    [*network.enter(self._topology.switch_namespace), "busybox", "ping", "-i",
                     str(INTERVAL), address], stdout=subprocess.PIPE, text=True))
                reader = threading.Thread(target=self._read, args=(ping.stdout, vm))
                reader.start()
                stack.callback(reader.join)
                stack.callback(ping.kill)
            wait_until(lambda: all(self._replies.values()), 60.0, "the guests reply to pings")
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def last_reply(self, vm):
        return self._replies[vm][-1]

    def silence(self, vm):
        """Returns the seconds since the guest's last reply."""
        return time.monotonic() - self.last_reply(vm)

    def wait_outage(self, vm, since, deadline):
        """Waits until the guest replies after a fault that took effect at `since`. Returns the
        longest time between two replies since then. Raises WaitTimeout after `deadline` seconds."""
        # A reply from before the fault may be read a little later.
        wait_until(lambda: self.last_reply(vm) > since + 2.0, deadline, f"{vm} is reached again")
        return max(later - earlier for earlier, later in itertools.pairwise(self._replies[vm])
                   if later > since)

    def _read(self, lines, vm):
        for line in lines:
            if " bytes from " in line:
                self._replies[vm].append(time.monotonic())


class HealthCheck:
    """Context manager that queries `health` on every node while a guest of the Client has been
    unreachable for UNREACHABLE seconds. It ignores the VMs in `stopped`."""

    def __init__(self, cluster, client):
        self.client = client
        self.stopped = set()
        self.queries = 0
        self.while_booting = 0
        self._cluster = cluster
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
        if self._violations or not self._thread.is_alive():
            raise LabError("; ".join(self._violations) or "the check of `health` has ended")

    def _watch(self):
        while not self._end.wait(0.5):
            for vm, name in itertools.product(self.client.vms, self._cluster.nodes):
                if self.client.silence(vm) >= UNREACHABLE and vm not in self.stopped:
                    self._check(vm, name)

    def _check(self, vm, name):
        last = self.client.last_reply(vm)
        try:
            result = self._cluster.ctl_result(name, "health", timeout=2.0)
        except LabError:  # the node is off or frozen, so it reports nothing
            return
        self.queries += 1
        if result.returncode != 0:
            return
        silence, now = self.client.silence(vm), time.clock_gettime(time.CLOCK_BOOTTIME)
        if any(process.name == vm and now - process.started < BOOT
               for process in self._cluster.qemu_processes()):
            self.while_booting += 1
        elif not self._end.wait(RELEARN) and self.client.last_reply(vm) == last:
            self._violations.append(
                f"`health` was OK on {name} when {vm} had been unreachable for {silence:.0f} s")
