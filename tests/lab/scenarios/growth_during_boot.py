#!/usr/bin/python3
# ctest: full
"""Memory and vCPUs that are added before the guest agent runs are pending until it has brought them
online, also after a restart of the daemon and a migration. The memory returns after a reboot."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 120.0
# The boot continues, and starts the agent, when the guest gets the interface GATE.
HOLD = ('rdinit=/bin/busybox -- sh -c "/bin/busybox mount -t sysfs sys /sys;'
        " /bin/busybox mount -t devtmpfs dev /dev; echo waiting > /dev/console;"
        ' until [ -e /sys/bus/pci/devices/0000:00:1e.0 ]; do /bin/busybox sleep 1; done;'
        ' exec /init"')
GATE = (f"<interface type='bridge'><source bridge='{network.GUEST_BRIDGE}'/>"
        "<mac address='52:54:00:aa:99:02'/><model type='virtio'/>"
        "<address type='pci' slot='0x1e'/></interface>")
# Prints the online vCPUs, and the memory in 128 MiB.
SIZE = "grep -c ^processor /proc/cpuinfo; awk '/MemTotal/ {print int($2/131072)+1}' /proc/meminfo"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def declaration(vcpus, memory_mib, devices=""):
    return {"workers": ["n1"], "backup": "n2", "vms_per_node": 1, "vm_capacity": {"n1": 4, "n2": 4},
            "migration": "{ transport: tcp }", "health": {"vm1": "{ boot_grace: 10m }"},
            "hardware": {"vm1": {"vcpus": vcpus, "memory_mib": memory_mib, "devices": devices,
                                 "arguments": HOLD}}}


def wait_pending(vm):
    def waits():
        pending = vm.report()["pending"]
        return ([one["device"] for one in pending] == ["online/memory", "online/vcpu"]
                and all(has(one, "live_waits_for_agent") for one in pending))
    wait_until(waits, 60.0, "the additions wait for the agent", 0.5)


def require_online(cluster, vm):
    expect(not vm.wait_changes(), f"{vm.report()}")
    size = in_guest(cluster, "vm1", SIZE).split()
    expect(size == ["2", "2"], f"the guest has {size}")


def body(scenario):
    cluster = scenario.cluster
    vm = Definition(scenario, "vm1", via="n2")
    node = cluster.node("n1")
    with scenario.witness(data=False) as witness:
        cluster.initialize(**declaration(1, 128))
        view.wait_online(cluster)
        view.wait_vms(cluster, "n2", {"vm1": "n1"}, DEADLINE)
        wait_until(lambda: "waiting" in node.run(["cat", "/var/log/vm1-serial.log"]).stdout,
                   DEADLINE, "the guest's kernel runs", 1.0)

        scenario.step("the VM grows during its first boot")
        cluster.declare(**declaration(2, 256))
        wait_pending(vm)

        scenario.step("the daemon restarts, and the VM migrates")
        node.hold_service("clusterd")
        node.release_service("clusterd")
        view.wait_online(cluster)
        cluster.ctl("n2", "vm", "migrate", "vm1", "--to", "n2", timeout=DEADLINE)
        wait_pending(vm)

        scenario.step("the agent starts")
        cluster.declare(**declaration(2, 256, GATE))
        view.wait_agents(cluster, {"vm1": "n2"}, interval=1.0)
        require_online(cluster, vm)

        scenario.step("the guest reboots")
        boot = in_guest(cluster, "vm1", BOOT_ID)
        mark = view.last_event(cluster, "n2")
        vm.virsh("reset")
        wait_until(lambda: "vm_rebooted" in view.kinds(cluster, "n2", mark), DEADLINE,
                   "the reboot is recorded", 0.5)
        view.wait_agents(cluster, {"vm1": "n2"}, interval=1.0)
        require_online(cluster, vm)
        expect(in_guest(cluster, "vm1", BOOT_ID) != boot, "the guest has not rebooted")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2)
