#!/usr/bin/python3
# ctest: full
"""On a QEMU that can abort during a capture, a disk leaves its I/O thread at a start, and an
adopted VM's disk at a live migration. A newer QEMU keeps the thread."""

import dataclasses
import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, guests, view  # noqa: E402
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

DEADLINE = 90.0


def query(cluster, command):
    reply = virsh_of(cluster)("vm1", "qemu-monitor-command", "vm1", json.dumps(command))
    return json.loads(reply)["return"]


def uses_thread(cluster):
    disk = {"path": "/machine/peripheral/virtio-disk0/virtio-backend", "property": "iothread"}
    return query(cluster, {"execute": "qom-get", "arguments": disk}) != ""


def body(scenario):
    cluster = scenario.cluster
    [(_, guest)] = declarations.plan_guests(cluster.topology, ["n1"], 1, migratable=True)
    guest.make_disk()
    disk = guests.disk_element(guest.device, kind="block", driver="cache='none' iothread='1'")
    hardware = {"disk_xml": disk, "io_threads": 1}
    cluster.node("n1").run(["virsh", "create", "/dev/stdin"],
                           stdin_text=dataclasses.replace(guest, **hardware).domain_xml())
    view.initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                             migration="{ transport: tcp }", hardware={"vm1": hardware},
                             vm_capacity={"n1": 1, "n2": 1})
    expect(uses_thread(cluster), "the adopted VM has its I/O thread")
    is_safe = query(cluster, {"execute": "query-version"})["qemu"]["major"] >= 10
    with scenario.witness() as witness:
        scenario.step("the VM migrates")
        cluster.ctl("n1", "vm", "migrate", "vm1", "--to", "n2", timeout=DEADLINE)
        view.wait_agents(cluster, {"vm1": "n2"}, DEADLINE)
        after_migration = uses_thread(cluster)

        scenario.step("the VM is stopped and started")
        for command in ("stop", "start"):
            cluster.ctl("n1", "vm", command, "vm1", timeout=DEADLINE)
        view.wait_agents(cluster, {"vm1": view.vms(cluster, "n1")["vm1"]["node"]}, DEADLINE)
        found = [after_migration, uses_thread(cluster)]
        expect(found == [is_safe] * 2, f"the I/O thread after the migration and the start: {found}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2)
