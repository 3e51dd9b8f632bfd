#!/usr/bin/python3
# ctest: full
"""Restore points follow the wall clocks. Wrong clocks and expiring certificates raise alarms."""

import datetime
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, view  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DAY = 86400


def wait_alarm(cluster, code, present=True, **arguments):
    wait_until(lambda: has(view.status(cluster, "n1")["alarms"], code, **arguments) == present,
               60.0, f"{code} is {'raised' if present else 'gone'}", 0.3)


def set_clocks(cluster, ahead):
    """Steps one clock after the other. The alarm shows that the cluster has seen each step."""
    cluster.node("n2").set_wall_clock(ahead)
    wait_alarm(cluster, "alarm_clock_differs")
    expect(cluster.metrics("n1").value("clusterd_alarm", runbook="ClocksDiffer") == 1,
           "the metric counts it")
    cluster.node("n1").set_wall_clock(ahead)
    wait_alarm(cluster, "alarm_clock_differs", present=False)


def back_up(cluster, vault, disk, ahead):
    """Backs up new data, checks the date of its point, and returns the data."""
    data = os.urandom(4096)
    with open(disk, "r+b") as file:
        file.write(data)
    backups.require(cluster, "n1", "now", "vm1")
    dated = datetime.datetime.fromisoformat(vault.points("vm1")[-1]["time"]).timestamp()
    expect(abs(dated - time.time() - ahead) < 120, f"the point has the date {dated}")
    zone = datetime.timezone(datetime.timedelta(hours=5, minutes=30))
    local = datetime.datetime.fromtimestamp(dated, zone).isoformat(timespec="milliseconds")
    listed = cluster.node("n1").run(["clusterctl", "backup", "list", "vm1"]).stdout
    expect(local in listed, f"the list has the local time {local}: {listed}")

    def exported():
        return cluster.metrics("n1").value("clusterd_backup_last_success_timestamp_seconds",
                                           kind="backup") or 0
    wait_until(lambda: abs(exported() - dated) < 120, 30.0, "the metric has the same date", 0.3)
    return data


def body(scenario):
    cluster = scenario.cluster
    authority = os.path.join(cluster.topology.shared_directory, "ca.pem")
    cluster.node("n1").run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days",
                            "8", "-subj", "/CN=ca", "-keyout", "/dev/null", "-out", authority])
    for node in cluster.nodes.values():
        node.set_wall_clock(0)
        node.release_service("clusterd")
    vault = backups.Repository(cluster, ca_file=authority)
    vault.create()
    cluster.initialize(sections=backups.section([vault]), workers=["n1"], vms_per_node=1,
                       settings="time_zone: Asia/Kolkata",
                       keys={"vm1": "state: stopped\n    " + vault.policy(every="0s")})
    view.wait_online(cluster)
    disk = declarations.plan_guests(cluster.topology, ["n1"], 1)[0][1].disk

    scenario.step("the clocks jump ahead by a week")
    set_clocks(cluster, 7 * DAY)
    back_up(cluster, vault, disk, 7 * DAY)
    wait_alarm(cluster, "alarm_certificate_expires", node="n2", certificate=authority)

    scenario.step("the clocks are corrected, so the newest point does not have the last date")
    set_clocks(cluster, 0)
    newest = back_up(cluster, vault, disk, 0)
    with open(disk, "r+b") as file:
        file.write(bytes(len(newest)))
    backups.require(cluster, "n1", "restore", "vm1", "--overwrite")
    with open(disk, "rb") as file:
        expect(file.read(len(newest)) == newest, "the restore has used the newest point")


if __name__ == "__main__":
    run(body, node_count=2, token_ms=5000, hold_clusterd=True,
        programs={"faketime": "faketime", "restic": "restic"})
