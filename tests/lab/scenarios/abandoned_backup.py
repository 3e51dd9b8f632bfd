#!/usr/bin/python3
# ctest: full timeout=600
"""The daemon is killed while a guest is frozen, and while a capture is open, and does not return.
The command of clusterd-thaw.service releases the guest, and the next backup is still incremental.
It leaves the job of a running daemon alone (D3).
"""

import contextlib
import json
import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, system, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0


def has_capture(cluster):
    reply = virsh_of(cluster)("vm1", "qemu-monitor-command", "vm1", '{"execute":"query-jobs"}')
    return bool(json.loads(reply)["return"])


@contextlib.contextmanager
def backup(cluster):
    with cluster.node("n2").popen(["clusterctl", "backup", "now", "vm1"],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
        try:
            yield command
        finally:
            command.kill()


def release_guests(node):
    node.run(["clusterd", "--release-guests"])


def kill_while_frozen(cluster, node):
    """The freeze lasts only moments, so this stops the daemon as soon as it has written its mark,
    and lets it continue in steps until the guest is frozen."""
    marks = node.live_path("/run/clusterd/frozen")
    daemon = node.service_pid("clusterd")
    for _ in range(10):
        with backup(cluster) as command:
            wait_until(lambda: os.listdir(marks) or command.poll() is not None, DEADLINE,
                       "the job is about to freeze the guest", 0.0005)
            while os.listdir(marks):
                os.kill(daemon, signal.SIGSTOP)
                if os.listdir(marks) and backups.is_frozen(cluster, "vm1"):
                    node.hold_service("clusterd")
                    if backups.is_frozen(cluster, "vm1"):
                        return
                    restart(cluster, node)
                    daemon = node.service_pid("clusterd")
                os.kill(daemon, signal.SIGCONT)
            command.wait(DEADLINE)
    expect(False, "the guest was never seen frozen")


def stop_movers(node, stopped):
    """Suspends the movers of the node's daemon, adds them to `stopped`, and returns that."""
    movers = system.run(["pgrep", "--parent", str(node.service_pid("clusterd")), "--exact",
                         "clusterd-mover"], check=False).stdout.split()
    for pid in map(int, movers):
        os.kill(pid, signal.SIGSTOP)
        stopped.append(pid)
    return stopped


def restart(cluster, node):
    node.release_service("clusterd")
    view.wait_online(cluster, deadline=DEADLINE)
    wait_until(lambda: not view.status(cluster, "n2")["backups"]["jobs"], DEADLINE,
               "no job is open", 0.5)
    backups.wait_clean(cluster, DEADLINE)


def require_incremental_backup(cluster, vault, payload):
    result = backups.require(cluster, "n2", "now", "vm1").final["job"]["result"]
    expect(result["full_read"] is None and result["quiesced"], f"the backup: {result}")
    disk = vault.read_disks(vault.points("vm1", "n2")[-1])["vda"]
    expect(backups.payload_of(disk, len(payload)) == payload, "the point lacks the last writes")


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    vault = backups.Repository(cluster, slow_key=True)
    files = os.path.join(cluster.topology.shared_directory, "files.raw")
    system.run(["mkfs.ext4", "-q", files, "4M"])
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], backup="n2", vms_per_node=1,
                       hardware={"vm1": {"devices": guests.disk_element(files, "vdb",
                                                                        extra="<readonly/>")}},
                       keys={"vm1": vault.policy(quiesce="require")})
    in_guest(cluster, "vm1", "mkdir -p /mnt && mount -t ext4 -o ro /dev/vdb /mnt")
    backups.require(cluster, "n2", "now", "vm1")

    scenario.step("the daemon is killed while the guest is frozen")
    kill_while_frozen(cluster, node)
    release_guests(node)
    expect(not backups.is_frozen(cluster, "vm1"), "the guest is still frozen")
    expect(not has_capture(cluster), "the capture is still open")
    payload = backups.write_payload(cluster, "vm1", 8)
    restart(cluster, node)
    require_incremental_backup(cluster, vault, payload)

    scenario.step("the capture of a running daemon stays open")
    payload = backups.write_payload(cluster, "vm1", 8)
    movers = []
    with backup(cluster):
        wait_until(lambda: has_capture(cluster) and stop_movers(node, movers), DEADLINE,
                   "the capture is read", 0.02)
        release_guests(node)
        expect(has_capture(cluster), "the capture of a running job was ended")

        scenario.step("the daemon is killed while the capture is open")
        node.hold_service("clusterd")
    expect(has_capture(cluster), "the capture has ended by itself")
    release_guests(node)
    expect(not has_capture(cluster), "the capture is still open")
    for pid in movers:  # they have stood for readers that cannot be killed
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)
    restart(cluster, node)
    require_incremental_backup(cluster, vault, payload)


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic", "mkfs.ext4": "e2fsprogs"})
