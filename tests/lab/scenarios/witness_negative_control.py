#!/usr/bin/python3
"""The witness detects a VM that runs twice, and accepts the legitimate cases.

The other scenarios rely on the witness to show that no VM ran twice. Here a VM really is started on
two nodes with one shareable disk, and the witness must report both processes and both writers.
Before that, it must accept a restart on another node, and a live migration, which has two processes
by design.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

GUEST_UP = 60.0  # 4 s on an idle machine
DETECTION_DEADLINE = 10.0


def body(scenario):
    cluster = scenario.cluster
    guest = Guest("vm1", 0, cluster.topology.shared_directory)
    guest.make_disk()
    xml = os.path.join(cluster.topology.directory, "vm1.xml")
    write_file(xml, guest.domain_xml())

    with scenario.witness("quiet", activity=True) as witness:
        restart_on_other_node(scenario, cluster, guest, xml, witness)
        migrate(scenario, cluster, guest, witness)
    summary = witness.require_ok()
    scenario.step(f"no violation in {summary['scans']} scans,"
                  f" longest gap {summary['longest_gap']} s")
    expect(len(witness.events("writer", uuid=guest.uuid)) == 2, "two guest boots wrote to the disk")
    for node in ("n1", "n2"):
        expect(witness.events("active", node=node, uuid=guest.uuid), f"libvirt of {node} listed it")

    scenario.step("vm1 has migrated to n2, and is started on n1 as well")
    runs_twice(scenario, cluster, guest, xml, first=None, detected_by="libvirt")
    for node in ("n1", "n2"):
        cluster.node(node).run(["virsh", "destroy", "vm1"])
    scenario.step("vm1 is started on n2 and on n1")
    runs_twice(scenario, cluster, guest, xml, first="n2", detected_by="processes")


def restart_on_other_node(scenario, cluster, guest, xml, witness):
    scenario.step("vm1 starts on n2, is destroyed, starts on n1")
    start(scenario, cluster, "n2", guest, xml)
    wait_for_writers(witness, guest, 1)
    cluster.node("n2").run(["virsh", "destroy", "vm1"])
    start(scenario, cluster, "n1", guest, xml)
    wait_for_writers(witness, guest, 2)


def migrate(scenario, cluster, guest, witness):
    scenario.step("vm1 migrates from n1 to n2")
    cluster.node("n1").run(
        ["virsh", "-k", "1", "-K", "3", "migrate", "--live", "--p2p", "--unsafe", "vm1",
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
    with scenario.witness(f"alarmed-by-{detected_by}") as witness:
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
    scenario.measured(f"vm1 started on {node}; its guest agent responds after", took)


def wait_for_writers(witness, guest, count):
    wait_until(lambda: len(witness.events("writer", uuid=guest.uuid)) >= count, 20.0,
               f"{count} guest boots wrote to the disk")


if __name__ == "__main__":
    run(body, node_count=2)
