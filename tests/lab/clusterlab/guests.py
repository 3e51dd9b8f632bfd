"""The identity, disk and domain XML of the lab's guests.

A guest is a small BusyBox system with the QEMU guest agent (guest_init.sh). Its UUID and MAC
address are derived from its name. Guests are emulated, because nested KVM hangs on many machines.
"""

import dataclasses
import os
import shutil
import uuid

from . import network, records
from .image import GuestImage, guest_image, newest_kernel
from .system import run
from .topology import GUEST_NETWORK

NAMESPACE = uuid.UUID("6f0c2bb4-9d0e-4d8f-8a52-3a3fbb1f7c11")
DISK_BYTES = 4 * 1024 * 1024
MEMORY_MIB = 112
FIRST_ADDRESS = 150

# Each of these saves boot time under emulation.
KERNEL_ARGUMENTS = (
    "console=ttyS0 quiet loglevel=0 nokaslr no_timer_check cryptomgr.notests nowatchdog"
    " 8250.nr_uarts=1 selinux=0 apparmor=0 audit=0 panic=-1"
)


@dataclasses.dataclass(frozen=True)
class Guest:
    """One VM. `number` starts at 0, is unique in the lab, and determines the IP address."""

    name: str
    number: int
    shared_directory: str
    domain_type: str = "qemu"
    with_network: bool = True
    block: bool = False  # use a block device, since libvirt rejects migration of a local file
    screen: bool = False  # add a graphics card, which slows the boot
    watchdog: bool = False  # add an i6300esb watchdog that resets the guest
    arguments: str = ""  # additional kernel arguments
    devices: str = ""  # XML of additional devices
    disk_xml: str = ""  # replaces the disk vda; see disk_element
    shareable: bool = False  # turn off QEMU's image lock, so that the VM can run twice
    io_threads: int = 0  # for disks whose driver has the attribute `iothread`
    portable: bool = False  # name no file outside the shared storage; see share_image
    memory_mib: int = MEMORY_MIB
    vcpus: int = 0  # 1 or 2: leave room for hot-plugging vCPUs and memory

    @property
    def uuid(self):
        return str(uuid.uuid5(NAMESPACE, self.name))

    @property
    def mac(self):
        digest = uuid.uuid5(NAMESPACE, "mac " + self.name).bytes
        return "52:54:00:" + ":".join(f"{byte:02x}" for byte in digest[:3])

    @property
    def address(self):
        return f"{GUEST_NETWORK}.{FIRST_ADDRESS + self.number}"

    @property
    def disk(self):
        return disk_path(self.shared_directory, self.uuid)

    def make_disk(self):
        """Creates an empty disk on the shared storage, unless it exists."""
        if not os.path.exists(self.disk):
            with open(self.disk, "wb") as file:
                file.truncate(DISK_BYTES)
        if self.block and not os.path.exists(self.device):
            os.symlink(attach_loop(self.disk), self.device)

    @property
    def device(self):
        """The path of the disk's loop device, on every node. `down` detaches the device."""
        return os.path.join(self.shared_directory, f"{self.uuid}.dev")

    def _disk(self):
        if self.disk_xml:
            return self.disk_xml
        extra = "<shareable/>" if self.shareable else ""
        if self.block:
            return disk_element(self.device, kind="block", extra=extra)
        return disk_element(self.disk, driver="", extra=extra)

    def domain_xml(self):
        image = shared_image(self.shared_directory) if self.portable else guest_image()
        logs = self.shared_directory if self.portable else "/var/log"
        limits, numa = "<vcpu>1</vcpu>", ""
        if self.vcpus:
            limits = ("<maxMemory slots='4' unit='MiB'>1024</maxMemory>"
                      f"<vcpu current='{self.vcpus}'>2</vcpu>")
            numa = f"<numa><cell cpus='0-1' memory='{self.memory_mib}' unit='MiB'/></numa>"
        return f"""<domain type='{self.domain_type}'>
  <name>{self.name}</name>
  <uuid>{self.uuid}</uuid>
  <memory unit='MiB'>{self.memory_mib}</memory>
  {limits}{f"<iothreads>{self.io_threads}</iothreads>" if self.io_threads else ""}
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    <kernel>{image.kernel}</kernel>
    <initrd>{image.initramfs}</initrd>
    <cmdline>{KERNEL_ARGUMENTS} ip4={self.address} {self.arguments}</cmdline>
  </os>
  <features>
    <acpi/>
  </features>
  <cpu mode='custom' match='exact'>
    <model>qemu64</model>{numa}
  </cpu>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    {self._disk()}
{self._interface()}    <serial type='file'>
      <source path='{logs}/{self.name}-serial.log'/>
    </serial>
    <channel type='unix'>
      <target type='virtio' name='org.qemu.guest_agent.0'/>
    </channel>
    <channel type='file'>
      <source path='{self.shared_directory}/{self.name}{records.SUFFIX}' append='on'/>
      <target type='virtio' name='{records.CHANNEL}'/>
    </channel>
    {"<video><model type='vga'/></video>" if self.screen else ""}
    {"<watchdog model='i6300esb' action='reset'/>" if self.watchdog else ""}
    {self.devices}<memballoon model='none'/>
  </devices>
</domain>
"""

    def _interface(self):
        if not self.with_network:
            return ""
        return f"""    <interface type='bridge'>
      <mac address='{self.mac}'/>
      <source bridge='{network.GUEST_BRIDGE}'/>
      <model type='virtio'/>
    </interface>
"""


def shared_image(shared_directory):
    """Returns the GuestImage of portable guests."""
    return GuestImage(os.path.join(shared_directory, "vmlinux"),
                      os.path.join(shared_directory, "initramfs.cpio"))


def share_image(shared_directory):
    """Copies the kernel and the initramfs to a site's storage, for portable guests."""
    source, target = guest_image(), shared_image(shared_directory)
    shutil.copyfile(source.kernel, target.kernel)
    shutil.copyfile(source.initramfs, target.initramfs)
    shutil.copy(f"/boot/vmlinuz-{newest_kernel()}", shared_directory)  # for UEFI guests


def disk_element(source, target="vda", *, kind="file", image_format="raw", driver="cache='none'",
                 extra=""):
    """Returns the XML of a virtio disk. `source` is a path, or for the kind "network" the XML of
    the source. `driver` has more attributes of the driver, and `extra` has more elements."""
    if kind != "network":
        source = f"<source {'dev' if kind == 'block' else 'file'}='{source}'/>"
    return f"""<disk type='{kind}' device='disk'>
      <driver name='qemu' type='{image_format}' {driver}/>
      {source}
      <target dev='{target}' bus='virtio'/>{extra}
    </disk>"""


def make_image(path, image_format="qcow2", backing=None):
    """Creates an empty disk image, or an overlay of the raw image `backing`. Returns `path`."""
    base = ["-b", backing, "-F", "raw"] if backing else []
    run(["qemu-img", "create", "-q", "-f", image_format, *base, path, str(DISK_BYTES)])
    return path


def qcow2_device(topology):
    """Returns the XML of a new qcow2 disk on a block device, with which libvirt allows a migration.
    A lab can have one such disk."""
    path = make_image(os.path.join(topology.shared_directory, "device.qcow2"))
    os.truncate(path, 4 * DISK_BYTES)
    return disk_element(attach_loop(path), kind="block", image_format="qcow2")


def attach_loop(path):
    """Returns the path of a new loop device for a file of the lab. `down` detaches the device."""
    return run(["losetup", "-f", "--show", "--direct-io=on", path]).stdout.strip()


def disk_path(shared_directory, vm_uuid):
    """Returns the path of a VM's disk. The witness relies on the UUID in the file name."""
    return os.path.join(shared_directory, f"{vm_uuid}.raw")
