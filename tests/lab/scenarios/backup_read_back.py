#!/usr/bin/python3
# ctest: full
"""Backups read their new data back after the capture, and automatic tests find older damage.

restic stores equal data only once. If the guest rewrites a block whose pack file is damaged, the
new point therefore refers to that file, as if the storage had spoiled a new one.
"""

import glob
import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def declare(cluster, vault, **policy):
    cluster.declare(workers=["n1"], vms_per_node=1, vm_capacity={"n1": 8},
                    keys={"vm1": vault.policy(every="24h", **policy)},
                    sections=backups.section([vault]))


def report(cluster):
    return cluster.ctl("n1", "backup", "status", "--json")["vms"][0]


def alarms(cluster):
    return {alarm["code"] for alarm in view.status(cluster, "n1")["alarms"]}


def packs(vault):
    return set(glob.glob(vault.location + "/data/*/*"))


def flip_byte(pack):
    with open(pack, "r+b") as file:
        offset = os.path.getsize(pack) // 2
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def watch_read_back(cluster):
    node = cluster.node("n1")

    def reads_back():
        return node.run(["pgrep", "--full", "^[^ ]*restic .* mount "], check=False).returncode == 0
    backups.require(cluster, "n1", "now", "vm1", "--no-wait")
    wait_until(reads_back, 60.0, "the point is read back", 0.05)
    reply = virsh_of(cluster)("vm1", "qemu-monitor-command", "vm1", '{"execute":"query-jobs"}')
    expect(reads_back(), "the read-back has ended too early to be observed")
    expect(json.loads(reply)["return"] == [], f"the capture is still open: {reply}")
    wait_until(lambda: not cluster.ctl("n1", "backup", "status", "--json")["jobs"], 60.0, "no job")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster, bandwidth=1, parallel_jobs=4)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       keys={"vm1": vault.policy()})
    with Records.of(cluster) as records:
        records.wait_write("vm1")
    view.wait_agents(cluster, {"vm1": "n1"}, 60.0)
    vault.back_up("vm1")
    declare(cluster, vault)
    found = report(cluster)
    expect((found["backup"]["state"], found["test"]["state"]) == ("ok", "pending"), f"{found}")

    scenario.step("the capture has ended while the new data is read back")
    before = packs(vault)
    payload = backups.write_payload(cluster, "vm1", 768)
    watch_read_back(cluster)
    result = report(cluster)["backup"]["success"]["result"]
    expect(result["read_back"]["bytes"] >= len(payload) and not result["full_read"], f"{result}")
    pack = max(packs(vault) - before, key=os.path.getsize)
    del vault.settings["bandwidth"]
    declare(cluster, vault)

    scenario.step("a point whose new data is damaged is not sealed, and neither is its repetition")
    flip_byte(pack)
    in_guest(cluster, "vm1", "dd if=/run/payload of=/dev/vda bs=4096 seek=256 conv=notrunc,fsync")
    for _ in range(2):
        reply = backups.command(cluster, "n1", "now", "vm1")
        expect(reply.final["job"]["result"]["error"] == "repository_damaged", f"{reply}")
    expect(len(vault.points("vm1")) == 2, "the damaged point was sealed")
    expect(report(cluster)["backup"]["state"] == "failing", f"{report(cluster)}")
    expect("alarm_repository_damaged" in alarms(cluster), f"{alarms(cluster)}")

    scenario.step("after the repair, the next backup is incremental")
    flip_byte(pack)
    point = vault.back_up("vm1")
    expect(not report(cluster)["backup"]["success"]["result"]["full_read"], f"{report(cluster)}")
    expect(backups.payload_of(vault.read_disks(point)["vda"], len(payload)) == payload, "payload")
    expect(len(backups.bitmaps(cluster, "vm1")) == 1, f"{backups.bitmaps(cluster, 'vm1')}")

    scenario.step("an automatic test finds damage in data that the newest point has inherited")
    flip_byte(pack)
    vault.back_up("vm1")
    declare(cluster, vault, auto_test_every="10s")
    wait_until(lambda: report(cluster)["backup"]["state"] == "lost", 60.0, "the damage is found")
    expect("alarm_point_damaged" in alarms(cluster), f"{alarms(cluster)}")

    scenario.step("after the repair, it reads all data and boots a copy, whose agent replies")
    flip_byte(pack)
    wait_until(lambda: report(cluster)["test"]["state"] == "ok", 120.0, "the test passes")
    found = report(cluster)
    declare(cluster, vault)
    result = found["test"]["success"]["result"]
    expect(result["read_back"]["bytes"] == result["read_back"]["total"], f"{result}")
    expect([check["result"] for check in result["checks"]] == ["passed"], f"{result}")
    expect(found["backup"]["state"] == "ok", f"{found}")
    backups.wait_clean(cluster, 60.0)


if __name__ == "__main__":
    run(body, node_count=1, programs={"restic": "restic", "nbdkit": "nbdkit"})
