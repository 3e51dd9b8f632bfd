#!/usr/bin/python3
# ctest: full timeout=900
"""Each of seven faults is injected at another point of a live migration.

The faults affect the source, the target, the coordinator, the network or a daemon. Afterwards the
VM must run exactly once, on the reported node, and its guest agent must respond. CLUSTERD_RUNS sets
the number of migrations. 70 cover each fault at each of ten points, and take 15 minutes.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.migration_faults import FAULTS, node_in_role, repair  # noqa: E402
from clusterlab.migrations import limit_bandwidth, start_migration, wait_running  # noqa: E402
from clusterlab.scenario import run  # noqa: E402
from clusterlab.view import initialize_and_wait, vms  # noqa: E402

RUNS = int(os.environ.get("CLUSTERD_RUNS", "7"))
MOMENTS = 10
MIGRATION_SECONDS = 11.0  # at the limited bandwidth
WORKERS = ("n1", "n2", "n3")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n4", vms_per_node=1,
                            migration="{ transport: tcp }")
        limit_bandwidth(cluster, 8)
        for number in range(RUNS):
            # 3, 7 and 10 have no common divisor, so no combination is repeated early.
            run_with_fault(scenario, cluster, FAULTS[number % len(FAULTS)], 3 * number % MOMENTS)
    scenario.require_no_duplicates(witness)


def run_with_fault(scenario, cluster, fault, moment):
    inject, role = fault
    source = vms(cluster, "n4")["vm1"]["node"]
    target = next(node for node in WORKERS if node != source)
    victim = node_in_role(cluster, "n4", role, source, target)
    start_migration(cluster, "vm1", target)
    time.sleep(MIGRATION_SECONDS * moment / MOMENTS)
    inject(cluster, victim)
    via = next(node for node in ("n4", "n3", "n2", "n1") if node not in (victim, source))
    where = wait_running(scenario, cluster, "vm1", via)
    scenario.step(f"    {inject.__name__} of the {role} ({victim}) at {moment}0 %:"
                  f" {source} -> {target}, runs on {where}")
    repair(cluster)


if __name__ == "__main__":
    # The ring must change before libvirt's keepalive ends the migration, as in production.
    run(body, node_count=4, token_ms=1000)
