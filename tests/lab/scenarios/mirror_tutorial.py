#!/usr/bin/python3
# ctest: full timeout=3000
"""The commands of the tutorial "Two hosts without shared storage" lead to a VM that survives the
loss of its host's power cords. `health` reports nothing but that loss. The hosts are emulated and
run AppArmor.
"""

import functools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import apparmor, bios_guest, mirrors  # noqa: E402
from clusterlab.mirror_tutorial import MirrorTutorial  # noqa: E402
from clusterlab.problems import NODE_FAILURE, ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

# The VM is down until it has restarted, and unprotected until its copies are equal again. The BMC
# loses its power with the host.
EFFECTS = ("monitor_vm_state", "alarm_mirror_unavailable", "alarm_mirror_degraded",
           "alarm_vms_unprotected", "alarm_reserve_insufficient", "alarm_device_not_responding")


def body(scenario):
    tutorial = MirrorTutorial(scenario)
    tutorial.prepare()
    lab = tutorial.lab
    bios_guest.write_image(f"{lab.cluster.topology.shared_directory}/guest.img")
    # A host without power cannot report where its volume is.
    lab.records = bios_guest.BiosRecords(
        functools.cache(lambda: [lab.volume(host) for host in tutorial.hosts]))
    tutorial.follow(until="Create the directory")
    # q1 has the most idle processor.
    with ProblemWatch(scenario, lab.cluster.node("n3"), interval=2.0) as watch:
        tutorial.follow(until="pull all power cords")
        watch.expect(*NODE_FAILURE, *EFFECTS)
        tutorial.follow()
        watch.wait_quiet(mirrors.DEADLINE)
        expect("alarm_node_dead" in watch.seen, f"the samples include the loss: {watch.seen}")
        lab.check()
    expect(lab.home.name == "n1" and lab.records.boots() == 2, "the VM has restarted once")
    apparmor.expect_no_denials(*tutorial.hosts)


if __name__ == "__main__":
    run(body, node_count=3, tier="emulated", programs=mirrors.PROGRAMS)
