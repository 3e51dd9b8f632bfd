#!/usr/bin/python3
# ctest: full
"""A drill skips a default watchdog that is off for lack of a storage heartbeat, unless it is asked
to test that watchdog."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drills  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

FENCE = ("--fence", "n2", "--node", "n1", "n2", "--spend-reserve", "--yes")
STEP = ("fence", "n2 by watchdog")


def body(scenario):
    with scenario.witness(data=False) as witness:
        lab = drills.DrillLab(scenario, home="n1", armed=False)
        scenario.step("the BMC is tested, and the watchdog is skipped")
        reply = lab.drill(*FENCE)
        drills.require_passed(reply, {("fence", "n2 by bmc-n2"), ("rejoin", "n2")})
        expect(drills.results(reply)[STEP] == "skipped", f"it is skipped: {reply.final}")
        expect(reply.has("watchdog_awaits_second_path"), f"the cause is named: {reply.final}")
        expect("alarm_drill_failed" not in lab.alarms(), "that is no alarm")
        lab.require_clean()

        scenario.step("--by watchdog fails, and fences nothing")
        boots = lab.boots()
        reply = lab.drill(*FENCE, "--by", "watchdog")
        expect(drills.failures(reply) == {STEP}, f"only that step fails: {reply.final}")
        expect(reply.has("watchdog_awaits_second_path"), f"the cause is named: {reply.final}")
        expect(lab.boots() == boots, "no host has lost its power")
        lab.require_clean()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True, programs=drills.PROGRAMS)
