#!/usr/bin/python3
# capability: Replication and site recovery
"""A plan is replicated, tested, switched over to the recovery site and failed back."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, Payload  # noqa: E402


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    with scenario.witness() as witness:
        scenario.step("pair the sites and replicate vm1")
        sites.protect({"vm1": "n1"})
        payload = Payload.write(sites, "vm1")
        newest = sites.wait_protected(recovery)
        times = [point["time"] for point in sites.require(recovery, "points", PLAN).final["points"]]
        expect(times and times == sorted(times) and times[-1] >= newest, f"the points: {times}")
        expect(sites.command(home, "points", PLAN).rejected("ctl_points_at_standby"),
               "the owner lists recovery points")

        scenario.step("a test boots a copy, whose writes reach neither production nor the replica")
        sites.require(recovery, "test", PLAN, "--keep")
        [copy] = recovery.qemu_processes()
        expect(copy.name != "vm1", "the copy has the name of the VM")
        expect(payload.is_in(sites, copy.name), "the copy lacks the payload")
        Payload.write(sites, copy.name)
        sites.wait_protected(recovery)
        sites.require(recovery, "end-test", PLAN)
        expect(not recovery.qemu_processes(), "the copy is still running")
        expect(payload.is_in(sites, "vm1"), "the test has changed production")
        expect(len(witness.events("appeared", name="vm1")) == 1, "the test has restarted vm1")

        scenario.step("a dry run changes nothing")
        sites.require(home, "switchover", PLAN, "--dry-run")
        plan = sites.plan(home)
        expect(plan["role"] == "owner" and not plan["operation"], f"the plan: {plan}")

        scenario.step("a switchover loses no write")
        sites.require(home, "switchover", PLAN)
        sites.wait_owner(recovery)
        sites.wait_readdressed()
        expect(payload.is_in(sites, "vm1"), "the test has changed the replica")
        witness.records.wait_write("vm1")
        witness.records.verify("vm1")

        scenario.step("a failback loses no write")
        sites.require(home, "failback", PLAN, "--yes")
        sites.wait_owner(home)
        sites.wait_protected(recovery)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
