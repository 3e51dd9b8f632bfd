#!/usr/bin/python3
"""libvirt and QEMU start each variant of the generated hardware, and the firmware boots the
declared device.

The guests are boot sectors that copy themselves to the second sector of the first disk of the
BIOS. No guest has a driver, so the test shows nothing about Windows itself.
"""
# ctest: full

import datetime
import json
import os
import pathlib
import sys
import zoneinfo

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, generated_vms, network, snapshots, view  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.generated_vms import BOOT_SECTOR, DEADLINE, SECTOR  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import run as run_program  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VM = "imported"
RESCUE_SECTOR = BOOT_SECTOR[:100] + b"rescue" + BOOT_SECTOR[106:]
MODELS = {"eth0": "e1000", "eth1": "e1000e", "eth2": "vmxnet3"}
ZONE = "Asia/Tokyo"


class Steps:
    def __init__(self, scenario, repository):
        self.scenario, self.cluster, self.repository = scenario, scenario.cluster, repository
        self.storage = pathlib.Path(self.cluster.topology.shared_directory, "vms")
        self.storage.mkdir()
        self.image = pathlib.Path(self.cluster.topology.directory, "sector.raw")
        self.content = generated_vms.write_sector_image(self.image)
        self.vm = Definition(scenario, VM, via="n1")
        self.keys = {"memory": "64MiB", "max_memory": "1TiB", "shutdown_timeout": "100ms",
                     "health": {"boot_grace": "1s"}, "placement": {"prefer": ["n1"]},
                     "disks": {"vda": self.disk()}}

    def disk(self, **keys):
        return {"image": str(self.image), "format": "raw", **keys}

    def apply(self, **vms):
        return generated_vms.require_applied(
            self.cluster, storage={"shared": {"directory": str(self.storage)}}, vms=vms)

    def change(self, **keys):
        """Applies these keys, and returns the devices that wait for a restart."""
        self.keys.update(keys)
        self.apply(**{VM: self.keys})
        return set(self.vm.wait_changes())

    def restart(self):
        self.cluster.ctl("n1", "vm", "restart", VM, timeout=DEADLINE)
        wait_until(lambda: not self.vm.report()["pending"], DEADLINE, "no change is pending", 0.3)
        snapshots.host_of(self.cluster, VM)

    def second_sector(self, target):
        path, = self.storage.glob(f"{VM}-{target}-*")
        return generated_vms.read_image(path)[SECTOR:2 * SECTOR]

    def wait_boot(self, target, sector=BOOT_SECTOR):
        wait_until(lambda: self.second_sector(target) == sector, DEADLINE,
                   f"the boot sector has written to {target}", 0.5)

    def stored(self, vm):
        """Returns the declaration of a VM as it is exported."""
        return self.cluster.ctl("n1", "get", "vm", vm, "-o", "yaml")

    def monitor(self, vm, command, **arguments):
        request = json.dumps({"execute": command, "arguments": arguments})
        reply = Definition(self.scenario, vm, via="n1").virsh("qemu-monitor-command", request)
        return json.loads(reply)["return"]

    def large(self):
        """a new VM with `max_memory: 1TiB` boots, which hardware version 1 cannot"""
        self.apply(**{VM: self.keys})
        view.wait_vms(self.cluster, "n1", {VM: "n1"})
        self.wait_boot("vda")
        reply = generated_vms.apply(self.cluster, vms={VM: {**self.keys, "hardware_version": 1}})
        expect(reply.returncode != 0 and "config_memory_needs_version" in str(reply), f"{reply}")

    def plug(self):
        """the running VM gets a vCPU, a SCSI disk and each network model, but no SATA disk"""
        waiting = self.change(
            vcpus=2, networks={name: {"bridge": network.GUEST_BRIDGE, "model": model}
                               for name, model in MODELS.items()},
            disks={**self.keys["disks"], "vdb": self.disk(bus="scsi"),
                   "vdg": self.disk(bus="sata")})
        expect(waiting == {"disk/vdg", "domain"}, f"only SATA waits: {self.vm.report()}")
        expect(len(self.monitor(VM, "query-cpus-fast")) == 2, "QEMU has two vCPUs")
        models = sorted(row.split()[3] for row in self.vm.virsh("domiflist").split("\n")[2:] if row)
        expect(models == sorted(MODELS.values()), f"QEMU has the interfaces: {models}")

    def boot_order(self):
        """`boot` starts the SCSI disk, the SATA disk and the CD"""
        for target in ("vdb", "vdg"):
            expect(self.second_sector(target) != BOOT_SECTOR, f"{target} has not booted yet")
            expect(f"disk/{target}" in self.change(boot=[target]), "the order needs a restart")
            self.restart()
            self.wait_boot(target)
        folder, iso = self.image.with_name("rescue"), self.storage.with_name("rescue.iso")
        folder.mkdir()
        (folder / "boot").write_bytes(RESCUE_SECTOR.ljust(2048, b"\0"))
        run_program(["xorriso", "-as", "mkisofs", "-o", iso, "-b", "boot", "-no-emul-boot", folder])
        self.change(isos=[str(iso)], boot=["cdrom", "vdb"])
        self.restart()
        self.wait_boot("vdb", RESCUE_SECTOR)

    def protect(self):
        """the disks of all buses migrate, and are backed up, saved in a snapshot and cloned"""
        self.change(backup={"repository": self.repository.name, "every": "0s"})
        self.repository.back_up(VM)
        source = snapshots.host_of(self.cluster, VM).name
        target, = set(self.cluster.nodes) - {source}
        self.cluster.ctl("n1", "vm", "migrate", VM, "--to", target, timeout=DEADLINE)
        booted = generated_vms.after_boot(self.content)
        expected = {"vda": booted, "vdg": booted,
                    "vdb": BOOT_SECTOR + RESCUE_SECTOR + booted[2 * SECTOR:]}
        point = self.repository.back_up(VM)
        expect(self.repository.read_disks(point) == expected, "the point has every disk")
        snapshots.require(self.cluster, "clone", VM, "copy", "--to", self.image.parent)
        for name, content in expected.items():
            path, = self.storage.glob(f"copy-{name}-*")
            expect(generated_vms.read_image(path) == content, f"the clone has the data of {name}")
        xml = str(self.cluster.ctl("n1", "vm", "export", "copy"))
        expect('dev="vdg" bus="sata"' in xml and 'dev="vdb" bus="scsi"' in xml, xml)
        expect(not self.vm.drift(), f"the VM runs as declared: {self.vm.report()}")
        self.cluster.ctl("n1", "vm", "stop", VM, "--force")

    def windows(self):
        """OVMF uses the address bits, and the clock of Windows has its declared time zone"""
        self.apply(win={"memory": "256MiB", "max_memory": "1TiB", "os": "windows",
                        "time_zone": ZONE, "firmware": "uefi", "disks": {"vda": {"size": "4MiB"}}})
        snapshots.host_of(self.cluster, "win")
        clock = self.monitor("win", "qom-get", path="/machine", property="rtc-time")
        now = datetime.datetime.now(zoneinfo.ZoneInfo(ZONE))
        behind = (now.hour - clock["tm_hour"]) * 60 + now.minute - clock["tm_min"]
        expect((behind + 1) % (24 * 60) <= 2, f"the clock {clock} shows {now}")

        def highest_address():
            bus, = self.monitor("win", "query-pci")
            return max(region["address"] for one in bus["devices"] for region in one["regions"])
        wait_until(lambda: highest_address() > 1 << 40, DEADLINE,
                   "OVMF has put the devices above the memory", 1.0)
        self.cluster.ctl("n1", "vm", "stop", "win", "--force")

    def upgrade(self):
        """a running VM of version 1 keeps it in a clone, and gets version 2 at its next start"""
        keys = {"memory": "64MiB", "shutdown_timeout": "100ms", "disks": {"vda": self.disk()}}
        old = Definition(self.scenario, "old", via="n1")
        self.apply(old={**keys, "hardware_version": 1})
        snapshots.host_of(self.cluster, "old")
        expect(not self.apply(old=keys).final["changes"], "a file without the key changes nothing")
        snapshots.require(self.cluster, "clone", "old", "twin", "--to", self.image.parent)
        expect("hardware_version: 1" in str(self.stored("twin")), "the clone has version 1")
        version = view.status(self.cluster, "n1")["cluster"]["config_version"]
        self.apply(old={**keys, "hardware_version": 2})
        expect(set(old.wait_changes()) == {"domain"}, f"the change waits: {old.report()}")
        self.cluster.ctl("n1", "config", "rollback", str(version), "--yes", timeout=DEADLINE)
        expect(not old.wait_changes(), f"a rollback returns to version 1: {old.report()}")
        self.apply(old={**keys, "hardware_version": 2})
        expect("cores='16'" in old.virsh("dumpxml"), "the guest still has one socket")
        self.cluster.ctl("n1", "vm", "restart", "old", timeout=DEADLINE)
        wait_until(lambda: not old.report()["pending"], DEADLINE, "no change is pending", 0.3)
        snapshots.host_of(self.cluster, "old")
        expect("sockets='16'" in old.virsh("dumpxml"), "each vCPU has its own socket")


def body(scenario):
    cluster = scenario.cluster
    repository = backups.Repository(cluster)
    repository.create()
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 8),
                       migration=declarations.MIGRATION, sections=backups.section([repository]))
    view.wait_online(cluster)
    steps = Steps(scenario, repository)
    for step in (steps.large, steps.plug, steps.boot_order, steps.protect, steps.windows,
                 steps.upgrade):
        scenario.step(step.__doc__)
        step()


if __name__ == "__main__":
    run(body, node_count=2, shared_files=True,
        programs={"xorriso": "xorriso", "bindfs": "bindfs", "restic": "restic"})
