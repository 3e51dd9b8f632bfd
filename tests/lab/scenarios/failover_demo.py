#!/usr/bin/python3
# ctest: full timeout=900
"""The demo shows a cluster without alarms. The kept lab migrates a VM to the returned node, as the
demo suggests."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import demo, view  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    demo.show_failover(cluster)
    scenario.step("n1 returns, and receives vm1")
    cluster.node("n1").boot()
    view.wait_online(cluster, deadline=120.0)

    def is_clean():
        status = view.status(cluster, "n2")
        ready = [(vm["readiness"] or {}).get("ready") for vm in status["vms"]]
        return not status["alarms"] and ready == [list(cluster.nodes)] * len(demo.HOMES)
    wait_until(is_clean, 120.0, "all nodes are ready for all VMs, and there is no alarm", 1.0)
    cluster.ctl("n2", "vm", "migrate", "vm1", "--to", "n1", timeout=200.0)


if __name__ == "__main__":
    run(body, **demo.LAB, programs=demo.PROGRAMS)
