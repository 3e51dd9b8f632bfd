#!/usr/bin/python3
# ctest: full
"""Failovers with the tutorial's fence options, against two implementations of IPMI.

ipmi_sim ignores the request for cipher suites, which delays each run of ipmitool by 14 s. pyghmi
answers it. In the last failover, a query takes more than half of the declared `timeout`.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import TUTORIAL_IPMI  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, wait_agents, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
DECLARATION = {"workers": ["n1"], "backup": "n3", "vms_per_node": 1, "min_healthy": "0%",
               "ipmi_options": TUTORIAL_IPMI}


def fail_over(scenario, lost, target):
    """Expects that the first fence of the hung node `lost` succeeds, and boots that node again."""
    cluster = scenario.cluster
    wait_until(lambda: all(node["fenceable"] for node in status(cluster, "n2")["nodes"]), DEADLINE,
               "every BMC is checked", 1.0)
    cluster.ctl("n2", "fence-test")
    since = last_event(cluster, "n2")
    cluster.node(lost).freeze()
    scenario.measured(f"vm1 runs on {target} after",
                      wait_vms(cluster, "n2", {"vm1": target}, DEADLINE))
    history = events(cluster, "n2", since)
    expect(not select(history, "fence_failed"), f"the first attempt succeeds: {history}")
    death, = select(history, "node_dead")
    expect(has(death, "death_by_fence", devices=[f"bmc-{lost}"]), f"the BMC confirms it: {death}")
    expect(not cluster.node(lost).powered, f"{lost} is switched off")
    wait_agents(cluster, {"vm1": target}, interval=1.0)


def boot(cluster, name):
    cluster.node(name).boot()
    cluster.wait_ready([name])
    wait_online(cluster, deadline=DEADLINE)


def body(scenario):
    cluster = scenario.cluster
    cluster.bmc("n3").replace_with_pyghmi()
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, **DECLARATION)
        scenario.step("n1 hangs, and its BMC is ipmi_sim")
        fail_over(scenario, "n1", "n3")
        cluster.bmc("n1").replace_with_pyghmi()
        cluster.bmc("n1").set_lossy(True)
        boot(cluster, "n1")
        scenario.step("n3 hangs, and its BMC is pyghmi")
        fail_over(scenario, "n3", "n1")
        boot(cluster, "n3")
        scenario.step("n1 hangs, its BMC needs 5 s for each request, and its timeout is 9 s")
        path = f"{cluster.topology.directory}/declarations/lab.yaml"
        with open(path, encoding="utf-8") as file:
            text = file.read()
        write_file(path, text.replace("timeout: 20s", "timeout: 9s"))
        cluster.ctl("n2", "apply", "-f", path)
        fail_over(scenario, "n1", "n3")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
