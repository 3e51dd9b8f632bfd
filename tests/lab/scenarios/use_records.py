#!/usr/bin/python3
# ctest: full
"""A VM starts only from the disk that it last wrote, and no two VMs write to one disk.

The use record beside a disk shows an outdated copy on FUSE, a switch with virsh that the cluster
has missed, and in a rebuilt cluster a partial restore and a VM of the other site. The VMs have no
operating system; QEMU's monitor makes their writes. CASES=REGEX selects some of the cases.
"""

import os
import re
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, guests, notices, system, view  # noqa: E402
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"
DOMAIN = """<domain type='qemu'><name>{name}</name><uuid>{uuid}</uuid><memory unit='MiB'>16</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os>
<devices>{disk}<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>"""


class Lab:
    def __init__(self, scenario):
        self.sites = scenario.sites
        self.home = self.sites.home
        self.vault = backups.Repository(self.home)
        self.vault.create()
        self.initialize(self.sites.site_section(self.home))

    def initialize(self, sections=""):
        self.home.initialize(workers=[], vm_capacity=dict.fromkeys(self.home.nodes, 8),
                             sections=backups.section([self.vault]) + "\n" + sections)
        view.wait_online(self.home)

    def folder(self, name):
        path = os.path.join(self.home.topology.shared_directory, name)
        os.makedirs(path, exist_ok=True)
        return path

    def new_disk(self, vm):
        path = os.path.join(self.folder(vm), "disk")
        with open(path, "wb") as file:
            file.write(b"\1" * guests.DISK_BYTES)
        return path

    def declare(self, vm, disk, keys="", sections="", rule="prefer", **element):
        path = os.path.join(self.home.topology.directory, "declarations", vm)
        system.write_file(path + ".xml", DOMAIN.format(
            name=vm, uuid=uuid.uuid5(guests.NAMESPACE, vm),
            disk=guests.disk_element(disk, driver="", **element)))
        system.write_file(path + ".yaml", (
            f"vms:\n  {vm}:\n    domain: {vm}.xml\n    placement: {{ {rule}: [n1] }}\n"
            f"    shutdown_timeout: 100ms\n    {keys}\n{sections}"))
        self.home.ctl("n2", "apply", "-f", path + ".yaml")

    def start_new(self, vm, **declaration):
        disk = self.new_disk(vm)
        self.declare(vm, disk, **declaration)
        view.wait_vms(self.home, "n2", {vm: "n1"}, DEADLINE)
        wait_until(lambda: len(self.vm(vm)["readiness"]["ready"]) == 3, DEADLINE,
                   f"all nodes are ready for {vm}", 0.2)
        return disk

    def vm(self, name):
        return view.vms(self.home, "n2")[name]

    def virsh(self, vm, command, *words):
        return virsh_of(self.home)(vm, command, vm, *words)

    def write(self, vm, value):
        for command in (f"write -P {value} 0 65536", "flush"):
            self.virsh(vm, "qemu-monitor-command", "--hmp", f'qemu-io -d {DEVICE} "{command}"')

    def wait_running(self, vm):
        wait_until(lambda: self.vm(vm)["state"] == "running", DEADLINE, f"{vm} runs", 0.2)

    def require_refusal(self, vm, code, since, **args):
        """Waits until `code` is why the VM is down. It must not have started after `since`."""
        def is_refused():
            started = notices.select(view.events(self.home, "n2", since), "vm_running", vm=vm)
            expect(not started, f"{vm} has started from the wrong disk")
            report = self.vm(vm)
            return report["node"] is None and notices.has(report["reason"], code, **args)
        wait_until(is_refused, DEADLINE, f"{vm} stays down with {code}", 0.2)


def copy_on_fuse(lab):
    """n3 mounts a copy with FUSE, which has no reliable inode numbers"""
    folder, n3 = os.path.dirname(lab.start_new("copied")), lab.home.node("n3")
    system.run(["cp", "-a", folder, folder + ".old"])
    lab.write("copied", 2)
    n3.run(["bindfs", "-o", "nonempty", folder + ".old", folder])
    wait_until(lambda: notices.has(lab.vm("copied")["readiness"], "need_outdated_copy"), 20.0,
               "n3 has found that its copy is outdated", 0.2)
    reply = lab.home.ctl_json("n2", "vm", "migrate", "copied", "--to", "n3")
    expect(reply.rejected("need_outdated_copy"), f"the VM does not move there: {reply}")
    n3.run(["umount", "-l", folder])
    wait_until(lambda: "n3" in lab.vm("copied")["readiness"]["ready"], 20.0, "n3 is ready", 0.2)
    lab.home.ctl("n2", "vm", "stop", "copied")


def second_names(lab):
    """other VMs name the disk through a second mount, and through a loop device"""
    disk, mount = lab.start_new("owner"), lab.folder("mount")
    for node in lab.home.nodes.values():
        node.run(["bindfs", os.path.dirname(disk), mount])
    twins = {"mounted": (mount + "/disk", "file"), "looped": (guests.attach_loop(disk), "block")}
    for twin, (path, kind) in twins.items():
        lab.declare(twin, path, "state: stopped", rule="allow", kind=kind)
        wait_until(lambda twin=twin: notices.has(lab.vm(twin)["definition"], "disk_has_alias",
                                                 other="owner"), 20.0, f"{twin} cannot start", 0.2)
        lab.home.ctl("n2", "delete", "vm", twin)
    for node in lab.home.nodes.values():
        node.run(["umount", "-l", mount])
    lab.home.ctl("n2", "vm", "stop", "owner")


def missed_switches(lab):
    """n1 loses power after a pivot without quorum, and after a snapshot without its daemon"""
    home, n1 = lab.home, lab.home.node("n1")
    disks = {vm: lab.start_new(vm) for vm in ("pivoted", "snapped", "plain")}
    copy, overlay = os.path.join(lab.folder("other"), "copy"), disks["snapped"] + ".overlay"
    since = view.last_event(home, "n2")
    lab.virsh("pivoted", "blockcopy", "vda", copy, "--format", "raw", "--wait")
    home.partition(["n1"], ["n2", "n3"])
    lab.virsh("pivoted", "blockjob", "vda", "--pivot")
    lab.write("pivoted", 2)
    n1.hold_service("clusterd")
    lab.virsh("snapped", "snapshot-create-as", "--disk-only", "--no-metadata", "--diskspec",
              f"vda,file={overlay}")
    lab.write("snapped", 2)
    n1.power_cut()
    home.heal()
    lab.require_refusal("pivoted", "need_replaced", since, successor=copy)
    lab.require_refusal("snapped", "need_replaced", since, successor=overlay)
    lab.wait_running("plain")
    lab.declare("snapped", overlay, image_format="qcow2")
    home.ctl("n2", "vm", "accept-storage", "pivoted", "--node", "n2")
    for vm, disk in (("snapped", overlay), ("pivoted", disks["pivoted"])):
        lab.wait_running(vm)
        expect(disk in lab.virsh(vm, "domblklist"), f"{vm} runs from the operator's choice")
        home.ctl("n2", "vm", "stop", vm)
    home.ctl("n2", "vm", "stop", "plain")
    n1.boot()
    n1.release_service("clusterd")
    view.wait_online(home, deadline=DEADLINE)


def rebuild(lab):
    """the cluster is rebuilt after a failed restore and a switchover, and without the plan"""
    home, recovery, sites = lab.home, lab.sites.recovery, lab.sites
    policy = lab.vault.policy(quiesce="never")
    os.mkdir(os.path.join(recovery.topology.shared_directory, "moved"))
    recovery.initialize(workers=[], vm_capacity={"n1": 4}, sections=sites.site_section(recovery))
    view.wait_online(recovery)
    sites.pair()
    sites.vms = ["moved"]
    disks = {"moved": lab.start_new("moved", sections=sites.plan_section(after_start={},
                                                                         bridges={})),
             "sound": lab.start_new("sound", keys=policy)}
    sites.wait_protected(recovery)
    sites.require(home, "switchover", PLAN)
    home.ctl("n2", "vm", "stop", "sound")
    n1, small = home.node("n1"), lab.folder("small")
    half = small + "/disk"
    n1.run(["mount", "-t", "tmpfs", "-o", "size=16m,mode=755", "tmpfs", small])
    n1.run(["cp", disks["sound"], half])
    lab.declare("half", half, policy + "\n    state: stopped", rule="allow")
    home.ctl("n2", "vm", "accept-storage", "half", "--node", "n1")
    backups.require(home, "n2", "now", "half")
    n1.run(["fallocate", "--punch-hole", "--length", str(guests.DISK_BYTES), half])
    n1.run(["mount", "-o", "remount,size=1m", small])
    backups.command(home, "n2", "restore", "half", "--overwrite")
    expect(notices.has(view.events(home, "n2"), "restore_failed_partly", vm="half"),
           "the restore has failed, because the file system is full")

    home.lose_state()
    lab.initialize()
    for vm, disk in disks.items():
        lab.declare(vm, disk, policy)
    lab.declare("half", half, policy + "\n    state: stopped", rule="allow")
    lab.require_refusal("moved", "need_lacks_plan", 0, plan=PLAN)
    wait_until(lambda: notices.has(lab.vm("half")["readiness"], "need_partly_restored"), 20.0,
               "the new cluster knows that the disk is partly restored", 0.2)
    lab.wait_running("sound")
    home.ctl("n2", "vm", "accept-storage", "moved", "--node", "n1")
    lab.wait_running("moved")
    n1.run(["mount", "-o", "remount,size=16m", small])
    backups.require(home, "n2", "restore", "half", "--overwrite")
    n1.run(["cmp", disks["sound"], half])
    wait_until(lambda: "n1" in lab.vm("half")["readiness"]["ready"], 20.0, "half can start", 0.2)


def body(scenario):
    lab = Lab(scenario)
    for case in (copy_on_fuse, second_names, missed_switches, rebuild):
        if re.search(os.environ.get("CASES", ""), case.__name__):
            scenario.step(case.__doc__)
            case(lab)


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, token_ms=5000,
        programs={"restic": "restic", "bindfs": "bindfs"})
