#!/usr/bin/python3
# ctest: full timeout=1800
"""The mover, the daemon, libvirtd and the host are each killed at several moments of a backup and
of a restore. No guest stays frozen, no partial point is listed, nothing leaks, partly restored
disks do not boot, and the next job is correct.

The environment variable CASES selects cases by a regular expression, such as "backup .* mover".
"""

import contextlib
import glob
import os
import re
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

VIA = "n3"  # runs no VM, and is never killed
VICTIMS = ("mover", "clusterd", "libvirtd", "host")
DEADLINE = 120.0
PAYLOAD_KIB = 8
# Each moment is the appearance of a process whose command line matches.
BACKUP_MOMENTS = {"start": "clusterd-mover", "data": "restic.* backup .*clusterd-data",
                  "seal": "restic.* backup .*clusterd-seal"}
RESTORE_MOMENTS = {"start": "clusterd-mover", "write": "restic.* mount "}


def descendants(pid):
    """Returns {pid: command line} for the processes below `pid`."""
    found = {}
    for path in glob.glob(f"/proc/{pid}/task/*/children"):
        with contextlib.suppress(OSError), open(path, encoding="ascii") as children:
            for child in map(int, children.read().split()):
                with open(f"/proc/{child}/cmdline", encoding="utf-8") as file:
                    found[child] = file.read().replace("\0", " ")
                found |= descendants(child)
    return found


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill_during(cluster, words, pattern, victim):
    """Runs `clusterctl backup WORDS`, and kills the victim when a matching process appears. Returns
    when no job is open and all nodes are back."""
    daemons = {name: cluster.node(name).service_pid("clusterd") for name in ("n1", "n2")}
    hit = []

    def appeared():
        for name, daemon in daemons.items():
            processes = descendants(daemon)
            movers = [pid for pid, line in processes.items() if line.endswith("clusterd-mover ")]
            if movers and any(re.search(pattern, line) for line in processes.values()):
                hit[:] = [cluster.node(name), movers]
        return hit
    with cluster.node(VIA).popen(["clusterctl", "backup", *words],
                                 stdout=subprocess.DEVNULL) as command:
        wait_until(appeared, DEADLINE, f"a process matches {pattern}", 0.03)
        node, movers = hit
        # The job must not end before the victim has.
        send(movers, signal.SIGSTOP)
        if victim == "host":
            node.power_cut()
            wait_until(lambda: view.node_state(cluster, VIA, node.name) == "dead", DEADLINE,
                       f"{node.name} is fenced", 0.5)
            node.boot()
            cluster.wait_formed()
        elif victim == "mover":
            send(movers, signal.SIGKILL)
        else:
            expect(node.kill_service(victim), f"{victim} was not running")
            send(movers, signal.SIGCONT)
        command.wait(DEADLINE)
    view.wait_online(cluster, deadline=DEADLINE)
    wait_until(lambda: not view.status(cluster, VIA)["backups"]["jobs"], DEADLINE,
               "no job is open", 0.5)
    backups.wait_clean(cluster, DEADLINE)


def wait_guest(cluster, records):
    wait_until(lambda: view.vms(cluster, VIA)["vm1"]["state"] == "running", DEADLINE,
               "vm1 runs", 0.5)
    view.wait_agents(cluster, {"vm1": view.vms(cluster, VIA)["vm1"]["node"]}, DEADLINE)
    wait_until(lambda: not backups.is_frozen(cluster, "vm1"), DEADLINE, "vm1 is thawed", 0.5)
    records.wait_write("vm1")


def kill_backup(cluster, vault, records, pattern, victim):
    known = {point["id"] for point in vault.points("vm1", VIA)}
    payload = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    acks = records.acks("vm1")
    kill_during(cluster, ["now", "vm1"], pattern, victim)
    wait_guest(cluster, records)
    expect(len(backups.bitmaps(cluster, "vm1")) <= 1, "a bitmap has leaked")
    backups.require(cluster, VIA, "now", "vm1")
    expect(len(backups.bitmaps(cluster, "vm1")) == 1, "the disk must have one bitmap")
    # The interrupted backup may have been sealed. Its point must be complete then.
    points = [point for point in vault.points("vm1", VIA) if point["id"] not in known]
    expect(len(points) in (1, 2), f"new points: {points}")
    for point in points:
        disks = vault.read_disks(point)
        backups.require_records(disks, acks)
        expect(backups.payload_of(disks["vda"], len(payload)) == payload, f"{point} is wrong")
    records.verify("vm1")


def guest_payload(cluster):
    return bytes.fromhex(in_guest(cluster, "vm1", f"dd if=/dev/vda iflag=direct bs=4096 count="
                                  f"{PAYLOAD_KIB // 4} skip={backups.PAYLOAD_MIB * 256} | xxd -p"))


def kill_restore(cluster, records, saved, pattern, victim):
    later = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    restore = ["restore", "vm1", "saved", "--overwrite"]
    before = view.last_event(cluster, VIA)
    original = cluster.qemu_pids()
    kill_during(cluster, restore, pattern, victim)
    # A job ends the guest before it writes, so the disks of a surviving guest are unchanged.
    survived = cluster.qemu_pids() == original
    if not survived and has(view.events(cluster, VIA, before), "restore_failed_partly"):
        print("    the restore has failed after it began to write")
        cluster.ctl_result(VIA, "vm", "start", "vm1", "--no-wait")
        holds_for(lambda: not cluster.qemu_processes(), 2.0, "the partial disks do not boot", 0.2)
    else:
        wait_guest(cluster, records)
        expect(guest_payload(cluster) in (saved, later), "the disk is neither old nor restored")
    backups.require(cluster, VIA, *restore)
    wait_guest(cluster, records)
    expect(guest_payload(cluster) == saved, "the guest does not have the point's payload")


def cases(scenario, job, moments):
    for victim in VICTIMS:
        for moment, pattern in moments.items():
            if re.search(os.environ.get("CASES", ""), f"{job} {moment} {victim}"):
                scenario.step(f"{job}, at its {moment}: {victim} is killed")
                yield pattern, victim


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], backup="n2", vms_per_node=1,
                       vm_capacity={"n1": 2, "n2": 2, VIA: 0},
                       keys={"vm1": vault.policy(quiesce="require")})
    with Records.of(cluster) as records:
        records.wait_write("vm1")
        saved = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
        backups.require(cluster, VIA, "now", "vm1", "--name", "saved")
        for pattern, victim in cases(scenario, "backup", BACKUP_MOMENTS):
            kill_backup(cluster, vault, records, pattern, victim)
        for pattern, victim in cases(scenario, "restore", RESTORE_MOMENTS):
            kill_restore(cluster, records, saved, pattern, victim)

    scenario.step("no lock remains, a prune removes the unsealed snapshots, and the data is sound")
    backups.require(cluster, VIA, "prune", vault.name)
    snapshots = os.listdir(os.path.join(vault.location, "snapshots"))
    expect(len(snapshots) == 2 * len(vault.points("vm1", VIA)), f"snapshots: {snapshots}")
    vault.restic("check", "--read-data")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=3000, programs={"restic": "restic"})
