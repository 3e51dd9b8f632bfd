#!/usr/bin/python3
"""Many kinds of device cause no drift by themselves, and survive a restart when hot-plugged.

A second VM is adopted while it runs on an overlay that its persistent definition lacks.
"""
# ctest: full

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, network  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import wait_online, wait_vms  # noqa: E402

NETWORK = f"""<network><name>lan</name><forward mode='bridge'/>
<bridge name='{network.GUEST_BRIDGE}'/></network>"""
DECLARED = """<interface type='network'><mac address='52:54:00:AA:27:03'/><source network='lan'/>
</interface><rng model='virtio'><backend model='random'/></rng><input type='tablet'/>
<disk type='file' device='cdrom'><source file='/missing.iso' startupPolicy='optional'/>
<target dev='hdc'/></disk>"""
HOT_PLUGGED = (
    "<controller type='scsi' model='virtio-scsi'/>",
    "<disk type='file'><source file='{data}'/><target dev='sda' bus='scsi'/></disk>",
    "<interface type='network'><mac address='52:54:00:aa:27:04'/><source network='lan'/>"
    "<model type='virtio'/></interface>",
    "<memory model='dimm'><target><size unit='MiB'>32</size><node>0</node></target></memory>",
    "<channel type='unix'><target type='virtio' name='org.example.0'/></channel>",
    "<watchdog model='i6300esb'/>",
)
DRIFT = {"disk/sda", "interface/52:54:00:aa:27:04", "memory/0", "watchdog/0", "vcpu"}


def body(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    n1 = cluster.node("n1")
    for name in cluster.nodes:
        cluster.node(name).run(["virsh", "net-create", "/dev/stdin"], stdin_text=NETWORK)
    with scenario.witness(data=False) as witness:
        scenario.step("vm2 is defined and started by hand, and gets a snapshot")
        adopted = guests.Guest("vm2", 1, shared)
        adopted.make_disk()
        n1.run(["virsh", "define", "/dev/stdin"], stdin_text=adopted.domain_xml())
        n1.run(["virsh", "start", "vm2"])
        vm2 = Definition(scenario, "vm2", via="n2")
        overlay = vm2.snapshot("overlay", wait=False)
        cluster.initialize(workers=["n1"], backup="n2", vms_per_node=2,
                           hardware={"vm1": {"devices": DECLARED, "vcpus": 1}},
                           keys={"vm1": "shutdown_timeout: 1s"})
        wait_online(cluster)
        vm2.wait_drift({"disk/vda": overlay})
        vm2.virsh("undefine")

        scenario.step("the declared devices of vm1 cause no drift")
        vm = Definition(scenario, "vm1", via="n2")
        wait_vms(cluster, "n2", {"vm1": "n1"})

        scenario.step("hot-plug devices and a vCPU")
        data = guests.make_image(os.path.join(shared, "data.img"), "raw")
        device = os.path.join(shared, "device.xml")
        for xml in HOT_PLUGGED:
            write_file(device, xml.format(data=data))
            vm.virsh("attach-device", device)
        vm.change("vcpu", "2", "setvcpus", "2")
        drift = vm.drift()
        expect({key for key in drift if not key.startswith("channel/")} == DRIFT, f"{drift}")

        scenario.step("restart vm1, and declare its export")
        cluster.ctl("n2", "vm", "restart", "vm1")
        live = vm.virsh("dumpxml")
        for part in ("virtio-scsi", data, "aa:27:04", "dimm", "org.example.0", "i6300esb"):
            expect(part in live, f"{part} is missing in {live}")
        expect(vm.virsh("vcpucount", "--live", "--active").strip() == "2", "it has two vCPUs")
        expect(vm.drift() == drift, f"the restart has changed the drift: {vm.drift()}")
        reply = vm.apply(cluster.ctl_json("n2", "vm", "export", "vm1").final["xml"])
        expect(reply.returncode == 0, f"the export can be applied: {reply}")
        expect(vm.report() == {"drift": [], "pending": [], "start_blocked_by": None},
               f"{vm.report()}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
