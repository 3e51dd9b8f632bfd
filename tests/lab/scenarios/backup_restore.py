#!/usr/bin/python3
# capability: Restore in place, as a copy and in a new cluster
# ctest: full
"""VMs are restored in place and as a copy. The whole cluster and its storage are then deleted, and
its VMs, one with UEFI and a TPM, run again in a new cluster from the repository alone."""

import os
import shutil
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import actions, backups, firmware, view  # noqa: E402
from clusterlab.cluster import Cluster  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import Guest, disk_element, make_image  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

CAPACITY = {"n1": 8, "n2": 8}
PAYLOAD_KIB = 16
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def payload(cluster, vm):
    """Returns what the guest reads where backups.write_payload writes."""
    return bytes.fromhex(in_guest(
        cluster, vm, f"dd if=/dev/vda bs=1024 skip={backups.PAYLOAD_MIB * 1024}"
        f" count={PAYLOAD_KIB} 2>/dev/null | xxd -p"))


def wait_booted(cluster, *names):
    def homes():
        vms = view.vms(cluster, "n1")
        found = {name: vms[name]["node"] for name in names if vms[name]["state"] == "running"}
        return found if len(found) == len(names) else None
    wait_until(homes, 60.0, f"{names} are running")
    view.wait_agents(cluster, homes(), firmware.BOOT_DEADLINE)


def restore(cluster, *words):
    return backups.command(cluster, "n1", "restore", *words)


def restore_in_old_cluster(scenario, saved):
    cluster = scenario.cluster
    later = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    reply = restore(cluster, "vm1")
    expect(reply.rejected("ctl_restore_not_confirmed"), f"a confirmation is required: {reply}")
    disk = Guest("vm1", 0, cluster.topology.shared_directory).disk
    reply = restore(cluster, "vm1", "--as", "twin", "--disk", f"vda={disk}", "--overwrite")
    expect(reply.returncode == 1, f"a copy cannot take the disk of the original: {reply}")
    expect(payload(cluster, "vm1") == later, "the original is unchanged")

    scenario.step("vm1 is restored in place, and as a copy")
    backups.require(cluster, "n1", "restore", "vm1", "--overwrite")
    backups.require(cluster, "n1", "restore", "vm1", "--as", "twin")
    vms = view.vms(cluster, "n1")
    expect(vms["twin"]["state"] == "stopped" and vms["twin"]["uuid"] != vms["vm1"]["uuid"],
           f"the copy is stopped, and has its own UUID: {vms['twin']}")
    cluster.ctl("n1", "vm", "start", "twin")
    wait_booted(cluster, "vm1", "twin")
    for name in ("vm1", "twin"):
        expect(payload(cluster, name) == saved, f"{name} has the data of the point")


def roll_back_after_restore(scenario, operator):
    cluster = scenario.cluster
    scenario.step("vm1 is restored to another disk, and no earlier version returns it to the old")
    version = str(cluster.ctl("n1", "config", "diff", "--json")["to"])
    files = os.path.join(cluster.topology.directory, "earlier")
    cluster.ctl("n1", "config", "export", "--at", version, "--to", files)
    operator.run("vms/vm1/stop")
    expect("vm1" not in {process.name for process in cluster.qemu_processes()}, "vm1 is off")
    cluster.ctl("n1", "delete", "vm", "vm1")
    disk = os.path.join(cluster.topology.shared_directory, "vm1-restored.img")
    backups.require(cluster, "n1", "restore", "vm1", "--disk", f"vda={disk}", "--original-is-off",
                    "--trust-point")
    operator.run("vms/vm1/start")
    wait_booted(cluster, "vm1")
    newest = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    result = cluster.ctl_result("n1", "apply", "-f", files)
    expect(result.returncode == 1 and "outdated_version" in result.stderr, f"rejected: {result}")
    result = cluster.ctl("n1", "config", "rollback", version, "--yes", "--json")
    expect(has(result["findings"], "rollback_keeps_sources")
           or has(result["findings"], "rollback_keeps_domain"), f"a warning: {result}")
    boot = in_guest(cluster, "vm1", BOOT_ID)
    operator.run("vms/vm1/restart")
    wait_booted(cluster, "vm1")
    expect(in_guest(cluster, "vm1", BOOT_ID) != boot, "vm1 has restarted")
    expect(payload(cluster, "vm1") == newest, "vm1 has kept its new disk")


def replace_cluster(scenario, kept):
    """Deletes the lab, with its nodes and its storage, except for the repositories."""
    old = scenario.cluster.topology
    folder = os.path.join(old.directory, "repositories")
    shutil.move(folder, kept)
    binaries = shutil.move(old.bin_directory, kept)
    scenario.cluster = Cluster.up(old.prefix, old.node_count, bin_directory=binaries,
                                  platform=old.platform)
    shutil.move(os.path.join(kept, "repositories"), folder)
    scenario.cluster.wait_formed()
    return scenario.cluster


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    policy = vault.policy(quiesce="never")
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       vm_capacity=CAPACITY, keys={"vm1": policy})
    actions.enable(cluster, "n2")
    operator = actions.Client(cluster, "n2", "operator")
    shared = cluster.topology.shared_directory
    data = make_image(os.path.join(shared, "win-data.raw"), "raw")
    win = firmware.FirmwareGuest("win", 1, shared, devices=disk_element(data, "vdb"))
    firmware.declare(cluster, "n1", win, f", {policy}")
    saved = backups.write_payload(cluster, "vm1", PAYLOAD_KIB)
    scenario.step("an operator backs vm1 up over HTTP, and tests the point")
    operator.run("vms/vm1/backup")
    expect("extra=1" in vault.restic("--no-lock", "snapshots", "--json"), "it is an extra point")
    operator.run("vms/vm1/test-backup")
    restore_in_old_cluster(scenario, saved)
    roll_back_after_restore(scenario, operator)
    wait_booted(cluster, "win")
    firmware.write(cluster, "win", "saved")
    backups.require(cluster, "n1", "now", "win")

    scenario.step("the cluster and its storage are deleted")
    with tempfile.TemporaryDirectory() as kept:
        cluster = replace_cluster(scenario, kept)
    expect(not os.path.exists(win.disk), "the disks are gone")
    cluster.initialize(workers=[], vm_capacity=CAPACITY, sections=backups.section([vault]))
    view.wait_online(cluster)

    scenario.step("a file at the path of a disk is not overwritten")
    write_file(win.disk, "precious")
    reply = restore(cluster, "win", "--overwrite", "--trust-point")
    with open(win.disk, encoding="utf-8") as file:
        expect(reply.rejected("restore_failed") and file.read() == "precious", f"{reply}")
    expect("win" not in view.vms(cluster, "n1"), "the failed restore leaves no declaration")
    os.remove(win.disk)

    scenario.step("both VMs are restored from the repository")
    backups.require(cluster, "n1", "restore", "win", "--trust-point")
    backups.require(cluster, "n1", "restore", "vm1", "--original-is-off", "--trust-point",
                    *vault.arguments)
    held = view.vms(cluster, "n1")["win"]
    expect(held["state"] == "held" and held["uuid"] == win.uuid, f"win is held: {held}")
    expect(held["firmware"]["state"] == "replicated", f"its firmware is replicated: {held}")
    cluster.ctl("n1", "vm", "release", "win")
    wait_booted(cluster, "vm1", "win")
    expect(payload(cluster, "vm1") == saved, "vm1 has its data")
    found = firmware.read(cluster, "win")
    expect(found == ({"saved"}, "saved"), f"win reads its UEFI variable and its TPM: {found}")

    scenario.step("a restore that skips a disk keeps the UEFI variables and the TPM state")
    firmware.write(cluster, "win", "later")
    backups.require(cluster, "n1", "restore", "win", "--skip", "vda", "--overwrite")
    wait_booted(cluster, "win")
    found = firmware.read(cluster, "win")
    expect(found == ({"saved", "later"}, "later"), f"win has kept its firmware state: {found}")
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=2, programs=firmware.PROGRAMS | {"restic": "restic", "curl": "curl"})
