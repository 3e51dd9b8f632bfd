#!/usr/bin/python3
# ctest: full
"""The witness detects a VM that runs twice and a lost write, and accepts the legitimate cases.

The other scenarios rely on the witness to show that no VM ran twice. Here a VM really is started on
two nodes with one shareable disk, and the witness must report both processes and both writers.
Before that, it must accept a restart on another node, and a live migration, which has two processes
by design.

With an ordinary disk, the witness must report a second start that QEMU's image lock rejects. The
check of the data must find a corrupt record, a stale copy of the disk and a missing disk.
"""

import dataclasses
import os
import shutil
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest, disk_element, make_image  # noqa: E402
from clusterlab.records import CHUNK, RECORD_BYTES, DataLoss  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from clusterlab.witness import UNDECIDED_LIMIT  # noqa: E402

GUEST_UP = 60.0  # 4 s on an idle machine
DETECTION_DEADLINE = 30.0


def body(scenario):
    cluster = scenario.cluster
    guest = Guest("vm1", 0, cluster.topology.shared_directory, shareable=True)
    guest.make_disk()
    xml = os.path.join(cluster.topology.directory, "vm1.xml")
    write_file(xml, guest.domain_xml())

    with scenario.witness("quiet", activity=True) as witness:
        restart_on_other_node(scenario, cluster, guest, xml, witness)
        migrate(scenario, cluster, guest, witness)
    scenario.require_no_duplicates(witness)
    expect(len(witness.events("writer", uuid=guest.uuid)) == 2, "two guest boots wrote to the disk")
    for node in ("n1", "n2"):
        expect(witness.events("active", node=node, uuid=guest.uuid), f"libvirt of {node} listed it")

    scenario.step("vm1 has migrated to n2, and is started on n1 as well")
    runs_twice(scenario, cluster, guest, xml, first=None, detected_by="libvirt")
    libvirt_hangs(scenario, cluster, guest)
    for node in ("n1", "n2"):
        cluster.node(node).run(["virsh", "destroy", "vm1"])
    scenario.step("vm1 is started on n2 and on n1")
    runs_twice(scenario, cluster, guest, xml, first="n2", detected_by="processes")
    for node in ("n1", "n2"):
        cluster.node(node).run(["virsh", "destroy", "vm1"])
    ordinary = Guest("vm2", 1, cluster.topology.shared_directory)
    ordinary.make_disk()
    loses_data(scenario, cluster, ordinary, xml)
    is_locked_out(scenario, cluster, ordinary, xml)


def libvirt_hangs(scenario, cluster, guest):
    scenario.step("libvirt hangs on n1: the witness accepts only a copy whose vCPUs do not run")
    node = cluster.node("n1")
    for command, fails in (("suspend", False), ("resume", True)):
        node.run(["virsh", command, guest.name])
        node.kill_service("libvirtd", signal.SIGSTOP)
        with scenario.witness(f"undecided-{command}", data=False) as witness:
            def undecided_too_long():
                times = [event["t"] for event in witness.events("undecided")]
                return times and times[-1] - times[0] > UNDECIDED_LIMIT + 0.1
            wait_until(undecided_too_long, 3 * DETECTION_DEADLINE, "the state remains unknown")
        node.kill_service("libvirtd", signal.SIGCONT)
        expect(witness.found_violation() == fails, f"after {command}: {witness.summary}")


def loses_data(scenario, cluster, guest, xml):
    scenario.step("vm2 writes to two disks, and restarts with a stale copy of only the first")
    second = disk_element(make_image(guest.disk + ".second"), "vdb", image_format="qcow2")
    write_file(xml, dataclasses.replace(guest, devices=second).domain_xml())
    try:
        with scenario.witness("data") as witness:
            records = witness.records
            start(scenario, cluster, "n1", guest, xml)
            records.wait_write("vm2", disk="vdb")
            records.verify("vm2")
            shutil.copyfile(guest.disk, guest.disk + ".stale")
            copied = records.wait_write("vm2")  # this record may already be in the copy
            records.wait_write("vm2")
            cluster.node("n1").run(["virsh", "destroy", "vm2"])
            before = records.acks("vm2")
            os.replace(guest.disk + ".stale", guest.disk)
            write_file(xml, guest.domain_xml())
            start(scenario, cluster, "n2", guest, xml)
            records.wait_write("vm2")
            lost = set(records.lost("vm2"))
            certain = {ack for ack in before if ack.disk == "vdb" or ack.time > copied}
            expect(certain <= lost <= set(before) - {before[0]}, f"the lost records: {lost}")
            with open(guest.disk, "r+b") as file:
                file.seek(CHUNK + RECORD_BYTES - 2)
                file.write(b"x")
            expect(set(records.lost("vm2")) == lost | {before[0]}, "the corrupt record is found")
    except DataLoss as loss:
        scenario.step(f"    {loss}")
    else:
        expect(False, "leaving the witness reports the loss")


def is_locked_out(scenario, cluster, guest, xml):
    scenario.step("vm2 is started on n1 as well, and the image lock rejects it")
    with scenario.witness("locked") as witness:
        second = cluster.node("n1").run(["virsh", "create", xml], check=False, timeout=60)
        expect(second.returncode != 0, "the second start fails")
    expect(witness.events("locked_out", node="n1", name=guest.name), "the attempt is detected")
    expect(witness.summary["result"] == "failed", "the witness reports a failure")


def restart_on_other_node(scenario, cluster, guest, xml, witness):
    scenario.step("vm1 starts on n2, is destroyed, starts on n1")
    start(scenario, cluster, "n2", guest, xml)
    wait_for_writers(witness, guest, 1)
    cluster.node("n2").run(["virsh", "destroy", "vm1"])
    start(scenario, cluster, "n1", guest, xml)
    wait_for_writers(witness, guest, 2)


def migrate(scenario, cluster, guest, witness):
    scenario.step("vm1 migrates from n1 to n2")
    # With --live, the emulator could corrupt the guest's memory
    # (docs/design/vms.md#emulated-guests).
    cluster.node("n1").run(
        ["virsh", "-k", "1", "-K", "3", "migrate", "--p2p", "--unsafe", "vm1",
         "qemu+tcp://n2/system"], timeout=60)
    expect([node for node, _ in cluster.qemu_pids()[guest.uuid]] == ["n2"], "vm1 is on n2 only")
    took = wait_until(lambda: cluster.agent_ping("n2", "vm1"), GUEST_UP,
                      "vm1's guest agent responds on n2")
    scenario.measured("its guest agent responds after", took)
    expect(witness.events("appeared", node="n2", incoming=True), "the receiving process was seen")
    states = [event["states"] for event in witness.events("migrating", uuid=guest.uuid)]
    scenario.step(f"    states during the migration: {states[:3]}")


def runs_twice(scenario, cluster, guest, xml, *, first, detected_by):
    """Starts a second copy of vm1 on n1. If `first` names a node, starts the first copy there."""
    with scenario.witness(f"alarmed-by-{detected_by}", data=False) as witness:
        if first:
            start(scenario, cluster, first, guest, xml)
            wait_for_writers(witness, guest, 1)
        start(scenario, cluster, "n1", guest, xml)
        wait_until(lambda: witness.events("duplicate", uuid=guest.uuid), DETECTION_DEADLINE,
                   "the duplicate is detected")
        second = witness.events("appeared", node="n1", uuid=guest.uuid)[-1]
        duplicate = witness.events("duplicate", uuid=guest.uuid)[0]
        scenario.measured("the duplicate was detected after",
                          duplicate["t"] - second["started"])
        took = wait_until(lambda: witness.events("two_writers", uuid=guest.uuid),
                          DETECTION_DEADLINE,
                          "both writers are detected")
        scenario.measured("both writers were detected after", took)
    expect(witness.events("duplicate")[0]["detected_by"] == detected_by,
           f"the duplicate was detected by {detected_by}")
    scenario.step(f"    {witness.events('two_writers')[0]['detail']}")
    summary = witness.summary
    expect(summary["result"] == "failed", "the witness reports a failure")
    for reason in summary["reasons"]:
        scenario.step(f"    reason: {reason}")
    expect(len(summary["reasons"]) == 2, "both the processes and the disk revealed it")


def start(scenario, cluster, node, guest, xml):
    cluster.node(node).run(["virsh", "create", xml], timeout=60)
    took = wait_until(lambda: cluster.agent_ping(node, guest.name), GUEST_UP,
                      "the guest agent responds")
    scenario.measured(f"{guest.name} started on {node}; its guest agent responds after", took)


def wait_for_writers(witness, guest, count):
    wait_until(lambda: len(witness.events("writer", uuid=guest.uuid)) >= count, 20.0,
               f"{count} guest boots wrote to the disk")


if __name__ == "__main__":
    run(body, node_count=2)
