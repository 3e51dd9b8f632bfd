#!/usr/bin/python3
# ctest: full
"""A VM returns with its data to a home site that has lost layers of its disks and a CD-ROM image.

Each disk is a linked clone. The VM has no operating system; QEMU's monitor makes its writes.
"""

import os
import pathlib
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, system, view  # noqa: E402
from clusterlab.disk_changes import DEADLINE, DOMAIN, VM, require_equal  # noqa: E402
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402

BLOCK = 65536
TEMPLATE = b"\1" * guests.DISK_BYTES
LOST = {"vda": ("qcow2", "template"), "vdb": ("qcow2",), "vdc": ("template",), "vdd": ()}
CHAIN = ("<backingStore type='file'><format type='raw'/><source file='{}'/><backingStore/>"
         "</backingStore>")
CDROM = ("<disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source file='{}'/>"
         "<target dev='hdc' bus='ide'/><readonly/></disk>")


def protect(sites, folder):
    for site in (sites.home, sites.recovery):
        site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, 4),
                        sections=sites.site_section(site))
        view.wait_online(site)
    sites.pair()
    sites.vms = [VM]
    (folder / "setup.iso").write_bytes(bytes(BLOCK))
    devices = CDROM.format(folder / "setup.iso")
    for target in LOST:
        template = folder / f"{target}.template"
        template.write_bytes(TEMPLATE)
        overlay = guests.make_image(f"{folder}/{target}.qcow2", backing=str(template))
        devices += guests.disk_element(overlay, target, image_format="qcow2",
                                       extra=CHAIN.format(template))
    path = os.path.join(sites.home.topology.directory, "declarations", VM)
    system.write_file(path + ".xml",
                      DOMAIN.format(name=VM, uuid=uuid.uuid5(guests.NAMESPACE, VM), disk=devices))
    system.write_file(path + ".yaml",
                      f"vms:\n  {VM}:\n    domain: {VM}.xml\n    shutdown_timeout: 100ms\n"
                      + sites.plan_section(after_start={}, bridges={}))
    sites.home.ctl("n1", "apply", "-f", path + ".yaml")
    view.wait_vms(sites.home, "n1", {VM: "n1"}, DEADLINE)
    sites.wait_protected(sites.recovery)


def write_block(site, block, value):
    for index in range(len(LOST)):
        device = f"/machine/peripheral/virtio-disk{index}/virtio-backend"
        for request in (f"write -P {value} {block * BLOCK} {BLOCK}", "flush"):
            virsh_of(site)(VM, "qemu-monitor-command", VM, "--hmp",
                           f'qemu-io -d {device} "{request}"')


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    folder = pathlib.Path(home.topology.shared_directory)
    protect(sites, folder)

    scenario.step("the home site fails and loses files")
    sites.power_cut(home)
    (folder / "setup.iso").unlink()
    for target, layers in LOST.items():
        for layer in layers:
            (folder / f"{target}.{layer}").unlink()
    sites.fail_over(recovery)
    view.wait_vms(recovery, "n1", {VM: "n1"}, DEADLINE)
    write_block(recovery, 0, 0)  # a hole in a new image, where the template has data

    scenario.step("reprotect and fail back")
    sites.power_on(home)
    sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it knows of the failover")
    sites.require(home, "reprotect", PLAN, "--yes")
    sites.wait_protected(home)
    write_block(recovery, 1, 2)
    sites.require(home, "failback", PLAN)
    view.wait_vms(home, "n1", {VM: "n1"}, DEADLINE)

    xml = home.node("n1").run(["virsh", "dumpxml", VM]).stdout
    flat = folder / "flat"
    for target, layers in LOST.items():
        expect((f"{target}.template" in xml) == (not layers),
               f"{target} uses its template only if it has lost nothing")
        system.run(["qemu-img", "convert", "-U", f"{folder}/{target}.qcow2", str(flat)])
        require_equal(target, flat.read_bytes(),
                      bytes(BLOCK) + b"\2" * BLOCK + TEMPLATE[2 * BLOCK:])
    sites.wait_protected(recovery)
    scenario.step("done")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
