#!/usr/bin/python3
# ctest: full timeout=1200
"""Mixes writes with snapshots, commits, pulls, block copies, reverts, resizes, restarts, migrations
and changes of the stopped VM's images. After each step, a new restore point and a new recovery
point must equal the disk. The test ends with a failover."""

import argparse
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.disk_changes import DiskChanges  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402


def body(scenario, options):
    choices = random.Random(options.seed)
    disk = DiskChanges(scenario, choices, rpo="1s")
    steps = {step.__name__: step for step in (
        disk.write, disk.snapshot, disk.commit, disk.commit_below, disk.renew_overlay, disk.pull,
        disk.copy, disk.resize, disk.shrink_and_grow, disk.revert, disk.restart, disk.migrate,
        disk.snapshot_and_stop, disk.write_offline, disk.write_backing_file,
        disk.write_backing_device, disk.shrink_and_grow_offline, disk.shrink_last_block)}
    steps["snapshot_on_device"] = lambda: disk.snapshot(device=True)
    steps["copy_to_device"] = lambda: disk.copy(device=True)
    steps["copy_to_raw"] = lambda: disk.copy("raw")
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
    disk.fail_over()


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="The options of every scenario also apply: --bin, --name and --keep.")
    parser.add_argument("--steps", type=int, metavar="COUNT",
                        help="number of steps (default: one of each kind)")
    parser.add_argument("--seed", type=int, default=1, help="seed of the steps (default: 1)")
    options, sys.argv[1:] = parser.parse_known_args()
    run(lambda scenario: body(scenario, options), node_count=2, recovery_nodes=1, token_ms=5000,
        programs={"restic": "restic", "openssl": "openssl", "zstd": "zstd"})


if __name__ == "__main__":
    main()
