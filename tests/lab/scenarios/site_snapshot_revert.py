#!/usr/bin/python3
# ctest: full
"""A replicated VM gets a snapshot between its cycles and returns to it. The replica follows.

The VM has no operating system; QEMU's monitor makes its writes.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, snapshots  # noqa: E402
from clusterlab.bare_replica import BareReplica  # noqa: E402
from clusterlab.generated_vms import read_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402


def body(scenario):
    sites = scenario.sites
    home = sites.home
    disk = guests.make_image(os.path.join(home.topology.shared_directory, "disk"))
    vm = BareReplica(sites, {"vda": (disk, "qcow2")}, rpo="3s")

    scenario.step("snapshots are created and deleted while the VM is replicated")
    snapshots.write_mark(home, "vm1", 1)
    for number in range(5):
        snapshots.require(home, "snapshot", "create", "vm1", f"s{number}")
    for number in range(1, 5):
        snapshots.require(home, "snapshot", "delete", "vm1", f"s{number}")

    scenario.step("later writes reach the replica, and the revert takes them back")
    snapshots.write_mark(home, "vm1", 2)
    vm.as_guest("vda", ["write -P 2 2M 64k"])
    sites.wait_protected(sites.recovery)
    snapshots.require(home, "snapshot", "revert", "vm1", "s0")
    vm.fail_over_and_compare()
    content = read_image(vm.replica("vda"))
    expect(snapshots.mark_of(content) == 1 and not any(content[2 << 20:3 << 20]),
           "the recovered disk is that of the snapshot")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
