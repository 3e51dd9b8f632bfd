#!/usr/bin/python3
# ctest: full
"""A stray `virsh define` excludes one node for one VM, and guests shut down from inside."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import events, initialize_and_wait, status, vms, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 30.0


def excluded(cluster, name):
    nodes = cluster.ctl("n1", "explain", "vm", name, "--json")["nodes"]
    return {node["node"] for node in nodes if not node["fits"]}


def body(scenario):
    cluster = scenario.cluster
    initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, workers=["n1"], vms_per_node=2,
                        keys={"vm2": "on_guest_shutdown: restart"})
    n2 = cluster.node("n2")
    guest = Guest("vm1", 0, cluster.topology.shared_directory)
    path = os.path.join(cluster.topology.directory, "stray.xml")
    for uuid in (guest.uuid, "00000000-0000-4000-8000-000000000001"):
        scenario.step(f"vm1 is defined on n2 with the UUID {uuid}")
        write_file(path, guest.domain_xml().replace(f"<uuid>{guest.uuid}", f"<uuid>{uuid}"))
        n2.run(["virsh", "define", path])
        scenario.measured("the alarm appears after", wait_until(
            lambda u=uuid: has(status(cluster, "n1")["alarms"], "vm_defined_on_node", vm="vm1",
                               node="n2", domain=u), DEADLINE, "an alarm names the definition"))
        expect((excluded(cluster, "vm1"), excluded(cluster, "vm2")) == ({"n2"}, set()),
               "n2 is excluded for vm1 only")
        wait_until(lambda: cluster.metrics("n1").all("clusterd_alarm", code="vm_defined_on_node"),
                   DEADLINE, "the metric appears")
        n2.run(["virsh", "undefine", "--managed-save", "--keep-nvram", "--keep-tpm", uuid])
        wait_until(lambda: not vms(cluster, "n1")["vm1"]["defined_on"], DEADLINE, "n2 is usable")

    scenario.step("libvirt on n2 finds a saved run of vm1, which the daemon removes")
    saved = n2.disk("/etc/libvirt/qemu/vm1.xml")
    write_file(saved, cluster.node("n1").run(["virsh", "dumpxml", "--inactive", "vm1"]).stdout)
    n2.kill_service("libvirtd")
    wait_until(lambda: not os.path.exists(saved), DEADLINE, "the definition is removed")
    wait_until(lambda: not excluded(cluster, "vm1"), DEADLINE, "n2 is usable")

    scenario.step("both guests power themselves off")
    for name in ("vm1", "vm2"):
        in_guest(cluster, name, "poweroff -f", wait=False)
    wait_until(lambda: has(events(cluster, "n1"), "failure_guest_shutdown"), DEADLINE,
               "the shutdown of vm2 counts as a failure")
    wait_vms(cluster, "n1", {"vm2": "n1"})
    wait_until(lambda: cluster.metrics("n1").all("clusterd_alarm", code="alarm_vm_shut_down"),
               DEADLINE, "the metric shows that vm1 stays off")
    expect(has(status(cluster, "n1")["alarms"], "alarm_vm_shut_down", vm="vm1"), "vm1 has an alarm")


if __name__ == "__main__":
    run(body, node_count=2)
