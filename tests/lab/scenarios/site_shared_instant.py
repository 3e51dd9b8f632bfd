#!/usr/bin/python3
# ctest: full
"""An application and its database run on two nodes, and count together on their disks. After a
site failover their counts match. The pauses for the shared instants are no events, a killed daemon
leaves no guest paused, and an administrator's pause is left alone."""

import datetime
import os
import signal
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import TIMEOUT  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

APPLICATION, DATABASE = "vm1", "vm2"
BLOCK = 2048  # of 512 bytes, behind the records
COMMIT = f"printf %010d $n | dd of=/dev/vda bs=512 seek={BLOCK} conv=notrunc,fsync 2>/dev/null"


def start_counting(sites):
    """The application commits each number only after the database has confirmed it."""
    address = sites.guests(sites.home)[DATABASE].address
    for vm, script, peer in (
            (DATABASE, f"while read n; do {COMMIT}; echo; done", "-ll -p 7000"),
            (APPLICATION, f"n=1; while echo $n && read; do {COMMIT}; n=$((n + 1)); done",
             f"{address} 7000")):
        in_guest(sites, vm, f"echo '{script}' > /run/count; setsid sh -c 'while :; do"
                 f" nc {peer} -e sh /run/count; sleep 1; done' >/dev/null 2>&1 </dev/null &")
    wait_until(lambda: count(sites, APPLICATION) > 0, TIMEOUT, "the guests count", 0.5)


def count(sites, vm):
    text = in_guest(sites, vm, f"dd if=/dev/vda iflag=direct bs=512 skip={BLOCK} count=1")
    return int(text.strip("\0") or 0)


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp() if text else 0.0


def wait_instant(sites, site):
    """Waits until `site` reports a shared instant that is later than this call."""
    begin = time.time()
    return sites.wait_plan(site, lambda plan: seconds(plan["instant_time"]) > begin,
                           "the VMs share a new instant")


def is_paused(node):
    return node.run(["virsh", "domstate", APPLICATION]).stdout.strip() == "paused"


def stop_daemon_in_pause(node):
    """Stops the daemon when it next pauses the guest. Returns whether that was early enough."""
    daemon = node.service_pid("clusterd")
    with node.popen(["virsh", "event", APPLICATION, "--event", "lifecycle", "--timeout", "30"],
                    stdout=subprocess.PIPE) as events:
        events.stdout.read(1)
        os.kill(daemon, signal.SIGSTOP)
    if is_paused(node):
        return True
    os.kill(daemon, signal.SIGCONT)
    return False


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    sites.protect({APPLICATION: "n1", DATABASE: "n2"}, rpo="6s", instant_every="8s")

    scenario.step("a guest that an administrator has paused stays so, and raises the alarm")
    node = home.node("n1")
    wait_instant(sites, recovery)
    node.run(["virsh", "suspend", APPLICATION])
    plan = sites.wait_plan(recovery, lambda plan: plan["instant_alarm"], "the instants are late")
    expect(not plan["protected"], f"the plan counts as protected: {plan}")
    expect(is_paused(node), "clusterd has resumed the guest")
    node.run(["virsh", "resume", APPLICATION])

    scenario.step("the daemon is killed during a pause, and its successor resumes the guest")
    wait_until(lambda: stop_daemon_in_pause(node), TIMEOUT, "the daemon is stopped in a pause")
    node.kill_service("clusterd")
    wait_until(lambda: not is_paused(node), TIMEOUT, "the guest is resumed", 0.2)
    view.wait_online(home)

    scenario.step("both sites report the instants of busy guests, and no node reports a pause")
    start_counting(sites)
    wait_instant(sites, home)
    last_event = view.last_event(home, "n1")
    for site in (home, recovery):
        plan = wait_instant(sites, site)
    expect(not plan["instant_alarm"], f"the alarm stays: {plan}")
    events = [event for event in view.events(home, "n1", last_event) if event.get("vm")]
    expect(not events, f"the pauses have caused events: {events}")

    scenario.step("a failover uses the shared instant, although both VMs have later points")
    before = count(sites, APPLICATION)
    wait_instant(sites, recovery)
    sites.wait_plan(recovery, lambda plan: all(
        seconds(vm["point_time"]) > seconds(plan["instant_time"]) + 1.5 for vm in plan["vms"]),
        "both VMs have later points")
    sites.power_cut(home)
    sites.fail_over(recovery)
    sites.wait_owner(recovery)
    application, database = count(sites, APPLICATION), count(sites, DATABASE)
    print(f"the application has {application}, and the database {database}")
    expect(application > before, f"the count has fallen from {before} to {application}")
    expect(database - application in (0, 1),
           f"the application has {application}, but the database {database}")


if __name__ == "__main__":
    run(body, node_count=2, recovery_nodes=1)
