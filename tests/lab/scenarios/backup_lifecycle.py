#!/usr/bin/python3
# ctest: full
"""Eight restore points of a guest that keeps writing span a live migration, a restart and a
failover. The bitmap of its qcow2 disk is lost only in the failover, which causes one reported full
read. Every point restores, also after older ones were pruned. Scheduled backups then run on the
VM's new node, under a new coordinator."""

import dataclasses
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, notices, view  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VIA = "n3"
POINTS_PER_PHASE = 2
KEPT = 3
MIB = 1 << 20


@dataclasses.dataclass
class Expected:
    """What a point must contain: these records in its first MiB, and exactly `rest` after it."""

    acks: list
    rest: bytes


class Points:
    """Takes the points of vm1, and knows their contents."""

    def __init__(self, cluster, vault, records):
        self.cluster, self.vault, self.records = cluster, vault, records
        self.rest = bytearray(guests.DISK_BYTES - MIB)
        self.expected = {}  # by id, oldest first
        self.full_reads = {}  # the reason, by the number of the point

    def take(self, node):
        for _ in range(POINTS_PER_PHASE):
            number = len(self.expected)
            offset = number % 3
            data = backups.write_payload(self.cluster, "vm1", 4, offset_mib=1 + offset)
            self.rest[offset * MIB:offset * MIB + len(data)] = data
            self.records.wait_write("vm1")
            acks = self.records.acks("vm1")
            name = ["--name", "before-patch"] if number == 1 else []
            backups.require(self.cluster, VIA, "now", "vm1", *name)
            job = report(self.cluster)["backup"]["success"]
            expect(job["node"] == node, f"the backup runs on {node}: {job}")
            self.expected[job["result"]["point"]] = Expected(acks, bytes(self.rest))
            if job["result"]["full_read"]:
                self.full_reads[number] = job["result"]["full_read"]

    def verify(self, ids):
        listed = self.vault.points("vm1", VIA)
        expect([point["id"] for point in listed] == ids, f"the points are {ids}: {listed}")
        for point in listed:
            disks = self.vault.read_disks(point)
            expected = self.expected[point["id"]]
            backups.require_records(disks, expected.acks)
            expect(disks["vda"][MIB:] == expected.rest, f"{point['id']} has exactly its data")


def report(cluster):
    return view.status(cluster, VIA)["backups"]["vms"][0]


def wait_booted(cluster):
    """Waits until vm1 runs and its agent responds, and returns its node."""
    def home():
        vm = view.vms(cluster, VIA)["vm1"]
        running = vm["state"] == "running" and cluster.node(vm["node"]).powered
        return vm["node"] if running and cluster.agent_ping(vm["node"], "vm1") else None
    found = []
    wait_until(lambda: found.append(home()) or found[-1], 90.0, "vm1 has booted")
    return found[-1]


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    declaration = {"workers": ["n1"], "vms_per_node": 1, "migration": "{ transport: tcp }",
                   "vm_capacity": {"n1": 2, "n2": 2, "n3": 2},
                   "hardware": {"vm1": {"disk_xml": guests.qcow2_device(cluster.topology)}}}
    with Records.of(cluster) as records:
        backups.initialize(cluster, {"vm1": "n1"}, [vault], **declaration,
                           keys={"vm1": vault.policy(keep={"last": KEPT})})
        points = Points(cluster, vault, records)
        points.take("n1")

        scenario.step("vm1 migrates to n2")
        cluster.ctl(VIA, "vm", "migrate", "vm1", "--to", "n2")
        points.take("n2")

        scenario.step("vm1 is stopped, and starts on n1")
        cluster.ctl(VIA, "vm", "stop", "vm1", timeout=120.0)
        cluster.ctl(VIA, "vm", "start", "vm1")
        expect(wait_booted(cluster) == "n1", "vm1 runs on its preferred node")
        points.take("n1")

        scenario.step("the coordinator n1 loses power")
        cluster.node("n1").power_cut()
        home = wait_booted(cluster)
        points.take(home)

    expect(points.full_reads == {0: "first_backup", 3 * POINTS_PER_PHASE: "bitmap_lost"},
           f"only the first backup and the failover cause a full read: {points.full_reads}")
    reported = notices.find(view.events(cluster, VIA), "backup_full_read")
    expect(len(reported) == 1, f"the history reports the lost bitmap once: {reported}")

    scenario.step("every point restores, before and after a prune")
    ids = list(points.expected)
    points.verify(ids)
    backups.require(cluster, VIA, "prune", vault.name)
    points.verify([ids[1], *ids[-KEPT:]])
    expect(len(backups.bitmaps(cluster, "vm1")) == 1, "only the newest point has a bitmap")
    backups.wait_clean(cluster)

    scenario.step("the schedule runs on the new node")
    cluster.declare(VIA, **declaration, sections=backups.section([vault]),
                    keys={"vm1": vault.policy(every="5s")})
    wait_until(lambda: report(cluster)["totals"]["backups"] >= len(ids) + 2, 60.0,
               "two scheduled backups have succeeded")
    totals = report(cluster)["totals"]
    expect((totals["failures"], totals["full_reads"]) == (0, 2), f"they are incremental: {totals}")


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic"})
