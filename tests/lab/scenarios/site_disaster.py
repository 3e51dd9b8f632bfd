#!/usr/bin/python3
# ctest: full timeout=1200
"""Three hosts with one VM each lose power. One host at the recovery site takes over, and hands the
VMs back when the home site has returned."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, READDRESS  # noqa: E402
from clusterlab.wait import holds_for  # noqa: E402

RPO = 15
HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
AFTER = {"vm1": "vm3", "vm2": "vm1"}  # differs from the order of the names
WEB = "{ probes: [ { name: web, http: { port: 80, path: /healthz, body: ok } } ] }"
# After a move, the web server of a guest fails its check for this many seconds.
WARM_UP = 10
SLOW_START = ("until [ -e /www/healthz ]; do sleep 0.2; done; echo wait > /www/healthz;"
              f" (sleep {WARM_UP}; echo ok > /www/healthz) > /dev/null 2>&1 & {READDRESS}")
# The development VM fills the place of the third VM.
RECOVERY = {"workers": ["n1"], "vms_per_node": 1, "vm_capacity": {"n1": 3}, "preemptible": ["dev"],
            "hardware": {"vm1": {"name": "dev", "number": 50}}}


def require_order(recovery):
    history = view.events(recovery, "n1")
    for later, earlier in AFTER.items():
        booted = select(history, "guest_agent_up", vm=earlier)[0]
        starting = select(history, "vm_starting", vm=later)[0]
        expect(starting["at_ms"] - booted["at_ms"] > WARM_UP * 1000,
               f"{later} has started before {earlier} was healthy")


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    scenario.step("replicate three VMs")
    after_start = dict.fromkeys(HOMES, ["/bin/sh", "-c", SLOW_START, "readdress"])
    sites.protect(HOMES, rpo=f"{RPO}s", after_start=after_start, recovery=RECOVERY, home={
        "health": dict.fromkeys(AFTER.values(), WEB),
        "keys": {later: f"start_after: [{earlier}]" for later, earlier in AFTER.items()}})
    with scenario.witness(data=False) as witness:
        records = witness.records
        for vm in HOMES:
            records.wait_write(vm)
        sites.wait_protected(recovery)
        sites.require(recovery, "check", PLAN)

        scenario.step("the home site loses power, and one command recovers all VMs")
        disaster = sites.power_cut(home)
        expect(sites.command(recovery, "failover", PLAN).returncode != 0, "it did not ask")
        sites.fail_over(recovery)
        sites.wait_owner(recovery)
        sites.wait_readdressed()
        require_order(recovery)
        expect("dev" not in {process.name for process in recovery.qemu_processes()},
               "the preemptible VM is still running")
        for vm in HOMES:
            scenario.measured(f"lost writes of {vm}",
                              sites.accept_recent_loss(records, vm, disaster))

        scenario.step("the home site returns, and starts none of them")
        sites.wan.cut()
        sites.power_on(home)
        holds_for(lambda: not sites.running(home), 25.0, "no VM runs at home without the link", 0.5)
        sites.wan.heal()
        sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it becomes the standby")
        holds_for(lambda: not sites.running(home), 5.0, "no VM runs at the standby", 0.5)

        scenario.step("reprotect asks before it overwrites the disks")
        expect(sites.command(home, "reprotect", PLAN).returncode != 0, "it did not ask")
        sites.require(home, "reprotect", PLAN, "--yes")
        sites.wait_protected(home)

        scenario.step("the failback loses no write")
        sites.require(home, "failback", PLAN, "--yes")
        sites.wait_owner(home)
        for vm in HOMES:
            records.verify(vm)
        sites.wait_protected(recovery)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1)
