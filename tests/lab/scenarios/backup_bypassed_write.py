#!/usr/bin/python3
# ctest: full
"""A block that is changed behind QEMU's back is found within `compare_every`, is repaired, and is
restored correctly."""

import os
import sys
from datetime import datetime

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

MIB = 1 << 20
OFFSET_MIB = 2  # the guest does not write to this segment
PERIOD = 6  # seconds


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    image = os.path.join(cluster.topology.shared_directory, "vda.raw")
    with open(image, "wb") as file:
        file.seek(OFFSET_MIB * MIB)
        file.write(os.urandom(6 * MIB))
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       hardware={"vm1": {"disk_xml": guests.disk_element(image)}},
                       keys={"vm1": vault.policy(quiesce="never", compare_every=f"{PERIOD}s")})

    def back_up_for_a_period():
        """Returns the results of backups until one finds a difference, or a period has passed."""
        jobs = []
        while not jobs or not (jobs[-1]["result"]["difference"] or age(jobs) >= PERIOD):
            jobs.append(backups.require(cluster, "n2", "now", "vm1").final["job"])
        return [job["result"] for job in jobs]

    def age(jobs):
        first, last = (datetime.fromisoformat(job["since"]) for job in (jobs[0], jobs[-1]))
        return (last - first).total_seconds()

    def has_alarm():
        return has(view.status(cluster, "n2")["alarms"], "alarm_backup_difference", vm="vm1")

    with Records.of(cluster) as records:
        scenario.step("the backups of a writing guest compare its data, and find no difference")
        records.wait_write("vm1")
        results = back_up_for_a_period()
        expect(not results[-1]["difference"] and not has_alarm(), f"a false alarm: {results}")
        # The last segment always counts as changed.
        expect(sum(result["bytes_compared"] for result in results) >= 5 * MIB,
               f"some data was not compared: {results}")

        scenario.step("another program writes to the disk, and an incremental backup finds that")
        payload = os.urandom(4096)
        with open(image, "r+b") as file:
            file.seek(OFFSET_MIB * MIB)
            file.write(payload)
            os.fsync(file.fileno())
        found = back_up_for_a_period()[-1]
        expect(found["difference"] == {"disk": "vda", "offset": OFFSET_MIB * MIB, "bytes": MIB}
               and found["full_read"] is None, f"the backup: {found}")
        expect(has_alarm(), "there is no alarm")
        expect(has(view.events(cluster, "n2"), "backup_difference_repaired", vm="vm1", disk="vda"),
               "the history lacks the difference")

        scenario.step("the next backup compares everything, and ends the alarm")
        result = backups.require(cluster, "n2", "now", "vm1").final["job"]["result"]
        expect(result["bytes_compared"] >= 5 * MIB and not has_alarm(), f"the backup: {result}")

        scenario.step("the point that has found the block restores it")
        backups.write_payload(cluster, "vm1", 4, offset_mib=OFFSET_MIB)
        begin = records.now()
        backups.require(cluster, "n2", "restore", "vm1", found["point"], "--overwrite")
        records.wait_new_boot("vm1", after=begin)
        read = in_guest(cluster, "vm1",
                        f"dd if=/dev/vda bs=4096 skip={OFFSET_MIB * 256} count=1 | xxd -p")
        expect(bytes.fromhex(read) == payload, "the guest does not have the changed block")
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic", "nbdkit": "nbdkit"})
