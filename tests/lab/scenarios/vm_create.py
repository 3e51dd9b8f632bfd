#!/usr/bin/python3
# ctest: full timeout=900
"""`clusterctl vm create`, and the creation of volumes: its rejections, and failures midway.

The guests are boot sectors that leave a mark on their disks. yaml_vm.py, cloud_init.py and
created_database.py have real guests. The cases are independent, and CASES=REGEX selects some.
"""

import concurrent.futures
import os
import pathlib
import re
import sys
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, firmware, generated_vms, system, view  # noqa: E402
from clusterlab.generated_vms import (  # noqa: E402
    BOOT_SECTOR, DEADLINE, SECTOR, after_boot, apply, read_image, require_applied, volumes,
    write_sector_image,
)
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.guests import MEMORY_MIB, Guest, make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import declared_luns  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 admin"
PRIVATE_KEY = f"-----BEGIN OPENSSH PRIVATE KEY-----\n{KEY}\n"
# It writes the next sector to the start of the first disk, and resets the machine.
INSTALLER = bytes.fromhex("31c0 8ec0 bb007e b80103 b90100 ba8000 cd13"
                          "baf90c b006 ee f4").ljust(SECTOR, b"\0") + BOOT_SECTOR
LARGE_MIB = 384  # a copy must last until the test has stopped it


def stopped_vm(**disks):
    """Returns a declaration with these disks, which are in `shared` unless they name a storage."""
    return {"memory": "64MiB", "state": "stopped",
            "disks": {target: {"storage": "shared", **disk} for target, disk in disks.items()}}


class Cases:
    def __init__(self, cluster):
        self.cluster = cluster
        self.virsh = virsh_of(cluster)
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.home = pathlib.Path(cluster.topology.directory, "home")
        self.storage.mkdir()
        self.home.mkdir()
        self.image = str(self.home / "system.raw")
        self.content = write_sector_image(self.image)
        require_applied(cluster, storage={"shared": {"directory": str(self.storage)}})

    def ctl(self, *words):
        return self.cluster.ctl("n1", *map(str, words), timeout=DEADLINE)

    def try_create(self, name, *options, memory="64MiB", storage="shared"):
        return self.cluster.ctl_json(
            "n1", "vm", "create", name, "--network=none", f"--memory={memory}",
            f"--storage={storage}", f"--to={self.home}/vms", *map(str, options), timeout=DEADLINE)

    def create(self, name, *options, **defaults):
        reply = self.try_create(name, *options, **defaults)
        expect(reply.returncode == 0, f"{name} is created: {reply}")
        return reply

    def traces(self):
        """Returns the files in the storage, those of `vm create`, the volumes and the VMs."""
        # The marker and the heartbeat appear some time after the first VM.
        files = [path for path in self.storage.iterdir() if not path.name.startswith(".clusterd-")]
        return {*files, *self.home.glob("vms/*"), *volumes(self.cluster),
                *view.vms(self.cluster, "n1")}

    def wait_traces(self, expected):
        # FUSE hides a deleted file under another name until it is closed.
        wait_until(lambda: self.traces() == expected, 10.0, f"there is only {expected}", 0.5)

    def reject(self, code, *options, name="bad", **defaults):
        before = self.traces()
        reply = self.try_create(name, *options, **defaults)
        expect(reply.returncode in (1, 2) and reply.has(code), f"{options} causes {code}: {reply}")
        print(f"    {reply.stderr.strip()}", flush=True)
        self.wait_traces(before)

    def file_of(self, vm):
        """Returns the path of the VM's disk vda, which has the default name."""
        path, = self.storage.glob(f"{vm}-vda-*.qcow2")
        return path

    def live(self, vm):
        return ElementTree.fromstring(self.virsh(vm, "dumpxml", vm))

    def read_live_disk(self, vm, target="vda"):
        disk = self.live(vm).find(f"devices/disk/target[@dev='{target}']/..")
        source = disk.find("source")
        return read_image(source.get("file") or source.get("dev"), disk.find("driver").get("type"))

    def wait_disk(self, vm, expected):
        wait_until(lambda: self.read_live_disk(vm) == expected, DEADLINE, f"{vm} has booted", 0.5)

    def stop(self, vm):
        self.ctl("vm", "stop", vm, "--force")

    def iso(self):
        """the installer boots once, and the installed disk from then on"""
        (self.home / "boot").write_bytes(INSTALLER.ljust(2048, b"\0"))
        medium = self.storage / "installer.iso"
        system.run(["xorrisofs", "-b", "boot", "-no-emul-boot", "-o", medium, self.home / "boot"])
        self.create("app", "--iso", medium, "--disk=4MiB")
        self.wait_disk("app", after_boot(bytes(4 << 20)))
        review = self.ctl("apply", "-f", self.home / "vms/app.yaml", "--dry-run", "--json")
        expect(not review["changes"], f"the file equals the declaration: {review}")
        self.stop("app")

    def existing_volume(self):
        """an existing volume boots in place, and no other VM gets it or a copy while it runs"""
        path = self.storage / "db.raw"
        content = write_sector_image(path)
        self.create("db", "--volume", path.name)
        wait_until(lambda: path.read_bytes() == after_boot(content), DEADLINE, "db has booted", 0.5)
        self.reject("config_duplicate_disk", "--volume", path.name)
        self.reject("image_rejected", "--image", path)
        self.reject("volume_missing", "--volume=absent.raw")
        self.stop("db")

    def uefi(self):
        """a dry run changes nothing, and a VM with UEFI and a TPM starts"""
        options, before = ("--disk=4MiB", "--firmware=uefi", "--tpm"), self.traces()
        reply = self.create("efi", *options, "--dry-run")
        expect("firmware: uefi" in reply.final["yaml"] and self.traces() == before, f"{reply}")
        self.create("efi", *options, memory="256MiB")
        live = self.live("efi")
        expect(live.findtext("os/nvram") and live.find("devices/tpm") is not None,
               "the VM has UEFI variables and a TPM")
        self.stop("efi")

    def luns(self):
        """a LUN is erased after a broken copy and with its volume, and one with data is spared"""
        blank, used = self.home / "blank.lun", self.home / "used.lun"
        data = bytes(4096) + os.urandom((8 << 20) - 4096)  # as with a file system in a partition
        # The last VM's image was not copied to its end, and was larger than the next one.
        mark = b"clusterd has not finished writing this volume\n%d" % (6 << 20)
        blank.write_bytes((mark.ljust(4096, b"\0") + data[4096:6 << 20]).ljust(len(data), b"\0"))
        used.write_bytes(data)
        require_applied(self.cluster, storage={
            "san": declared_luns(self.cluster, {"blank": blank, "used": used})})

        def vm_on(lun):
            return {"lun": stopped_vm(vda={"storage": "san", "volume": lun, "image": self.image})}
        reply = apply(self.cluster, vms=vm_on("used"))
        expect(reply.rejected("volume_unexpected", volume="san/used"), f"{reply}")
        expect(used.read_bytes() == data, "the LUN with data is unchanged")
        require_applied(self.cluster, vms=vm_on("blank"))
        self.ctl("vm", "start", "lun")
        self.wait_disk("lun", after_boot(self.content).ljust(len(data), b"\0"))
        generated_vms.delete_vm(self.cluster, "lun")
        expect(blank.read_bytes() == bytes(len(data)), "the deleted volume has only zeros")
        expect(used.read_bytes() == data, "the other LUN is still unchanged")

    def unsafe_images(self):
        """images that refer to other files, or have another format, leave nothing behind"""
        secret = make_image(self.home / "secret", "raw")
        split, flat = self.home / "split.qcow2", self.home / "flat.vmdk"
        system.run(["qemu-img", "create", "-fqcow2", f"-odata_file={secret}", split, "4M"])
        system.run(["qemu-img", "create", "-fvmdk", "-osubformat=monolithicFlat", flat, "4M"])
        foreign = self.home / "foreign.raw"
        foreign.symlink_to(secret)
        os.lchown(foreign, 1000, 1000)
        for image in (make_image(self.home / "overlay.qcow2", backing=secret), split, flat, foreign,
                      make_image(self.home / "sparse.vmdk", "vmdk"),
                      make_image(self.home / "blank.raw", "raw")):
            self.reject("image_rejected", "--image", image)
        plain = self.home / "plain.qcow2"
        system.run(["qemu-img", "convert", "-fraw", "-Oqcow2", self.image, plain])
        (self.home / "latest.qcow2").symlink_to(plain)
        self.create("plain", "--image", self.home / "latest.qcow2", "--size=6MiB", "--stopped")
        expect(read_image(self.file_of("plain")) == self.content + bytes(2 << 20),
               "a standalone image in the same place is copied, also through a link of root")

    def rejections(self):
        """invalid requests leave nothing behind"""
        self.reject("plan_image_too_large", "--image", self.image, "--size=1MiB")
        self.reject("image_missing", "--image", self.home / "absent.qcow2")
        (self.home / "id_ed25519").write_text(PRIVATE_KEY)
        self.reject("create_not_public_key", "--disk=4MiB", "--ssh-key", self.home / "id_ed25519")
        self.reject("admission_denied", "--image", self.image, memory="4GiB")
        self.create("taken", "--disk=4MiB", "--stopped")
        self.reject("create_name_in_use", "--disk=8MiB", name="taken")

        public = self.home / "public"
        public.mkdir()
        public.chmod(0o777)
        require_applied(self.cluster, storage={"public": {"directory": str(public)}})
        self.reject("identity_uuid_or_new", "--disk=4MiB", storage="public")
        self.reject("volume_job_failed", "--disk=4MiB", "--new=bad", storage="public")
        expect(not list(public.iterdir()), "a directory that all users can write stays empty")

        (self.storage / "link.qcow2").symlink_to(self.home / "target")
        reply = apply(self.cluster,
                      vms={"bad": stopped_vm(vda={"volume": "link.qcow2", "size": "4MiB"})})
        expect(reply.rejected("volume_job_failed") and not (self.home / "target").exists(),
               f"a symbolic link is not followed: {reply}")

    def own_xml(self):
        """`memory` must not contradict the XML of `domain`"""
        guest = Guest("own", 0, self.cluster.topology.shared_directory)
        guest.make_disk()
        (self.home / "own.xml").write_text(guest.domain_xml())
        vm = {"domain": str(self.home / "own.xml"), "state": "stopped"}
        reply = apply(self.cluster, vms={"own": {**vm, "memory": f"{2 * MEMORY_MIB}MiB"}})
        expect(reply.rejected("config_size_contradicts_domain", key="memory"), f"{reply}")
        expect("own" not in view.vms(self.cluster, "n1"), "the VM is not declared")
        require_applied(self.cluster, vms={"own": {**vm, "memory": f"{MEMORY_MIB}MiB"}})

    def local_files(self):
        """the only node with the image copies it, and a local directory causes a warning"""
        image = "/var/log/local.raw"
        content = write_sector_image(self.cluster.node("n3").disk(image))
        self.create("remote", "--image", image, "--stopped")
        expect(read_image(self.file_of("remote")) == content, "the volume has the image of n3")
        require_applied(self.cluster, storage={"local": {"directory": "/var/log"}})
        reply = self.create("local", "--image", self.image, storage="local")
        expect(reply.has("create_node_not_ready", node="n2"), f"{reply}")
        self.stop("local")

    def changed_image(self):
        """a volume from an unfinished apply is not used for another image"""
        image = self.home / "replaced.raw"
        image.write_bytes(self.content)
        (self.storage / "link").symlink_to(self.home / "absent")  # only the job fails on this
        reply = apply(self.cluster, vms={
            "half": stopped_vm(vda={"image": str(image)},
                               vdb={"volume": "link", "size": "4MiB"})})
        expect(reply.rejected("volume_job_failed") and reply.has("volumes_kept"), f"{reply}")
        expect("half" not in view.vms(self.cluster, "n1"), "the VM is not declared")
        volume = f"shared/{self.file_of('half').name}"
        content = write_sector_image(image)
        changed = {"half": stopped_vm(vda={"image": str(image)})}
        reply = apply(self.cluster, vms=changed)
        expect(reply.rejected("config_volume_outdated", volume=volume), f"{reply}")
        expect(read_image(self.file_of("half")) == self.content, "the volume is unchanged")
        generated_vms.delete_volumes(self.cluster, volume)
        require_applied(self.cluster, vms=changed)
        expect(read_image(self.file_of("half")) == content, "the volume has the other image")

    def reuse(self):
        """an unrecorded volume, or a deleted VM's, needs --reuse-volumes and keeps its data"""
        path = self.storage / "earlier.raw"
        content = write_sector_image(path)
        vms = {"rebuilt": stopped_vm(vda={"volume": path.name, "image": self.image})}
        reply = apply(self.cluster, vms=vms)
        expect(reply.rejected("volume_unexpected", volume=f"shared/{path.name}"), f"{reply}")
        require_applied(self.cluster, "--reuse-volumes", vms=vms)
        expect(volumes(self.cluster)[f"shared/{path.name}"]["used_by"] == "rebuilt"
               and path.read_bytes() == content, "the VM has the volume with its earlier data")
        self.ctl("delete", "vm", "rebuilt")
        reply = apply(self.cluster, vms=vms)
        expect(reply.rejected("config_volume_used_before", vm="rebuilt"), f"{reply}")
        require_applied(self.cluster, "--reuse-volumes", vms=vms)
        expect(path.read_bytes() == content, "the volume still has that data")

    def restore(self):
        """a VM follows its profile, and a copy from its backup boots with the same size and data"""
        vault = backups.Repository(self.cluster)
        vault.create()
        require_applied(
            self.cluster, repositories={vault.name: vault.declaration()},
            profiles={"cold": {"state": "stopped",
                               "backup": {"repository": vault.name, "every": "0s"}}})
        (self.home / "admin.pub").write_text(KEY)
        self.create("saved", "--image", self.image, "--profile=cold", "--vcpus=2", "--ssh-key",
                    self.home / "admin.pub", memory="128MiB")
        self.ctl("backup", "now", "saved", "--name", "first")
        self.ctl("backup", "restore", "saved", "first", "--as", "copy")
        self.ctl("vm", "start", "copy")
        self.wait_disk("copy", after_boot(self.content))
        copy = view.vms(self.cluster, "n1")["copy"]
        expect((copy["memory"], copy["vcpus"]) == (128 << 20, 2), f"it has the same size: {copy}")
        expect(KEY.encode() in self.read_live_disk("copy", "sda"), "it has the cloud-init data")
        self.stop("copy")
        expect(read_image(self.file_of("saved")) == self.content, "the original is unchanged")

    def rollback(self):
        """after the rollback of a change of memory, the VM starts with its earlier size"""
        vm = stopped_vm(vda={"image": self.image})
        require_applied(self.cluster, vms={"resized": vm})
        version = self.ctl("config", "diff", "--json")["to"]
        require_applied(self.cluster, vms={"resized": {**vm, "memory": "192MiB"}})
        expect(view.vms(self.cluster, "n1")["resized"]["memory"] == 192 << 20, "the VM has grown")
        self.ctl("config", "rollback", version, "--yes")
        self.ctl("vm", "start", "resized")
        self.wait_disk("resized", after_boot(self.content))
        memory = self.live("resized").findtext("memory")
        expect(int(memory) == 64 << 10, f"the VM runs with 64 MiB, not with {memory} KiB")
        self.stop("resized")

    def large_image(self):
        path = self.home / "large.raw"
        if not path.exists():
            block = os.urandom(1 << 20)
            with path.open("wb") as file:
                file.writelines(b"%8d" % number + block[8:] for number in range(LARGE_MIB))
                file.seek(0)
                file.write(BOOT_SECTOR)
        return str(path)

    def stall_copy(self, pool, vms):
        """Applies `vms` on n2, and stops its copy midway. Returns the future Reply and the task."""
        def has_begun():
            if applying.done():
                expect(False, f"the copy is still in progress: {applying.result()}")
            return any(path.stat().st_size > 1 << 20 for path in self.storage.glob(".*.partial"))
        applying = pool.submit(apply, self.cluster, via="n2", vms=vms)
        wait_until(has_begun, DEADLINE, "n2 writes the volume", 0.01)
        self.cluster.node("n2").run(["pkill", "-STOP", "--exact", "qemu-img"])
        task, = (one for one in self.ctl("task", "list", "--json")["tasks"]
                 if one["kind"] == "create_volume" and one["state"] != "ended")
        expect(task["node"] == "n2", f"the node that has received the command copies: {task}")
        expect(not any(list(self.storage.glob(f"{name}-*")) for name in vms),
               "the incomplete volume does not have its name yet")
        return applying, task["id"]

    def cancel(self):
        """a cancelled copy leaves no file"""
        vms, before = {"cancelled": stopped_vm(vda={"image": self.large_image()})}, self.traces()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            applying, task = self.stall_copy(pool, vms)
            self.ctl("task", "cancel", task)
            reply = applying.result()
        expect(reply.rejected("volume_job_cancelled"), f"{reply}")
        self.wait_traces(before)

    def power_cut(self):
        """the copying node loses power, and the repeated apply leads to a complete volume"""
        vms = {"resumed": stopped_vm(vda={"image": self.large_image()})}
        with concurrent.futures.ThreadPoolExecutor() as pool:
            self.stall_copy(pool, vms)
            self.cluster.node("n2").power_cut()
        wait_until(lambda: view.node_state(self.cluster, "n1", "n2") == "dead", DEADLINE,
                   "n2 is confirmed dead", 0.5)
        require_applied(self.cluster, vms=vms)
        expect("resumed" in view.vms(self.cluster, "n1"), "the VM is declared")
        system.run(["qemu-img", "compare", "-fraw", "-Fqcow2", self.large_image(),
                    self.file_of("resumed")], timeout=DEADLINE)
        expect(not list(self.storage.glob(".*.partial")), "no partial file remains")


# The last case leaves n2 powered off.
CASES = (Cases.iso, Cases.existing_volume, Cases.uefi, Cases.luns, Cases.unsafe_images,
         Cases.rejections, Cases.own_xml, Cases.local_files, Cases.changed_image, Cases.reuse,
         Cases.restore, Cases.rollback, Cases.cancel, Cases.power_cut)


def body(scenario):
    cluster = scenario.cluster
    selected = [case for case in CASES if re.search(os.environ.get("CASES", ""), case.__name__)]
    expect(selected, "CASES matches no case")
    # Only n1 has room for 4 GiB.
    cluster.initialize(workers=[], vm_capacity={"n1": 50, "n2": 25, "n3": 25})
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
                  "xorriso": "xorriso"})
