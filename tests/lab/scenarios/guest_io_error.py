#!/usr/bin/python3
# ctest: full
"""A node loses access to the disks of running guests, and QEMU pauses them.

With `on_io_error: wait`, the VM resumes in the same process when its disk returns. With `relocate`,
it is restarted once on a node that can access the disk, and its diagnostics are saved. A file
size limit on the QEMU process causes a real and reversible I/O error that leaves the disk intact.
No VM may run twice, and no acknowledged write may be lost.
"""

import os
import resource
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import plan_guests  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.notices import event_kinds, has, select  # noqa: E402
from clusterlab.records import CHUNK  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1"}
DEADLINE = 90.0
IO_ERROR_TIMEOUT = 8.0


def body(scenario):
    cluster = scenario.cluster
    hardware = {guest.name: {"disk_xml": disk_element(guest.disk, driver="error_policy='stop'")}
                for _, guest in plan_guests(cluster.topology, ["n1"], 2)}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], backup="n3", vms_per_node=2,
                            timers=f"{{ io_error_timeout: {IO_ERROR_TIMEOUT:g}s }}",
                            keys={"vm2": "on_io_error: relocate"}, hardware=hardware)
        for name in hardware:
            witness.records.wait_write(name)
        vm_waits_for_its_disk(scenario, cluster)
        vm_relocates(scenario, cluster)
    scenario.require_no_duplicates(witness)


def vm_waits_for_its_disk(scenario, cluster):
    scenario.step("vm1's disk fails: the VM is paused and is not restarted")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    limit_writes(cluster, "vm1", CHUNK)
    scenario.measured("it is paused after", wait_state(cluster, "vm1", "paused"))
    reason = vms(cluster, "n1")["vm1"]["reason"]
    expect(has(reason, "io_error_will_resume"), f"the status shows that vm1 waits: {reason}")
    holds_for(lambda: cluster.qemu_pids() == before, 1.5 * IO_ERROR_TIMEOUT,
              "no QEMU process changes", 0.5)
    scenario.step("the disk works again, and vm1 resumes automatically")
    limit_writes(cluster, "vm1", resource.RLIM_INFINITY)
    scenario.measured("it runs after", wait_state(cluster, "vm1", "running"))
    expect(cluster.agent_ping("n1", "vm1"), "its guest agent responds")
    expect(cluster.qemu_pids() == before, "vm1 keeps its process")
    history = {event["kind"] for event in events(cluster, "n1", since)}
    expect(not history & event_kinds("vm_stopping", "vm_starting", "vm_failed"),
           f"vm1 was not restarted: {history}")


def vm_relocates(scenario, cluster):
    scenario.step("vm2's disk fails only on n1, and vm2 relocates to another node")
    since = last_event(cluster, "n1")
    limit_writes(cluster, "vm2", CHUNK)
    wait_state(cluster, "vm2", "paused")

    def has_relocated():
        vm = vms(cluster, "n1")["vm2"]
        return vm["state"] == "running" and vm["node"] != "n1"
    took = wait_until(has_relocated, DEADLINE, "vm2 runs elsewhere")
    scenario.measured("it runs elsewhere after", took)
    expect(took > IO_ERROR_TIMEOUT - 1.0, "vm2 waited for io_error_timeout")
    history = events(cluster, "n1", since)
    starts = [event["vm"] for event in history if event["kind"] == "vm_starting"]
    expect(starts == ["vm2"], f"one start: {starts}")
    saved_on = [event["node"] for event in select(history, "vm_diagnostics")]
    expect(saved_on == ["n1"], f"the diagnostics were saved on n1: {saved_on}")
    home = vms(cluster, "n1")["vm2"]["node"]
    wait_until(lambda: cluster.agent_ping(home, "vm2"), DEADLINE, "its guest agent responds")


def limit_writes(cluster, name, offset):
    """Makes the VM's QEMU fail to write at or beyond `offset`. Its logs are smaller than CHUNK."""
    [pid] = [process.pid for process in cluster.qemu_processes() if process.name == name]
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (offset, resource.RLIM_INFINITY))


def wait_state(cluster, name, state):
    return wait_until(lambda: vms(cluster, "n1")[name]["state"] == state, DEADLINE,
                      f"{name} is {state}", 0.1)


if __name__ == "__main__":
    run(body, node_count=3)
