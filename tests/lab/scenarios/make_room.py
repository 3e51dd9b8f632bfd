#!/usr/bin/python3
# ctest: full
"""A node fails, and its large VM fits on neither of the other nodes, which run one small VM each.

One small VM must migrate live, as `what-if` has predicted, and the large VM must start in its
place. No VM may run twice, and the migrated guest must not restart.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import MEMORY_MIB  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, initialize_and_wait, last_event, status, wait_agents, wait_vms)

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        scenario.step("each node has room for two small VMs, and vm1 is twice as large")
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2", "n3"], vms_per_node=1,
                            vm_capacity=dict.fromkeys(HOMES.values(), 2),
                            hardware={"vm1": {"memory_mib": 2 * MEMORY_MIB}},
                            migration="{ transport: tcp }", settings="admission: warn")
        reserve = status(cluster, "n2")["cluster"]["reserve"]
        expect(not reserve["ok"], f"the reserve does not count on a migration: {reserve}")
        forecast = cluster.ctl("n2", "what-if", "--down", "n1", "--json")
        expect(forecast["feasible"] and [one["cause"] for one in forecast["migrations"]]
               == ["make_room"], f"what-if predicts one migration: {forecast}")
        recovery(scenario, cluster, forecast["migrations"][0])
    scenario.require_no_duplicates(witness)


def recovery(scenario, cluster, migration):
    scenario.step("power cut of n1")
    since = last_event(cluster, "n2")
    cluster.node("n1").power_cut()
    places = HOMES | {migration["vm"]: migration["to"], "vm1": migration["from"]}
    scenario.measured("vm1 runs again after", wait_vms(cluster, "n2", places))
    wait_agents(cluster, places)
    history = [(event["kind"], event["vm"]) for event in events(cluster, "n2", since)
               if event["kind"] in ("migration_started", "migration_failed", "vm_starting")]
    expect(history == [("migration_started", migration["vm"]), ("vm_starting", "vm1")],
           f"the only start follows the only migration: {history}")
    record = cluster.ctl("n2", "failover", "list", "--json")["failovers"][-1]
    expect([vm["room_migrations"] for vm in record["vms"]] == [1],
           f"the failover record counts the migration: {record}")


if __name__ == "__main__":
    run(body, node_count=3)
