#!/usr/bin/python3
"""Every node checks the resources of every VM, and a failover goes to the node that is ready.

vm1 runs on n1. The spare node n2 has only a copy of one disk, including the marker file. n3 lacks
a bridge and an ISO at first, and then has a hung mount. The stopped VM `picky` needs huge pages, a
secret and a libvirt network. The disk of the stopped VM `twin` is a symbolic link to that of vm1,
which raises an alarm. When n1 loses power, vm1 must start on n3 at the first attempt.

vm1 also has two <transient/> disks: a scratch disk of which each node has its own file, and one on
the shared storage, whose overlay n1 leaves behind. Neither may prevent the failover.
"""

import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, notices, system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (events, initialize_and_wait, last_event, status, vms,  # noqa: E402
                             wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

BRIDGE = "rare0"
ISO = "/run/install.iso"
SCRATCH = "/run/scratch/disk"
SECRET = "0b6c9d2e-4f1a-4c3b-9e57-1d2a3b4c5d6e"
# The machine must have less than this memory in free huge pages.
PICKY = f"""<domain type='qemu'><name>picky</name><uuid>5d3c1a00-0000-4000-8000-000000000001</uuid>
<memory unit='MiB'>64</memory><memoryBacking><hugepages/></memoryBacking>
<os><type arch='x86_64'>hvm</type></os><devices>
<interface type='network'><source network='tenant'/><mac address='52:54:00:00:31:02'/></interface>
<tpm><backend type='emulator' version='2.0'><encryption secret='{SECRET}'/></backend></tpm>
</devices></domain>"""
TWIN = """<domain type='qemu'><name>twin</name><uuid>5d3c1a00-0000-4000-8000-000000000002</uuid>
<memory unit='MiB'>64</memory><os><type arch='x86_64'>hvm</type></os><devices>{}</devices>
</domain>"""
# Mounts a FUSE file system whose server never responds, for as long as its input is open.
HUNG_MOUNT = """
import os, subprocess, sys
fd = os.open("/dev/fuse", os.O_RDWR)
subprocess.run(["mount", "-i", "-n", "-c", "-t", "fuse", "-o",
                f"fd={fd},rootmode=40000,user_id=0,group_id=0,allow_other", "hung", sys.argv[1]],
               pass_fds=[fd], check=True)
sys.stdin.read()
"""


def problems(cluster, vm, node):
    readiness = vms(cluster, "n1")[vm]["readiness"]
    return {(one["kind"], one["cause"]) for one in readiness["problems"] if one["node"] == node}


def wait_problems(cluster, vm, node, *expected):
    return wait_until(lambda: problems(cluster, vm, node) == set(expected), 15.0,
                      f"{node} reports {expected} for {vm}")


def provide(node):
    node.run(["ip", "link", "add", BRIDGE, "up", "type", "bridge"])
    node.run(["truncate", "-s", "1M", ISO])


def provide_scratch(node):
    node.run(["install", "-d", "-m", "755", os.path.dirname(SCRATCH)])
    node.run(["truncate", "-s", "1M", SCRATCH])


def body(scenario):
    cluster = scenario.cluster
    directory = os.path.join(cluster.topology.shared_directory, "data")
    os.mkdir(directory)
    base = guests.make_image(os.path.join(cluster.topology.shared_directory, "base"), "raw")
    devices = (
        guests.disk_element(guests.make_image(os.path.join(directory, "disk"), "raw"), "vdb")
        + guests.disk_element(SCRATCH, "vdc", driver="", extra="<transient/>")
        + guests.disk_element(base, "vdd", extra="<transient/>")
        + f"<disk type='file' device='cdrom'><source file='{ISO}'/><target dev='hdc'/></disk>"
        + f"<interface type='bridge'><source bridge='{BRIDGE}'/><model type='virtio'/>"
          "<mac address='52:54:00:00:31:01'/></interface>")
    for name in ("n1", "n2", "n3"):
        provide_scratch(cluster.node(name))
    provide(cluster.node("n1"))
    provide(cluster.node("n2"))
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1,
                            hardware={"vm1": {"devices": devices}})
        wait_problems(cluster, "vm1", "n2")
        wait_problems(cluster, "vm1", "n3", ("bridge", "missing"), ("readable_path", "missing"))
        check_copy(scenario, directory)
        check_libvirt_objects(scenario)
        provide(cluster.node("n3"))
        cluster.ctl_json("n1", "doctor")  # no event announces the ISO
        expect(not problems(cluster, "vm1", "n3"), "doctor has had n3 check again")
        check_hung_mount(scenario, directory)
        check_alias(scenario, directory)

        scenario.step("n1 loses power")
        witness.records.wait_write("vm1", disk="vdb")
        since = last_event(cluster, "n2")
        cut = witness.records.now()
        cluster.node("n1").power_cut()
        wait_vms(cluster, "n2", {"vm1": "n3"})
        starts = notices.select(events(cluster, "n2", since), "vm_starting")
        expect([event["node"] for event in starts] == ["n3"], f"only n3 was tried: {starts}")
        witness.records.wait_new_boot("vm1", after=cut, disk="vdb", deadline=60)
        check_restart_move(scenario, directory)
        witness.records.forget("vm1", [ack for ack in witness.records.acks("vm1")
                                       if ack.disk in ("vdc", "vdd")])  # they are transient
    scenario.require_no_duplicates(witness)


def check_restart_move(scenario, directory):
    scenario.step("vm1 leaves a drained node by a restart, as libvirt cannot migrate its overlays")
    cluster = scenario.cluster
    cluster.ctl("n2", "delete", "vm", "twin")  # on n2, it would share the disk of vm1
    cluster.node("n2").run(["umount", directory])
    wait_until(lambda: "n2" in vms(cluster, "n2")["vm1"]["readiness"]["ready"], 15.0, "n2 is ready")
    cluster.ctl("n2", "node", "drain", "n3", "--force")
    wait_vms(cluster, "n2", {"vm1": "n2"})


def check_copy(scenario, directory):
    scenario.step("n2 gets a copy of the disk and of its marker")
    cluster = scenario.cluster
    system.run(["cp", "-a", directory, directory + ".copy"])
    cluster.node("n2").run(["mount", "--bind", directory + ".copy", directory])
    scenario.measured("the copy is noticed after", wait_problems(
        cluster, "vm1", "n2", ("writable_file", "different_storage")))
    report = status(cluster, "n1")
    expect(notices.has(report["alarms"], "need_missing", name=BRIDGE), "an alarm names the bridge")
    expect(report["coverage"]["recovered"] == 0 and not report["cluster"]["reserve"]["ok"],
           f"vm1 does not count as protected: {report['coverage']}")
    expect(cluster.ctl_json("n1", "vm", "migrate", "vm1", "--to", "n2")
           .rejected("need_different_storage"), "a migration to the copy is rejected")
    wait_until(lambda: cluster.metrics("n1").all("clusterd_alarm", kind="readable_path",
                                                 cause="missing"), 10.0, "a metric reports the ISO")


def declare(cluster, name, xml, settings):
    folder = os.path.join(cluster.topology.directory, "declarations")
    files = {f"{name}.xml": xml,
             f"{name}.yaml": f"vms:\n  {name}: {{domain: {name}.xml, {settings}}}\n"}
    for file_name, text in files.items():
        with open(os.path.join(folder, file_name), "w", encoding="ascii") as file:
            file.write(text)
    cluster.ctl("n1", "apply", "-f", os.path.join(folder, f"{name}.yaml"))


def check_alias(scenario, directory):
    scenario.step("another VM is declared with a symbolic link to the disk of vm1")
    cluster = scenario.cluster
    link = os.path.join(cluster.topology.shared_directory, "link")
    os.symlink(os.path.join(directory, "disk"), link)
    declare(cluster, "twin", TWIN.format(guests.disk_element(link)), "state: stopped")
    wait_until(lambda: notices.has(status(cluster, "n1")["alarms"], "disk_has_alias", disk=link,
                                   other="vm1"), 15.0, "an alarm names the link")
    expect(not vms(cluster, "n1")["vm1"]["definition"]["start_blocked_by"],
           "vm1 can still be recovered")


def check_libvirt_objects(scenario):
    scenario.step("a VM needs huge pages, a secret and a libvirt network")
    cluster = scenario.cluster
    declare(cluster, "picky", PICKY, "state: stopped")
    pages = ("huge_pages", "insufficient")
    wait_problems(cluster, "picky", "n3", pages, ("secret", "missing"), ("network", "missing"))
    node = cluster.node("n3")
    for name in ("n2", "n3"):
        cluster.node(name).run(["virsh", "secret-define", "/dev/stdin"],
                               stdin_text="<secret private='yes' ephemeral='yes'>"  # has no file
                                          f"<uuid>{SECRET}</uuid></secret>")
    node.run(["virsh", "secret-set-value", SECRET, "--file", "/dev/stdin", "--plain"],
             stdin_text="for the lab")
    node.run(["virsh", "net-define", "/dev/stdin"],
             stdin_text="<network><name>tenant</name><forward mode='bridge'/>"
                        f"<bridge name='{BRIDGE}'/></network>")
    wait_problems(cluster, "picky", "n3", pages, ("network", "inactive"))
    expect(("secret", "missing") in problems(cluster, "picky", "n2"),
           "the secret has no value on n2")


def check_hung_mount(scenario, directory):
    scenario.step("a mount of n3 hangs")
    cluster = scenario.cluster
    node = cluster.node("n3")
    hung = ("writable_file", "timeout")
    with node.popen(["python3", "-c", HUNG_MOUNT, directory], stdin=subprocess.PIPE):
        wait_problems(cluster, "vm1", "n3", hung)
        expect(status(cluster, "n3")["coverage"]["recovered"] == 0, "unknown is not verified")
        node.run(["rm", ISO])
        cluster.ctl_json("n3", "doctor")
        wait_problems(cluster, "vm1", "n3", hung, ("readable_path", "missing"))
        node.run(["truncate", "-s", "1M", ISO])
        before = node.service_pid("clusterd")
        node.kill_service("clusterd", 15)
        scenario.measured("the daemon has exited after", wait_until(
            lambda: not os.path.exists(f"/proc/{before}"), 10.0, "the daemon exits"))
        wait_problems(cluster, "vm1", "n3", hung)
        wait_online(cluster)
        checkers = node.run(["pgrep", "-x", "clusterd-check"]).stdout.split()
        expect(len(checkers) == 1, f"one process checks the resources: {checkers}")
    node.run(["umount", "-l", "-c", directory])
    wait_problems(cluster, "vm1", "n3")


if __name__ == "__main__":
    run(body, node_count=3, programs={"qemu-img": "qemu-utils"})
