#!/usr/bin/python3
"""One YAML file without XML becomes a VM, which grows while it runs, migrates and fails over.
It then returns to a snapshot, from which a clone is made.

The BusyBox guest reads the cloud-init disk, but has no cloud-init; see cloud_init.py for that.
"""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, generated_vms, network, snapshots, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.generated_vms import DEADLINE, volumes  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import GUEST_NETWORK  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VM, ADDRESS = "web1", f"{GUEST_NETWORK}.203/24"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 admin"
FILE = """
storage:
  shared: {{ directory: {directory} }}
vms:
  web1:
    memory: 256MiB
    vcpus: 1
    placement: {{ prefer: [n1] }}
    disks:
      vda: {{ image: {image}, size: 48MiB }}
    networks:
      eth0: {{ bridge: {bridge}, address: {address} }}
    cloud_init:
      ssh_keys: ["{key}"]
      user_data: "#cloud-config\\ntimezone: UTC\\n"
"""
SPARE_DISK = "      vdb: { size: 4MiB }\n"
DATA_DISK = "      vdc: { size: 8MiB }\n"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
# Prints the online vCPUs, the memory in 128 MiB, and the PCI address of each disk and interface,
# followed by the disk's serial number and MiB, or by the MAC address.
HARDWARE = """grep -c ^processor /proc/cpuinfo
awk '/MemTotal/ {print int($2 / 131072) + 1}' /proc/meminfo
for one in /sys/block/vd* /sys/class/net/eth*; do
  slot=$(realpath $one/device/..)
  case $one in
    */vd?) echo ${slot##*/} $(cat $one/serial) $(($(cat $one/size) / 2048)) ;;
    *) echo ${slot##*/} $(cat $one/address) ;;
  esac
done 2>/dev/null; true"""
# These are the same in every release (docs/design/configuration.md#generated-xml).
SLOTS = {"eth0": "0000:01:00.0", "eth1": "0000:02:00.0", "vda": "0000:09:00.0",
         "vdb": "0000:0a:00.0", "vdc": "0000:0b:00.0"}
# Linux numbers the disks without gaps, so only the serial number has the declared name.
DATA_DEVICE = "/dev/$(grep -lx vdc /sys/block/vd*/serial | cut -d/ -f4)"


class Steps:
    def __init__(self, scenario):
        self.cluster = scenario.cluster
        self.vm = Definition(scenario, VM, via="n1")
        self.file = pathlib.Path(self.cluster.topology.directory, "web1.yaml")
        self.storage = pathlib.Path(self.cluster.topology.shared_directory, "vms")
        self.boot = self.uuid = None
        self.macs = {}

    def shell(self, command):
        return in_guest(self.cluster, VM, command)

    def apply(self, path):
        return self.cluster.ctl("n1", "apply", "-f", str(path), "--json", timeout=DEADLINE)

    def edit(self, *replacements):
        """Applies the file with each (old, new) replaced, and expects that no change waits."""
        text = self.file.read_text()
        for old, new in replacements:
            expect(text.count(old) == 1, f"the file has {old!r} once: {text}")
            text = text.replace(old, new)
        self.file.write_text(text)
        expect(self.apply(self.file)["changes"], "the edit is a change")
        waiting = self.vm.wait_changes()
        expect(not waiting and not self.vm.drift(), f"all changes are live: {self.vm.report()}")

    def volume(self, target):
        return f"{VM}-{target}-{self.uuid[:8]}.qcow2"

    def read_macs(self):
        """Adds the addresses of new interfaces to `macs`. The known ones must not change."""
        rows = self.vm.virsh("domiflist").strip().splitlines()[2:]
        for number, row in enumerate(rows):
            self.macs.setdefault(f"eth{number}", row.split()[-1])

    def wait_hardware(self, vcpus, memory_mib, **disks):
        """Waits until the guest has this size, these disks with their MiB, and all of `macs`."""
        devices = {**self.macs, **{name: f"{name} {size}" for name, size in disks.items()}}
        expected = [str(vcpus), str(memory_mib // 128),
                    *sorted(f"{SLOTS[name]} {text}" for name, text in devices.items())]

        def matches():
            lines = self.shell(HARDWARE).splitlines()
            found[:] = lines[:2] + sorted(lines[2:])
            return found == expected
        found = []
        try:
            wait_until(matches, 60.0, f"the guest has {expected}", 0.5)
        finally:
            print(f"    the guest has {found}", flush=True)

    def require_same_boot(self):
        expect(self.shell(BOOT_ID) == self.boot, "the guest has kept running")

    def create(self):
        """the file becomes a VM, whose guest finds its hardware and its cloud-init data"""
        self.storage.mkdir()
        self.file.write_text(FILE.format(
            directory=self.storage, image=generated_vms.busybox_disk(),
            bridge=network.GUEST_BRIDGE, address=ADDRESS, key=KEY))
        self.apply(self.file)
        view.wait_vms(self.cluster, "n1", {VM: "n1"})
        view.wait_agents(self.cluster, {VM: "n1"}, interval=1.0)
        self.uuid, self.boot = view.vms(self.cluster, "n1")[VM]["uuid"], self.shell(BOOT_ID)
        self.read_macs()
        self.wait_hardware(1, 256, vda=48)
        files = {path.name: path.stat().st_mode & 0o77 for path in self.storage.iterdir()
                 if not path.name.startswith(".clusterd-")}  # the heartbeats and their marker
        expect(files == {self.volume("vda"): 0, self.volume("seed"): 0},
               f"the storage has two private files: {files}")
        self.shell(generated_vms.MOUNT_SEED)
        for name, parts in (("meta-data", (self.uuid, VM, KEY)), ("user-data", ("timezone: UTC",)),
                            ("network-config", (self.macs["eth0"], ADDRESS))):
            text = self.shell(f"cat /seed/{name}")
            expect(all(part in text for part in parts), f"{name} has {parts}: {text}")
        self.shell(f"ip link set eth0 up; ip addr add {ADDRESS} dev eth0; until ping -c1 -W1"
                   f" {self.cluster.node('n3').plan.address('c')}; do sleep 0.2; done")

    def repeat(self):
        """neither the same file nor an export changes anything, and all nodes reach the storage"""
        export = self.file.with_name("export")
        self.cluster.ctl("n2", "config", "export", "--to", str(export))
        expect(not list(export.rglob("*.xml")), "the export has no XML")
        for path in (self.file, export):
            result = self.apply(path)
            expect(not result["changes"], f"{path} changes nothing: {result}")

        def report():
            shared, = self.cluster.ctl("n2", "--json", "storage")["storage"]
            return shared
        wait_until(lambda: sorted(report()["reached_by"]) == sorted(self.cluster.nodes), DEADLINE,
                   "all nodes reach the storage", 0.5)
        shared = report()
        expect(shared["provisioned"] == (48 + 4) << 20 and shared["free"], f"its sizes: {shared}")

    def grow(self):
        """the running guest gets memory, a vCPU, a larger disk, two more disks and an interface"""
        self.edit(("memory: 256MiB", "memory: 384MiB"), ("vcpus: 1", "vcpus: 2"),
                  ("size: 48MiB", "size: 64MiB"),
                  ("    networks:\n", f"{SPARE_DISK}{DATA_DISK}    networks:\n"),
                  ("    cloud_init:\n",
                   f"      eth1: {{ bridge: {network.GUEST_BRIDGE} }}\n    cloud_init:\n"))
        self.read_macs()
        expect(len(set(self.macs.values())) == 2, f"the VM has two interfaces: {self.macs}")
        self.wait_hardware(2, 384, vda=64, vdb=4, vdc=8)
        self.shell(f"echo written | dd of={DATA_DEVICE} conv=fsync")
        self.require_same_boot()

    def migrate(self):
        """the VM migrates with its added hardware"""
        self.cluster.ctl("n1", "vm", "migrate", VM, "--to", "n2", timeout=DEADLINE)
        view.wait_vms(self.cluster, "n1", {VM: "n2"})
        view.wait_agents(self.cluster, {VM: "n2"})
        self.require_same_boot()

    def lose_file(self):
        """a volume whose file is missing is not created again"""
        path, aside = self.storage / self.volume("vdb"), self.storage / "aside"
        path.rename(aside)
        before = set(self.storage.iterdir())
        self.edit(("    placement:", "    priority: 600\n    placement:"))
        expect(set(self.storage.iterdir()) == before, "apply has created no file")
        aside.rename(path)

    def remove_disk(self):
        """a removed disk keeps its file until `storage delete`, which spares a disk in use"""
        used, spare = (f"shared/{self.volume(target)}" for target in ("vdc", "vdb"))
        self.edit((SPARE_DISK, ""))
        self.wait_hardware(2, 384, vda=64, vdc=8)
        wait_until(lambda: list(volumes(self.cluster, "--unused")) == [spare], DEADLINE,
                   f"only {spare} is unused", 0.5)
        reply = self.cluster.ctl_json("n1", "storage", "delete", used, spare, "--yes")
        expect(reply.rejected("volume_in_use", volume=used, vm=VM), f"{reply}")
        files = set(os.listdir(self.storage))
        expect({self.volume("vdb"), self.volume("vdc")} <= files, f"both files exist: {files}")
        generated_vms.delete_volumes(self.cluster, spare)
        expect(not (self.storage / self.volume("vdb")).exists(), "the file is deleted")
        expect(spare not in volumes(self.cluster), "the volume is no longer listed")
        self.require_same_boot()

    def take_snapshot(self):
        """the running guest gets a snapshot, and then overwrites its data"""
        snapshots.require(self.cluster, "snapshot", "create", VM, "before", via="n3")
        self.shell(f"echo changed | dd of={DATA_DEVICE} conv=fsync")
        self.require_same_boot()

    def revert(self):
        """a clone of the snapshot has the earlier data, and so has the VM after a revert"""
        snapshots.require(self.cluster, "clone", VM, "copy", "--snapshot=before",
                          "--to", self.file.parent)
        snapshots.require(self.cluster, "snapshot", "revert", VM, "before")
        for vm in (VM, "copy"):
            path, = self.storage.glob(f"{vm}-vdc-*")
            expect(generated_vms.read_image(path).startswith(b"written"), f"{vm} has the data")

    def fail_over(self):
        """n2 loses power, and the guest boots with the same addresses and with its data"""
        self.cluster.node("n2").power_cut()

        def new_home():
            vm = view.vms(self.cluster, "n1").get(VM, {})
            return vm.get("state") == "running" and vm["node"] != "n2" and vm["node"]
        wait_until(new_home, DEADLINE, f"{VM} runs on another node", 0.5)
        view.wait_agents(self.cluster, {VM: new_home()}, interval=1.0)
        expect(self.shell(BOOT_ID) != self.boot, "the guest has booted again")
        self.wait_hardware(2, 384, vda=64, vdc=8)
        expect(self.shell(f"head -c 7 {DATA_DEVICE}") == "changed", "the new disk has its data")


def body(scenario):
    cluster = scenario.cluster
    generated_vms.busybox_disk()  # a build would disturb the cluster
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 6),
                       migration=declarations.MIGRATION)
    view.wait_online(cluster)
    steps = Steps(scenario)
    with scenario.witness(data=False) as witness:
        for step in (steps.create, steps.repeat, steps.grow, steps.migrate, steps.lose_file,
                     steps.remove_disk, steps.take_snapshot, steps.fail_over, steps.revert):
            scenario.step(step.__doc__)
            step()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True,
        programs={**generated_vms.PROGRAMS, "bindfs": "bindfs"})
