#!/usr/bin/python3
# ctest: full timeout=1800
"""An isolated host whose iTCO watchdog counts but never fires is reset in software before its VM
starts elsewhere (protocol rule R20).

Only emulated hosts have a kernel of their own, so no other tier may test this reset. The VM has no
disk, whose locks or heartbeats could prevent a second copy in the watchdog's place.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, configs  # noqa: E402
from clusterlab.lean_lab import DEADLINE, PROGRAMS, TIMERS, VM, LeanLab, named  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

LEASE, TIMEOUT = 40, 10
# sysfs describes the two names of the device differently.
DEVICES = {"n1": "/dev/watchdog", "n2": "/dev/watchdog0", "n3": "/dev/watchdog0"}
START = f"""
printf '%s\\n' "watchdog_device: $device" 'web_listen: 0.0.0.0:{configs.WEB_PORT}' \\
  >>/etc/clusterd/clusterd.yaml
printf '%s\\n' lpc_ich iTCO_wdt >/etc/modules-load.d/watchdog.conf
modprobe -a lpc_ich iTCO_wdt
SYSTEMCTL_SKIP_SYSV=1 systemctl enable --no-reload corosync.service clusterd.service
sync
systemctl start clusterd
"""
# The next server finds a lease that has ended, and a root file system that accepts no write.
DISTURB = """
until [ -s /var/lib/clusterd/last-reset ]; do sleep 1; done
first=$(pidof clusterd-watchdog)
kill -KILL $first
until next=$(pidof clusterd-watchdog) && [ "$next" != $first ]; do sleep 1; done
fsfreeze --freeze /
"""


def body(scenario):
    lab = LeanLab(scenario, None)
    start(lab)
    first = lab.home
    isolate(lab, first)

    scenario.step(f"{first.name} returns, and its watchdog is no longer trusted")
    first.power_cut()
    scenario.cluster.heal()
    first.boot()
    first.wait_booted()
    lab.wait_alarm("alarm_watchdog_did_not_fire", node=first.name)
    lab.wait(lambda: watchdog_of(lab, first.name).get("armed"), f"{first.name} is armed")
    expect(not watchdog_of(lab, first.name)["trusted"], "the watchdog is not trusted")

    scenario.step(f"the counter of {first.name} stops, and its server reports that")
    expect(not any(map(reports_stuck_counter, scenario.cluster.nodes.values())),
           "no counter that runs was reported")
    first.halt_watchdog()
    lab.wait(lambda: reports_stuck_counter(first), "the server has found the counter")

    isolate(lab, lab.home, DISTURB)


def start(lab):
    cluster = lab.cluster
    if not lab.status()["nodes"]:
        lab.scenario.step("the cluster starts")
        cluster.each_node(lambda name: cluster.node(name).shell(
            f"device={DEVICES[name]}{START}"))
        lab.wait(lambda: cluster.ctl_result("n1", "init", "itco").returncode == 0,
                 "`clusterctl init` succeeds")
    lab.apply(
        cluster={"name": "itco", "timers": TIMERS, "on_quorum_loss": "self_fence", "fencing": {
            "allow_unsafe_watchdog": True,
            "watchdog": {"lease": f"{LEASE}s", "timeout": f"{TIMEOUT}s"}}},
        nodes={name: {"host_reserved": {"memory": "512MiB", "vcpus": 0}} for name in cluster.nodes},
        vms={VM: {"domain": lab.share("vm1.xml", bare_guest.domain_xml("")),
                  "placement": {"prefer": ["n1", "n2"]}}})
    lab.wait(lambda: all(watchdog_of(lab, name).get("trusted") for name in cluster.nodes),
             "all watchdogs are trusted")


def isolate(lab, node, disturbance=None):
    """Isolates the node of the VM, runs a script on it, and waits for the failover."""
    lab.scenario.step(f"{node.name} is isolated" + ", and its server dies" * bool(disturbance))
    others = [name for name in lab.cluster.nodes if name != node.name]
    isolated = time.monotonic()
    lab.cluster.partition([node.name], others)
    if disturbance:
        node.shell(disturbance)

    def is_dead():
        return named(lab.status()["nodes"], node.name).get("state") == "dead"
    # A query of the host that is being reset would hang beyond the confirmation.
    wait_until(lambda: not node.powered, DEADLINE, f"{node.name} is reset", 0.5)
    reset = time.monotonic() - isolated
    expect(not is_dead(), "the host is reset before it is confirmed dead")
    lab.scenario.measured(f"{node.name} was reset after", reset)
    with open(node.init_log, encoding="utf-8", errors="replace") as console:
        expect("sysrq: Resetting" in console.read(), "the reset was in software")
    lab.wait(is_dead, f"{node.name} is confirmed dead")
    lab.scenario.measured("its death was confirmed after", time.monotonic() - isolated)
    expect(lab.home.name in others, "the VM runs on another host")


def watchdog_of(lab, name):
    return named(lab.status()["nodes"], name).get("watchdog") or {}


def reports_stuck_counter(node):
    with open(node.init_log, encoding="utf-8", errors="replace") as console:
        return "the counter of iTCO_wdt is stuck" in console.read()


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, tier="itco", programs=PROGRAMS)
