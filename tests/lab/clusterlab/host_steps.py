"""Steps and checks for hosts with systemd that have followed the tutorial, with its VM on n1."""

import re

from .notices import select
from .scenario import expect
from .tutorial import VM
from .view import events, kinds, last_event, vms, wait_online, wait_vms


def invocation(node, unit):
    """Returns the id of the unit's current run, or None unless the unit is active."""
    shown = node.shell(f"systemctl show -p ActiveState,InvocationID {unit}")
    return re.search("InvocationID=(.*)", shown)[1] if "ActiveState=active" in shown else None


def check_access(scenario):
    """Checks on n2 that the installation has restricted the libvirt that was running."""
    scenario.step("a local user can read the status, but cannot reach libvirt")
    node = scenario.cluster.node("n2")
    node.shell("""as_user="setpriv --reuid=65534 --regid=65534 --clear-groups"
        $as_user clusterctl status
        for socket in /run/libvirt/libvirt-sock{,-ro}; do
            test -S $socket; $as_user test ! -w $socket
        done""")
    scenario.step("the hook works in a libvirt that was started before the installation")
    refused = node.run(["virsh", "create", "/dev/stdin"], check=False,
                       stdin_text=scenario.cluster.node("n1").shell("cat web1.xml"))
    expect("hooks/qemu.d/clusterd" in refused.stderr, f"the hook refuses the VM: {refused}")


def drain_and_reboot(scenario, records):
    """Returns the node to which the VM has migrated."""
    scenario.step("a reboot of n1 migrates the VM")
    cluster = scenario.cluster
    since = last_event(cluster, "n2")
    cluster.node("n1").reboot()
    wait_online(cluster)
    records.wait_write(VM)
    expect(len({ack.boot for ack in records.acks(VM)}) == 1, "the guest has never been restarted")
    expect("fence_started" not in kinds(cluster, "n2", since), "n1 was not fenced")
    return cluster.node(vms(cluster, "n1")[VM]["node"])


def reboot(scenario, node, records):
    """Reboots `node`, which runs the VM and is not n1, without a drain."""
    scenario.step(f"{node.name} is rebooted: the guest shuts down, and starts there again")
    cluster = scenario.cluster
    since, written = last_event(cluster, "n1"), records.wait_write(VM)
    expect(invocation(node, "clusterd-drain"), "clusterd has started the unit that drains the node")
    node.shell("systemctl stop clusterd-drain")
    node.reboot()
    log = node.shell(f"cat /var/log/libvirt/qemu/{VM}.log")
    expect("shutting down, reason=shutdown" in log, f"the guest powered itself off: {log[-500:]}")
    records.wait_new_boot(VM, after=written)
    wait_vms(cluster, "n1", {VM: node.name})
    found = select(events(cluster, "n1", since),
                   "vm_failed", "vm_guest_off", "node_lost", "fence_started")
    expect(not found, f"nothing has failed: {found}")
    starts = cluster.metrics("n1").value("clusterd_vm_restarts_total", vm=VM, cause="node_rebooted")
    expect(starts == 1, f"the start is counted as one after a reboot: {starts}")
