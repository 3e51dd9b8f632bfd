#!/usr/bin/python3
# ctest: full
"""With the default settings, a panicked guest and a hung QEMU are reported within 30 s and
restarted. A domain that blocks libvirt is named, and prevents neither a recovery nor its own stop.

The XML of the guest has no panic device, and the VM has no `health` section.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import MIGRATION  # noqa: E402
from clusterlab.guest_faults import block_libvirt, hang_qemu, panic_guest, qemu_of  # noqa: E402
from clusterlab.notices import find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, status, vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

REPORT_DEADLINE = 30.0
HANG_TIMEOUT = 60.0  # the default of qemu_hang_timeout
DEADLINE = 120.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, workers=["n1"], backup="n2",
                            vms_per_node=2, migration=MIGRATION)
        kernel_panics(scenario, cluster)
        qemu_hangs(scenario, cluster)
        domain_blocks_libvirt(scenario, cluster)
        blocking_guest_is_stopped(scenario, cluster)
        kernel_panics_without_driver(scenario, cluster)
    scenario.require_no_duplicates(witness)


def wait_healthy(cluster, vm):
    wait_until(lambda: vms(cluster, "n3")[vm]["health"] == "healthy", DEADLINE,
               f"{vm} is healthy", 0.5)


def wait_alarm(scenario, cluster, is_expected, what, since=None):
    """Waits until `is_expected(alarms)`, for REPORT_DEADLINE from the monotonic time `since`."""
    since = since or time.monotonic()
    wait_until(lambda: is_expected(status(cluster, "n3")["alarms"]),
               since + REPORT_DEADLINE - time.monotonic(), what, 0.5)
    scenario.measured(f"{what} after", time.monotonic() - since)


def wait_new_qemu(cluster, old, deadline):
    return wait_until(lambda: any(one.name == old.name and one.identity != old.identity
                                  for one in cluster.qemu_processes()),
                      deadline, f"{old.name} has a new QEMU", 0.25)


def kernel_panics(scenario, cluster):
    scenario.step("the kernel of vm1 panics, and the VM is restarted at once")
    wait_healthy(cluster, "vm1")
    definition = vms(cluster, "n3")["vm1"]["definition"]
    expect(not definition["drift"] and not definition["pending"],
           f"the added panic device is no difference: {definition}")
    old, since = qemu_of(cluster, "vm1"), last_event(cluster, "n3")
    panic_guest(cluster, "vm1")
    scenario.measured("restarted after", wait_new_qemu(cluster, old, REPORT_DEADLINE))
    history = events(cluster, "n3", since)
    expect(has(select(history, "vm_failed"), "paused_by_guest_crash")
           and select(history, "vm_diagnostics"), f"the panic is recorded: {history}")


def qemu_hangs(scenario, cluster):
    scenario.step("the QEMU of vm2 is stopped, and is replaced within qemu_hang_timeout")
    wait_healthy(cluster, "vm2")
    other, begin = qemu_of(cluster, "vm1"), time.monotonic()
    old = hang_qemu(cluster, "vm2")
    wait_alarm(scenario, cluster, lambda alarms: has(alarms, "qemu_hung", vm="vm2"),
               "the hang is reported")
    wait_new_qemu(cluster, old, begin + HANG_TIMEOUT - time.monotonic())
    scenario.measured("restarted after", time.monotonic() - begin)
    expect(qemu_of(cluster, "vm1") == other, "vm1 is not affected")
    wait_healthy(cluster, "vm2")


def wait_blocker_named(scenario, cluster, vm, since):
    def names(alarms):
        return vm in str(find(alarms, "alarm_node_cannot_start_vms", node="n1"))
    wait_alarm(scenario, cluster, names, f"{vm} is named", since)


def domain_blocks_libvirt(scenario, cluster):
    scenario.step("vm1 blocks libvirt, which is restarted, so that vm2 recovers from a crash")
    blocker, crashed = qemu_of(cluster, "vm1"), qemu_of(cluster, "vm2")
    since, begin = last_event(cluster, "n3"), time.monotonic()
    virsh = block_libvirt(cluster, "vm1")
    os.kill(crashed.pid, signal.SIGKILL)
    wait_blocker_named(scenario, cluster, "vm1", begin)
    wait_new_qemu(cluster, crashed, DEADLINE)
    scenario.measured("vm2 is restarted after", time.monotonic() - begin)
    virsh.wait(DEADLINE)
    expect(qemu_of(cluster, "vm1") == blocker, "vm1 keeps running")
    expect(not select(events(cluster, "n3", since), "fence_started"), "no node was fenced")
    wait_healthy(cluster, "vm1")
    wait_healthy(cluster, "vm2")


def blocking_guest_is_stopped(scenario, cluster):
    scenario.step("vm1 blocks libvirt again, and `vm stop --force` ends it without libvirt")
    other = qemu_of(cluster, "vm2")
    virsh = block_libvirt(cluster, "vm1")
    cluster.ctl("n3", "vm", "stop", "vm1", "--force", "--no-wait")
    scenario.measured("stopped after", wait_until(
        lambda: vms(cluster, "n3")["vm1"]["state"] == "stopped", DEADLINE, "vm1 is stopped", 0.5))
    virsh.wait(DEADLINE)
    expect(cluster.qemu_processes() == [other], "only vm2 runs")


def kernel_panics_without_driver(scenario, cluster):
    scenario.step("vm2 migrates, and panics without the driver: its silent agent is reported")
    wait_healthy(cluster, "vm2")
    target = "n2" if qemu_of(cluster, "vm2").node == "n1" else "n1"
    cluster.ctl("n3", "vm", "migrate", "vm2", target, timeout=DEADLINE)
    wait_healthy(cluster, "vm2")
    panic_guest(cluster, "vm2", driver=False)
    wait_alarm(scenario, cluster, lambda alarms: has(alarms, "alarm_vm_agent_silent", vm="vm2"),
               "the silence is reported")


if __name__ == "__main__":
    run(body, node_count=3)
