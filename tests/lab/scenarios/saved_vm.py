#!/usr/bin/python3
# ctest: full
"""`virsh save` holds a VM until it is restored on its node, or released (R30).

The save also works while the daemon is down, and during a backup. A failed restore keeps the hold,
and a failed save places none.
"""

import concurrent.futures
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import kinds, last_event, node_state, vms, wait_agents, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0


class Guest:
    """vm1, which runs on n1. Its saved copy is on the shared storage."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.source = cluster.node("n1")
        self.file = os.path.join(cluster.topology.shared_directory, "vm1.saved")

    def boot_id(self):
        wait_agents(self.cluster, {"vm1": "n1"})
        return in_guest(self.cluster, "vm1", "cat /proc/sys/kernel/random/boot_id")

    def save(self):
        self.source.run(["virsh", "save", "vm1", self.file], timeout=DEADLINE)

    def wait_held(self):
        wait_until(lambda: vms(self.cluster, "n2")["vm1"]["state"] == "held", DEADLINE,
                   "vm1 is held")
        hold = vms(self.cluster, "n2")["vm1"]["hold"]
        expect((hold["cause"], hold["node"]) == ("saved", "n1"), f"vm1 has the hold {hold}")
        wait_until(lambda: self.source.run(["ls", "/run/clusterd/resumes"], check=False).stdout,
                   DEADLINE, "n1 permits the restore")

    def restore(self):
        self.source.run(["virsh", "restore", self.file], timeout=DEADLINE)
        wait_vms(self.cluster, "n2", {"vm1": "n1"})
        expect(not vms(self.cluster, "n2")["vm1"].get("hold"), "the hold has ended")

    def expect_rejected_restore(self, node):
        result = self.cluster.node(node).run(["virsh", "restore", self.file], check=False)
        expect("clusterd: start of domain" in result.stderr, f"{node} rejects it: {result.stderr}")


def restore_damaged_copy(guest):
    damaged = guest.file + ".damaged"
    with open(guest.file, "rb") as whole, open(damaged, "wb") as part:
        part.write(whole.read(os.path.getsize(guest.file) // 2))
    result = guest.source.run(["virsh", "restore", damaged], check=False, timeout=DEADLINE)
    expect(result.returncode != 0 and "clusterd:" not in result.stderr,
           f"QEMU rejects half of the file: {result.stderr}")
    guest.wait_held()


def save_during_backup(guest):
    def signal_restic(signal):
        pids = guest.source.run(["pgrep", "--exact", "restic"], check=False).stdout.split()
        return pids and guest.source.run(["kill", signal, *pids], check=False).returncode == 0

    with concurrent.futures.ThreadPoolExecutor() as pool:
        backup = pool.submit(backups.command, guest.cluster, "n2", "now", "vm1")
        wait_until(lambda: signal_restic("-STOP"), DEADLINE, "restic runs", 0.02)
        try:
            guest.save()
        finally:
            signal_restic("-CONT")
        expect(backup.result().returncode != 0, "the backup has failed")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster, slow_key=True)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       keys={"vm1": vault.policy(quiesce="never")})
    guest = Guest(cluster)
    boot, mark = guest.boot_id(), last_event(cluster, "n2")
    with scenario.witness() as witness:
        scenario.step("a saved VM is held, and only its node restores it")
        guest.save()
        guest.wait_held()
        guest.expect_rejected_restore("n2")
        restore_damaged_copy(guest)
        guest.restore()

        scenario.step("a save ends a backup")
        save_during_backup(guest)
        guest.wait_held()
        guest.restore()
        backups.wait_clean(cluster)
        vault.back_up("vm1")
        expect(guest.boot_id() == boot, "the guest has not booted again")
        events = kinds(cluster, "n2", mark)
        expect(not {"vm_failed", "vm_starting"} & set(events), f"the history has {events}")

        scenario.step("the VM is saved while the daemon is down")
        guest.source.hold_service("clusterd")
        wait_until(lambda: node_state(cluster, "n2", "n1") == "daemon_down", DEADLINE,
                   "n1's daemon is down")
        guest.save()
        guest.expect_rejected_restore("n1")
        guest.source.release_service("clusterd")
        guest.wait_held()

        scenario.step("a release boots the VM, and the saved copy cannot resume")
        cluster.ctl("n2", "vm", "release", "vm1")
        expect(guest.boot_id() != boot, "the guest has booted")
        guest.expect_rejected_restore("n1")

        scenario.step("after a failed save, the VM has its failover")
        failed = guest.source.run(["virsh", "save", "vm1", "/missing/vm1.saved"], check=False)
        expect(failed.returncode != 0, "the save fails")
        guest.source.power_cut()
        wait_until(lambda: vms(cluster, "n2")["vm1"]["state"] == "running" and
                   vms(cluster, "n2")["vm1"]["node"] != "n1", DEADLINE, "vm1 runs elsewhere")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic"})
