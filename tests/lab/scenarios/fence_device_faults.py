#!/usr/bin/python3
# ctest: full
"""Fence device faults: a BMC that dies with its host, a false "off", a killed fence agent, and a
changed password.

Every node has a BMC, and a PDU outlet as a second fencing level. A VM restarts only after one of
them has confirmed the death, and never while its node has power. Faults that would prevent a fence
are reported before a fence is needed.
"""

import contextlib
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.bmc import Pdu  # noqa: E402
from clusterlab.configs import SECRET_FILE  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, fence_agents_running, initialize_and_wait, last_event, status, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
DEADLINE = 60.0
WRONG_PASSWORD = "hunter2-old"


def body(scenario):
    cluster = scenario.cluster
    with contextlib.ExitStack() as pdus, scenario.witness() as witness:
        for plan in cluster.topology.nodes:
            pdu = Pdu(cluster.topology, plan)
            pdus.callback(pdu.stop)
            pdu.start()
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1,
                            fence_timeout="4s", timers="{ fence_monitor_interval: 10s }", pdus=True)
        bmc_dies_with_its_host(scenario, cluster)
        bmc_reports_false_off(scenario, cluster)
        agent_is_killed(scenario, cluster)
        password_is_wrong(scenario, cluster)
    scenario.require_no_duplicates(witness)


def bmc_dies_with_its_host(scenario, cluster):
    scenario.step("n1 and its BMC lose power together, and the PDU confirms the death")
    since = last_event(cluster, "n2")
    cluster.bmc("n1").stop()
    cluster.node("n1").power_cut()
    scenario.measured("vm1 runs on n4 after", wait_vms(cluster, "n2", {"vm1": "n4"}))
    expect_confirmed_by(scenario, cluster, since, "pdu-n1")
    cluster.bmc("n1").start()
    cluster.node("n1").boot()
    wait_online(cluster)


def bmc_reports_false_off(scenario, cluster):
    scenario.step("the BMC reports the running n2 as off, so it is not used to fence n2")
    since = last_event(cluster, "n1")
    cluster.bmc("n2").set_lying(True)
    wait_until(lambda: has(events(cluster, "n1", since), "device_reported_live_node_off",
                           node="n2", device="bmc-n2"), DEADLINE, "the history records it")
    scenario.step("    n2 is isolated, and only the PDU can power it off")
    since = last_event(cluster, "n1")
    cluster.partition(["n2"], ["n1", "n3", "n4"])
    wait_until(lambda: not cluster.node("n2").powered, DEADLINE, "n2 is powered off")
    scenario.measured("vm2 runs on n4 after", wait_vms(cluster, "n1", {"vm2": "n4"}))
    expect_confirmed_by(scenario, cluster, since, "pdu-n2")
    cluster.heal()
    cluster.bmc("n2").set_lying(False)
    cluster.node("n2").boot()
    wait_online(cluster)


def agent_is_killed(scenario, cluster):
    scenario.step("the agent that fences n3 is killed, and the fence is retried")
    cluster.bmc("n3").set_delay(1.5)
    since = last_event(cluster, "n1")
    cluster.partition(["n3"], ["n1", "n2", "n4"])
    # An earlier agent belongs to the power pre-check.
    wait_until(lambda: select(events(cluster, "n1", since), "fence_started"), DEADLINE,
               "the fence starts")
    wait_until(lambda: fence_agents_running(cluster), DEADLINE, "a fence agent runs", 0.02)
    for name in ("n1", "n2", "n4"):
        cluster.node(name).run(["pkill", "-9", "-f", "[f]ence_ipmilan"], check=False)
    scenario.measured("vm3 runs on n4 after", wait_vms(cluster, "n1", {"vm3": "n4"}))
    expect(not cluster.node("n3").powered, "n3 is powered off")
    cluster.heal()
    cluster.bmc("n3").set_delay(0)
    cluster.node("n3").boot()
    wait_online(cluster)


def password_is_wrong(scenario, cluster):
    scenario.step("the passwords of all fence devices are wrong, which raises an alarm")
    for name in cluster.nodes:
        write_file(cluster.node(name).disk(SECRET_FILE), WRONG_PASSWORD + "\n", mode=0o600)

    def has_alarm():
        return has(status(cluster, "n4")["alarms"], "alarm_device_not_responding",
                   "alarm_device_unreachable", device="bmc-n1")
    wait_until(has_alarm, DEADLINE, "an alarm names the device")
    tested = cluster.ctl_result("n4", "fence-test", "n1")
    expect(tested.returncode == 1 and WRONG_PASSWORD not in tested.stdout + tested.stderr,
           f"fence-test fails, and prints no password: {tested.stdout}")
    scenario.step("    " + [line for line in tested.stdout.splitlines() if "bmc-n1" in line][0])


def expect_confirmed_by(scenario, cluster, since, device):
    via = next(name for name in cluster.nodes if cluster.node(name).powered)
    death = select(events(cluster, via, since), "node_dead")[0]
    scenario.step(f"    {death['message']}")
    expect(has(death, "death_by_fence", "death_by_precheck", devices=[device]),
           f"{device} confirmed the death: {death}")


if __name__ == "__main__":
    run(body)
