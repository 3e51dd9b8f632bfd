#!/usr/bin/python3
# ctest: full timeout=1200
"""After a cold start without the other site, a protected VM waits for an operator (P1). A failover
to an earlier point then recovers data that the guest has destroyed."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.monitoring import Monitoring  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, Payload  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

PAYLOAD_KIB = 1024


def cold_starts(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    scenario.step("a cold start with the other site reachable needs no operator")
    sites.power_cut(home)
    sites.power_on(home)
    sites.wait_owner(home)

    scenario.step("without the other site the VM waits, as the status and an alert report")
    sites.power_cut(recovery)
    sites.power_cut(home)
    sites.power_on(home)
    with Monitoring(home) as monitoring:
        holds_for(lambda: not sites.running(home), 25.0, "vm1 waits", 0.5)
        alarms = find(view.status(home, "n1")["alarms"], "plan_awaits_site", plan=PLAN)
        command = f"clusterctl site resume {PLAN} --confirm-down {sites.name(recovery)}"
        expect(alarms and command in alarms[0]["message"], f"the alarm names the command: {alarms}")
        wait_until(lambda: "ClusterdPlanBlocked" in monitoring.fired(), 120.0, "it alerts", 1.0)
    expect(sites.command(home, "resume", PLAN, "--yes").returncode != 0, "it did not ask")
    expect(not sites.running(home), "vm1 has started without a confirmation")
    home.ctl("n1", *command.split()[1:], timeout=120.0)
    sites.wait_owner(home)
    sites.power_on(recovery)


def earlier_point(scenario, records):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    scenario.step("the guest destroys its data, and the damage is replicated")
    records.wait_write("vm1")
    payload = Payload.write(sites, "vm1", PAYLOAD_KIB)
    kept = records.acks("vm1")
    point = sites.wait_protected(recovery)
    in_guest(sites, "vm1", "dd if=/dev/zero of=/dev/vda bs=65536 seek=1 count=31 conv=fsync")
    expect(set(kept) <= set(records.lost("vm1")), "the guest has not destroyed its records")
    sites.wait_protected(recovery)

    scenario.step("a failover is rejected while the home site responds (P5)")
    reply = sites.command(recovery, "failover", PLAN, "--confirm-down", sites.name(home))
    expect(reply.returncode == 1 and not sites.running(recovery), f"the failover: {reply}")

    scenario.step("a failover to the earlier point recovers the data")
    sites.power_cut(home)
    sites.fail_over(recovery, "--point", point)
    sites.wait_owner(recovery)
    lost = records.lost("vm1")
    expect(not set(kept) & set(lost), "records from before the point are missing")
    expect(payload.is_in(sites, "vm1"), "the payload differs")
    records.forget("vm1", lost)

    scenario.step("the failback repairs the disk at home, and sends no unchanged block")
    unchanged = Payload.write(sites, "vm1", PAYLOAD_KIB, offset_mib=2)
    with (open(sites.guests(recovery)["vm1"].disk, "rb") as source,
          open(sites.guests(home)["vm1"].disk, "r+b") as target):
        os.pwrite(target.fileno(), os.pread(source.fileno(), unchanged.size, 2 << 20), 2 << 20)
    sites.power_on(home)
    sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it becomes the standby")
    before = sites.wan.bytes_carried()
    sites.require(home, "failback", PLAN, "--yes")
    carried = sites.wan.bytes_carried() - before
    expect(payload.size < carried < payload.size + unchanged.size, f"{carried} bytes were sent")
    sites.wait_owner(home)
    expect(payload.is_in(sites, "vm1"), "the payload differs at home")
    records.verify("vm1")


def body(scenario):
    with scenario.witness(data=False) as witness:
        scenario.sites.protect({"vm1": "n1"})
        cold_starts(scenario)
        earlier_point(scenario, witness.records)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1,
        programs={"prometheus": "prometheus", "prometheus-alertmanager": "prometheus-alertmanager"})
