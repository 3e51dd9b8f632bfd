#!/usr/bin/python3
# ctest: full
"""New placement rules are applied to running guests.

`apply` announces the migration that a rule needs, and the guest migrates without a restart. A guest
that may not migrate keeps running, and its violation is reported until it may.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations  # noqa: E402
from clusterlab.migrations import wait_running  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, status  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
LAYOUT = {"workers": ["n1"], "vms_per_node": 2, "migration": "{ transport: tcp }"}
NEVER = "migration: never"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, keys={"vm1": NEVER}, **LAYOUT)
        before = last_event(cluster, "n1")
        pair_is_separated(scenario, cluster)
        violation_is_reported(scenario, cluster)
        repair_follows_the_policy(scenario, cluster)
        kinds = [event["kind"] for event in events(cluster, "n1", before)]
        expect(kinds.count("migration_started") == 2 and "vm_starting" not in kinds
               and "vm_stopping" not in kinds, f"two migrations and no restart: {kinds}")
    scenario.require_no_duplicates(witness)


def apply(cluster, rules, keys, *options):
    """Declares vm1 with the placement `rules`, and returns the result of `apply`."""
    folder = os.path.join(cluster.topology.directory, "declarations")
    path = declarations.write(cluster.topology, folder, keys=keys, **LAYOUT)
    with open(path, encoding="utf-8") as file:
        text = file.read().replace("{ prefer: [n1] }", f"{{ {rules} }}", 1)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    return cluster.ctl("n2", "apply", "-f", path, "--json", *options)


def wait_repaired(scenario, cluster, name, target):
    wait_until(lambda: not status(cluster, "n1")["violations"], DEADLINE, "no rule is violated")
    node = wait_running(scenario, cluster, name, "n1")
    expect(node == target, f"{name} runs on {node}, and {target} was announced")


def pair_is_separated(scenario, cluster):
    rules = "anti_affinity: [vm2]"
    planned = apply(cluster, rules, {"vm1": NEVER}, "--dry-run")["migrations"]
    expect([(one["vm"], one["from"], one["cause"]) for one in planned]
           == [("vm2", "n1", "placement_rule")], f"vm2 is announced to migrate: {planned}")
    expect(apply(cluster, rules, {"vm1": NEVER})["migrations"] == planned,
           "apply announces the same as its dry run")
    wait_repaired(scenario, cluster, "vm2", planned[0]["to"])
    scenario.step("the guest that may migrate has left its partner")


def violation_is_reported(scenario, cluster):
    review = apply(cluster, "anti_affinity: [vm2], avoid: [n1]", {"vm1": NEVER})
    expected = [("vm1", "n1", "avoid", "impossible")]
    wait_until(lambda: status(cluster, "n1")["violations"], DEADLINE, "n1 has the new rule")
    report = status(cluster, "n1")
    for document in (review, report, cluster.ctl("n1", "what-if", "--drain", "n2", "--json")):
        found = [(one["vm"], one["node"], one["rule"], one["repair"])
                 for one in document["violations"]]
        expect(found == expected, f"the violation is reported: {found}")
    expect(has(report["alarms"], "alarm_rule_violated", vm="vm1"), f"an alarm: {report['alarms']}")
    expect("impossible" in cluster.ctl("n1", "status"), "the text of status shows the violation")
    wait_until(lambda: cluster.metrics("n1").value(
        "clusterd_vm_rule_violated", vm="vm1", node="n1", rule="avoid", repair="impossible") == 1,
        DEADLINE, "the metric reports the violation")
    scenario.step("the guest that may not migrate keeps running, with an alarm")


def repair_follows_the_policy(scenario, cluster):
    planned = apply(cluster, "anti_affinity: [vm2], avoid: [n1]", {})["migrations"]
    expect([one["vm"] for one in planned] == ["vm1"], f"vm1 is announced to migrate: {planned}")
    wait_repaired(scenario, cluster, "vm1", planned[0]["to"])
    scenario.step("the guest has migrated once its policy allowed it")


if __name__ == "__main__":
    run(body, node_count=3)
