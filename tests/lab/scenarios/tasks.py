#!/usr/bin/python3
# ctest: full
"""Another node follows and cancels a backup whose restic hangs, and follows a drain."""

import concurrent.futures
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.guests import qcow2_device  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0


def task(cluster, *words):
    return cluster.ctl_json("n2", "task", *words, timeout=backups.JOB_TIMEOUT)


def newest(cluster, kind):
    return next(one for one in task(cluster, "list").final["tasks"] if one["kind"] == kind)


def begin_stalled_backup(cluster):
    """Starts a backup, stops its restic, and returns the id of the task."""
    node = cluster.node("n1")
    backups.require(cluster, "n1", "now", "vm1", "--no-wait")
    stop = ["pkill", "-STOP", "--exact", "restic"]
    wait_until(lambda: node.run(stop, check=False).returncode == 0, DEADLINE, "restic runs", 0.02)
    stalled = newest(cluster, "backup")
    expect(stalled["state"] == "running" and stalled["node"] == "n1" and stalled["deadline"],
           f"the backup runs on n1 and has a deadline: {stalled}")
    return stalled["id"]


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster, slow_key=True)
    disk = qcow2_device(cluster.topology)  # libvirt migrates no file on a local file system
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], backup="n2",
                       vms_per_node=1, hardware={"vm1": {"disk_xml": disk}},
                       migration="{ transport: tcp }", keys={"vm1": vault.policy(quiesce="never")})

    with Records.of(cluster) as records, concurrent.futures.ThreadPoolExecutor() as pool:
        records.wait_write("vm1")

        scenario.step("a hung backup is cancelled, and a client that waits for it fails")
        stalled = begin_stalled_backup(cluster)
        waiting = pool.submit(task, cluster, "wait", stalled)
        expect(task(cluster, "cancel", stalled).returncode == 0, "the cancellation failed")
        reply = waiting.result()
        expect(reply.returncode == 1 and reply.final["task"]["result"] == "cancelled", f"{reply}")
        expect(task(cluster, "cancel", stalled).has("task_already_ended"), "it has not ended")
        backups.wait_clean(cluster)
        expect(not vault.points("vm1"), "the cancelled backup has stored a point")

        scenario.step("the next backup succeeds, and its point has the guest's data")
        acks = records.acks("vm1")
        backups.require(cluster, "n1", "now", "vm1", "--no-wait")
        reply = task(cluster, "wait", newest(cluster, "backup")["id"])
        expect(reply.returncode == 0, f"the backup: {reply}")
        backups.require_records(vault.read_disks(vault.points("vm1")[-1]), acks)

        scenario.step("a drain ends a hung backup, and migrates the VM")
        stalled = begin_stalled_backup(cluster)
        cluster.ctl("n2", "node", "drain", "n1", "--no-wait", "--force")
        reply = task(cluster, "wait", newest(cluster, "drain")["id"])
        expect(reply.returncode == 0, f"the drain: {reply}")
        expect(newest(cluster, "migration")["result"] == "succeeded", "the VM did not migrate")
        ended = task(cluster, "show", stalled).final["tasks"][0]
        expect(ended["result"] == "cancelled", f"the backup: {ended}")
        view.wait_vms(cluster, "n2", {"vm1": "n2"}, DEADLINE)
        records.verify("vm1")

        scenario.step("the text output names every task")
        listed = cluster.ctl("n2", "task", "list")
        print(listed, cluster.ctl("n2", "task", "show", stalled))
        expect(all(one["id"] in listed for one in task(cluster, "list").final["tasks"]), listed)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic", "nbdkit": "nbdkit"})
