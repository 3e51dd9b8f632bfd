#!/usr/bin/python3
"""Two VMs have their disks on an ext4 file system that the real Filesystem agent mounts (rule R35).

The VMs move together by restart, and the file system is unmounted after the last of them. After a
failed stop, they start elsewhere only once that node is confirmed dead. The guests verify their
data at the end.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, guests, system  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

VMS = ("vm1", "vm2")
DEADLINE = 60.0


def body(scenario):
    cluster = scenario.cluster
    directory = os.path.join(cluster.topology.shared_directory, "mount")
    device = make_file_system(cluster, directory)

    def mounted():
        return [name for name, node in cluster.nodes.items() if node.powered and node.run(
            ["mountpoint", "-q", directory], check=False).returncode == 0]

    def wait_on(node):
        wait_vms(cluster, "n3", dict.fromkeys(VMS, node))
        expect(mounted() == [node], f"it is mounted on {mounted()}, not only on {node}")
        for vm in VMS:
            witness.records.wait_write(vm, deadline=DEADLINE)

    try:
        with scenario.witness() as witness:
            scenario.step("the agent mounts the file system before the VMs start")
            declare(cluster, device, directory)
            wait_on("n1")

            scenario.step("the VMs move together by restart")
            cluster.ctl("n3", "vm", "migrate", "vm1", "--to", "n2")
            wait_on("n2")

            scenario.step("the file system stays for the last VM, also across a daemon restart")
            cluster.ctl("n3", "vm", "stop", "vm1")
            cluster.node("n2").kill_service("clusterd")
            holds_for(lambda: mounted() == ["n2"], 3.0, "it stays mounted", 0.5)
            wait_online(cluster)

            scenario.step("a process keeps the file system busy, so the stop fails")
            with cluster.node("n2").popen(["env", "-C", directory, "sleep", "600"]):
                try:
                    failed_stop(cluster)
                finally:
                    cluster.node("n2").power_cut()
            scenario.step("the VMs start once n2 is confirmed dead")
            wait_on("n1")
            print(cluster.ctl("n3", "status"))
    finally:
        system.run(["losetup", "--detach", device])  # takes effect after the last unmount
    scenario.require_no_duplicates(witness)


def failed_stop(cluster):
    reply = cluster.ctl_json("n3", "node", "drain", "n2")
    expect(reply.has("resource_stop_failed", node="n2"), f"the drain reports the failure: {reply}")
    cluster.ctl_result("n3", "vm", "start", "vm1", "--no-wait")
    holds_for(lambda: not cluster.qemu_pids(), 2.0, "no VM starts", 0.2)
    expect(has(vms(cluster, "n3")["vm2"]["reason"], "resource_held_elsewhere"),
           "the status names the resource")
    expect(has(status(cluster, "n3")["alarms"], "resource_stop_failed"), "there is an alarm")
    expect(cluster.metrics("n3").value("clusterd_alarm", node="n2", resource="fs"),
           "the metric shows the failure")


def make_file_system(cluster, directory):
    """Returns a loop device with the disks of the VMs. `directory` is left empty."""
    contents = os.path.join(cluster.topology.directory, "contents")
    image = os.path.join(cluster.topology.shared_directory, "lun")
    os.makedirs(contents)
    os.makedirs(directory)
    for vm in VMS:
        os.chmod(guests.make_image(os.path.join(contents, f"{vm}.img"), "raw"), 0o666)
    system.run(["mkfs.ext4", "-q", "-d", contents, image, "64M"])
    return system.run(["losetup", "--find", "--show", image]).stdout.strip()


def declare(cluster, device, directory):
    path = declarations.write(
        cluster.topology, os.path.join(cluster.topology.directory, "declarations"),
        workers=["n1"], vms_per_node=len(VMS), vm_capacity=dict.fromkeys(cluster.nodes, len(VMS)),
        keys=dict.fromkeys(VMS, "resources: [fs]"), settings=declarations.LOOP_DEVICES,
        hardware={vm: {"disk_xml": guests.disk_element(f"{directory}/{vm}.img")} for vm in VMS})
    with open(path, "a", encoding="ascii") as file:
        file.write(f"""
resources:
  fs:
    agent: ocf:heartbeat:Filesystem
    parameters: {{device: {device}, directory: {directory}, fstype: ext4, force_unmount: "false"}}
    stop_timeout: 5s
""")
    wait_until(lambda: cluster.ctl_result("n1", "init", cluster.topology.prefix).returncode == 0,
               DEADLINE, "`clusterctl init` succeeds")
    wait_online(cluster)
    cluster.ctl("n1", "apply", "-f", path)


if __name__ == "__main__":
    run(body, node_count=3)
