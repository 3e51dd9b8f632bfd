#!/usr/bin/python3
# ctest: full
"""A node is isolated, and its BMC takes 10 s for each response.

The node's VM restarts elsewhere only after the last response.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, wait_agents, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
ELSEWHERE = {name: "n3" for name in HOMES}
BMC_DELAY = 10.0  # a fence needs three responses, and so exceeds the usual timeout
# With shorter timeouts, ipmitool would repeat each request and double the BMC's work.
LONG_TIMEOUTS = ", ipmitool_timeout: 60, power_timeout: 100"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], backup="n3", vms_per_node=1,
                            fence_timeout="150s", fence_options=LONG_TIMEOUTS)
        cluster.bmc("n1").set_delay(BMC_DELAY)
        since = last_event(cluster, "n2")
        scenario.step("n1 is isolated and keeps running")
        cluster.partition(["n1"], ["n2", "n3"])
        # The fence agent queries the power status, and then sends the power-off command.
        took = wait_until(lambda: not cluster.node("n1").powered, 10 * BMC_DELAY,
                          "n1 is powered off")
        scenario.measured("n1 is powered off after", took)
        expect(took > 2 * BMC_DELAY, "the BMC was slow")
        expect(not select(events(cluster, "n2", since), "vm_starting"),
               "no VM was started before that")
        took = wait_vms(cluster, "n2", ELSEWHERE, 5 * BMC_DELAY)
        scenario.measured("its VM runs on n3 after another", took)
        wait_agents(cluster, ELSEWHERE)
        death = select(events(cluster, "n2", since), "node_dead")[0]
        scenario.step(f"    {death['message']}")
        expect(has(death, "death_by_fence", devices=["bmc-n1"]), f"the BMC confirmed it: {death}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
