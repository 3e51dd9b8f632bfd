#!/usr/bin/python3
# ctest: full timeout=3000
"""A mirrored disk is verified, repaired, grown, backed up, restored and accepted when stale. A VM
without XML gets a mirror from its storage."""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    backups, bare_guest, configs, drbd, generated_vms, hosts, notices,
)
from clusterlab.mirrors import MINOR, MIRROR, SIZE, VM, MirrorLab, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.sector_guest import RECORDS_END, WRITER  # noqa: E402

BLOCK = 4096


def doctor(lab):
    """`clusterctl doctor` finds the host ready for mirrors, but not without nft."""
    reply = lab.ctl_json("doctor")
    expect(reply.has("doctor_mirroring_ok"), f"{reply}")
    # Only this command loses the program, so the daemon keeps its filter.
    script = 'mount --bind /dev/null "$(command -v nft)"; clusterctl --json doctor'
    result = lab.home.run(["unshare", "--mount", "sh", "-ec", script], check=False, timeout=60.0)
    expect(result.returncode == 1, f"doctor fails: {result}")
    checks = json.loads(result.stdout.splitlines()[-1])["checks"]
    problems = [check for check in checks if check["result"] == "problem"]
    expect(notices.has(problems, "doctor_drbd_filter_unusable")
           and not notices.has(checks, "doctor_mirroring_ok"), f"the filter is missing: {checks}")


def verify(lab):
    """A verification finds a corrupt block, and a resynchronization repairs it."""
    _, other = lab.pair
    reply = lab.ctl_json("mirror", "verify", MIRROR)
    expect(reply.returncode == 0 and lab.mirror()["verified"], f"the copies are equal: {reply}")
    lab.volume(other).write(SIZE - BLOCK, b"corrupt")
    reply = lab.ctl_json("mirror", "verify", MIRROR)
    expect(reply.returncode != 0 and reply.has("mirror_copies_differ", bytes=BLOCK), f"{reply}")
    lab.wait_alarm("alarm_mirror_differing", mirror=MIRROR)
    lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")
    lab.wait_state("healthy")
    expect(b"corrupt" not in lab.volume(other).read(), "the good copy has replaced the other")


def grow(lab):
    """The disk grows below the running guest."""
    (home, other), boots = lab.pair, lab.records.boots()
    size = lab.mirror()["size"] + (8 << 20)
    lab.declare_mirror(size=size)
    lab.wait(lambda: int(home.shell(f"virsh domblkinfo {VM} vda").split()[1]) == size,
             "QEMU has the new size")
    bare_guest.fill(home, ["vda"], 7, size - BLOCK, BLOCK)
    expect(lab.volume(other).read()[size - 1] == 7, "the new part is mirrored")
    expect(lab.records.boots() == boots, "the guest has kept running")


def back_up_and_restore(lab):
    """Backups are taken of the running and the stopped VM, and a restore changes both copies."""
    home, other = lab.pair
    shared, vault = lab.cluster.topology.shared_directory, f"{hosts.SHARED}/vault"
    lab.ctl("backup", "init", vault, "--password-file", configs.SECRET_FILE)
    lab.share("password", lab.cluster.topology.bmc_password)
    backups.weaken_key(f"{shared}/vault", f"{shared}/password")
    lab.apply(repositories={"vault": {
        "location": vault, "secrets": {"password": configs.SECRET_FILE},
        "prune_every": "0s", "scan_every": "0s", "check_every": "0s"}})
    lab.declare_vm(backup={"repository": "vault", "every": "0s", "quiesce": "never"})
    bare_guest.fill(home, ["vda"], 1, RECORDS_END, BLOCK)
    lab.ctl("backup", "now", VM, "--name", "running")
    bare_guest.fill(home, ["vda"], 2, RECORDS_END, BLOCK)
    lab.ctl("vm", "stop", VM)
    lab.cluster.ctl(other.name, "backup", "now", VM, "--name", "stopped")
    # The second point has every record, which the check after this case requires.
    for mark, point in enumerate(("running", "stopped"), 1):
        lab.ctl("backup", "restore", VM, point, "--overwrite")
        marks = [lab.volume(node).read()[RECORDS_END] for node in (home, other)]
        expect(marks == [mark, mark], f"both copies have the point `{point}`: {marks}")
    lab.ctl("vm", "start", VM)


def promoted_by_hand(lab):
    """A stale copy is promoted by hand and changed. It is kept until the operator discards it."""
    other = write_to_stale_copy(lab)
    other.shell("systemctl start clusterd")
    lab.cluster.heal()
    discard(lab, other, lambda content: b"manual" in content)


def replaced_after_split_brain(lab):
    """The volumes of a copy with a split brain are removed, and the copy is rebuilt by itself."""
    other = write_to_stale_copy(lab)
    other.shell(f"udevadm settle; drbdsetup secondary {MINOR}")
    lab.cluster.heal()
    lab.wait(lambda: f"{MIRROR}.split-brain" in other.shell("ls /run/clusterd/mirrors"),
             "DRBD reports the split brain")
    other.shell("systemctl start clusterd")
    lab.wait_alarm("alarm_mirror_diverged", mirror=MIRROR, node=other.name)
    other.shell(f"""systemctl stop clusterd
        drbdsetup down {MIRROR}; lvremove --yes {drbd.GROUP}
        systemctl start clusterd""")


def attached_by_hand(lab):
    """Another volume is attached while the daemon is down, and is isolated."""
    _, other = lab.pair
    other.shell(f"""systemctl stop clusterd; drbdadm detach {MIRROR}; drbdadm apply-al {MIRROR}
        drbdmeta {MINOR} v08 /dev/{drbd.GROUP}/{lab.volume_name}+meta flex-external write-dev-uuid 1
        drbdadm attach {MIRROR}; systemctl start clusterd""")
    lab.wait_alarm("alarm_mirror_diverged", mirror=MIRROR, node=other.name)
    lab.wait(lambda: "cs:StandAlone" in drbd.state(other, MINOR), "the copy is isolated")
    lab.wait_write()
    lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")


def accept(lab):
    """Only a stale copy is left. The VM waits until the operator accepts it."""
    home, other = lab.pair
    mirrored = len(lab.records.acks(WRITER))
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    volume = lab.volume(home)
    home.power_cut()
    lab.cluster.heal()
    newer, pulses = volume.read(), lab.records.pulses()
    lab.wait_alarm("alarm_mirror_unavailable", mirror=MIRROR)
    lab.wait_dead(home)
    expect("ds:UpToDate" in drbd.state(other, MINOR), "DRBD does not know that the copy is stale")
    reply = lab.ctl_json("mirror", "accept", MIRROR, other.name)
    expect(reply.returncode != 0 and reply.has("ctl_mirror_accept_stale"),
           f"the command shows the age, and needs a confirmation: {reply}")
    expect(lab.records.pulses() == pulses, "the VM has not started")
    given_up = lab.records.acks(WRITER)[mirrored:]
    lab.ctl("mirror", "accept", MIRROR, other.name, "--yes")
    lab.wait_write()
    expect(lab.records.lost(WRITER), "the check of the records detects this loss")
    lab.records.forget(WRITER, given_up)
    lab.boot(home)
    discard(lab, home, lambda content: content == newer)


def from_image(lab):
    """A VM without XML gets a new mirror with its image, which grows with the size of its disk."""
    def declare(size):
        lab.apply(storage={"local": {"mirrors": {"nodes": ["n1", "n2"]}}},
                  vms={"vm2": {"memory": "32MiB", "disks": {
                      "vda": {"image": f"{hosts.SHARED}/system.raw", "size": f"{size}MiB"}}}})

    def wait_copies(size):
        second.wait(lambda: all(len(data) >= size << 20 and data.startswith(booted) for data in (
            second.volume(node).read() for node in second.pair)),
            f"both copies have {size} MiB, with the image and the mark of the guest")
        second.wait_state("healthy")

    booted = generated_vms.after_boot(generated_vms.write_sector_image(
        f"{lab.cluster.topology.shared_directory}/system.raw", 2))
    declare(8)
    volume, = lab.ctl("storage", "volumes", "--json")["volumes"]
    second = MirrorLab(lab.scenario, "vm2", volume["name"])
    home = second.home
    wait_copies(8)
    run_id = home.shell("virsh domid vm2")
    declare(16)
    lab.wait(lambda: int(home.shell("virsh domblkinfo vm2 vda").split()[1]) == 16 << 20,
             "QEMU has the new size")
    wait_copies(16)
    expect(home.shell("virsh domid vm2") == run_id, "the guest has kept running")
    lab.ctl("vm", "stop", "vm2", "--force")


def write_to_stale_copy(lab):
    """Cuts the link, stops the idle node's daemon, and writes to its copy. Returns that node."""
    _, other = lab.pair
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    other.shell(f"""systemctl stop clusterd
        drbdsetup primary {MINOR} --force; drbdsetup resume-io {MINOR}
        echo manual | dd of=/dev/drbd{MINOR} bs={BLOCK} seek={SIZE // BLOCK - 1} conv=fsync""")
    return other


def discard(lab, node, is_kept):
    lab.wait_alarm("alarm_mirror_diverged", mirror=MIRROR, node=node.name)
    lab.wait(lambda: "cs:StandAlone" in drbd.state(node, MINOR), "the copy is isolated")
    lab.wait_write()
    expect(is_kept(lab.volume(node).read()), "the diverged copy is unchanged")
    lab.ctl("mirror", "resync", MIRROR, node.name, "--yes")
    lab.wait_state("healthy")
    expect(not is_kept(lab.volume(node).read()), "the diverged copy is overwritten")


if __name__ == "__main__":
    run_cases(doctor, verify, grow, back_up_and_restore, promoted_by_hand,
              replaced_after_split_brain, attached_by_hand, accept, from_image)
