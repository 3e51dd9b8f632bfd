#!/usr/bin/python3
# ctest: timeout=900
"""The commands of the tutorial "Your first cluster" lead to two failovers that lose no data.

The hosts boot systemd, and receive nothing of clusterd but its packages. The commands are extracted
from the page, so the test fails if the page, the packages or their dependencies are wrong. An
orderly reboot between the failovers depends on the order of the packaged units. quiet_tutorial.py
also runs the drills with which the page ends.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.host_steps import reboot  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import kinds, status, vms, wait_armed, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare(watchdogs=True)
        before = cluster.qemu_pids()
        tutorial.follow(until="Check the cluster")
        expect(len(tutorial.typed) <= 5, f"five commands have protected the VM: {tutorial.typed}")
        tutorial.follow(until="Test the failover")
        expect(cluster.qemu_pids() == before, "the VM was adopted without a restart")
        expect(completions(cluster, "vm", "stop") == [VM], "the shell completes VM names")
        expect(completions(cluster, "node", "fence") == ["n1", "n2", "n3"],
               "the shell completes node names")
        written = witness.records.wait_write(VM)
        tutorial.follow(until="Pull the power cords")
        expect("fence_started" in kinds(cluster, "n2"), "n1 was fenced")
        witness.records.wait_new_boot(VM, after=written)
        witness.records.verify(VM)

        scenario.step("n1 is powered on again and rejoins")
        wait_until(lambda: cluster.node("n1").powered, 60.0, "n1 is powered on")
        cluster.node("n1").wait_booted()
        wait_online(cluster)
        home = vms(cluster, "n1")[VM]["node"]
        expect(home in ("n2", "n3"), "the VM stays on its new node")
        reboot(scenario, cluster.node(home), witness.records)

        wait_armed(cluster, "n1")
        expect(not status(cluster, "n1")["cluster"]["reserve"]["power_loss"],
               "the reserve covers a loss of power")
        written = witness.records.wait_write(VM)
        tutorial.follow(until="Run a drill")
        witness.records.wait_new_boot(VM, after=written)
        witness.records.verify(VM)
        expect(not any(tutorial.watchdogs[name].resets() for name in ("n2", "n3")),
               "no sound host was reset")
    scenario.require_no_duplicates(witness)


def completions(cluster, *line):
    """Returns the shell completions on n2 for the word that follows `line`."""
    words = ["sh", "/usr/share/clusterctl/words", "clusterctl", *line, ""]
    return cluster.node("n2").run(words).stdout.split()


if __name__ == "__main__":
    # With this value, `cluster setup` gets no --token, and runs as the tutorial prints it.
    run(body, node_count=3, token_ms=1000, tier="containers", programs=HOST_PROGRAMS)
