#!/usr/bin/python3
# ctest: full timeout=2400
"""Mixes changes of a VM's disks with recoveries. One disk gets writes, snapshots, commits, pulls,
block copies, reverts, resizes and changes while the VM is stopped. Others are added, removed,
replaced, retargeted, excluded and ejected, live and pending, also while a transfer lags.

After each step, a new restore point and a new recovery point must equal the disks. After each
restore, switchover, failover and failback, the guest must have exactly the disks and content of the
point, unless the command has named the difference. `site check` must predict each failover."""

import argparse
import os
import random
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.disk_sets import DiskSets  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.shared_mount import PROGRAMS, shared_mount  # noqa: E402


def body(scenario, options):
    with shared_mount(scenario.cluster, "data") as folder:
        scenario.cluster.wait_ready()
        scenario.cluster.wait_formed()
        choices = random.Random(options.seed)
        run_steps(scenario, DiskSets(scenario, choices, "1s", folder), choices, options)


def run_steps(scenario, disk, choices, options):
    steps = {step.__name__: step for step in (
        disk.write, disk.snapshot, disk.commit, disk.commit_below, disk.renew_overlay, disk.pull,
        disk.copy, disk.resize, disk.shrink_and_grow, disk.revert, disk.restart, disk.migrate,
        disk.snapshot_and_stop, disk.write_offline, disk.write_backing_file,
        disk.write_backing_device, disk.shrink_and_grow_offline, disk.shrink_last_block,
        disk.write_disks, disk.add_disk, disk.add_disk_pending, disk.add_former_disk,
        disk.remove_disk, disk.remove_disk_pending, disk.replace_disk, disk.reuse_target,
        disk.retarget_disk, disk.swap_disks, disk.toggle_exclusion, disk.eject_disk,
        disk.restore_copy, disk.restore_in_place, disk.switch_over, disk.lose_site,
        disk.lose_site_while_lagging, disk.lose_site_with_obstacle)}
    steps["snapshot_on_device"] = lambda: disk.snapshot(device=True)
    steps["copy_to_device"] = lambda: disk.copy(device=True)
    steps["copy_to_raw"] = lambda: disk.copy("raw")
    steps = {name: step for name, step in steps.items() if re.search(options.only, name)}
    disk.verify()
    deck = []  # every kind of step occurs before any is repeated
    for number in range(1, (options.steps or len(steps)) + 1):
        deck = deck or choices.sample(sorted(steps), len(steps))
        name = deck.pop()
        scenario.step(f"{number}: {name}")
        steps[name]()
        # A test in which every backup reads everything would prove nothing about bitmaps.
        keeps_bitmap = name == "write" or (name in ("migrate", "restart") and disk.stores_bitmaps)
        expect(disk.verify() or not keeps_bitmap, "the backup is incremental")
    scenario.step(f"`site check` has predicted {len(disk.forecasts)} failovers, of which"
                  f" {disk.forecasts.count(False)} did not work")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="The options of every scenario also apply: --bin, --name and --keep.")
    parser.add_argument("--steps", type=int, metavar="COUNT",
                        help="number of steps (default: one of each kind)")
    parser.add_argument("--seed", type=int, default=1, help="seed of the steps (default: 1)")
    parser.add_argument("--only", default="", metavar="REGEX",
                        help="use only the kinds of steps whose names match")
    options, sys.argv[1:] = parser.parse_known_args()
    run(lambda scenario: body(scenario, options), node_count=2, recovery_nodes=1, token_ms=5000,
        programs={"restic": "restic", "openssl": "openssl", "zstd": "zstd", **PROGRAMS})


if __name__ == "__main__":
    main()
