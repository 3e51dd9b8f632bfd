#!/usr/bin/python3
# ctest: full
"""The open page of the sites follows a test of the plan and an outage of the link.

The replica becomes late, and its age grows although nothing is logged.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from web_live import follow  # noqa: E402


def body(scenario):
    sites = scenario.sites
    sites.protect({"vm1": "n1"})
    follow(scenario, sites.recovery, "sites", {
        "test": lambda: sites.require(sites.recovery, "test", PLAN),
        "link down": sites.wan.cut,
        "link up": sites.wan.heal})


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs=capabilities.WEB_PROGRAMS)
