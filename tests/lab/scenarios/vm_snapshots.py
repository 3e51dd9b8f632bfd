#!/usr/bin/python3
# ctest: full timeout=900
"""`vm snapshot`, `vm clone` and `vm resize` with qcow2 files, together with backups and failures.

The guests are boot sectors that halt. yaml_vm.py and created_database.py have real guests, and
rbd_volumes.py has Ceph. The cases are independent, and CASES=REGEX selects some.
"""

import fcntl
import json
import os
import pathlib
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    backups, bare_guest, declarations, firmware, generated_vms, snapshots, system, view,
)
from clusterlab.generated_vms import DEADLINE, read_image, require_applied  # noqa: E402
from clusterlab.guests import attach_loop, disk_element, make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import declared_luns  # noqa: E402
from clusterlab.snapshots import mark_of  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

NO_WRITER_LOCK = 201  # the byte with which QEMU forbids other writers


def internal_snapshots(path):
    info = json.loads(system.run(["qemu-img", "info", "-U", "--output=json", path]).stdout)
    return [one["name"] for one in info.get("snapshots", [])]


class Cases:
    def __init__(self, cluster):
        self.cluster = cluster
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.home = pathlib.Path(cluster.topology.directory, "home")
        self.storage.mkdir()
        self.home.mkdir()
        self.image = str(self.home / "system.raw")
        self.content = generated_vms.write_sector_image(self.image)
        require_applied(cluster, storage={"shared": {"directory": str(self.storage)}})

    def vm(self, *words, via="n1"):
        return snapshots.require(self.cluster, *words, via=via)

    def reject(self, code, *words):
        reply = snapshots.ctl(self.cluster, *words)
        expect(reply.rejected(code), f"`vm {words}` is rejected with {code}: {reply}")

    def declare(self, name, **keys):
        disks = {"vda": {"storage": "shared", "image": self.image},
                 "vdb": {"storage": "shared", "size": "4MiB"}}
        require_applied(self.cluster, vms={name: {"memory": "64MiB", "disks": disks, **keys}})

    def files(self, vm):
        return sorted(self.storage.glob(f"{vm}-vd?-*"))

    def write(self, vm, mark):
        snapshots.write_mark(self.cluster, vm, mark)
        self.require_mark(vm, mark)

    def require_mark(self, vm, mark):
        found = [mark_of(read_image(path)) for path in self.files(vm)]
        expect(found == [mark, mark], f"both disks of {vm} have the mark {mark}: {found}")

    def clone(self, *words):
        return self.vm("clone", *words, "--to", self.home)

    def running(self):
        """snapshots of a running VM survive a migration, and it returns to each in any order"""
        self.declare("run", placement={"prefer": ["n2"]})
        for mark, via in ((1, "n1"), (2, "n3")):
            self.write("run", mark)
            self.vm("snapshot", "create", "run", f"s{mark}", "--description=a patch", via=via)
        self.reject("snapshot_exists", "snapshot", "create", "run", "s1")
        self.write("run", 3)
        self.vm("migrate", "run", "--to", "n3")
        for mark in (1, 2, 1):
            self.vm("snapshot", "revert", "run", f"s{mark}")
            expect(view.vms(self.cluster, "n1")["run"]["state"] == "running", "it runs again")
            self.require_mark("run", mark)
        self.vm("snapshot", "delete", "run", "s1")
        left = snapshots.listed(self.cluster, "run")
        expect(list(left) == ["s2"] and left["s2"]["running"], f"only s2 remains: {left}")
        for path in self.files("run"):
            expect(internal_snapshots(path) == [left["s2"]["tag"]], f"{path} has only s2")
        self.require_mark("run", 1)
        history = self.cluster.ctl_json("n2", "history", "--vm", "run")
        for code in ("snapshot_created", "revert_completed", "snapshot_deleted"):
            expect(history.has(code, snapshot="s1"), f"the history has {code}")
        generated_vms.delete_vm(self.cluster, "run")

    def stopped(self):
        """a stopped VM gets a snapshot, stays stopped after a revert, and loses the snapshot"""
        self.declare("off")
        self.write("off", 1)
        self.vm("stop", "off", "--force")
        name = self.vm("snapshot", "create", "off").final["snapshot"]
        self.vm("start", "off")
        self.write("off", 2)
        self.vm("stop", "off", "--force")
        self.vm("snapshot", "revert", "off", name)
        self.require_mark("off", 1)
        self.vm("snapshot", "delete", "off", name)
        expect(view.vms(self.cluster, "n1")["off"]["state"] == "stopped", "it is still stopped")
        for path in self.files("off"):
            expect(not internal_snapshots(path), f"{path} has no snapshot")
            system.run(["qemu-img", "check", path])
        generated_vms.delete_vm(self.cluster, "off")

    def with_backups(self):
        """the backup after a revert has the reverted data, and a restore ends the snapshots"""
        vault = backups.Repository(self.cluster)
        vault.create()
        path = self.home / "vault.yaml"
        path.write_text(f"{backups.section([vault])}\n"
                        f"profiles:\n  saved: {{{vault.policy(quiesce='never')}}}\n")
        self.cluster.ctl("n1", "apply", "-f", str(path))
        self.declare("saved", profile="saved")

        def back_up(mark):
            disks = vault.read_disks(vault.back_up("saved"))
            found = {target: mark_of(content) for target, content in disks.items()}
            expect(found == {"vda": mark, "vdb": mark}, f"the point has {mark}: {found}")
        self.write("saved", 1)
        back_up(1)
        self.vm("snapshot", "create", "saved", "s1")
        self.write("saved", 2)
        back_up(2)
        self.vm("snapshot", "revert", "saved", "s1")
        back_up(1)
        self.write("saved", 3)
        backups.require(self.cluster, "n1", "restore", "saved", "--overwrite")
        found = snapshots.states(self.cluster, "saved")
        expect(found == {"s1": "unusable"}, f"the replaced images have no snapshot: {found}")
        self.reject("snapshot_not_ready", "snapshot", "revert", "saved", "s1")
        snapshots.host_of(self.cluster, "saved")
        self.vm("snapshot", "delete", "saved", "s1")
        generated_vms.delete_vm(self.cluster, "saved")

    def vanished(self):
        """a revert spares the guest if one of its images has lost the snapshot"""
        self.declare("lost", state="stopped")
        self.vm("snapshot", "create", "lost", "s1")
        tag = snapshots.listed(self.cluster, "lost")["s1"]["tag"]
        system.run(["qemu-img", "snapshot", "-d", tag, self.files("lost")[1]])
        self.vm("start", "lost")
        self.write("lost", 2)
        before = self.cluster.qemu_processes()
        self.reject("revert_failed", "snapshot", "revert", "lost", "s1")
        self.require_mark("lost", 2)
        expect(self.cluster.qemu_processes() == before, "the guest has kept running")
        generated_vms.delete_vm(self.cluster, "lost")

    def own_xml(self):
        """an overlay with copy_on_read is reverted, but not while another program has it open"""
        base = make_image(self.storage / "base.raw", "raw")
        top = make_image(self.storage / "top.qcow2", backing=base)
        (self.home / "vm1.xml").write_text(bare_guest.domain_xml(
            disk_element(top, image_format="qcow2", driver="cache='none' copy_on_read='on'")))
        require_applied(self.cluster, vms={"vm1": {"domain": str(self.home / "vm1.xml")}})
        snapshots.write_mark(self.cluster, "vm1", 1)
        for name in ("s1", "s2"):
            self.vm("snapshot", "create", "vm1", name)
        self.vm("snapshot", "delete", "vm1", "s2")
        snapshots.write_mark(self.cluster, "vm1", 2)
        self.reject("clone_needs_hardware", "clone", "vm1", "other")
        self.vm("stop", "vm1", "--force")
        with open(top, "rb") as file:
            fcntl.lockf(file, fcntl.LOCK_SH, 1, NO_WRITER_LOCK)
            self.reject("revert_failed", "snapshot", "revert", "vm1", "s1")
        self.vm("snapshot", "revert", "vm1", "s1")
        expect(mark_of(read_image(top)) == 1, "the overlay has the data of the snapshot")
        self.cluster.ctl("n1", "delete", "vm", "vm1")

    def resize(self):
        """a resized disk has its declared size again after a revert, and never shrinks"""
        def wait_size(mebibytes):
            wait_until(lambda: len(read_image(self.files("grown")[1])) == mebibytes << 20,
                       DEADLINE, f"vdb has {mebibytes} MiB", 0.5)
        self.declare("grown", cloud_init={"user_data": "#cloud-config"})
        self.write("grown", 1)
        self.vm("snapshot", "create", "grown", "small")
        reply = self.vm("resize", "grown", "--disk", "vdb=+4MiB", via="n3")
        expect(reply.has("resize_update_files"), f"the reply names the keys: {reply}")
        expect(len(read_image(self.files("grown")[1])) == 8 << 20, "vdb has grown")
        self.reject("resize_would_shrink", "resize", "grown", "--disk", "vdb=6MiB")
        self.reject("resize_would_shrink", "resize", "grown", "--disk", "vda=2MiB")
        self.reject("resize_unknown_disk", "resize", "grown", "--disk", "sda=8MiB")
        self.write("grown", 2)
        self.clone("grown", "early", "--snapshot", "small")
        self.require_mark("early", 1)
        self.vm("snapshot", "revert", "grown", "small")
        wait_size(8)
        self.require_mark("grown", 1)
        self.vm("resize", "early", "--memory=128MiB", "--vcpus=2")
        self.vm("start", "early")
        report = view.vms(self.cluster, "n1")["early"]
        expect((report["memory"], report["vcpus"]) == (128 << 20, 2), f"its size: {report}")
        for vm in ("grown", "early"):
            generated_vms.delete_vm(self.cluster, vm)

    def clones(self):
        """clones of a running VM, a snapshot and a template are independent of their source"""
        self.declare("source", placement={"prefer": ["n2"]})
        self.write("source", 1)
        self.vm("snapshot", "create", "source", "v1")
        self.write("source", 2)
        self.clone("source", "present", "--start")
        self.clone("source", "past", "--snapshot", "v1")
        expect(list(snapshots.listed(self.cluster, "source")) == ["v1"], "no snapshot was left")
        self.require_mark("present", 2)
        self.write("present", 3)
        self.require_mark("source", 2)
        self.reject("create_name_in_use", "clone", "source", "past")
        uuids = [vm["uuid"] for vm in view.vms(self.cluster, "n1").values()]
        expect(len(set(uuids)) == len(uuids), f"each VM has its own UUID: {uuids}")
        generated_vms.delete_vm(self.cluster, "source")
        result = self.cluster.ctl("n1", "apply", "-f", str(self.home / "past.yaml"), "--json")
        expect(not result["changes"], f"the file needs its source no more: {result}")
        self.clone("past", "third")
        self.require_mark("third", 1)
        expect(read_image(self.files("third")[0])[2 << 20:] == self.content[2 << 20:],
               "the rest of the disk is that of the image")
        for vm in ("present", "past", "third"):
            generated_vms.delete_vm(self.cluster, vm)

    def unfit_disks(self):
        """a raw file and a LUN get no snapshot, but a LUN can receive a clone's disk"""
        lun = self.home / "blank.lun"
        lun.write_bytes(bytes(8 << 20))
        require_applied(self.cluster, storage={"san": declared_luns(self.cluster, {"one": lun})})
        self.declare("mixed", disks={"vda": {"storage": "shared", "image": self.image},
                                     "vdb": {"storage": "shared", "volume": "b.raw",
                                             "size": "4MiB"}})
        snapshots.host_of(self.cluster, "mixed")
        self.reject("snapshot_not_created", "snapshot", "create", "mixed", "s1")
        expect(not snapshots.listed(self.cluster, "mixed")
               and not internal_snapshots(self.files("mixed")[0]), "nothing was left")
        self.declare("plain", state="stopped")
        self.vm("snapshot", "create", "plain", "s1")
        self.declare("lun", state="stopped",
                     disks={"vda": {"storage": "san", "volume": "one", "from": "plain@s1"}})
        expect(lun.read_bytes().startswith(self.content), "the LUN has the snapshot's data")
        self.reject("snapshot_of_device", "snapshot", "create", "lun", "s1")
        for vm in ("mixed", "plain", "lun"):
            generated_vms.delete_vm(self.cluster, vm)

    def thin_clone(self):
        """on a file system with reflinks, a clone takes no space"""
        volume, folder = self.home / "xfs.img", self.home / "xfs"
        folder.mkdir()
        system.run(["mkfs.xfs", "-q", "-d", f"file,name={volume},size=400m"])
        device = attach_loop(volume)
        for node in self.cluster.nodes.values():
            node.run(["mount", device, str(folder)])
        generated_vms.write_sector_image(self.home / "large.raw", 64)
        require_applied(self.cluster, storage={"xfs": {"directory": str(folder)}})
        self.declare("template", state="stopped",
                     disks={"vda": {"storage": "xfs", "image": str(self.home / "large.raw")}})
        node = self.cluster.node("n1")

        def used_mib():
            return int(node.run(["df", "-m", "--output=used", str(folder)]).stdout.split()[-1])
        before = used_mib()
        self.clone("template", "thin")
        expect(used_mib() - before < 16, f"the use has grown from {before} to {used_mib()} MiB")
        node.run(["sh", "-c", f"qemu-img compare {self.home}/large.raw {folder}/thin-vda-*"])
        for vm in ("template", "thin"):
            generated_vms.delete_vm(self.cluster, vm)

    def power_cut(self):
        """the VM's node loses power, and the VM returns to its snapshot on another node"""
        self.declare("moved", placement={"prefer": ["n2"]})
        self.write("moved", 1)
        self.vm("snapshot", "create", "moved", "s1")
        self.write("moved", 2)
        self.cluster.node("n2").power_cut()
        wait_until(lambda: view.node_state(self.cluster, "n1", "n2") == "dead", DEADLINE,
                   "n2 is confirmed dead", 0.5)
        snapshots.host_of(self.cluster, "moved")
        self.require_mark("moved", 2)
        self.vm("snapshot", "revert", "moved", "s1")
        self.require_mark("moved", 1)

    def firmware_state(self):
        """a revert returns the UEFI variables and the TPM too, unless they are to be kept"""
        disk = disk_element(make_image(self.storage / "efi.qcow2"), image_format="qcow2")
        guest = firmware.FirmwareGuest("efi", 0, self.cluster.topology.shared_directory,
                                       disk_xml=disk)
        firmware.declare(self.cluster, "n1", guest)

        def write(text):
            node = snapshots.host_of(self.cluster, "efi").name
            view.wait_agents(self.cluster, {"efi": node}, DEADLINE, 1.0)
            if text:
                firmware.write(self.cluster, "efi", text)
                firmware.wait_logged(self.cluster, "n1", node, guest)
        write("old")
        self.vm("snapshot", "create", "efi", "s1")
        write("new")
        for options, expected in ((["--keep-firmware"], ({"old", "new"}, "new")),
                                  ([], ({"old"}, "old"))):
            self.vm("snapshot", "revert", "efi", "s1", *options)
            write(None)
            found = firmware.read(self.cluster, "efi")
            expect(found == expected, f"after {options}, the guest has {expected}: {found}")
        self.vm("stop", "efi", "--force")


# The last case leaves n2 powered off.
CASES = (Cases.running, Cases.stopped, Cases.with_backups, Cases.vanished, Cases.own_xml,
         Cases.resize, Cases.clones, Cases.unfit_disks, Cases.thin_clone, Cases.firmware_state,
         Cases.power_cut)


def body(scenario):
    cluster = scenario.cluster
    selected = [case for case in CASES if re.search(os.environ.get("CASES", ""), case.__name__)]
    expect(selected, "CASES matches no case")
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 25),
                       migration=declarations.MIGRATION)
    view.wait_online(cluster)
    cases = Cases(cluster)
    with scenario.witness(data=False) as witness:
        for case in selected:
            scenario.step(f"{case.__name__}: {case.__doc__}")
            case(cases)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True,
        programs={**firmware.PROGRAMS, "bindfs": "bindfs", "restic": "restic",
                  "mkfs.xfs": "xfsprogs"})
