#!/usr/bin/python3
# ctest: full
"""A stop and a start cost a qcow2 file no comparison. If the storage rolls the stopped VM's image
back, the replica follows, although the VM starts before the next recovery point."""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, system, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402

DEADLINE = 90.0


def body(scenario):
    sites = scenario.sites
    home = sites.home
    image, replica = (os.path.join(folder, "vda.qcow2") for folder in sites.shared_directories)
    disk = guests.disk_element(guests.make_image(image), image_format="qcow2")
    sites.protect({"vm1": "n1"}, rpo="5s", home={"hardware": {"vm1": {"disk_xml": disk}}})

    def command(verb):
        home.ctl("n1", "vm", verb, "vm1", timeout=DEADLINE)
        if verb == "start":
            view.wait_agents(home, {"vm1": "n1"}, DEADLINE)

    def replicate():
        """Returns when the replica was last compared."""
        sites.wait_protected(sites.recovery)
        return sites.plan(sites.recovery)["vms"][0]["compared_time"]

    scenario.step("the VM stops and starts")
    compared = replicate()
    for verb in ("stop", "start"):
        command(verb)
        expect(replicate() == compared, f"the {verb} causes no comparison")

    scenario.step("the first point after a stop has a write that a snapshot lacks")
    sites.wan.cut()
    command("stop")
    shutil.copy2(image, image + ".snapshot")
    system.run(["qemu-io", "-c", "write -P 7 3M 4k", image])
    sites.wan.heal()
    replicate()

    scenario.step("the storage returns to the snapshot, and the VM starts")
    sites.wan.cut()
    shutil.copy2(image + ".snapshot", image)
    command("start")
    sites.wan.heal()
    replicate()
    sites.wait_plan(home, lambda plan: not plan["problems"], "the plan is ready")
    sites.require(home, "switchover", PLAN)
    sites.wait_owner(sites.recovery)
    found = system.run(["qemu-io", "-r", "-U", "-c", "read -P 0 3M 4k", replica], check=False)
    expect(found.returncode == 0, f"the replica has lost the write too: {found.stdout}")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
