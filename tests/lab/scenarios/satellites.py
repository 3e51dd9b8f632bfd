#!/usr/bin/python3
"""A VM on the satellites n4 and n5 of three voters (rules R40 and R41).

The VM starts on n4 and migrates to n5. No fault of a single program and no short stall may make n5
lost. Then n5 loses power, and n4 is isolated. Each time, the VM restarts with its data.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import MIGRATION  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.problems import BUSY_MACHINE, causes  # noqa: E402
from clusterlab.satellite_checks import (  # noqa: E402
    PAST_TIMEOUT, deaths_since, harmless, keep_power, wait_fenceable)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    DEADLINE, initialize_and_wait, last_event, node_state, relays, vms, vms_on, wait_agents,
    wait_online, wait_vms)
from clusterlab.wait import WaitTimeout, holds_for, wait_until  # noqa: E402

VM, FIRST, SECOND = "vm1", "n4", "n5"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        scenario.step(f"the satellites join, and {VM} starts on {FIRST}")
        initialize_and_wait(cluster, {VM: FIRST}, workers=[FIRST], vms_per_node=1,
                            migration=MIGRATION)
        is_healthy(scenario, cluster)
        migrates(scenario, cluster, witness.records)
        rejects_commands(scenario, cluster)
        daemon_dies(scenario, cluster)
        beacon_dies(scenario, cluster)
        host_stalls(scenario, cluster)
        relay_dies(scenario, cluster)
        loses_power(scenario, cluster, witness.records)
        rejoins(scenario, cluster, SECOND)
        is_isolated(scenario, cluster, witness.records)
        rejoins(scenario, cluster, FIRST)
    scenario.require_no_duplicates(witness)


def is_healthy(scenario, cluster):
    scenario.step("each satellite has a relay, and no node reports a problem")
    attached = relays(cluster, "n1")
    expect(list(attached) == cluster.satellites and set(attached.values()) <= set(cluster.voters),
           f"the relays are voters: {attached}")
    problems = {}

    def has_no_problem():
        for name in cluster.nodes:
            found = causes(cluster.ctl_json(name, "health").final["problems"])
            problems[name] = [cause for cause in found if cause["code"] != BUSY_MACHINE]
        return not any(problems.values())
    try:
        wait_until(has_no_problem, DEADLINE, "no node reports a problem", 0.5)
        holds_for(has_no_problem, 2.0, "no node reports a problem", 0.5)
    except WaitTimeout:
        scenario.step(f"    {problems}")
        raise


def migrates(scenario, cluster, records):
    scenario.step(f"{VM} migrates to {SECOND} without a restart")
    wait_until(lambda: SECOND in (vms(cluster, "n1")[VM]["readiness"] or {}).get("ready", ()),
               DEADLINE, f"{SECOND} has identified the loop device")
    records.wait_write(VM, after=0)
    cluster.ctl("n1", "vm", "migrate", VM, "--to", SECOND, timeout=2 * DEADLINE)
    for via in ("n1", FIRST, SECOND):
        wait_vms(cluster, via, {VM: SECOND})
    wait_until(lambda: [process.node for process in cluster.qemu_processes()] == [SECOND],
               DEADLINE, f"only {SECOND} has a QEMU process")
    records.wait_write(VM)
    expect(len({ack.boot for ack in records.acks(VM)}) == 1, "the guest has booted only once")


def rejects_commands(scenario, cluster):
    scenario.step("a satellite rejects a command that changes something")
    with harmless(cluster):
        reply = cluster.ctl_json(SECOND, "vm", "stop", VM)
        expect(reply.returncode != 0 and reply.has("satellite_takes_no_commands"),
               f"`vm stop` is rejected: {reply}")


def daemon_dies(scenario, cluster):
    scenario.step(f"the daemon of {SECOND} dies: the beacon keeps the host from being lost")
    with harmless(cluster):
        cluster.node(SECOND).hold_service("clusterd")
        wait_until(lambda: node_state(cluster, "n1", SECOND) == "daemon_down", DEADLINE,
                   f"the daemon of {SECOND} is down")
        stays(cluster, SECOND, "daemon_down")
        cluster.node(SECOND).release_service("clusterd")


def beacon_dies(scenario, cluster):
    scenario.step(f"the beacon of {SECOND} dies: the daemon keeps the host from being lost")
    with harmless(cluster):
        cluster.node(SECOND).hold_service("beacon")
        stays(cluster, SECOND, "online")
        cluster.node(SECOND).release_service("beacon")
        wait_until(lambda: cluster.node(SECOND).service_pid("beacon"), DEADLINE, "the beacon runs")


def host_stalls(scenario, cluster):
    scenario.step(f"{SECOND} stalls for 2 s")
    with harmless(cluster):
        cluster.node(SECOND).stall(2.0)
        keep_power(cluster, PAST_TIMEOUT - 2.0)


def relay_dies(scenario, cluster):
    relay = relays(cluster, "n1")[SECOND]
    others = [name for name in cluster.voters if name != relay]
    scenario.step(f"the daemon of the relay {relay} dies")
    with harmless(cluster, others[0]):
        cluster.node(relay).hold_service("clusterd")
        scenario.measured(f"{SECOND} has another relay after", wait_until(
            lambda: relays(cluster, others[0]).get(SECOND) in others, DEADLINE,
            f"{SECOND} is attached to one of {others}"))
        wait_online(cluster, [*others, *cluster.satellites])
        cluster.node(relay).release_service("clusterd")


def loses_power(scenario, cluster, records):
    wait_fenceable(cluster, "n1")
    scenario.step(f"power cut of {SECOND}")
    host, death = fail_over(scenario, cluster, records, SECOND, cluster.node(SECOND).power_cut)
    expect(host == FIRST, f"{VM} runs on its preferred node, not on {host}")
    expect(has(death, "death_by_precheck", "death_by_fence", devices=[f"bmc-{SECOND}"]),
           f"the BMC confirmed the death: {death}")
    record = cluster.ctl("n1", "failover", "list", "--json")["failovers"][-1]
    expect(record["detection_ms"], f"the failover has its own detection time: {record}")
    scenario.step(f"    reported: {record['detection_ms']} ms for the detection, and"
                  f" {record['phases_ms']['last_active']} ms until the VM was active")


def is_isolated(scenario, cluster, records):
    scenario.step(f"{FIRST} is isolated")
    others = [name for name in cluster.nodes if name != FIRST]
    _, death = fail_over(scenario, cluster, records, FIRST,
                         lambda: cluster.partition([FIRST], others))
    expect(has(death, "death_by_fence", devices=[f"bmc-{FIRST}"]), f"it was fenced: {death}")
    cluster.heal()


def fail_over(scenario, cluster, records, lost, inject_fault):
    """Injects the fault, and checks the restarted guest. Returns its node and the node_dead."""
    since, hosts = last_event(cluster, "n1"), []

    def runs_elsewhere():
        vm = vms(cluster, "n1").get(VM, {})
        hosts.append(vm.get("node"))
        return vm.get("state") == "running" and vm["node"] != lost
    records.wait_write(VM)
    begin = time.monotonic()
    inject_fault()
    wait_until(runs_elsewhere, DEADLINE, f"{VM} runs on another node", 0.1)
    scenario.measured(f"{VM} runs on {hosts[-1]} after", time.monotonic() - begin)
    expect(not cluster.node(lost).powered, f"{lost} is powered off")
    wait_agents(cluster, {VM: hosts[-1]}, interval=1.0)
    records.wait_new_boot(VM, after=begin)
    records.verify(VM)
    deaths = deaths_since(cluster, "n1", since)
    expect([event["node"] for event in deaths] == [lost],
           f"only {lost} is confirmed dead, and only once: {deaths}")
    scenario.step(f"    {deaths[0]['message']}")
    return hosts[-1], deaths[0]


def rejoins(scenario, cluster, name):
    scenario.step(f"{name} is powered on and rejoins without starting a VM")
    with harmless(cluster):
        cluster.node(name).boot()
    expect(not vms_on(cluster, "n1", name), f"no VM runs on {name}")


def stays(cluster, name, state):
    holds_for(lambda: node_state(cluster, "n1", name) == state, PAST_TIMEOUT,
              f"{name} is {state}", 0.5)


if __name__ == "__main__":
    run(body, node_count=5, satellites=2)
