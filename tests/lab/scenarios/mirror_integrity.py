#!/usr/bin/python3
# ctest: full timeout=3000
"""A mirror survives a new key, closes its ports, and keeps both copies when they differ."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import data_disk, drbd, hosts, notices  # noqa: E402
from clusterlab.mirrors import MINOR, MIRROR, SIZE, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402

BLOCK = 4096
SETUP_HOST = "/usr/share/clusterd/setup-host"


def replaced_key(lab):
    """Corosync's key is replaced below the guest, and the copies reconnect with the new secret."""
    (home, other), boots = lab.pair, lab.records.boots()

    def secrets():
        return {node.shell(f"drbdsetup show {MIRROR} | grep shared-secret")
                for node in (home, other)}
    old, = secrets()
    # These are the steps of `cluster replace-key`, which would need sshd on the hosts.
    home.shell(f"echo 0 | {SETUP_HOST} next_key >/dev/null;"
               f" cp /etc/corosync/authkey.next {hosts.SHARED}/key")
    key = f"{hosts.SHARED}/key"
    for step in ("stage_key", "switch_key 2", "reload_key", "finish_key 2"):
        for node in (home, other):
            node.shell(f"(wc -c <{key}; cat {key}) | {SETUP_HOST} {step}")
    lab.wait(lambda: len(now := secrets()) == 1 and old not in now, "both have the new secret")
    lab.wait_state("healthy")
    flap(lab, other)
    lab.wait_state("healthy")
    expect(lab.records.boots() == boots, "the guest has kept running")


def filtered_port(lab):
    """While DRBD waits for its peer, a user of the peer's host cannot connect in its place."""
    home, other = lab.pair
    port = f"/dev/tcp/{home.plan.address(drbd.STORAGE_LINK)}/{drbd.port_of(MINOR)}"

    def connects(user):
        command = ["setpriv", f"--reuid={user}", "timeout", "5", "bash", "-c", f": <{port}"]
        return other.run(command, check=False).returncode == 0
    other.shell(f"systemctl stop clusterd; drbdadm disconnect --force {MIRROR}")
    lab.wait(lambda: connects(0), "root connects to the port")
    expect(not connects(65534), "another user does not")
    other.shell("systemctl start clusterd")


def difference(lab):
    """The guest's copy has a corrupt block, which a lost link does not spread to the other one."""
    home, other = lab.pair
    lab.volume(home).write(SIZE - BLOCK, b"rotten")
    lab.ctl_json("mirror", "verify", MIRROR)
    lab.wait_alarm("alarm_mirror_differing", mirror=MIRROR)
    flap(lab, other)
    lab.wait_alarm("mirror_state_kept_apart")
    lab.wait_write()
    expect("cs:StandAlone" in drbd.state(home, MINOR), "DRBD does not reconnect")
    expect(b"rotten" not in lab.volume(other).read(), "the good copy is kept")
    expect(notices.find(lab.status()["alarms"], "alarm_mirror_differing"), "the alarm stays")
    lab.volume(home).write(SIZE - BLOCK, lab.volume(other).read()[SIZE - BLOCK:SIZE])
    lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")


def rolled_back(lab):
    """Only the data volume of the idle copy is rolled back, and that copy is not connected."""
    _, other = lab.pair
    volume = lab.volume(other)
    image = volume.read()
    wait_for_stamp(lab, other, "data-stamp")
    other.shell(f"systemctl stop clusterd; drbdsetup down {MIRROR}")
    volume.write(0, image)
    other.shell("systemctl start clusterd")
    lab.wait_alarm("alarm_mirror_diverged", mirror=MIRROR, node=other.name)
    lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")


def intact(lab):
    """The idle copy is attached again unchanged, and a guest may use it at once."""
    _, other = lab.pair
    wait_for_stamp(lab, other, "data-stamp")
    other.shell(f"systemctl stop clusterd; drbdsetup down {MIRROR}")
    lab.wait_alone(stale=other)
    other.shell("systemctl start clusterd")

    def healthy_status():
        now = lab.status()
        return [mirror.get("state") for mirror in now.get("mirrors", ())] == ["healthy"] and now
    status = lab.wait(healthy_status, "the mirror is healthy")
    expect(not notices.find(status["alarms"], "alarm_mirror_uncompared"), "there is no alarm")
    expect(lab.mirror()["size"] == SIZE, "the device does not include the stamp")


def first_stamp(lab):
    """The idle copy is attached again, and its volumes get new stamps only when it is connected."""
    _, other = lab.pair
    port = f"/run/clusterd/mirrors/{MIRROR}.port"

    def records():
        return other.shell(f"cd /var/lib/clusterd/mirrors; cat {MIRROR}.stamp {MIRROR}.data-stamp")
    wait_for_stamp(lab, other, "data-stamp")
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    other.shell(f"systemctl stop clusterd; drbdsetup down {MIRROR}")
    before = records()
    other.shell("systemctl start clusterd")
    lab.wait(lambda: "cs:WFConnection" in drbd.state(other, MINOR), "the copy awaits its peer")
    # The periodic call that restores this file also writes the stamps that are due.
    other.shell(f"rm {port}")
    lab.wait(lambda: other.run(["test", "-e", port], check=False).returncode == 0,
             "the daemon has supervised the attached copy")
    expect(records() == before, "neither volume has a new stamp")
    lab.cluster.heal()
    wait_for_stamp(lab, other, "data-stamp")


def disk_image(lab):
    """Both hosts lose power, and the VM's host boots with an earlier image of its disk."""
    home, other = lab.pair
    image = home.data_disk.read(0, data_disk.SIZE)
    wait_for_stamp(lab, home)
    home.power_cut()
    other.power_cut()
    home.data_disk.replace(image)
    pulses = lab.records.pulses()
    home.boot()
    lab.boot(other)
    lab.wait_alarm("mirror_volume_exchanged", mirror=MIRROR, node=home.name)
    expect(lab.records.pulses() == pulses, "the VM has not started")
    lab.ctl("mirror", "accept", MIRROR, other.name, "--yes")
    lab.wait_write()
    lab.ctl("mirror", "resync", MIRROR, home.name, "--yes")


def merged_snapshot(lab):
    """A snapshot of the idle data volume is merged by a reboot, and that copy is not connected."""
    _, other = lab.pair
    wait_for_stamp(lab, other)
    other.shell(f"lvcreate --snapshot --size 40M --name earlier {drbd.GROUP}/{lab.volume_name}")
    lab.wait_write()
    other.shell(f"lvconvert --merge {drbd.GROUP}/earlier; sync")
    other.power_cut()
    lab.wait_alone(stale=other)
    lab.boot(other)
    lab.wait_alarm("alarm_mirror_diverged", mirror=MIRROR, node=other.name)
    # Only after the merge does the volume have a table that the test can read.
    other.shell(f"vgchange --poll y {drbd.GROUP}")
    lab.wait(lambda: "earlier" not in other.shell(f"lvs {drbd.GROUP}"), "the merge has ended")
    lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")


def wait_for_stamp(lab, node, record="stamp"):
    """Waits until the node has recorded a stamp that it has begun to write after this call."""
    stamps = set()
    read = f"cat /var/lib/clusterd/mirrors/{MIRROR}.{record} || true"
    lab.wait(lambda: stamps.add(node.shell(read)) or len(stamps) > 2, "the volume has a new stamp")


def hung_data(lab):
    """The data volume of an idle mirror hangs, so that copy is not usable."""
    _, other = lab.pair
    lab.declare_mirror("idle", MINOR + 1, size=4 << 20)
    lab.wait_state("healthy", "idle")
    other.shell(f"dmsetup suspend {drbd.GROUP}-clusterd_idle")
    lab.wait_alarm("mirror_copy_hung", mirror="idle", node=other.name)
    other.shell(f"dmsetup resume {drbd.GROUP}-clusterd_idle")
    lab.wait_state("healthy", "idle")


def flap(lab, stale):
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=stale)
    lab.cluster.heal()


if __name__ == "__main__":
    run_cases(intact, difference, replaced_key, filtered_port, rolled_back, first_stamp,
              disk_image, merged_snapshot, hung_data)
