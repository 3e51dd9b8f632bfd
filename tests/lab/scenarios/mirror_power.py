#!/usr/bin/python3
# ctest: full timeout=3000
"""A VM on a mirrored disk loses no acknowledged write when its hosts lose power."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, data_disk, drbd  # noqa: E402
from clusterlab.mirrors import MINOR, MIRROR, SIZE, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.sector_guest import RECORDS_END  # noqa: E402
from clusterlab.wait import holds_for  # noqa: E402

DEVICE_UUID = 40  # its offset in DRBD's metadata


def secondary(lab):
    """The other host loses power, and receives only the changes when it returns."""
    home, other = lab.pair
    boots = lab.records.boots()
    other.power_cut()
    lab.wait_alone(stale=other)
    lab.boot(other)
    lab.wait_state("healthy")
    expect(lab.home is home and lab.records.boots() == boots, "the guest has kept running")
    expect(0 < drbd.resyncs(other, MINOR)[-1] < SIZE / 8, "only the changes were copied")


def primary(lab):
    """The VM's host loses power, and the VM restarts from the other copy."""
    home, other = lab.pair
    home.power_cut()
    lab.wait_alone(stale=home)
    expect(lab.home is other, "the VM has moved")
    lab.boot(home)


def both(lab):
    """Both hosts lose power, and the VM restarts when they have returned."""
    home, other = lab.pair
    home.power_cut()
    other.power_cut()
    home.boot()
    lab.boot(other)


def resync_source(lab):
    """The source of a resynchronization loses power, and the VM waits for it."""
    home, other = lab.pair
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    data = b"\x5a" * (8 << 20)
    bare_guest.fill(home, ["vda"], data[0], RECORDS_END, len(data))
    for node in (home, other):  # they exchange these settings when they connect
        node.shell(f"drbdsetup disk-options {MINOR} --c-plan-ahead=0 --resync-rate=80k")
    lab.cluster.heal()
    lab.wait(lambda: (lab.mirror().get("resync") or {}).get("done"), "the status shows progress")
    home.power_cut()
    lab.wait_dead(home)
    expect_waiting(lab)
    reply = lab.ctl_json("mirror", "accept", MIRROR, other.name, "--yes")
    expect(reply.rejected("mirror_accept_unreadable"), f"half a copy is not accepted: {reply}")
    other.shell(f"drbdsetup disk-options {MINOR} --resync-rate=40M")
    lab.boot(home)
    lab.wait_state("healthy")
    expect(lab.volume(other).read().startswith(data, RECORDS_END), "the data has arrived")


def rebuild_target(lab):
    """The target of a rebuild loses power, and still receives every block."""
    home, other = lab.pair
    lab.volume(other).write(SIZE - 512, b"corrupt")
    with lab.slow_resync(home):
        lab.ctl("mirror", "resync", MIRROR, other.name, "--yes")
        lab.wait_records_copied()
        other.power_cut()
        lab.wait_dead(other)
    lab.boot(other)


def exchanged_disk(lab):
    """Both hosts lose power, and the VM's host boots with another disk of the same generation."""
    home, other = lab.pair
    metadata = drbd.Volume(home, f"{lab.volume_name}+meta")
    former = home.data_disk.read(0, data_disk.SIZE)
    lab.wait_write()
    home.power_cut()
    other.power_cut()
    home.data_disk.replace(former)
    metadata.write(DEVICE_UUID, os.urandom(8))
    home.boot()
    lab.boot(other)
    lab.wait_alarm("mirror_volume_exchanged", mirror=MIRROR, node=home.name)
    expect_waiting(lab)
    lab.ctl("mirror", "accept", MIRROR, other.name, "--yes")
    lab.wait_write()
    lab.ctl("mirror", "resync", MIRROR, home.name, "--yes")


def expect_waiting(lab):
    pulses = lab.records.pulses()
    lab.wait_alarm("alarm_mirror_unavailable", mirror=MIRROR)
    holds_for(lambda: lab.records.pulses() == pulses and not lab.mirror()["writable"], 15,
              "the VM does not start", 2)


if __name__ == "__main__":
    run_cases(secondary, primary, both, resync_source, rebuild_target, exchanged_disk)
