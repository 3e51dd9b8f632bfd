#!/usr/bin/python3
# capability: Backup and replication across snapshots
"""Restore points and recovery points equal the disk after operations that defeat a dirty bitmap.
The earlier recovery points stay while the disk's path and format change."""

import os
import random
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.disk_changes import DiskChanges  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402


def body(scenario):
    disk = DiskChanges(scenario, random.Random(1), rpo="3s")
    disk.verify()
    for name, step, incremental in (
            ("a write", disk.write, True),
            ("an external snapshot", disk.snapshot, False),
            ("a write to the overlay", disk.write, True),
            ("a new overlay at the same path", disk.renew_overlay, False),
            ("a write to the backing file", disk.write_backing_file, False),
            ("a pull", disk.pull, False),
            ("a snapshot that is committed at once", disk.commit, True),
            ("the disk shrinks and grows back", disk.shrink_and_grow, False),
            ("a snapshot before a stop", disk.snapshot_and_stop, False),
            ("a write to a backing device", disk.write_backing_device, False),
            ("a copy to a raw file", lambda: disk.copy("raw"), False),
            ("the last block shrinks and grows back", disk.shrink_last_block, True)):
        scenario.step(name)
        step()
        expect(disk.verify() == incremental, f"the backup is incremental: {incremental}")
    scenario.step("a failover")
    disk.fail_over()


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, token_ms=5000,
        programs={"restic": "restic", "openssl": "openssl", "zstd": "zstd"})
