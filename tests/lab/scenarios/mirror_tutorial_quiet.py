#!/usr/bin/python3
# ctest: full timeout=3000
"""During the tutorial "Two hosts without shared storage", `health` reports nothing but the intended
loss of a host.

The hosts do not run AppArmor. Under emulation, its profiles delay each start so much that the VM is
rightly reported as stuck. mirror_tutorial.py follows the tutorial with AppArmor.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import mirrors  # noqa: E402
from clusterlab.mirror_tutorial import MirrorTutorial  # noqa: E402
from clusterlab.problems import NODE_FAILURE, ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

# The VM is down until it has restarted, and unprotected until its copies are equal again. The BMC
# loses its power with the host. When the host boots, Corosync starts before the daemon.
EFFECTS = ("monitor_vm_state", "alarm_mirror_unavailable", "alarm_mirror_degraded",
           "alarm_vms_unprotected", "alarm_reserve_insufficient", "alarm_device_not_responding",
           "alarm_node_daemon_down")
# Three emulated hosts and a guest can saturate the machine, so that libvirt needs more than the ten
# seconds of its check. quiet_tutorial.py, whose hosts are containers, does not tolerate this.
SLOW_LIBVIRT = "alarm_node_cannot_start_vms"
# The return of a host can stall the Corosync of the busy survivor for seconds, so that its daemon
# connects again. Meanwhile, only the daemon of the quorum node is synced.
SLOW_COROSYNC = "too_few_daemons"


def body(scenario):
    tutorial = MirrorTutorial(scenario)
    tutorial.prepare()
    tutorial.use_bios_guest()
    tutorial.follow(until="Create the directory")
    # q1 has the most idle processor.
    with ProblemWatch(scenario, scenario.cluster.node("n3"), SLOW_LIBVIRT, interval=8.0) as watch:
        tutorial.follow(until="pull all power cords")
        watch.expect(*NODE_FAILURE, *EFFECTS, SLOW_LIBVIRT, SLOW_COROSYNC)
        tutorial.follow()
        watch.wait_quiet(mirrors.DEADLINE, SLOW_LIBVIRT)
        expect("alarm_node_dead" in watch.seen, f"the samples include the loss: {watch.seen}")
        tutorial.check_result()


if __name__ == "__main__":
    run(body, node_count=3, tier="lean", programs=mirrors.PROGRAMS)
