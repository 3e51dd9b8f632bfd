#!/usr/bin/python3
# ctest: full
"""Failures that do not take a node down: a daemon, a QEMU process, a guest shutdown, a crash loop.

None of them may affect another VM or cause a fence.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import event_kinds, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import ProcessId  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, node_state, status, vms, wait_agents, wait_online,
    wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DEADLINE = 30.0
START_TIMEOUT = 60.0  # the default
STALL_HOOK = """#!/bin/sh
cat >/dev/null
while [ "$2" = start ] && [ -e "$0" ]; do sleep 0.1; done
"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1)
        daemon_is_killed(scenario, cluster)
        daemon_hangs(scenario, cluster)
        qemu_is_killed(scenario, cluster)
        guest_shuts_itself_down(scenario, cluster)
        start_hangs_in_libvirt(scenario, cluster)
        daemons_crash_in_a_loop(scenario, cluster)
    scenario.require_no_duplicates(witness)


def daemon_is_killed(scenario, cluster):
    scenario.step("n1's daemon is killed, and the restarted daemon adopts the VM")
    expect_daemon_replaced(cluster, signal.SIGKILL)


def daemon_hangs(scenario, cluster):
    scenario.step("n1's daemon hangs (SIGSTOP): it is replaced, and the new daemon adopts the VM")
    expect_daemon_replaced(cluster, signal.SIGSTOP)


def expect_daemon_replaced(cluster, signal_number):
    before, since = cluster.qemu_pids(), last_event(cluster, "n2")
    starts = cluster.node("n1").services()["clusterd"]["starts"]
    expect(cluster.node("n1").kill_service("clusterd", signal_number), "the daemon was running")
    wait_until(lambda: cluster.node("n1").services()["clusterd"]["starts"] > starts, DEADLINE,
               "the daemon is started again")
    wait_online(cluster)
    wait_vms(cluster, "n1", HOMES)
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    expect_no_node_lost(cluster, since)


def qemu_is_killed(scenario, cluster):
    scenario.step("vm2's QEMU is killed, and vm2 restarts on the same node")
    uuid = vms(cluster, "n1")["vm2"]["uuid"]
    [(node, pid)] = cluster.qemu_pids()[uuid]
    since = last_event(cluster, "n1")
    others = {key: value for key, value in cluster.qemu_pids().items() if key != uuid}
    ProcessId.of(pid).kill()
    took = wait_until(lambda: has_other_process(cluster, uuid, pid), DEADLINE,
                      "a new QEMU process runs")
    scenario.measured("another process runs after", took)
    expect([home for home, _ in cluster.qemu_pids()[uuid]] == [node], "vm2 runs on the same node")
    wait_vms(cluster, "n1", {"vm2": "n2"})
    wait_agents(cluster, {"vm2": "n2"})
    history = [event for event in events(cluster, "n1", since) if event["vm"] == "vm2"]
    failed = select(history, "vm_failed")
    running = select(history, "vm_running")
    expect(len(failed) == 1 and len(running) == 1, f"one failure, one restart: {history}")
    scenario.step(f"    {failed[0]['message']}; {running[0]['message']},"
                  f" {running[0]['at_ms'] - failed[0]['at_ms']} ms later")
    now = {key: value for key, value in cluster.qemu_pids().items() if key != uuid}
    expect(now == others, "no other QEMU process changed")
    expect_no_node_lost(cluster, since)


def guest_shuts_itself_down(scenario, cluster):
    scenario.step("vm3 shuts down from inside the guest, which is not a failure")
    since = last_event(cluster, "n1")
    cluster.node("n3").run(
        ["virsh", "qemu-agent-command", "vm3", '{"execute":"guest-shutdown"}'], check=False)
    wait_until(lambda: vms(cluster, "n1")["vm3"]["state"] == "stopped", DEADLINE, "vm3 is stopped")
    reason = vms(cluster, "n1")["vm3"]["reason"]
    expect(has(reason, "vm_shut_down_by_guest"), f"the status shows the cause: {reason}")
    holds_for(lambda: vms(cluster, "n1")["vm3"]["state"] == "stopped", 5.0, "vm3 stays stopped",
              0.5)
    found = select(events(cluster, "n1", since), "vm_failed", "vm_starting", vm="vm3")
    expect(not found, f"vm3 neither failed nor started: {found}")


def start_hangs_in_libvirt(scenario, cluster):
    scenario.step("an operator starts vm3 again, and an alarm lasts while that hangs in a hook")
    hook = cluster.node("n3").disk("/etc/libvirt/hooks/qemu.d/zz-stall")
    with open(hook, "w", encoding="utf-8") as file:
        file.write(STALL_HOOK)
    os.chmod(hook, 0o755)

    def has_alarm():
        return has(status(cluster, "n3")["alarms"], "alarm_libvirt_unresponsive")
    cluster.ctl("n1", "vm", "start", "vm3", "--no-wait")
    wait_until(has_alarm, START_TIMEOUT + DEADLINE, "the alarm is raised", 0.5)
    os.remove(hook)
    wait_until(lambda: not has_alarm(), DEADLINE, "the alarm ends", 0.5)
    wait_vms(cluster, "n1", {"vm3": "n3"})
    wait_agents(cluster, {"vm3": "n3"})


def daemons_crash_in_a_loop(scenario, cluster):
    scenario.step("all daemons but n4's crash in a loop while Corosync is healthy")
    before, since = cluster.qemu_pids(), last_event(cluster, "n4")
    for name in ("n1", "n2", "n3"):
        cluster.node(name).crash_service("clusterd", 0.3)
    wait_until(lambda: all(node_state(cluster, "n4", name) in ("daemon_down", "joining")
                           for name in ("n1", "n2", "n3")), DEADLINE, "n4 sees no other daemon")
    wait_until(lambda: has(status(cluster, "n4")["alarms"], "alarm_node_daemon_down"), DEADLINE,
               "an alarm reports the daemons")
    holds_for(lambda: cluster.qemu_pids() == before, 8.0, "the VMs keep running", 0.5)
    expect_no_node_lost(cluster, since)
    scenario.step("the daemons stop crashing")
    for name in ("n1", "n2", "n3"):
        cluster.node(name).release_service("clusterd")
    wait_online(cluster)
    wait_vms(cluster, "n1", HOMES)
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    expect_no_node_lost(cluster, since)


def expect_no_node_lost(cluster, since):
    history = {event["kind"] for event in events(cluster, "n4", since)}
    expect(not history & event_kinds("node_lost", "fence_started", "node_dead", "vm_duplicate"),
           f"no node was lost or fenced: {history}")


def has_other_process(cluster, uuid, pid):
    return any(other != pid for _, other in cluster.qemu_pids().get(uuid, []))


if __name__ == "__main__":
    run(body)
