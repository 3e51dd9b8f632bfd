#!/usr/bin/python3
# ctest: full
"""The copies in a plan's test start in order, reach each other, and reach nothing else.

A broken guest fails the test, while an earlier point passes. A switchover removes kept copies.
One test and the final failover are requested over HTTP.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import actions, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, READDRESS, RECOVERY_NETWORK  # noqa: E402

WEB = "{ probes: [ { name: web, http: { port: 80, path: /healthz, body: ok } } ] }"
STOP_IF_BROKEN = ("dd if=/dev/vda iflag=direct bs=4096 skip=256 count=1 | grep -q broken"
                  " && poweroff -f; ")
AFTER_START = {vm: ["/bin/sh", "-c", STOP_IF_BROKEN + READDRESS, "readdress"]
               for vm in ("vm1", "vm2")}


def reaches(sites, name, address):
    return "yes" in in_guest(sites, name, f"ping -c1 -W1 {address} >/dev/null && echo yes; true")


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    sites.protect({"vm1": "n1", "vm2": "n1"}, after_start=AFTER_START, home={
        "health": {"vm2": WEB}, "keys": {"vm1": "start_after: [vm2]"}})
    for site in (home, recovery):
        actions.enable(site, "n1")
    sites.wait_protected(recovery)
    scenario.step("an operator tests the plan over HTTP")
    actions.Client(recovery, "n1", "operator").run(f"plans/{PLAN}/test")
    sound = sites.wait_protected(recovery)
    in_guest(sites, "vm1", "echo broken | dd of=/dev/vda bs=4096 seek=256 conv=sync,fsync")
    sites.wait_protected(recovery)
    expect(sites.command(home, "test", PLAN).rejected("site_test_at_owner"), "the owner has tested")

    scenario.step("the newest point fails")
    reply = sites.command(recovery, "test", PLAN)
    expect(reply.rejected("site_test_failed"), f"the reply: {reply}")
    outcomes = {vm["name"]: vm["outcome"] for vm in reply.final["test"]["vms"]}
    expect(outcomes == {"vm1": "failed", "vm2": "passed"}, f"the reply: {reply}")
    expect(not recovery.qemu_processes(), "a copy is still running")

    scenario.step("an earlier point passes, in order and on the new addresses")
    path = os.path.join(recovery.topology.directory, "report.json")
    sites.require(recovery, "test", PLAN, "--point", sound, "--keep", "--report", path)
    with open(path, encoding="utf-8") as file:
        report = {vm["name"]: vm for vm in json.load(file)["vms"]}
    expect(report["vm1"]["started_after_ms"] >= report["vm2"]["healthy_after_ms"]
           and report["vm1"]["age_ms"] > 0, f"the report: {report}")
    copy, other = report["vm1"]["copy"], sites.guests(recovery)["vm2"].address
    expect(reaches(sites, copy, f"{RECOVERY_NETWORK}.{other.rpartition('.')[2]}"),
           "the copies do not reach each other")
    expect(not reaches(sites, copy, f"{RECOVERY_NETWORK}.1"), "a copy reaches its host")

    scenario.step("a switchover ends the test")
    in_guest(sites, "vm1", "dd if=/dev/zero of=/dev/vda bs=4096 seek=256 count=1 conv=fsync")
    sites.require(home, "switchover", PLAN)
    sites.wait_owner(recovery)
    names = sorted(process.name for process in recovery.qemu_processes())
    expect(names == ["vm1", "vm2"], f"the QEMU processes: {names}")

    scenario.step("the new owner loses power, and an administrator fails over through HTTP")
    other_site = view.status(home, "n1")["disaster_recovery"]["sites"][0]["name"]
    sites.wait_protected(home)
    sites.power_cut(recovery)
    administrator = actions.Client(home, "n1", "administrator")
    status, text = administrator.post(f"plans/{PLAN}/failover", confirm="elsewhere")
    expect(status == 409, f"a wrong name is rejected: {status} {text}")
    administrator.run(f"plans/{PLAN}/failover", confirm=other_site)
    sites.wait_owner(home)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs={"curl": "curl"})
