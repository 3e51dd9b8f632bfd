#!/usr/bin/python3
# ctest: full
"""A first copy that needs many captures gives an exact replica of a guest that keeps writing.

The disks are in an I/O thread, and the copy is larger than the scratch space and the journal.
"""

import json
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, system, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
DISK_MIB = 32
FORMATS = {"vda": "raw", "vdb": "qcow2"}
HOMES = {"vm1": "n1"}
# The first MiB of each disk has the guest's records.
WRITE = f"""while [ ! -e /run/stop ]; do for disk in {' '.join(FORMATS)}; do
dd if=/dev/urandom of=/dev/$disk bs=4096 count=1 oflag=direct \
seek=$((256 + RANDOM % {(DISK_MIB - 1) * 256})); done; sleep 0.2; done 2> /dev/null
touch /run/stopped"""


def content(site, target):
    """Returns a disk of vm1 without its first MiB, or None if it cannot be read at present."""
    copy = os.path.join(site.topology.directory, "copy")
    image = os.path.join(site.topology.shared_directory, f"{target}.{FORMATS[target]}")
    if system.run(["qemu-img", "convert", "-U", "-f", FORMATS[target], image, copy],
                  check=False).returncode != 0:
        return None
    with open(copy, "rb") as file:
        return file.read()[MIB:]


def bitmaps(sites):
    reply = virsh_of(sites)("vm1", "qemu-monitor-command", "vm1", "query-named-block-nodes")
    return [bitmap["name"] for node in json.loads(reply)["return"]
            for bitmap in node.get("dirty-bitmaps", ())
            if bitmap.get("name", "").startswith("clusterd-replica-")]


def make_disks(home):
    source, elements = os.path.join(home.topology.directory, "random"), ""
    with open(source, "wb") as file:
        file.write(bytes(MIB) + os.urandom((DISK_MIB - 1) * MIB))
    for target, image_format in FORMATS.items():
        path = os.path.join(home.topology.shared_directory, f"{target}.{image_format}")
        system.run(["qemu-img", "convert", "-f", "raw", "-O", image_format, source, path])
        elements += disk_element(path, target, image_format=image_format,
                                 driver="cache='none' iothread='1'")
    return {"vm1": {"disk_xml": elements, "io_threads": 1}}


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    sites.vms = list(HOMES)
    node = home.node("n1")
    with open(node.disk("/etc/clusterd/clusterd.yaml"), "a", encoding="utf-8") as file:
        file.write("scratch_reserve: 4MiB\n")
    node.kill_service("clusterd", signal.SIGTERM)
    declaration = sites.home_declaration(HOMES, hardware=make_disks(home))
    section = sites.site_section(home, bandwidth=8)
    view.initialize_and_wait(home, HOMES, sections=section, **declaration)
    recovery.initialize(sections=sites.site_section(recovery, journal_size=32), workers=[],
                        vm_capacity={"n1": 2})
    view.wait_online(recovery)
    sites.pair()
    view.wait_agents(home, HOMES, 90.0)
    [qemu] = home.qemu_processes()
    in_guest(sites, "vm1", WRITE, wait=False)

    scenario.step("the first copy continues after the death of the sending daemon")
    home.declare(sections=section + sites.plan_section(history="1s"), **declaration)
    sites.wait_plan(home, lambda plan: plan["vms"] and plan["vms"][0]["bytes_sent"] > 20 * MIB,
                    "a part of the first copy has been sent", 60.0)
    node.kill_service("clusterd")
    sites.wait_protected(recovery)
    received = sites.plan(recovery)["vms"][0]["bytes_sent"]
    expect(received < 1.5 * 2 * DISK_MIB * MIB, f"the first copy has taken {received} bytes")

    scenario.step("the replica equals the disks")
    sites.wait_protected(recovery)
    in_guest(sites, "vm1", "touch /run/stop; until [ -e /run/stopped ]; do sleep 0.1; done")
    for target in FORMATS:
        wanted = content(home, target)
        wait_until(lambda target=target, wanted=wanted: wanted == (content(recovery, target) or 0),
                   60.0, f"the replica of {target} equals it", 2.0)
    expect(0 < len(bitmaps(sites)) <= 4 * len(FORMATS),  # each has an anchor
           f"the bitmaps: {bitmaps(sites)}")

    scenario.step("the end of the plan leaves no bitmap and no file")
    home.ctl("n1", "delete", "recovery-plan", PLAN)
    wait_until(lambda: not bitmaps(sites) and not node.run(["ls", backups.SCRATCH]).stdout, 60.0,
               "the bitmaps and the job directories are removed", 0.5)
    expect(home.qemu_processes() == [qemu], "the guest's QEMU has not survived")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
