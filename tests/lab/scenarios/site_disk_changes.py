#!/usr/bin/python3
# ctest: full
"""Two disks exchange their targets, and a third one waits for a restart when the home site is lost.
The guest has the same disks after the failover, a restart and the failback, and the third disk
keeps its data.

The VM has no operating system; QEMU's monitor makes its writes.
"""

import os
import pathlib
import sys
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, guests, system, view  # noqa: E402
from clusterlab.bare_replica import DEADLINE, BareReplica  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402

SIZE = (1 << 20) + 512


def declare(sites, disks):
    path = os.path.join(sites.home.topology.directory, "declarations", "vm1")
    system.write_file(path + ".xml", bare_guest.domain_xml("".join(
        guests.disk_element(source, target).replace(
            "virtio", "ide" if target.startswith("hd") else "virtio")
        for target, source in disks.items())))
    system.write_file(path + ".yaml", "vms: { vm1: { domain: vm1.xml, shutdown_timeout: 1s } }\n")
    sites.home.ctl("n1", "apply", "-f", path + ".yaml")


def contents(site):
    """Returns the data of each disk of the running guest, by target."""
    view.wait_vms(site, "n1", {"vm1": "n1"}, DEADLINE)
    domain = ElementTree.fromstring(site.node("n1").run(["virsh", "dumpxml", "vm1"]).stdout)
    return {disk.find("target").get("dev"):
            pathlib.Path(disk.find("source").get("file")).read_bytes()
            for disk in domain.findall("devices/disk")}


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    first, second, third = (pathlib.Path(home.topology.shared_directory, name)
                            for name in ("first", "second", "third"))
    for image in (first, second, third):
        image.write_bytes(os.urandom(SIZE))
    untouched = third.read_bytes()
    vm = BareReplica(sites, {"vda": (str(first), "raw"), "vdb": (str(second), "raw")})
    ids = {disk["target"]: disk["id"] for disk in vm.status(recovery)["disks"]}

    scenario.step("the disks exchange their targets")
    home.ctl("n1", "vm", "stop", "vm1", "--force")
    declare(sites, {"vda": second, "vdb": first})
    home.ctl("n1", "vm", "start", "vm1")
    vm.wait_running()
    vm.as_guest("vda", ["write -P 7 0 4k"])

    scenario.step("a third disk waits for a restart")
    declare(sites, {"vda": second, "vdb": first, "hdb": third})
    sites.wait_protected(recovery)
    expected = contents(home)
    found = {disk["target"]: disk["id"] for disk in vm.status(recovery)["disks"]}
    expect(found == {"vda": ids["vdb"], "vdb": ids["vda"]}, f"the point has {found}")
    sites.wait_plan(home, lambda plan: not plan["problems"], "the recovery site is ready")
    refused = sites.command(home, "switchover", PLAN)
    expect(has(refused.final, "plan_disks_unconfirmed"), f"the switchover: {refused}")

    scenario.step("the home site is lost")
    sites.power_cut(home)
    sites.fail_over(recovery)
    expect(contents(recovery) == expected, "the guest has other disks after the failover")
    recovery.ctl("n1", "vm", "stop", "vm1", "--force")
    recovery.ctl("n1", "vm", "start", "vm1")
    expect(contents(recovery) == expected, "the guest has other disks after a restart")

    scenario.step("the VM fails back")
    sites.power_on(home)
    sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it has lost the plan")
    sites.require(home, "failback", PLAN, "--yes")
    expect(contents(home) == expected, "the guest has other disks after the failback")
    expect(third.read_bytes() == untouched, "the failback has written the third disk")
    scenario.step("done")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
