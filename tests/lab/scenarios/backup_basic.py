#!/usr/bin/python3
# capability: Backup, and restore after a failover
"""A writing guest is backed up on schedule and on request, tested, and rolled back after a
failover."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
HEALTH = "{ probes: [ { name: web, http: { port: 80, path: /healthz, body: ok } } ] }"


def doctor_finds_lost_copy(cluster, vault, declaration):
    offsite = backups.Repository(cluster, "offsite")
    offsite.create()
    cluster.declare(**declaration, sections=backups.section([vault, offsite]),
                    keys={"vm1": vault.policy(copy_to="offsite")})
    wait_until(lambda: view.status(cluster, "n2")["backups"]["vms"][0]["copy"]["state"] == "ok",
               backups.JOB_TIMEOUT, "the points of vm1 are copied", 0.5)
    expect(not has(view.doctor(cluster, "n2")[1], "doctor_copy_missing"), "the copy is missing")
    point = offsite.points("vm1")[-1]
    offsite.restic("forget", point["snapshot"])
    code, checks = view.doctor(cluster, "n2")
    expect(code == 1 and has(checks, "doctor_copy_missing", vm="vm1", point=point["id"],
                             repository="offsite"), f"doctor reports the lost copy: {checks}")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    declaration = {"workers": ["n1"], "backup": "n2", "vms_per_node": 1, "health": {"vm1": HEALTH}}
    backups.initialize(cluster, HOMES, [vault], **declaration)

    with Records.of(cluster) as records:
        scenario.step("a new policy causes the first backup")
        records.wait_write("vm1")
        cluster.declare(**declaration, sections=backups.section([vault]),
                        keys={"vm1": vault.policy(every="1h")})
        wait_until(lambda: has(view.events(cluster, "n2"), "backup_point_stored", vm="vm1"),
                   backups.JOB_TIMEOUT, "vm1 has a restore point", 0.5)

        scenario.step("a named point reads only the changes, and restic alone restores it")
        payload = backups.write_payload(cluster, "vm1", 64)
        acks = records.acks("vm1")
        reply = backups.require(cluster, "n2", "now", "vm1", "--name", "before-patch")
        result = reply.final["job"]["result"]
        expect(result["full_read"] is None, f"the backup: {result}")
        expect(not result["quiesced"] and reply.has("backup_not_quiesced"),
               f"a guest without a mounted file system is not quiesced: {reply}")
        points = vault.points("vm1", "n2")
        expect([point["name"] for point in points] == [None, "before-patch"], f"points: {points}")
        disks = vault.read_disks(points[-1])
        backups.require_records(disks, acks)
        expect(backups.payload_of(disks["vda"], len(payload)) == payload, "the payload differs")
        expect(not backups.is_frozen(cluster, "vm1"), "the guest is frozen")
        expect(len(backups.bitmaps(cluster, "vm1")) == 1, "the disk must have one bitmap")

        scenario.step("a restore test passes, and does not disturb the VM")
        backups.require(cluster, "n2", "test", "vm1")
        records.verify("vm1")

        scenario.step("n1 loses power, and vm1 continues on n2 with all its data")
        cut = records.now()
        cluster.node("n1").power_cut()
        records.wait_new_boot("vm1", after=cut)
        view.wait_vms(cluster, "n2", {"vm1": "n2"}, 60.0)
        view.wait_agents(cluster, {"vm1": "n2"})
        records.verify("vm1")
        cluster.node("n1").boot()
        view.wait_online(cluster)

        scenario.step("a restore needs a confirmation, and then undoes the later writes")
        backups.write_payload(cluster, "vm1", 64)
        restore = ["restore", "vm1", "before-patch"]
        expect(backups.command(cluster, "n2", *restore).returncode == 1, "it did not ask")
        begin = records.now()
        backups.require(cluster, "n2", *restore, "--overwrite")
        records.wait_new_boot("vm1", after=begin)
        found = in_guest(cluster, "vm1", "dd if=/dev/vda bs=65536 skip=16 count=1 | xxd -p")
        expect(bytes.fromhex(found) == payload, "the guest does not have the point's payload")

    scenario.step("`doctor` detects a copy that was removed outside clusterd")
    doctor_finds_lost_copy(cluster, vault, declaration)
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic", "nbdkit": "nbdkit"})
