#!/usr/bin/python3
# ctest: full timeout=1200
"""The mover, the daemon, libvirtd and the host are each killed during a backup and
during a restore. No guest stays frozen, no partial point is listed, nothing leaks, partly
restored disks do not boot, and the next job is correct.

The environment variable CASES selects cases by a regular expression, such as "backup .* mover".
The default has each victim and each moment for both jobs, and CASES=. has all 24 combinations.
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

from clusterlab import backups, declarations, guests, system, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

VIA = "n3"  # runs no VM, and is never killed
VICTIMS = ("mover", "clusterd", "libvirtd", "host")
DEADLINE = 120.0
PAYLOAD_KIB = 8
MIB = 1 << 20
BULK_MIB = 32  # of vdb, which a restore writes after vda, and for long enough to be interrupted
# Each moment is the appearance of a process whose command line matches.
BACKUP_MOMENTS = {"start": "clusterd-mover", "data": "restic.* backup .*clusterd-data",
                  "seal": "restic.* backup .*clusterd-seal"}
# At the moment "write", the restore has also changed vda already.
RESTORE_MOMENTS = {"start": "clusterd-mover", "read": "restic.* mount ", "write": "qemu-nbd"}
CASES = os.environ.get("CASES", "backup (start clusterd|data mover|data libvirtd|seal host)"
                       "|restore (start libvirtd|read mover|write clusterd|write host)")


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


def kill_during(cluster, words, pattern, victim, ready=lambda: True):
    """Runs `clusterctl backup WORDS`, and kills the victim when a matching process exists and
    `ready` returns true. Returns when no job is open and all nodes are back."""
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
        wait_until(lambda: ready() and appeared(), DEADLINE, f"a process matches {pattern}", 0.01)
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


def mount_file_system(cluster):
    """Gives the agent something to freeze. The disk is read-only, so no point includes it."""
    in_guest(cluster, "vm1", "[ -d /mnt/lost+found ] ||"
             " { mkdir -p /mnt && mount -t ext4 -o ro /dev/vdc /mnt; }")


def wait_guest(cluster, records):
    wait_until(lambda: view.vms(cluster, VIA)["vm1"]["state"] == "running", DEADLINE,
               "vm1 runs", 0.5)
    view.wait_agents(cluster, {"vm1": view.vms(cluster, VIA)["vm1"]["node"]}, DEADLINE)
    wait_until(lambda: not backups.is_frozen(cluster, "vm1"), DEADLINE, "vm1 is thawed", 0.5)
    records.wait_write("vm1")
    mount_file_system(cluster)


def kill_backup(cluster, vault, records, pattern, victim):
    known = {point["id"] for point in vault.points("vm1", VIA)}
    payload = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    acks = records.acks("vm1")
    kill_during(cluster, ["now", "vm1"], pattern, victim)
    wait_guest(cluster, records)
    expect(len(backups.bitmaps(cluster, "vm1")) <= 2, "a bitmap has leaked")
    backups.require(cluster, VIA, "now", "vm1")
    expect(len(backups.bitmaps(cluster, "vm1")) == 2, "each disk must have one bitmap")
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


def stored_payload(path, length):
    with open(path, "rb") as file:
        return backups.payload_of(file.read(), length)


def bulk_path(cluster):
    return os.path.join(cluster.topology.shared_directory, "bulk.raw")


def kill_restore(cluster, records, saved, bulk, pattern, victim):
    later = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    in_guest(cluster, "vm1", f"dd if=/dev/zero of=/dev/vdb bs=1M seek={backups.PAYLOAD_MIB}"
             f" count={BULK_MIB} oflag=direct")
    vda = declarations.plan_guests(cluster.topology, ["n1"], 1)[0][1].disk
    writing = pattern == RESTORE_MOMENTS["write"]
    restore = ["restore", "vm1", "saved", "--overwrite"]
    before = view.last_event(cluster, VIA)
    original = cluster.qemu_pids()
    kill_during(cluster, restore, pattern, victim,
                lambda: not writing or stored_payload(vda, len(saved)) == saved)
    # A job ends the guest before it writes, so the disks of a surviving guest are unchanged.
    survived = cluster.qemu_pids() == original
    if not survived and has(view.events(cluster, VIA, before), "restore_failed_partly"):
        print("    the restore has failed after it began to write")
        cluster.ctl_result(VIA, "vm", "start", "vm1", "--no-wait")
        holds_for(lambda: not cluster.qemu_processes(), 2.0, "the partial disks do not boot", 0.2)
    else:
        # The mover does not need libvirtd, so it completes the restore without it.
        expect(not writing or victim == "libvirtd", "the partly written disks are reported")
        wait_guest(cluster, records)
        found = guest_payload(cluster), stored_payload(bulk_path(cluster), len(bulk))
        expect(found in ((saved, bulk), (later, bytes(len(bulk)))),
               "the disks are neither old nor restored")
    backups.require(cluster, VIA, *restore)
    wait_guest(cluster, records)
    expect(guest_payload(cluster) == saved, "the guest does not have the point's payload")
    expect(stored_payload(bulk_path(cluster), len(bulk)) == bulk, "vdb differs from the point")


def cases(scenario, job, moments):
    for victim in VICTIMS:
        for moment, pattern in moments.items():
            if re.search(CASES, f"{job} {moment} {victim}"):
                scenario.step(f"{job}, at its {moment}: {victim} is killed")
                yield pattern, victim


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster, slow_key=True)
    bulk = os.urandom(BULK_MIB * MIB)
    with open(bulk_path(cluster), "wb") as file:
        file.write(bytes(backups.PAYLOAD_MIB * MIB) + bulk)
    files = os.path.join(cluster.topology.shared_directory, "files.raw")
    system.run(["mkfs.ext4", "-q", files, "4M"])
    disks = (guests.disk_element(bulk_path(cluster), "vdb")
             + guests.disk_element(files, "vdc", extra="<readonly/>"))
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], backup="n2", vms_per_node=1,
                       vm_capacity={"n1": 2, "n2": 2, VIA: 0},
                       hardware={"vm1": {"devices": disks}},
                       keys={"vm1": vault.policy(quiesce="require")})
    # A file with a second link is overwritten in place, so a failure leaves it partly written.
    for path in (declarations.plan_guests(cluster.topology, ["n1"], 1)[0][1].disk,
                 bulk_path(cluster)):
        os.link(path, path + ".link")
    with Records.of(cluster) as records:
        records.wait_write("vm1")
        mount_file_system(cluster)
        saved = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
        backups.require(cluster, VIA, "now", "vm1", "--name", "saved")
        for pattern, victim in cases(scenario, "backup", BACKUP_MOMENTS):
            kill_backup(cluster, vault, records, pattern, victim)
        for pattern, victim in cases(scenario, "restore", RESTORE_MOMENTS):
            kill_restore(cluster, records, saved, bulk, pattern, victim)

    scenario.step("no lock remains, a prune removes the unsealed snapshots, and the data is sound")
    backups.require(cluster, VIA, "prune", vault.name)
    snapshots = os.listdir(os.path.join(vault.location, "snapshots"))
    expect(len(snapshots) == 2 * len(vault.points("vm1", VIA)), f"snapshots: {snapshots}")
    vault.restic("check", "--read-data")


if __name__ == "__main__":
    run(body, node_count=3,
        programs={"restic": "restic", "mkfs.ext4": "e2fsprogs"})
