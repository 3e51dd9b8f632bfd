#!/usr/bin/python3
# ctest: full timeout=1200
"""`clusterctl vm create`: the commands of two guides, the rejections, and failures midway.

The BusyBox guest reads the cloud-init disk, but has no cloud-init. cloud_init.py and
created_database.py cover real guests and the failover.
"""

import glob
import json
import os
import pathlib
import select
import shlex
import socket
import socketserver
import sys
import tarfile
import threading
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, document, network, system, view  # noqa: E402
from clusterlab.guest_exec import run_in_guest, virsh_of  # noqa: E402
from clusterlab.guests import KERNEL_ARGUMENTS, attach_loop, make_image  # noqa: E402
from clusterlab.image import guest_image, newest_kernel  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.shared_mount import shared_mount  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 200.0
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 admin"
USER_DATA = "#cloud-config\npassword: very-secret\n"
NETWORK_CONFIG = "version: 2\n"
SOCKET = "control-admin.sock"
# A boot sector that prints "2" on the serial port, and halts.
SYSTEM = bytes.fromhex("baf803 b032 ee fa f4").ljust(510, b"\0") + b"\x55\xaa"
# It prints "1", writes the next sector to the start of the first disk, and resets the machine.
INSTALLER = bytes.fromhex("baf803 b031 ee  31c0 8ec0 bb007e b80103 b90100 ba8000 cd13"
                          "baf90c b006 ee f4").ljust(512, b"\0") + SYSTEM
DIMM = "<memory model='dimm'><target><size unit='MiB'>128</size><node>0</node></target></memory>"


class Steps:
    def __init__(self, cluster, storage):
        self.cluster = cluster
        self.node = cluster.node("n1")
        self.virsh = virsh_of(cluster)
        self.storage = pathlib.Path(storage)
        self.home = pathlib.Path(cluster.topology.directory, "home")
        self.home.mkdir()
        self.image = make_image(self.home / "debian-13-genericcloud-amd64.qcow2")
        self.from_image, self.from_iso, self.from_disk = (
            block.text for block in document.blocks("how-to/declare-vms.md", "Create a VM"))
        self.kernel = (f"--virt-install=boot=kernel={guest_image().kernel},"
                       f"initrd={guest_image().initramfs},kernel_args='{KERNEL_ARGUMENTS}'")

    def follow(self, script, *options):
        """Runs a block of a guide, with further options for `vm create`."""
        for example, value in (("/srv/vms", str(self.storage)), ("br0", network.GUEST_BRIDGE),
                               ("--memory 2GiB", "--memory 256MiB"),
                               ("--to vms", shlex.join(["--to", "vms", *options]))):
            script = script.replace(example, value)
        print(self.node.run(["sh", "-ec", f"cd {self.home}; {script}"], timeout=DEADLINE).stdout)

    def command(self, name, *options):
        return ["vm", "create", name, "--network", "none", "--storage", str(self.storage),
                "--to", f"{self.home}/vms", *map(str, options)]

    def create(self, name, *options):
        return self.cluster.ctl_json("n1", *self.command(name, *options), timeout=DEADLINE)

    def files(self):
        return {*glob.glob(f"{self.storage}/*"), *self.home.glob("vms/**/*.*")}

    def reject(self, code, *options, name="bad"):
        before = self.files()
        reply = self.create(name, *options)
        expect(reply.rejected(code), f"{options} is rejected with {code}: {reply}")
        expect(self.files() == before, f"no file is added or removed: {self.files() ^ before}")

    def shell(self, vm, command):
        view.wait_agents(self.cluster, {vm: view.vms(self.cluster, "n1")[vm]["node"]}, DEADLINE, 1)
        return run_in_guest(self.virsh, vm, command, DEADLINE).decode()

    def stop(self, vm):
        self.cluster.ctl("n1", "vm", "stop", vm, "--force")

    def cloud_image(self):
        """a guest finds its disks, vCPUs and cloud-init data, migrates, and accepts hot-plugging"""
        for name, text in (("admin.pub", KEY), ("user", USER_DATA), ("net", NETWORK_CONFIG)):
            (self.home / name).write_text(text)
        drivers = self.storage / "drivers, 'quoted' & raw"
        needed = system.run(["modprobe", "-S", newest_kernel(), "--show-depends", "-a",
                             "isofs"]).stdout.split()
        with tarfile.open(drivers, "w", format=tarfile.USTAR_FORMAT) as archive:
            for number, path in enumerate(dict.fromkeys(x for x in needed if ".ko" in x)):
                archive.add(path, f"tmp/{number:02}-{os.path.basename(path)}")
        os.truncate(drivers, 8 << 20)  # direct I/O needs whole blocks
        self.follow(self.from_image, self.kernel, "--user-data=user", "--network-config=net",
                    f"--disk={drivers}")
        self.shell("web1", "until tar -xf /dev/vdb -C /; do sleep 1; done; mkdir /seed;"
                   " for module in /tmp/*.ko*; do insmod $module; done;"
                   " until mount -rt iso9660 /dev/vdc /seed; do sleep 1; done")
        self.cluster.ctl("n1", "vm", "migrate", "web1", timeout=DEADLINE)
        found = self.shell("web1", "nproc; cat /sys/block/vda/size /seed/user-data"
                           " /seed/network-config; dd if=/dev/vdc bs=1 skip=32808 count=6")
        expect(found == f"2\n{(20 << 30) // 512}\n{USER_DATA}{NETWORK_CONFIG}cidata", found)
        vm = view.vms(self.cluster, "n1")["web1"]
        meta = json.loads(self.shell("web1", "cat /seed/meta-data"))
        expect(meta == {"instance-id": vm["uuid"], "local-hostname": "web1", "public-keys": [KEY]},
               f"the metadata: {meta}")
        expect(all(os.stat(path).st_mode & 0o77 == 0 for path in self.files() - {str(drivers)}),
               "the new files are private")
        expect(self.size("web1") == (256 << 20, 2), "the limits for hot-plugging do not count")
        (self.home / "dimm.xml").write_text(DIMM)
        self.virsh("web1", "setvcpus", "web1", "3")
        self.virsh("web1", "attach-device", "web1", self.home / "dimm.xml")
        wait_until(lambda: self.size("web1") == (384 << 20, 3), DEADLINE, "the VM has grown", 1.0)
        self.reject("create_disk_busy", "--disk", drivers)
        self.reject("create_disk_busy", "--image", drivers)
        self.stop("web1")
        self.reject("config_duplicate_disk", "--disk", drivers)

    def size(self, name):
        vm = view.vms(self.cluster, "n1")[name]
        return vm["memory"], vm["vcpus"]

    def iso(self):
        """the installer boots once, and the installed disk from then on"""
        (self.home / "boot").write_bytes(INSTALLER.ljust(2048, b"\0"))
        system.run(["xorrisofs", "-b", "boot", "-no-emul-boot", "-o",
                    self.storage / "installer.iso", self.home / "boot"])
        self.require_output(self.from_iso, "app1", b"12")

    def existing_disk(self):
        """an existing disk boots in place"""
        (self.storage / "db2.raw").write_bytes(SYSTEM.ljust(1 << 20, b"\0"))
        self.require_output(self.from_disk, "db2", b"2")

    def require_output(self, script, vm, expected):
        serial = self.home / f"{vm}.serial"
        self.follow(script, f"--virt-install=serial=file,path={serial}")
        wait_until(lambda: serial.read_bytes() == expected, DEADLINE, f"{vm} prints {expected}")
        self.stop(vm)

    def proxmox(self):
        """a VM from Proxmox VE keeps the order of its disks and its MAC address"""
        for number in (0, 1):
            image = make_image(self.home / f"vm-100-disk-{number}.qcow2")
            system.run(["qemu-io", "-c", f"write -P {ord('a') + number} 1M 512", image])
        block, = document.blocks("how-to/migrate-from-proxmox.md", "Create the VM")
        self.follow(block.text, self.kernel)
        found = self.shell("mail", "until cat /sys/class/net/eth0/address; do sleep 1; done;"
                           " for disk in /dev/vd?; do dd if=$disk bs=1 skip=1M count=1; done")
        expect(found == "bc:24:11:00:01:00\nab", found)
        self.stop("mail")

    def uefi(self):
        """a dry run changes nothing, and a VM with UEFI starts from a block device"""
        before = self.files()
        reply = self.create("efi", "--image", self.image, "--dry-run")
        expect(reply.has("create_dry_run") and self.files() == before, f"{reply}")
        machine = ElementTree.fromstring(reply.final["xml"]).find("os/type").get("machine")
        expect(machine.startswith("pc-q35-"), f"{machine} has a version")
        device = attach_loop(make_image(f"{self.cluster.topology.shared_directory}/lun", "raw"))
        reply = self.create("efi", "--disk", device, "--uefi", "--memory=256M", "--max-memory=256M")
        expect(reply.returncode == 0, f"{reply}")
        live = ElementTree.fromstring(self.virsh("efi", "dumpxml", "efi"))
        expect(live.findtext("os/nvram") and live.find("devices/disk/source").get("dev") == device,
               "the VM has UEFI variables and the device")
        # Like the device on another host, this file does not show QEMU's lock.
        alias = self.home / "alias"
        os.mknod(alias, os.stat(device).st_mode, os.stat(device).st_rdev)
        self.reject("config_duplicate_disk", "--image", alias)
        self.stop("efi")
        self.reject("config_duplicate_disk", "--disk", alias)

    def local_storage(self):
        """a disk that only one node has causes a warning"""
        disk = "/var/log/local.raw"
        make_image(self.node.disk(disk), "raw")
        reply = self.create("local", "--disk", disk, "--memory=128M")
        expect(reply.has("create_node_not_ready", node="n2"), f"{reply}")
        self.stop("local")

    def restore(self):
        """a VM follows its profile, and a copy from its backup starts with the same size"""
        vault = backups.Repository(self.cluster)
        vault.create()
        (self.home / "cold.yaml").write_text(
            f"{backups.section([vault])}\n"
            f"profiles:\n  cold: {{state: stopped, {vault.policy()}}}\n")
        self.cluster.ctl("n1", "apply", "-f", f"{self.home}/cold.yaml")
        for words in (self.command("saved", "--disk=4M", "--memory=128M", "--profile=cold",
                                   "--ssh-key", self.home / "admin.pub"),
                      ("backup", "now", "saved", "--name", "first"),
                      ("backup", "restore", "saved", "first", "--as", "copy"),
                      ("vm", "start", "copy")):
            print(self.cluster.ctl("n1", *words, timeout=DEADLINE))
        expect(self.size("copy") == (128 << 20, 1), "the copy has the size of the original")
        self.stop("copy")
        self.cluster.ctl("n1", "backup", "files", "saved", "first", "/meta-data", "--to",
                         f"{self.home}/files", timeout=DEADLINE)
        expect(KEY in (self.home / "files/meta-data").read_text(), "cloud-init data is backed up")

    def rejections(self):
        """unsafe requests are rejected, and leave nothing behind"""
        secret = make_image(self.home / "secret", "raw")
        overlay = make_image(self.home / "overlay.raw", backing=secret)
        split = self.home / "split.qcow2"
        system.run(["qemu-img", "create", "-f", "qcow2", "-o", f"data_file={secret}", split, "4M"])
        for option in ("--image", "--disk"):
            self.reject("create_image_not_standalone", option, overlay)
            self.reject("create_image_not_standalone", option, split)
        reply = self.create("bad", "--disk", f"raw:{overlay}", "--dry-run")
        driver = ElementTree.fromstring(reply.final["xml"]).find("devices/disk/driver")
        expect(driver.get("type") == "raw", "a stated format is not detected again")
        self.reject("create_image_format", "--image", make_image(self.home / "other", "vmdk"))
        # Outside its sandbox, qemu-img would find the extent, and report the format.
        flat = self.home / "flat.vmdk"
        system.run(["qemu-img", "create", "-fvmdk", "-osubformat=monolithicFlat", flat, "4M"])
        self.reject("create_file_unusable", "--image", flat)
        self.reject("create_image_packed", "--image", "cloud.raw.xz")
        self.reject("create_image_too_large", "--image", self.image, "--size=1MiB")
        self.reject("create_name_in_use", "--disk=1G", name="web1")
        self.reject("create_not_public_key", "--disk=1G", "--ssh-key", self.home / "user")
        self.reject("create_step_failed", "--disk=1G", "--os=nonexistent")
        self.reject("admission_denied", "--image", self.image, "--memory=4GiB")
        self.storage.chmod(0o777)
        self.reject("create_file_unusable", "--disk=1G")
        self.storage.chmod(0o755)
        (self.storage / "taken-disk1.qcow2").symlink_to(self.home / "missing")
        self.reject("create_file_exists", "--disk=1G", name="taken")
        (self.home / "own.xml").write_text(reply.final["xml"].replace(str(overlay), str(secret)))
        self.node.run(["virsh", "define", self.home / "own.xml"])
        self.reject("create_disk_of_domain", "--disk", secret, name="second")
        self.node.run(["virsh", "undefine", "bad"])
        expect(not self.node.run(["virsh", "-q", "pool-list", "--all"]).stdout.strip(),
               "virt-install has defined no storage pool")

    def late_failures(self):
        """an interruption or a late rejection removes the files, and a lost reply keeps them"""
        before = self.files()
        slow = make_image(f"{self.cluster.topology.shared_directory}/slow", "raw")
        os.truncate(slow, 1 << 40)  # a block device reports no holes
        command = shlex.join(self.command("slow", "--image", attach_loop(slow)))
        ended = self.node.run(
            ["sh", "-c", f"clusterctl {command} & until [ -s {self.storage}/slow-disk1.qcow2 ];"
             " do sleep 0.1; done; kill $!; wait $!"], check=False, timeout=DEADLINE)
        expect(ended.returncode == 1 and self.files() == before, f"the copy is removed: {ended}")

        def take_name():
            if (self.home / "vms/race.yaml").exists() and not self.is_declared("race"):
                self.cluster.ctl("n2", "vm", "create", "race", "--network=none", "--stopped",
                                 f"--disk={self.image}", f"--to={self.home}/rival",
                                 timeout=DEADLINE)
        reply = self.create_through_proxy("race", take_name)
        expect(reply.rejected("create_name_in_use") and self.files() == before, f"{reply}")

        reply = self.create_through_proxy("lost", lambda: self.is_declared("lost"))
        expect(reply.returncode == 4 and reply.has("create_outcome_unknown"), f"{reply}")
        expect(len(self.files() - before) == 3, "the disk and the declaration are kept")
        self.cluster.ctl("n1", "apply", "-f", f"{self.home}/vms/lost.yaml")

    def is_declared(self, name):
        return name in view.vms(self.cluster, "n1")

    def create_through_proxy(self, name, drops):
        """Calls drops() before each request and reply, and disconnects if it returns True."""
        def relay(client, *_):
            with socket.socket(socket.AF_UNIX) as daemon:
                daemon.connect(self.node.live_path(f"/run/clusterd/{SOCKET}"))
                client.sendall(daemon.recv(1 << 20))  # the greeting has a short timeout
                while True:
                    sender = select.select([client, daemon], [], [])[0][0]
                    data = sender.recv(1 << 20)
                    if not data or drops():
                        return
                    (client if sender is daemon else daemon).sendall(data)
        (self.home / name).mkdir()
        with socketserver.UnixStreamServer(f"{self.home}/{name}/{SOCKET}", relay) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            reply = self.create(name, "--disk=1G", "--stopped", "--run-dir", self.home / name)
            server.shutdown()
        return reply


def body(scenario):
    cluster = scenario.cluster
    with shared_mount(cluster, "vms") as storage:
        cluster.wait_ready()
        # Only n1 has room for 4 GiB.
        cluster.initialize(workers=[], vm_capacity={"n1": 50, "n2": 25},
                           migration=declarations.MIGRATION)
        view.wait_online(cluster)
        steps = Steps(cluster, storage)
        with scenario.witness(data=False) as witness:
            for step in (steps.cloud_image, steps.iso, steps.existing_disk, steps.proxmox,
                         steps.uefi, steps.local_storage, steps.restore, steps.rejections,
                         steps.late_failures):
                scenario.step(step.__doc__)
                step()
        scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, token_ms=10000,
        programs={"virt-install": "virtinst", "bindfs": "bindfs"})
