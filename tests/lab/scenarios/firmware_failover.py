#!/usr/bin/python3
# capability: UEFI and TPM state
"""UEFI variables and TPM state follow an adopted VM through a migration and a power cut.

The nodes share only the VM's disk. The guest itself writes and reads a variable and an NV index.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, firmware  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import wait_agents, wait_online, wait_vms  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    guest = firmware.FirmwareGuest("win", 0, cluster.topology.shared_directory, block=True)
    n1 = cluster.node("n1")
    n1.run(["virsh", "define", firmware.write_xml(cluster, guest)])
    n1.run(["virsh", "start", "win"])
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 4),
                       migration="{ transport: tcp }", settings=declarations.LOOP_DEVICES)
    wait_online(cluster)
    wait_agents(cluster, {"win": "n1"}, firmware.BOOT_DEADLINE)
    firmware.write(cluster, "win", "before")

    scenario.step("the running VM is adopted")
    firmware.declare(cluster, "n1", guest, ", placement: { prefer: [n3] }")
    n1.run(["virsh", "undefine", "--keep-nvram", "--keep-tpm", "win"])
    size = firmware.wait_state(cluster, "n3", "win", "replicated")["size"]
    scenario.step(f"its state takes {size} bytes; it migrates to n2")
    cluster.ctl("n1", "vm", "migrate", "win", "--to", "n2")
    wait_vms(cluster, "n3", {"win": "n2"})
    expect(firmware.read(cluster, "win") == ({"before"}, "before"), "the state has migrated")
    firmware.write(cluster, "win", "after")
    scenario.measured("a write is logged after", firmware.wait_logged(cluster, "n3", "n2", guest))

    scenario.step("n2 loses power, and the VM starts on a node that has never run it")
    cluster.node("n2").power_cut()
    wait_vms(cluster, "n3", {"win": "n3"})
    wait_agents(cluster, {"win": "n3"}, firmware.BOOT_DEADLINE)
    found = firmware.read(cluster, "win")
    expect(found == ({"before", "after"}, "after"), f"the guest reads its state: {found}")


if __name__ == "__main__":
    run(body, node_count=3, programs=firmware.PROGRAMS)
