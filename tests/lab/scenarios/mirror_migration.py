#!/usr/bin/python3
# ctest: full timeout=3000
"""A VM on a mirrored disk migrates, and survives faults while both copies are primary. A drill
passes on mirrors."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drbd, drills, network  # noqa: E402
from clusterlab.migrations import sends_memory  # noqa: E402
from clusterlab.lean_lab import MIGRATION_LINK  # noqa: E402
from clusterlab.mirrors import DEADLINE, MINOR, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402


def drain(lab):
    """A drain migrates the VM, and the drained host reboots."""
    (source, target), boots = lab.pair, lab.records.boots()
    lab.ctl("node", "drain", source.name, "--yes")
    source.run(["systemctl", "reboot"], check=False)  # the shutdown may end the command
    lab.wait(lambda: not source.powered, f"{source.name} has shut down")
    lab.wait_alone(stale=source)
    lab.boot(source)
    expect(lab.home is target and lab.records.boots() == boots, "the migration was live")
    lab.ctl("node", "undrain", source.name)


def drill(lab):
    """A drill passes on a mirror of its own, fences n2, and leaves no logical volume."""
    cluster = lab.cluster

    def volumes():
        return [node.shell(f"lvs --noheadings -o lv_name {drbd.GROUP}").split()
                for node in cluster.nodes.values()]
    before = volumes()
    lab.apply(storage={"local": {"mirrors": {"nodes": ["n1", "n2"]}}})
    # The BMCs of emulated hosts cannot be identified, so no VM may run.
    lab.ctl("vm", "stop", lab.vm)
    reply = cluster.ctl_json("n1", "drill", "--fence", "n2", "--yes", "--timeout", f"{DEADLINE:g}s",
                             timeout=3 * DEADLINE)
    print(cluster.node("n1").shell("cat /var/lib/clusterd/drills/* || true"))
    drills.require_passed(reply, {("fence", "n2 by bmc-n2"), *(
        (step, node) for step in ("check", "migrate", "crash") for node in cluster.nodes)})
    expect([mirror["name"] for mirror in lab.status()["mirrors"]] == [lab.name],
           "the canary's mirror is deleted")
    lab.wait(lambda: volumes() == before, "only the canary's logical volumes are removed")
    lab.ctl("vm", "start", lab.vm)


def storage_link(lab):
    """The storage link is cut during a migration, and the guest stays on the source."""
    boots = lab.records.boots()
    source, target = begin_migration(lab)
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=target)
    lab.cluster.heal()
    lab.wait_state("healthy")
    expect(lab.home is source and lab.records.boots() == boots, "the guest has kept running")


def source_power(lab):
    """The source of a migration loses power, and the VM restarts on the target."""
    source, target = begin_migration(lab)
    source.power_cut()
    lab.cluster.heal()
    lab.wait_alone(stale=source)
    expect(lab.home is target, "the VM has moved")
    lab.boot(source)


def target_power(lab):
    """The target of a migration loses power, and the guest stays on the source."""
    boots = lab.records.boots()
    source, target = begin_migration(lab)
    target.power_cut()
    lab.cluster.heal()
    lab.wait_alone(stale=target)
    lab.boot(target)
    expect(lab.home is source and lab.records.boots() == boots, "the guest has kept running")


def begin_migration(lab):
    """Returns the source and the target of a migration that has stalled with two primaries."""
    source, target = lab.pair
    network.stall_migrations(lab.cluster.topology, target.name, MIGRATION_LINK)
    lab.ctl("vm", "migrate", lab.vm, target.name, "--no-wait")
    lab.wait(lambda: sends_memory(source, target.plan.address(MIGRATION_LINK)),
             "the source sends the memory")
    expect("Primary/Primary" in drbd.state(source, MINOR), "both copies are primary")
    return source, target


if __name__ == "__main__":
    run_cases(drain, storage_link, source_power, target_power, drill)
