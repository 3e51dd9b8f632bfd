#!/usr/bin/python3
"""Takes over a Pacemaker cluster with three VMs, by the commands of docs/guide/importing.md.

No QEMU process may change, and the OCF resource of vm1 must stay active. The node of the VMs then
loses power, and clusterd must fence it with the imported device and recover all three. Finally,
Pacemaker starts again on one node, and clusterd must report it.
"""
# ctest: full

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, pacemaker_lab  # noqa: E402
from clusterlab.document import blocks  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n2", "vm2": "n2", "vm3": "n2"}
ACTIVE = "/run/storage-is-active"
STORAGE = f"""<configuration><resources>
<primitive id="storage" class="ocf" provider="heartbeat" type="Dummy">
<instance_attributes id="s">{pacemaker_lab.pairs("s", {"state": ACTIVE})}</instance_attributes>
</primitive></resources><constraints>
<rsc_location id="storage-home" rsc="storage" node="n2" score="100"/>
</constraints></configuration>"""
NEEDS_STORAGE = """<constraints>
<rsc_order id="o" first="storage" then="vm1"/>
<rsc_colocation id="c" rsc="vm1" with-rsc="storage" score="INFINITY"/>
</constraints>"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        start_pacemaker_vms(scenario, cluster)
        before = cluster.qemu_pids(), activation(cluster)
        for block in blocks("guide/importing.md", "From Pacemaker"):
            everywhere = block.prose.endswith(("on every node:", "On every node:", "there:"))
            for command in block.commands:
                scenario.step(command)
                for name in cluster.nodes if everywhere else ["n1"]:
                    follow(cluster, name, command)
        wait_vms(cluster, "n1", HOMES)
        wait_until(lambda: verified(cluster), 60.0, "the imported fence devices are verified")
        expect((cluster.qemu_pids(), activation(cluster)) == before,
               "the QEMU processes and the resource are unchanged")

        scenario.step("power cut of n2")
        cluster.node("n2").power_cut()
        wait_until(lambda: all(vm["state"] == "running" and vm["node"] != "n2"
                               for vm in vms(cluster, "n1").values()), 90.0, "all VMs recovered")
        deaths = select(events(cluster, "n1"), "node_dead")
        expect(has(deaths, "death_by_fence", "death_by_precheck", devices=["bmc-n2"]),
               f"the imported device confirmed the death: {deaths}")
        expect(cluster.qemu_pids().keys() == before[0].keys(), "the same three domains run")
        cluster.node(vms(cluster, "n1")["vm1"]["node"]).run(["test", "-e", ACTIVE])
    scenario.require_no_duplicates(witness)
    restart_pacemaker(scenario, cluster)


def restart_pacemaker(scenario, cluster):
    scenario.step("a Pacemaker that runs again is reported until it stops")
    code = "alarm_pacemaker_running"

    def reported():
        return (has(status(cluster, "n1")["alarms"], code),
                cluster.metrics("n1").value("clusterd_alarm", code=code) or 0)
    expect(reported() == (False, 0), "the takeover has left no alarm")
    cluster.node("n1").release_service("pacemaker")
    wait_until(lambda: reported() == (True, 1), 30.0, "the status and the metrics report it")
    health = cluster.ctl_json("n1", "health")
    expect([problem["status"] for problem in health.final["problems"] if problem["code"] == code]
           == ["critical"], f"the alarm is critical: {health}")
    doctor = cluster.ctl_json("n1", "--run-dir", "/nosuch", "doctor")
    expect([check["result"] for check in doctor.final["checks"] if check["code"] == code]
           == ["problem"], f"doctor finds it without the daemon: {doctor}")
    follow(cluster, "n1", "systemctl mask --now pacemaker")
    wait_until(lambda: reported() == (False, 0), 30.0, "the alarm ends")


def start_pacemaker_vms(scenario, cluster):
    scenario.step("Pacemaker starts three VMs on n2")
    pacemaker_lab.configure(cluster)
    folder = os.path.join(cluster.topology.directory, "declarations")
    declarations.write(cluster.topology, folder, workers=["n2"])
    guests = [guest for _, guest in declarations.plan_guests(cluster.topology, ["n2"], 3)]
    pacemaker_lab.add(cluster, "configuration", STORAGE)
    pacemaker_lab.declare(cluster, guests, folder, home="n2", lean=True)
    pacemaker_lab.add(cluster, "constraints", NEEDS_STORAGE)
    pacemaker_lab.fence(cluster)
    expect([process.node for process in cluster.qemu_processes()] == ["n2"] * 3,
           f"three VMs run on n2: {cluster.qemu_pids()}")


def follow(cluster, name, command):
    """Runs a command of the guide. These nodes have their own init in place of systemd."""
    node = cluster.node(name)
    if command == "systemctl mask --now pacemaker":
        node.hold_service("pacemaker", signal.SIGTERM)
        wait_until(lambda: node.service_pid("pacemaker") is None, 90.0, "Pacemaker has stopped")
    elif command == "systemctl enable --now clusterd":
        node.release_service("clusterd")
    elif command.startswith("clusterctl init"):
        # `init` is rejected until the newly started daemons have formed their group.
        wait_until(lambda: node.run(command.split(), check=False).returncode == 0, 30.0, command)
        wait_online(cluster)
    else:
        result = node.run(["sh", "-c", f"cd {cluster.topology.shared_directory} && {command}"],
                          timeout=90.0)
        print(result.stdout + result.stderr, end="")


def activation(cluster):
    return cluster.node("n2").run(["stat", "--format=%i %y", ACTIVE]).stdout


def verified(cluster):
    devices = [device for node in status(cluster, "n1")["nodes"]
               for device in node["fence_devices"]]
    return len(devices) == 3 and all(device["verified"] for device in devices)


if __name__ == "__main__":
    run(body, node_count=3, hold_clusterd=True, programs=pacemaker_lab.PROGRAMS,
        **pacemaker_lab.NODE_OPTIONS)
