#!/usr/bin/python3
"""Uncommon guest faults: a watchdog reset, a boot that never ends, and a flooding guest agent.

The guest that was reset gets time to boot. The guest that never boots is restarted once, and then
keeps running with an alarm. The flooding agent affects no other VM and no daemon. No VM may run
twice.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guest_faults import qemu_of  # noqa: E402
from clusterlab.notices import find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, last_event, status, vms, wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
GRACE = 10.0
DEADLINE = 120.0
AGENT = "{ preset: fast, boot_grace: 60s, guest_agent: {} }"
REQUIRED = f"{{ preset: fast, boot_grace: {GRACE:g}s, guest_agent: {{ required: true }} }}"
HANGS = "rdinit=/bin/busybox -- sleep 1d"  # an init that exits would cause a reboot loop
FLOOD_SECONDS = 5.0  # in addition to the time until the guest is degraded
MAX_GROWTH_MIB = 16

# The guests' kernel has no i6300esb driver, so this script programs the registers. See the
# datasheet of the Intel 6300ESB I/O Controller Hub, "Watchdog Timer" (two stages, 1 ms a tick).
START_WATCHDOG = """
for device in /sys/bus/pci/devices/*; do
  read -r id < $device/device
  [ $id = 0x25ab ] && break
done
echo 1 > $device/enable
read -r bar rest < $device/resource
unlock() { devmem $((bar + 12)) 16 0x80; devmem $((bar + 12)) 16 0x86; }
unlock; devmem $((bar)) 32 512
unlock; devmem $((bar + 4)) 32 512
printf '\\002' | dd of=$device/config bs=1 seek=104 conv=notrunc
"""
# Replaces the guest agent with a process that writes invalid JSON as fast as it can.
FLOOD_AGENT_PORT = """
for port in /sys/class/virtio-ports/*; do
  read -r name < $port/name
  [ "$name" = org.qemu.guest_agent.0 ] && break
done
(sleep 0.5; killall qemu-ga; exec yes '{"return": [[[[[[[[[[' > /dev/${port##*/}) &
"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        cluster.initialize(workers=["n1", "n2"], backup="n3", vms_per_node=2,
                           health={"vm1": AGENT, "vm2": REQUIRED, "vm3": AGENT, "vm4": AGENT},
                           hardware={"vm1": {"watchdog": True},
                                     "vm2": {"arguments": HANGS}},
                           keys={"vm2": "restart: { attempts: 1, relocations: 0, window: 1h }"},
                           timers="{ unhealthy_timeout: 2s }")  # vm2 ignores shutdown requests
        wait_online(cluster)
        others = {name: HOMES[name] for name in ("vm1", "vm3", "vm4")}
        wait_vms(cluster, "n1", others)
        wait_agents(cluster, others)
        boot_never_ends(scenario, cluster)
        stuck = qemu_of(cluster, "vm2")
        watchdog_fires(scenario, cluster)
        agent_floods(scenario, cluster)
        expect(qemu_of(cluster, "vm2") == stuck, "vm2 was not restarted again")
    scenario.require_no_duplicates(witness)


def boot_never_ends(scenario, cluster):
    scenario.step("vm2 never finishes booting: it is restarted once, and then keeps running")

    def is_left_running():
        alarm = find(status(cluster, "n1")["alarms"], "alarm_vm_boot_overdue", vm="vm2")
        return has(alarm, "boot_restarts_exhausted")
    wait_until(is_left_running, DEADLINE, "vm2 has reached its restart limit")
    history = [event for event in events(cluster, "n1") if event["vm"] == "vm2"]
    for event in history:
        scenario.step(f"    {event['at']} {event['message']}")
    starts = [event["at_ms"] for event in history if event["kind"] == "vm_starting"]
    detections = [event["at_ms"] for event in history if event["kind"] == "vm_unhealthy"]
    expect((len(starts), len(detections)) == (2, 1),
           f"vm2 started twice and was unhealthy once: {starts}, {detections}")
    scenario.measured("unhealthy after", (detections[0] - starts[0]) / 1000)
    expect(detections[0] - starts[0] >= GRACE * 1000, "boot_grace was honoured")


def watchdog_fires(scenario, cluster):
    scenario.step("vm1's watchdog device resets the guest, and clusterd does not intervene")
    # The reboot of a guest that has not passed a check yet is logged in another form.
    wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "healthy", DEADLINE, "vm1 is healthy")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    in_guest(cluster, "vm1", START_WATCHDOG, wait=False)

    def rebooted():
        return select(events(cluster, "n1", since), "vm_rebooted")
    scenario.measured("it reboots after", wait_until(rebooted, DEADLINE, "vm1 reboots"))
    event = rebooted()[0]
    scenario.step(f"    {event['message']}")
    causes = [notice["args"]["text"] for notice in find(event, "external_message")]
    expect(any("watchdog" in cause for cause in causes), f"the cause is the watchdog: {event}")
    wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "healthy", DEADLINE, "vm1 is healthy")
    expect(cluster.qemu_pids() == before, "no QEMU process changed")


def agent_floods(scenario, cluster):
    scenario.step("vm3's guest agent keeps sending invalid data")
    before, processes = resident_memory(cluster), cluster.qemu_pids()
    in_guest(cluster, "vm3", FLOOD_AGENT_PORT, wait=False)
    wait_until(lambda: vms(cluster, "n1")["vm3"]["health"] == "degraded", 30.0, "vm3 is degraded")
    holds_for(lambda: vms(cluster, "n2")["vm4"]["health"] == "healthy", FLOOD_SECONDS,
              "vm4 on the same node stays healthy", 0.5)
    growth = {name: resident_memory(cluster)[name] - size for name, size in before.items()}
    scenario.step(f"    memory growth in MiB: {growth}")
    expect(max(growth.values()) <= MAX_GROWTH_MIB, f"no daemon buffers the data: {growth}")
    expect(cluster.qemu_pids() == processes, "no QEMU process changed")


def resident_memory(cluster):
    """Returns {program: resident memory on n2, in MiB}."""
    lines = cluster.node("n2").run(["ps", "-eo", "comm=,rss="]).stdout.splitlines()
    sizes = dict(line.rsplit(None, 1) for line in lines)
    return {name: int(sizes[name]) // 1024 for name in ("clusterd", "libvirtd")}


if __name__ == "__main__":
    run(body, node_count=3)
