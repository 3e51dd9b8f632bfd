#!/usr/bin/python3
# ctest: full timeout=2400
"""Every operation of a plan is interrupted by every fault.

A round runs a test, a switchover, a failback, a failover, a reprotect and a failback. The first
round is not disturbed, and gives the duration of each operation. Each further round has one fault,
at one fraction of that duration. At the middle moment, the operator first tries to cancel.

FAULTS and MOMENTS in the environment select rounds, as in FAULTS=link,receiver MOMENTS=0.5.
Without MOMENTS, each fault has one round. MOMENTS=0.1,0.4,0.7 runs all 15 combinations.
"""

import concurrent.futures
import contextlib
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.scenario import Failure, expect, run  # noqa: E402
from clusterlab.sites import PLAN, despite_late_replicas  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

RPO = 5
DEFAULT_MOMENTS = {"link": 0.4, "sender": 0.1, "receiver": 0.1, "owner": 0.4, "standby": 0.7}
FAULTS = os.environ.get("FAULTS", ",".join(DEFAULT_MOMENTS)).split(",")
MOMENTS = [float(text) for text in os.environ.get("MOMENTS", "").split(",") if text]
CANCEL_MOMENT = 0.4
OUTAGE = 4.0  # seconds
SILENCE = 31.0  # P5 needs 30 s without contact, which is not part of a failover's duration


@contextlib.contextmanager
def fault(sites, kind, owner):
    """Keeps a fault in effect during the block. `owner` is the owner before the operation."""
    site = owner if kind in ("sender", "owner") else sites.other(owner)
    node = site.node("n1")
    if kind == "link":
        sites.wan.cut()
        yield
        sites.wan.heal()
    elif not node.powered:
        node.boot()  # the site that a failover replaces returns during the operation
        yield
        view.wait_online(site)
    elif kind == "sender":
        node.hold_service("clusterd")
        yield
        node.release_service("clusterd")
        view.wait_online(site)
    elif kind == "receiver":
        node.run(["sh", "-c", "kill -KILL $(pgrep -f '^[^ ]*clusterd-(receiver|replicator)')"],
                 check=False)
        yield
    else:
        sites.power_cut(site)
        yield
        sites.power_on(site)


class Round:
    """The operations of one round. `durations` is filled in by the round without a fault."""

    def __init__(self, scenario, records, durations, kind=None, moment=None):
        self.scenario, self.sites, self.records = scenario, scenario.sites, records
        self.durations, self.kind, self.moment = durations, kind, moment

    def run(self):
        sites = self.sites
        home, recovery = sites.home, sites.recovery
        self.operate("test", home, recovery, ["test", PLAN], home)
        self.operate("switchover", home, home, ["switchover", PLAN], recovery)
        self.operate("failback", recovery, home, ["failback", PLAN, "--yes"], home)
        if not self.fail_over():
            return
        sites.power_on(home)
        sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it becomes the standby")
        self.operate("reprotect", recovery, home, ["reprotect", PLAN, "--yes"], recovery)
        sites.require(home, "failback", PLAN, "--yes")
        self.settle(home)

    def operate(self, name, owner, site, words, new_owner):
        """Runs a command at `site` with the fault, and then finishes the operation."""
        self.disturb(name, owner, site, words)
        if self.kind and not (owner is not new_owner and self.owner() is new_owner):
            self.sites.wait_owner(owner)
            self.repeat(site, words)
        self.settle(new_owner)

    def fail_over(self):
        """Returns False if the home site has returned in time to keep the plan."""
        sites = self.sites
        home, recovery = sites.home, sites.recovery
        disaster = sites.power_cut(home)
        time.sleep(SILENCE)
        words = ["failover", PLAN, "--confirm-down", sites.name(home)]
        self.disturb("failover", home, recovery, words)
        if home.node("n1").powered and self.owner() is home:
            self.settle(home)
            return False
        plan = sites.plan(recovery)
        if plan["role"] == "standby":
            self.repeat(recovery, words)
        elif not plan["cleared"] and not home.node("n1").powered:
            sites.require(recovery, "resume", *words[1:])  # after a cold start (P1)
        sites.wait_owner(recovery)
        self.scenario.measured("lost writes",
                               sites.accept_recent_loss(self.records, "vm1", disaster))
        return True

    def disturb(self, name, owner, site, words):
        sites = self.sites
        if not self.kind:
            begin = time.monotonic()
            sites.require(site, *words)
            self.durations[name] = time.monotonic() - begin
            self.scenario.measured(name, self.durations[name])
            return
        with concurrent.futures.ThreadPoolExecutor(max_workers=1) as pool:
            command = pool.submit(site.ctl_result, "n1", "site", *despite_late_replicas(words),
                                  timeout=120.0)
            time.sleep(self.moment * self.durations[name])
            note = "after its end" if command.done() else "in progress"
            with fault(sites, self.kind, owner):
                time.sleep(OUTAGE)
                if self.moment == CANCEL_MOMENT and site.node("n1").powered:
                    cancel = "end-test" if name == "test" else "cancel"
                    result = site.ctl_result("n1", "site", cancel, PLAN, timeout=10.0)
                    note += f"; {cancel} exited with {result.returncode}"
            self.scenario.step(f"    {name}: {note}; exit code {command.result().returncode}")

    def repeat(self, site, words):
        replies = []

        def succeeded():
            replies.append(self.sites.command(site, *words))
            return replies[-1].returncode == 0
        # The command may be rejected until the sites have found each other again.
        try:
            wait_until(succeeded, 60.0, f"`site {words[0]}` succeeds", 2.0)
        except Exception as error:
            raise Failure(f"{error}: {replies[-1:]}") from None

    def owner(self):
        """Waits until both sites have no operation and agree on the owner. Returns it."""
        sites, owners = self.sites, []

        def agreed():
            plans = [(site, sites.plan(site)) for site in (sites.home, sites.recovery)]
            owners[:] = [site for site, plan in plans if plan.get("role") == "owner"]
            return (all(plan and not plan["operation"] for _, plan in plans) and len(owners) == 1
                    and len({plan["generation"] for _, plan in plans}) == 1)
        wait_until(agreed, 120.0, "the sites agree on the owner", 0.5)
        return owners[0]

    def settle(self, owner):
        self.sites.wait_owner(owner)
        expect(self.owner() is owner, "the sites disagree about the owner")
        self.records.wait_write("vm1")
        self.records.verify("vm1")
        self.sites.wait_protected(self.sites.other(owner))


def body(scenario):
    with scenario.witness(data=False) as witness:
        scenario.sites.protect({"vm1": "n1"}, rpo=f"{RPO}s")
        durations = {}
        scenario.step("without a fault")
        Round(scenario, witness.records, durations).run()
        for kind in FAULTS:
            for moment in MOMENTS or [DEFAULT_MOMENTS[kind]]:
                scenario.step(f"fault: {kind}, at {moment:.0%} of each operation")
                Round(scenario, witness.records, durations, kind, moment).run()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
