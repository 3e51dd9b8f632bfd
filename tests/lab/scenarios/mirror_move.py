#!/usr/bin/python3
# ctest: full timeout=3000
"""In a cluster of three hosts, one command moves a copy of a mirrored disk to another host."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drbd, notices  # noqa: E402
from clusterlab.mirrors import MINOR, MIRROR, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402


def move_back(lab):
    """A copy moves back before the new one is complete, and the former volume is not trusted."""
    (home, old), new = lab.pair, lab.cluster.node("n3")
    with lab.slow_resync(home):
        lab.ctl("mirror", "move", MIRROR, old.name, new.name, "--yes")
        lab.wait_records_copied()
        lab.ctl("mirror", "move", MIRROR, new.name, old.name, "--yes")
    lab.wait(lambda: "ro:Secondary/Unknown" in drbd.state(old, MINOR), "the former copy is up")
    lab.wait_alarm("alarm_mirror_diverged", node=old.name)
    lab.ctl("mirror", "resync", MIRROR, old.name, "--yes")
    lab.wait(lambda: lab.mirror().get("verified"), "a verification follows the move")
    lab.wait(lambda: not notices.find(lab.status()["alarms"], "alarm_mirror_uncompared"),
             "the verification ends the alarm")


def move(lab):
    """A copy moves to the third host while the guest writes, and the VM fails over to it."""
    (home, old), new = lab.pair, lab.cluster.node("n3")
    reply = lab.ctl_json("vm", "migrate", lab.vm, new.name)
    expect(reply.returncode == 1, f"the VM cannot run without a copy: {reply}")
    volume, boots = lab.volume(old), lab.records.boots()
    lab.ctl("mirror", "move", MIRROR, old.name, new.name, "--yes")
    lab.check()
    expect(lab.pair == (home, new) and lab.records.boots() == boots, "only the copy has moved")
    lab.wait(lambda: not drbd.state(old, MINOR), "the former copy is down")
    expect(any(volume.read()), "the former copy keeps its data")
    home.power_cut()
    lab.wait_alone(stale=home)
    expect(lab.home is new, "the VM runs on the new copy")

    lab.scenario.step("the copy of the dead host moves to the host with the former copy")
    lab.ctl("mirror", "move", MIRROR, home.name, old.name, "--yes")


if __name__ == "__main__":
    run_cases(move_back, move, node_count=3, qdevice=False)
