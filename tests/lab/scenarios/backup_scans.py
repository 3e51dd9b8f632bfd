#!/usr/bin/python3
# ctest: full
"""The status follows the repositories: a node with a wrong password, a point that restic has
removed, and both repositories replaced by empty ones. The new points have the guest's data."""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

PASSWORD = "/run/vault.password"  # each node has its own


def wait_status(cluster, condition, description):
    wait_until(lambda: condition(view.status(cluster, "n2")), 90.0, description, 0.5)


def wait_counts(cluster, points, copies):
    def matches(status):
        vm = status["backups"]["vms"][0]
        counts = [(vm[key] or {}).get("count") for key in ("points", "copies")]
        return counts == [points, copies] and vm["backup"]["state"] == vm["copy"]["state"] == "ok"
    wait_status(cluster, matches, f"vm1 is ok with {points} points and {copies} copies")


def set_password(cluster, node, text):
    write_file(cluster.node(node).live_path(PASSWORD), text, mode=0o600)


def replace_with_empty(repository):
    """Replaces the repository at once, so that no job finds half of one."""
    empty = backups.Repository(repository.cluster, repository.name + "-empty")
    shutil.copy(repository.password_file, empty.password_file)
    empty.create()
    os.rename(repository.location, repository.location + "-old")
    os.rename(empty.location, repository.location)


def require_payload(repository, payload):
    disk = repository.read_disks(repository.points("vm1")[-1])["vda"]
    expect(backups.payload_of(disk, len(payload)) == payload, f"{repository.name} lacks the data")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster, scan_every="5s", copy_to="offsite",
                               secrets={"password": PASSWORD})
    offsite = backups.Repository(cluster, "offsite", scan_every="5s")
    with open(vault.password_file, encoding="ascii") as file:
        password = file.read()
    for node in cluster.nodes:
        set_password(cluster, node, password)
    backups.initialize(cluster, {"vm1": "n1"}, [vault, offsite], workers=["n1"], backup="n2",
                       vms_per_node=1, keys={"vm1": vault.policy(every="24h", quiesce="never")})

    scenario.step("the status counts the points, the copies and the blobs")
    wait_counts(cluster, 1, 1)
    payload = backups.write_payload(cluster, "vm1", 64)
    newest = vault.back_up("vm1")
    wait_counts(cluster, 2, 2)
    backups.require(cluster, "n2", "scan", "vault")
    report = view.status(cluster, "n2")["backups"]["repositories"][1]
    expect(report["blobs"] == len(vault.restic("--no-lock", "list", "blobs").splitlines()),
           f"the size of the index: {report}")
    expect(all(node["usable"] and node["free_bytes"] for node in report["nodes"]), f"{report}")

    scenario.step("a node with a wrong password raises an alarm, and gets no jobs")
    set_password(cluster, "n1", "wrong\n")
    checks = view.doctor(cluster, "n2")[1]
    expect(has(checks, "alarm_repository_unusable", node="n1", cause="wrong_password")
           and not has(checks, "alarm_repository_unusable", node="n2"), f"doctor: {checks}")
    expect(has(checks, "repository_shares_storage", repository="vault", vm="vm1"),
           f"the lab has disks and repositories on one file system: {checks}")
    expect(backups.require(cluster, "n2", "check", "vault").final["job"]["node"] == "n2",
           "the check ran on n1")
    set_password(cluster, "n1", password)
    wait_status(cluster, lambda status: not has(status["alarms"], "alarm_repository_unusable"),
                "n1 notices the new password file")

    scenario.step("a newest point that restic has removed is replaced")
    expect(not has(view.events(cluster, "n2"), "backup_points_vanished"), "a false alarm")
    vault.restic("forget", newest["snapshot"])
    wait_status(cluster, lambda status: has(status["alarms"], "alarm_points_lost", points=1,
                                            repository="vault"), "the loss raises an alarm")
    wait_counts(cluster, 2, 3)
    require_payload(vault, payload)
    backups.require(cluster, "n2", "scan", "vault")
    expect(not has(view.status(cluster, "n2")["alarms"], "alarm_points_lost"), "the alarm stays")

    scenario.step("empty repositories are filled again")
    replace_with_empty(offsite)
    wait_counts(cluster, 2, 2)
    require_payload(offsite, payload)
    replace_with_empty(vault)
    wait_counts(cluster, 1, 3)
    require_payload(vault, payload)
    lost = find(view.status(cluster, "n2")["alarms"], "alarm_points_lost")
    expect([each["args"]["points"] for each in lost] == [3, 2], f"the alarms: {lost}")


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic"})
