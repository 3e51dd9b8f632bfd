"""Guests that run on the machine's KVM.

Nested KVM boots no kernel on many machines, so the guest is bios_sector.s. It writes records, keeps
changing its memory, and notices a page that a migration has lost.

    def body(scenario):
        kvm.use(scenario.cluster)
        kvm.write_image(path)  # the `image` of a VM's disk
        ...
        records = kvm.KvmRecords(lambda: generated_vms.read_image(volume))

    if __name__ == "__main__":
        kvm.require()
        run(body, shared_files=True, programs=kvm.PROGRAMS)
"""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import types

from . import bios_guest, capabilities, sector_guest
from .scenario import expect
from .sector_guest import SECTOR
from .system import complete_path, write_file
from .wait import WaitTimeout, wait_until

PROGRAMS = {**sector_guest.PROGRAMS, "bindfs": "bindfs"}
DEVICE = "/dev/kvm"
SETTINGS = "/etc/clusterd/clusterd.yaml"
EMULATION = "virt_type: qemu\n"
DISK_BYTES = 4 << 20  # has the records of an hour
PAGES_PER_MIB = 256
PROBE_DEADLINE = 120.0  # the BIOS alone takes several seconds of processor time under nested KVM


def write_image(path, used_mib=32, dirty_pages=8):
    """Writes a raw disk whose guest uses `used_mib` of memory above the first MiB, and changes
    `dirty_pages` of it 18 times a second."""
    sector_guest.write_image(path, bios_guest.SOURCE, PAGES=used_mib * PAGES_PER_MIB,
                             DIRTY=dirty_pages)
    os.truncate(path, DISK_BYTES)


def require():
    """Exits with 77 unless the guest runs on this machine's KVM, also with CI=true."""
    complete_path()
    capabilities.require(programs=PROGRAMS)
    if not (os.path.exists(DEVICE) and _runs_guest()):
        print(f"SKIPPED: {DEVICE} is missing, or does not run a boot sector", file=sys.stderr)
        sys.exit(capabilities.SKIPPED)


def _runs_guest():
    with tempfile.NamedTemporaryFile() as disk:
        write_image(disk.name)
        records = KvmRecords(pathlib.Path(disk.name).read_bytes)
        with subprocess.Popen(
                [shutil.which("qemu-system-x86_64"), "-accel", "kvm", "-machine", "q35", "-m", "64",
                 "-nodefaults", "-display", "none", "-drive",
                 f"file={disk.name},format=raw,if=virtio"], stdin=subprocess.DEVNULL) as qemu:
            try:
                wait_until(lambda: qemu.poll() is not None or records.count(), PROBE_DEADLINE,
                           "the guest writes", 0.2)
            except WaitTimeout:
                return False
            finally:
                qemu.kill()
        return records.count() > 0


def use(cluster):
    """Gives the nodes the default `virt_type`. Call it before the cluster is created, and in the
    tier `containers` after the packages are installed."""
    for node in cluster.nodes.values():
        settings = pathlib.Path(node.live_path(SETTINGS))
        write_file(str(settings), settings.read_text("utf-8").replace(EMULATION, ""))
        if cluster.topology.tier == "namespaces":
            node.kill_service("clusterd")
        else:  # systemd-nspawn omits the device
            node.write("/etc/tmpfiles.d/kvm.conf", f"c {DEVICE} 660 root kvm - 10:232\n")
            node.shell("systemd-tmpfiles --create kvm.conf; systemctl try-restart libvirtd")


def is_accelerated(process):
    """Returns whether a QemuProcess uses KVM."""
    return b"-accel\0kvm" in pathlib.Path(f"/proc/{process.pid}/cmdline").read_bytes()


def require_records(disk, records):
    """Fails unless the bytes `disk` have these records from KvmRecords.acknowledged()."""
    lost = sorted(sector for sector, boot in records if not disk.startswith(boot, sector * SECTOR))
    expect(records and not lost, f"of {len(records)} records, these are lost: {lost}")


class KvmRecords(bios_guest.BiosRecords):
    """The records of this guest. `read_disk()` returns the content of its disk."""

    def __init__(self, read_disk):
        super().__init__(lambda: [types.SimpleNamespace(read=read_disk)])
        self._read_disk = read_disk

    def acknowledged(self):
        """Returns the (sector, boot id) of each record that is acknowledged by now."""
        self._read()
        return set(self._acks)

    def count(self):
        return len(self.acknowledged())

    def check(self):
        """Also fails if the guest has found a stale page."""
        content = self._read_disk()
        stale = [start // SECTOR for start in range(SECTOR, len(content), SECTOR)
                 if any(content[start + 4:start + 8])]
        expect(not stale, f"the guest has found a stale page, from the record {stale[:1]} on")
        return super().check()
