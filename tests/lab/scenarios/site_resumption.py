#!/usr/bin/python3
# ctest: full
"""A large delta continues after a failure of the link or of either daemon, and after a change of
the receiving node. At most the part that was on its way is sent again."""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import system  # noqa: E402
from clusterlab.bare_replica import DEADLINE, BareReplica  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
DELTA = 32 * MIB
INTERRUPTED_AT = 18 * MIB  # in the third part
ALLOWANCE = 14 * MIB  # a part of 8 MiB, and the headers of the packets


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    path = os.path.join(home.topology.shared_directory, "vda")
    system.run(["qemu-img", "create", "-f", "qcow2", path, str(2 * DELTA)])
    vm = BareReplica(sites, {"vda": (path, "qcow2")}, site={"bandwidth": 4}, history="1s")

    def receiving_node():
        return sites.plan(recovery).get("receiving_node")

    def cut_link():
        sites.wan.cut()
        cut = time.monotonic()
        sites.wait_plan(home, lambda plan: plan["vms"][0]["reason"] and time.monotonic() - cut > 22,
                        "the request of the sender has timed out")
        sites.wan.heal()

    def drain_receiving_node():
        before = receiving_node()
        recovery.ctl("n1", "node", "drain", before, "--force")
        wait_until(lambda: receiving_node() not in (before, None), DEADLINE,
                   "another node receives the plan")

    for name, interrupt in (
            ("the link fails", cut_link),
            ("the sending daemon dies", lambda: vm.node.kill_service("clusterd")),
            ("the receiving daemon dies",
             lambda: recovery.node(receiving_node()).kill_service("clusterd")),
            ("the receiving node changes", drain_receiving_node)):
        scenario.step(name)
        before = sites.wan.bytes_carried()
        vm.as_guest("vda", [f"write -s {vm.noise(DELTA)} 0 {DELTA}"])
        wait_until(lambda before=before: sites.wan.bytes_carried() - before > INTERRUPTED_AT,
                   DEADLINE, "half of the delta is sent", 0.1)
        interrupt()
        sites.wait_protected(recovery)
        carried = sites.wan.bytes_carried() - before
        expect(DELTA < carried < DELTA + ALLOWANCE, f"the link has carried {carried / MIB:.1f} MiB")

    scenario.step("a failover has all of the data")
    vm.fail_over_and_compare()


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=2)
