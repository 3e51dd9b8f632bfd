#!/usr/bin/python3
# ctest: full
"""The replicas are on devices that are larger than the disks, and the disks exchange their devices.
Replication continues. The failover gives each disk its content, and reports the larger sizes.

The VM has no operating system; QEMU's monitor makes its writes.
"""

import os
import pathlib
import sys
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, system, view  # noqa: E402
from clusterlab.bare_replica import DEADLINE, BareReplica  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    images = {target: pathlib.Path(home.topology.shared_directory, target)
              for target in ("vda", "vdb")}
    devices = []
    for target, image in images.items():
        image.write_bytes(os.urandom(MIB))
        blank = pathlib.Path(recovery.topology.shared_directory, "device-" + target)
        blank.write_bytes(bytes(2 * MIB))
        devices.append(guests.attach_loop(str(blank)))
    paths = [str(image) for image in images.values()]
    vm = BareReplica(sites, {target: (str(image), "raw") for target, image in images.items()},
                     standby={"allow_paths": ["/dev/"]}, protected=False)

    def map_to(places):
        path = os.path.join(home.topology.directory, "plan.yaml")
        system.write_file(path, sites.plan_section(after_start={}, bridges={},
                                                   disks=dict(zip(paths, places))))
        home.ctl("n1", "apply", "-f", path)

    def is_declared_first(device):
        xml = recovery.ctl_json("n1", "vm", "export", "vm1").final["xml"]
        return ElementTree.fromstring(xml).find("devices/disk/source").get("dev") == device

    map_to(devices)
    sites.wait_protected(recovery)

    scenario.step("each disk is mapped to the device of the other")
    map_to(reversed(devices))
    wait_until(lambda: is_declared_first(devices[1]), DEADLINE, "the mapping has arrived")
    vm.as_guest("vda", ["write -P 7 0 4k"])
    sites.wait_protected(recovery)

    scenario.step("the home site knows the sizes before a switchover")
    wait_until(lambda: sites.command(home, "switchover", PLAN, "--dry-run")
               .has("plan_devices_larger"), DEADLINE, "the larger devices are named", 0.5)
    reply = sites.command(home, "switchover", PLAN)
    expect(reply.rejected("plan_disks_unconfirmed"), f"a script must confirm them: {reply}")

    scenario.step("the home site is lost")
    sites.power_cut(home)
    reply = sites.fail_over(recovery)
    expect(reply.has("plan_devices_larger"), f"the failover names the larger devices: {reply}")
    view.wait_vms(recovery, "n1", {"vm1": "n1"}, DEADLINE)
    domain = ElementTree.fromstring(recovery.node("n1").run(["virsh", "dumpxml", "vm1"]).stdout)
    found = {disk.find("target").get("dev"):
             pathlib.Path(disk.find("source").get("dev")).read_bytes()
             for disk in domain.findall("devices/disk")}
    expect(found == {target: image.read_bytes() + bytes(MIB) for target, image in images.items()},
           "each disk has its content")
    expect(has(view.events(recovery, "n1"), "plan_vm_disk_larger", target="vda", size=2 * MIB),
           "the larger size is reported")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
