"""Writes a lab's configuration for `clusterctl apply -f`: lab.yaml and domains/NAME.xml."""

import dataclasses
import json
import os

from .configs import BMC_USER, SECRET_FILE
from .guests import MEMORY_MIB, Guest
from .system import write_file

STARTUP_WAIT = "20s"
HOST_RESERVED_MIB = 64
TUTORIAL_IPMI = "privlvl: operator, lanplus: 1"
# Saves the search for a cipher suite, and the power_wait: ipmi_sim replies after the power is off.
FAST_IPMI = "lanplus: 1, cipher: 3, power_wait: 0"
MIGRATION = "{ transport: tcp }"  # the nodes of a lab have no certificates
# For `settings`, where loop devices stand in for LUNs. No node can lose them, so they need no
# heartbeat. write() adds this for its own guests, unless the test is about a lost storage.
LOOP_DEVICES = "conditions: { on_storage_loss: alert }"


def plan_guests(topology, workers, vms_per_node, migratable=False):
    """Returns [(node name, Guest)] for vm1, vm2, ..., filling one worker after another."""
    placed = []
    for worker in workers:
        for _ in range(vms_per_node):
            number = len(placed)
            guest = Guest(f"vm{number + 1}", number, topology.shared_directory,
                          block=migratable)
            placed.append((topology.plan(worker).name, guest))
    return placed


def write(topology, directory, *, workers, backup=None, vms_per_node=3, after_fence="stay_off",
          fence_timeout="20s", preemptible=(), vm_capacity=None, health=None, timers="{}",
          migration=None, watchdog=None, hardware=None, keys=None, settings="", storage=None,
          pdus=False, fence_options="", min_healthy="50%", sections="", migration_link=None,
          quorum_node=None, bmcs=False, dedicated_ports=False, on_quorum_loss=None,
          ipmi_options=FAST_IPMI):
    """Writes lab.yaml, the domain XML and empty disks. Returns the path of lab.yaml.

    Declares every node of the lab, and `vms_per_node` VMs for each of `workers`. Every YAML
    argument must be a single line.

    after_fence    With the default, a fenced node stays off until the test boots it.
    min_healthy    The value of fencing.min_healthy.
    fence_timeout  The timeout of one fence agent call.
    fence_options  Additional fence agent options, as ", KEY: VALUE".
    ipmi_options   The options of each device, other than its address and user.
    pdus           Whether each node has its PDU as a second fencing level.
    quorum_node    The node that has `role: quorum`, and nothing else.
    watchdog       The YAML of fencing.watchdog. Nodes then self-fence.
    on_quorum_loss Replaces the value that follows from `watchdog`.
    bmcs           Whether the nodes have their fence devices in spite of a watchdog.
    dedicated_ports Whether the fence devices have `dedicated_port`.
    vm_capacity    {node: number of VMs that fit in its memory}. See _memory for the default.
    preemptible    The names of VMs that may be stopped to make room.
    health         {VM: YAML of its health section}. Other VMs have only the default check.
    hardware       {VM: fields of Guest}.
    keys           {VM: additional YAML for that VM}.
    timers         The YAML of cluster.timers.
    migration      The YAML of cluster.migration. It also gives the VMs migratable disks.
    migration_link The link of each node's `address`. By default, VMs migrate over link c.
    settings       Additional YAML for the cluster section.
    sections       Additional top-level YAML, such as `repositories`. It may have several lines.
    storage        {name: path} of heartbeat storage that all nodes provide and all VMs require.
    """
    placed = [(node, dataclasses.replace(guest, **(hardware or {}).get(guest.name, {})))
              for node, guest
              in plan_guests(topology, workers, vms_per_node, migratable=migration is not None)]
    for _, guest in placed:
        guest.make_disk()
        write_file(os.path.join(directory, "domains", f"{guest.name}.xml"), guest.domain_xml())
    needs_heartbeat = any(mark in guest.domain_xml() for _, guest in placed
                          for mark in ("type='block'", "protocol='iscsi'"))
    if needs_heartbeat and not storage and "storage_loss" not in settings:
        settings = (settings.replace("conditions: {", LOOP_DEVICES.removesuffix(" }") + ",")
                    if "conditions: {" in settings else f"{settings}\n  {LOOP_DEVICES}")
    path = os.path.join(directory, "lab.yaml")
    memory = {node.name: _memory(node, placed, backup) for node in topology.nodes}
    for name, count in (vm_capacity or {}).items():
        memory[name] = HOST_RESERVED_MIB + count * MEMORY_MIB + MEMORY_MIB // 2
    write_file(path,
               _yaml(topology, placed, backup, after_fence, fence_timeout, memory, preemptible,
                     health or {}, keys or {}, settings, timers, migration, watchdog,
                     storage or {}, pdus, ipmi_options + fence_options, min_healthy, migration_link,
                     quorum_node, bmcs or not watchdog, dedicated_ports, on_quorum_loss) + sections)
    return path


def _yaml(topology, placed, backup, after_fence, fence_timeout, memory, preemptible, health,
          keys, settings, timers, migration, watchdog, storage, pdus, fence_options, min_healthy,
          migration_link, quorum_node, bmcs, dedicated_ports, on_quorum_loss):
    lines = [
        "cluster:",
        f"  name: {topology.prefix}",
        f"  timers: {timers}",
        f"  migration: {migration}" if migration else "",
        f"  {settings}",
        f"  storage_heartbeats: {json.dumps(storage)}",
        f"  on_quorum_loss: {on_quorum_loss or ('self_fence' if watchdog else 'freeze')}",
        "  fencing:",
        f"    startup_wait: {STARTUP_WAIT}",
        f"    after_fence: {after_fence}",
        f"    min_healthy: {min_healthy}",
    ]
    if watchdog:
        lines += [f"    watchdog: {watchdog}", "    allow_unsafe_watchdog: true"]
    lines += ["", "fence_devices:" if bmcs else "fence_devices: {}"]
    for node in topology.nodes if bmcs else ():
        devices = {"bmc": node.bmc_address} | ({"pdu": node.pdu_address} if pdus else {})
        for device, address in devices.items():
            lines += [
                f"  {device}-{node.name}:",
                "    agent: fence_ipmilan",
                f"    options: {{ ip: {address}, username: {BMC_USER}, {fence_options} }}",
                f"    secrets: {{ password: {SECRET_FILE} }}",
                f"    timeout: {fence_timeout}",
            ] + ["    dedicated_port: true"] * dedicated_ports
    lines += ["", "nodes:"]
    for node in topology.nodes:
        levels = [f"[bmc-{node.name}]"] + [f"[pdu-{node.name}]"] * pdus if bmcs else []
        lines.append(f"  {node.name}:")
        if node.name == quorum_node:
            lines.append("    role: quorum")
            continue
        if node.name == backup:
            lines.append("    role: backup")
        if migration_link:
            lines.append(f"    address: {node.address(migration_link)}")
        lines += [
            f"    provides: {json.dumps(list(storage))}",
            f"    host_reserved: {{ memory: {HOST_RESERVED_MIB}MiB, vcpus: 1 }}",
            f"    capacity: {{ memory: {memory[node.name]}MiB, vcpus: 16 }}",
            f"    fencing: [ {', '.join(levels)} ]",
        ]
    lines += ["", "vms:"]
    for node_name, guest in placed:
        lines += [
            f"  {guest.name}:",
            f"    domain: domains/{guest.name}.xml",
            f"    placement: {{ prefer: [{node_name}] }}",
        ]
        if storage:
            lines.append(f"    requires: {json.dumps(list(storage))}")
        if guest.name in preemptible:
            lines.append("    preemptible: true")
        if guest.name in health:
            lines.append(f"    health: {health[guest.name]}")
        if guest.name in keys:
            lines.append(f"    {keys[guest.name]}")
    return "\n".join(lines) + "\n"


def _memory(node, placed, backup):
    """Returns a node's memory in MiB: enough for all VMs on the spare node, and for twice the
    initial number of VMs on a worker."""
    per_node = [name for name, _ in placed]
    largest = max(map(per_node.count, per_node), default=0)
    vms = len(placed) if node.name == backup else 2 * max(largest, 1)
    return HOST_RESERVED_MIB + vms * MEMORY_MIB * 3 // 2
