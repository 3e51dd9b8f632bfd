#!/usr/bin/python3
# ctest: full timeout=2400
"""The guide to importing from VMware turns an OVA into a VM that a client finds unchanged after a
failover. The conversion does not depend on clusterd, so its result is cached."""

import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    bootable, declarations, document, generated_vms, network, system, view,
)
from clusterlab.bootable import DEADLINE  # noqa: E402
from clusterlab.image import cached  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

VM, ADDRESS, MAC = "erp", "10.99.2.201", "00:50:56:9a:01:02"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def commands(heading):
    section = document.blocks("guide/importing.md", "From VMware")
    block, = (block for block in section if block.heading == heading)
    return block.text


def export_and_convert():
    """Returns the folder of the export, and the one in which it was converted."""
    export = bootable.vmware_export(commands("Prepare the guest"))
    script = commands("Convert the disks")

    def convert(folder):
        os.symlink(export / "erp.ova", f"{folder}/erp.ova")
        output = system.run(["env", "-C", folder, "LIBGUESTFS_BACKEND_SETTINGS=force_tcg", "sh",
                             "-ec", script], timeout=2 * DEADLINE).stdout
        system.write_file(f"{folder}/output", output)
    inputs = [export / "erp.ova", shutil.which("virt-v2v")]
    return export, pathlib.Path(cached("converted", inputs, convert, script))


def body(scenario):
    cluster, topology = scenario.cluster, scenario.cluster.topology
    scenario.step("virt-v2v converts the OVA")
    export, converted = export_and_convert()
    output = (converted / "output").read_text()
    expect(MAC in output, f"the guide's commands show the MAC address: {output}")
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 12),
                       migration=declarations.MIGRATION, fence_timeout="60s")
    view.wait_online(cluster)
    generated_vms.require_applied(cluster,
                                  storage={"vms": {"directory": topology.shared_directory}})
    client = bootable.SshClient(cluster, f"root@{ADDRESS}", export / "key")

    with scenario.witness(data=False) as witness:
        scenario.step("the VM is created, and boots with its old address")
        os.symlink(converted / "converted", f"{topology.directory}/converted")
        script = commands("Create the VM").replace("br0", network.GUEST_BRIDGE)
        print(cluster.node("n1").run(["env", "-C", topology.directory, "sh", "-ec", script],
                                     timeout=DEADLINE).stdout)
        boot = client.run(BOOT_ID)
        client.run("test ! -e /usr/bin/vmtoolsd && echo new >>/data/orders && sync")
        vm = view.vms(cluster, "n1")[VM]
        expect(vm["readiness"]["ready"] == list(cluster.nodes), f"all nodes are ready: {vm}")

        scenario.step(f"{vm['node']} loses power")
        cluster.node(vm["node"]).power_cut()
        neighbours = ["ip", "-n", topology.switch_namespace, "neighbour"]
        system.run([*neighbours, "flush", ADDRESS])
        expect(client.run(BOOT_ID) != boot, "the guest has booted again")
        expect(client.run("cat /data/orders") == (export / "orders").read_text() + "new\n",
               "the second disk has the old and the new data")
        expect(MAC in system.run([*neighbours, "show", ADDRESS]).stdout, f"the client sees {MAC}")
        survivor = min(set(cluster.nodes) - {vm["node"]})
        view.wait_agents(cluster, {VM: view.vms(cluster, survivor)[VM]["node"]}, DEADLINE, 2.0)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=10000, shared_files=True,
        programs={**bootable.PROGRAMS, "virt-v2v": "virt-v2v", "bindfs": "bindfs"})
