#!/usr/bin/python3
# ctest: full timeout=1500
"""A host loses power, and its guests do not come up on another one.

Three guests have the `health` section of docs/guide/health.md. One has lost its boot
sector, the application of one does not start, and one repairs its data for three times boot_grace.
A fourth has only the default check, and has lost its boot sector too. Each gets an alarm with the
cause and a screenshot, which lasts during restarts. Only the slow one ever counts as recovered,
and it is not restarted.

BOOT_GRACE=30 shortens the test to a few minutes. CLUSTERD_PICTURES names a folder for screenshots.
"""

import base64
import os
import pathlib
import re
import sys
import textwrap
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, generated_vms, network, view  # noqa: E402
from clusterlab.configs import WEB_PORT  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guest_faults import qemu_of  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from web_page import browser  # noqa: E402

SHORT_GRACE = os.environ.get("BOOT_GRACE")
GRACE = int(SHORT_GRACE or 120)
ALARM_DEADLINE = GRACE + 30.0
# Guests that fail together on one node wait for five minutes, and are then restarted in turn.
RESTART_DEADLINE = 2 * GRACE + 420.0
DEADLINE = 120.0
VIA = "n2"
# The checks that the alarm of each VM must name.
MISSING = {"sector": {"guest_agent", "site"}, "app": {"site"}, "slow": {"guest_agent", "site"},
           "plain": {"guest_agent"}}
BROKEN = ("sector", "app", "plain")
RESTARTED = ("sector", "app")
BLANK_SCREEN_BYTES = 1500  # a black screen of 720 x 400 takes less than 1000
DESTROY_SECTOR = "dd if=/dev/zero of=/dev/vda count=1 conv=fsync"
VM = """  {name}:
    memory: {memory}
    vcpus: 1
    placement: {{ prefer: [{nodes}] }}
    disks:
      vda: {{ image: {image} }}
      vdb: {{ size: 4MiB }}
    networks:
      eth0: {{ bridge: {bridge}, address: {address}/24 }}
    cloud_init: {{ user_data: "#cloud-config\\n" }}
"""


def guide_health(address):
    """Returns the `health` section of the guide, for a VM with this address."""
    guide = pathlib.Path(REPOSITORY, "docs/guide/health.md").read_text()
    section = textwrap.dedent(re.search(r"^ +health:\n.*?(?=^ *```)", guide, re.M | re.S)[0])
    return re.sub(r"address: \S+", f"address: {address}", section)


def declaration(storage):
    text = f"storage:\n  shared: {{ directory: {storage} }}\nvms:\n"
    image = generated_vms.busybox_disk(with_address=True, recovery=True)
    for number, name in enumerate(MISSING):
        address = Guest(name, number, "").address
        # On different nodes, the two guests that are restarted do not wait for each other.
        nodes = "n1, n2" if SHORT_GRACE and name == "app" else "n1, n3"
        text += VM.format(name=name, memory=generated_vms.MEMORY, nodes=nodes, image=image,
                          bridge=network.GUEST_BRIDGE, address=address)
        health = "" if name == "plain" else guide_health(address)
        if SHORT_GRACE:
            health = (health or "health:\n") + f"  boot_grace: {GRACE}s\n"
        text += textwrap.indent(health, "    ")
    return text


def alarm_of(report, vm):
    return find(report["alarms"], "alarm_vm_boot_overdue", vm=vm)


def missing_checks(alarm):
    missing = find(alarm, "check_missing")
    probes = {probe["args"]["name"] for probe in find(missing, "check_probe")}
    return probes | ({"guest_agent"} if has(missing, "check_guest_agent") else set())


def row(report, vm):
    return next(one for one in report["vms"] if one["name"] == vm)


class Samples:
    """A context manager that collects (seconds since its start, status) in `taken`."""

    def __init__(self, cluster):
        self.taken = []
        self._cluster = cluster
        self._begin = time.monotonic()
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._sample)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._end.set()
        self._thread.join()

    def _sample(self):
        while not self._end.wait(0.2):
            report = view.status(self._cluster, VIA)
            self.taken.append((time.monotonic() - self._begin, report))

    def wait(self, condition, deadline, what):
        """Returns the time and the status of the first sample that meets `condition`."""
        def first():
            expect(self._thread.is_alive(), "the status is still sampled")
            return next((one for one in self.taken if condition(one[1])), None)
        wait_until(first, deadline, what, 1.0)
        return first()


class Steps:
    def __init__(self, scenario):
        self.scenario = scenario
        self.cluster = scenario.cluster
        self.since = 0

    def ctl(self, *words):
        return self.cluster.ctl(VIA, *words, timeout=DEADLINE)

    def wait_health(self, names, health, deadline=DEADLINE):
        def reached():
            reported = view.vms(self.cluster, VIA)
            return all(reported[name]["health"] == health for name in names)
        return wait_until(reached, deadline, f"{list(names)} are {health}", 1.0)

    def events(self, vm, *kinds):
        return select(view.events(self.cluster, VIA, self.since), *kinds, vm=vm)

    def set_data(self, vm, state):
        in_guest(self.cluster, vm, f"echo {state} | dd of=/dev/vdb conv=sync,fsync")

    def prepare(self):
        self.scenario.step("four guests are healthy on n1, and their disks are then damaged")
        storage = pathlib.Path(self.cluster.topology.shared_directory, "vms")
        storage.mkdir()
        path = pathlib.Path(self.cluster.topology.directory, "vms.yaml")
        path.write_text(declaration(storage))
        self.ctl("apply", "-f", str(path))
        view.wait_vms(self.cluster, VIA, dict.fromkeys(MISSING, "n1"), DEADLINE)
        self.wait_health(MISSING, "healthy")
        for vm in ("sector", "plain"):
            in_guest(self.cluster, vm, DESTROY_SECTOR)
        self.set_data("app", "corrupt")
        self.set_data("slow", f"dirty {3 * GRACE}")
        self.since = view.last_event(self.cluster, VIA)

    def alarms_name_the_causes(self, samples):
        for vm, checks in MISSING.items():
            at, report = samples.wait(
                lambda one, vm=vm, checks=checks: missing_checks(alarm_of(one, vm)) == checks,
                ALARM_DEADLINE + DEADLINE, f"the alarm of {vm} names {checks}")
            self.scenario.measured(f"{vm} has its alarm after", at)
            self.scenario.step(f"    {alarm_of(report, vm)[0]['message']}")
            expect(at <= ALARM_DEADLINE, f"the alarm came within {ALARM_DEADLINE:g} s")
            expect(row(report, vm)["health"] in ("boot_overdue", "unhealthy"), f"{row(report, vm)}")
            first, _ = samples.wait(lambda one, vm=vm: alarm_of(one, vm), 0.0, "an alarm")
            expect(first >= GRACE, f"{vm} had its boot_grace, and not only {first:.0f} s")
        health = self.cluster.ctl_json(VIA, "health")
        expect(health.returncode in (1, 2), f"`health` reports a problem: {health}")

    def screens_are_saved(self, samples):
        self.scenario.step("each alarm names the node that has the screen of its guest")
        for vm in MISSING:
            _, report = samples.wait(lambda one, vm=vm: has(alarm_of(one, vm), "boot_screenshot"),
                                     DEADLINE, f"the screen of {vm} is saved")
            node = find(alarm_of(report, vm), "boot_screenshot")[0]["args"]["node"]
            reply = self.cluster.ctl(node, "vm", "diagnostics", vm, "--to", f"/run/{vm}", "--json")
            files = find(reply, "ctl_diagnostics_saved")[0]["args"]["files"]
            path, = (name for name in files if name.endswith("screen.png"))
            screen = base64.b64decode(self.cluster.node(node).run(["base64", path]).stdout)
            if folder := os.environ.get("CLUSTERD_PICTURES"):
                pathlib.Path(folder, f"screen-{vm}.png").write_bytes(screen)
            expect(screen.startswith(b"\x89PNG\r\n\x1a\n") and len(screen) > BLANK_SCREEN_BYTES,
                   f"the screen of {vm} is a PNG with text: {len(screen)} bytes")

    def console_shows_them(self):
        self.scenario.step("the overview and the pages of the VMs show the alarms")
        origin = f"http://{self.cluster.topology.plan(VIA).address('c')}:{WEB_PORT}"
        with browser(self.cluster, "overdue.mjs", origin, *RESTARTED) as next_report:
            self.scenario.step(f"    {next_report()['failover']}")

    def slow_guest_counts_late(self):
        self.scenario.step("slow is left alone while it writes, and then counts as recovered")
        self.wait_health(["slow"], "healthy", 3 * GRACE + DEADLINE)
        recoveries = {one["vm"]: one for one in self.failover()["vms"]}
        slow = recoveries["slow"]
        expect(slow["state"] == "healthy" and slow["healthy_ms"] >= 3000 * GRACE, f"{slow}")
        self.scenario.measured("it was healthy after", slow["healthy_ms"] / 1000)
        expect(not alarm_of(view.status(self.cluster, VIA), "slow"), "its alarm has ended")

    def failover(self):
        failover, = self.ctl("failover", "list", "--json")["failovers"]
        return failover

    def idle_guests_are_restarted(self):
        self.scenario.step("the guests with declared checks and idle disks are restarted")
        wait_until(lambda: all(len(self.events(vm, "vm_running")) >= 2 for vm in RESTARTED),
                   RESTART_DEADLINE, f"{RESTARTED} run again", 2.0)
        view.wait_agents(self.cluster, {"app": qemu_of(self.cluster, "app").node}, interval=1.0)
        for vm in ("slow", "plain"):
            events = self.events(vm, "vm_starting", "vm_stopping", "vm_unhealthy")
            expect(len(events) == 1, f"{vm} was only started by the failover: {events}")

    def broken_guests_never_counted(self, samples):
        self.scenario.step("the others had their alarm throughout, and never counted as recovered")
        for vm in BROKEN:
            reports = [report for _, report in samples.taken]
            alarmed = reports[next(i for i, one in enumerate(reports) if alarm_of(one, vm)):]
            lapses = [row(one, vm) for one in alarmed if not alarm_of(one, vm)]
            expect(not lapses, f"the alarm of {vm} lapsed {len(lapses)} times: {lapses[:1]}")
            states = {row(one, vm)["state"] for one in alarmed}
            self.scenario.step(f"    {vm}: {len(alarmed)} samples, in the states {sorted(states)}")
            expect(("stopping" in states) == (vm in RESTARTED), "each restart was sampled")
            rows = [row(one, vm) for one in reports if row(one, vm)["recovery"]]
            counted = [one for one in rows
                       if one["health"] == "healthy" and one["node"] != "n1"
                       or one["recovery"]["state"] in ("healthy", "unchecked")]
            expect(rows and not counted, f"{vm} never counted: {counted[:1]}")
        failover = self.failover()
        print(self.ctl("failover", "show", str(failover["id"])), flush=True)
        found = {one["vm"]: (one["state"], one["healthy_ms"]) for one in failover["vms"]}
        expect(all(found[vm] == ("not_healthy", None) for vm in BROKEN)
               and failover["phases_ms"]["healthy"] is None, f"it is incomplete: {failover}")
        history = view.events(self.cluster, VIA, self.since)
        expect(has(history, "failover_incomplete") and not has(history, "failover_complete"),
               f"the history records that: {select(history, 'failover_done')}")

    def reset_health(self):
        self.scenario.step("`vm reset-health` ends the alarm, but makes no guest healthy")
        for vm in ("plain", "app"):
            print(self.ctl("vm", "reset-health", vm), end="", flush=True)
            expect(not alarm_of(view.status(self.cluster, VIA), vm), f"{vm} has no alarm")
        self.wait_health(["plain"], "unchecked")
        process = qemu_of(self.cluster, "app")
        self.wait_health(["app"], "unproven", GRACE + DEADLINE)
        report = view.status(self.cluster, VIA)
        expect(has(report["alarms"], "alarm_vm_check_never_passed", vm="app")
               and not alarm_of(report, "app") and not alarm_of(report, "plain"),
               f"only the probe of app is reported: {report['alarms']}")
        expect(all(row(report, vm)["recovery"]["state"] != "healthy" for vm in BROKEN),
               f"none counts as recovered: {self.failover()}")
        expect(qemu_of(self.cluster, "app") == process, "app was not restarted again")

        self.scenario.step("app is healthy as soon as an administrator has repaired it")
        in_guest(self.cluster, "app", "mkdir /www; echo ok > /www/healthz; httpd -p 80 -h /www")
        self.wait_health(["app"], "healthy")


def body(scenario):
    cluster = scenario.cluster
    generated_vms.busybox_disk(with_address=True, recovery=True)  # a build would disturb the nodes
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 16))
    view.wait_online(cluster)
    steps = Steps(scenario)
    with scenario.witness(data=False) as witness:
        steps.prepare()
        scenario.step(f"n1 loses power, and boot_grace is {GRACE} s")
        with Samples(cluster) as samples:
            cluster.node("n1").power_cut()
            steps.alarms_name_the_causes(samples)
            steps.screens_are_saved(samples)
            steps.console_shows_them()
            steps.slow_guest_counts_late()
            steps.idle_guests_are_restarted()
        steps.broken_guests_never_counted(samples)
        steps.reset_health()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, programs={**generated_vms.PROGRAMS, **capabilities.WEB_PROGRAMS})
