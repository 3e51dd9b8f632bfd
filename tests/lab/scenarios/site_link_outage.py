#!/usr/bin/python3
# ctest: full
"""Replication catches up by itself after an outage of the link with three times the journal's size
in changes. A failover then returns to that point, although the replica disk has passed it."""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import system  # noqa: E402
from clusterlab.bare_replica import DEADLINE, BareReplica, is_after  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
JOURNAL_MIB = 8
CHANGES = 3 * JOURNAL_MIB * MIB


def are_equal(one, other):
    return system.run(["qemu-img", "compare", "-U", "-f", "qcow2", "-F", "qcow2", one, other],
                      check=False).returncode == 0


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    path, copy = (os.path.join(home.topology.shared_directory, name) for name in ("vda", "copy"))
    system.run(["qemu-img", "create", "-f", "qcow2", path, str(2 * CHANGES)])
    vm = BareReplica(sites, {"vda": (path, "qcow2")}, site={"bandwidth": 4},
                     standby={"journal_size": JOURNAL_MIB})
    vm.as_guest("vda", [f"write -s {vm.noise(MIB)} 0 {MIB}"])
    sites.wait_protected(recovery)

    scenario.step("the guest writes three times the journal's size while the link is down")
    sites.wan.cut()
    vm.as_guest("vda", [f"write -s {vm.noise(CHANGES)} 0 {CHANGES}"])
    written = time.time()
    system.run(["qemu-img", "convert", "-U", "-f", "qcow2", "-O", "qcow2", path, copy])
    sites.wait_plan(recovery, lambda plan: plan["vms"][0]["state"] == "late", "the replica is late")

    scenario.step("replication catches up, and there is a point all the time")
    before = sites.wan.bytes_carried()
    sites.wan.heal()

    def has_caught_up():
        point = vm.status(recovery)["point_time"]
        expect(point and sites.require(recovery, "points", PLAN).final["points"],
               "the VM has no recovery point")
        return is_after(point, written)
    wait_until(has_caught_up, DEADLINE, "a point has the changes", 0.5)
    carried = sites.wan.bytes_carried() - before
    expect(carried < 1.5 * CHANGES, f"the link has carried {carried / MIB:.1f} MiB")
    point = sites.wait_protected(recovery)

    scenario.step("the replica disk follows a later change within the history")
    vm.as_guest("vda", [f"write -s {vm.noise(MIB)} {MIB} {MIB}", f"write -z {4 * MIB} {MIB}"])
    wait_until(lambda: are_equal(path, vm.replica("vda")), DEADLINE, "the disks are equal", 3.0)

    scenario.step("a failover undoes that change")
    sites.power_cut(home)
    sites.fail_over(recovery, "--point", point)
    expect(are_equal(copy, vm.replica("vda")), "the recovered disk differs from its point")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
