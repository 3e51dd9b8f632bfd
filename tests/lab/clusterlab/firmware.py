"""Guests with UEFI and an emulated TPM, which write and read their own firmware state."""

import base64
import dataclasses
import datetime
import os
from xml.etree import ElementTree

from . import tpm
from .guest_exec import run_in_guest, virsh_of
from .guests import Guest
from .image import newest_kernel
from .system import write_file
from .view import vms
from .wait import wait_until

PROGRAMS = {"swtpm": "swtpm", "swtpm_setup": "swtpm-tools"}
MEMORY_MIB = 256
BOOT_DEADLINE = 180.0
VARIABLE = "/sys/firmware/efi/efivars/Lab-6f0c2bb4-9d0e-4d8f-8a52-3a3fbb1f7c11"
ATTRIBUTES = bytes([7, 0, 0, 0])  # non-volatile, and accessible at boot and at run time
MOUNT = ("grep -q efivarfs /proc/mounts || { insmod $(cat /modules/uefi); "
         f"mount -t efivarfs efivars {os.path.dirname(VARIABLE)}; }}; ")
SIZE = 16


@dataclasses.dataclass(frozen=True)
class FirmwareGuest(Guest):
    """Without `nvram`, libvirt selects the firmware and the path of the variables."""

    nvram: str = ""

    def domain_xml(self):
        domain = ElementTree.fromstring(super().domain_xml())
        domain.find("memory").text = str(MEMORY_MIB)
        system = domain.find("os")
        folder = self.shared_directory if self.portable else "/boot"
        system.find("kernel").text = f"{folder}/vmlinuz-{newest_kernel()}"  # has the EFI stub
        if self.nvram:
            system.extend(ElementTree.fromstring(f"""<os>
              <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
              <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>{self.nvram}</nvram></os>"""))
        else:
            system.set("firmware", "efi")
        domain.find("devices").append(ElementTree.fromstring(
            "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"))
        return ElementTree.tostring(domain, encoding="unicode")


def write(cluster, name, text):
    """Lets the guest write `text` to a UEFI variable and to an NV index of its TPM."""
    data = text.encode().ljust(SIZE)
    # efivarfs makes an existing variable immutable, so each text gets its own.
    _run(cluster, name, MOUNT + _emit(ATTRIBUTES + data) + f" of={_variable(text)}")
    tpm.write_index(_exchange(cluster, name), data)


def read(cluster, name):
    """Returns the set of texts in the guest's UEFI variables, and the last text in its TPM."""
    listing = _run(cluster, name,
                   MOUNT + f"for file in {_variable('*')}; do [ ! -e $file ] || cat $file; done")
    step = len(ATTRIBUTES) + SIZE
    variables = {listing[at + len(ATTRIBUTES):at + step].decode().strip()
                 for at in range(0, len(listing), step)}
    index = tpm.read_index(_exchange(cluster, name), SIZE)
    return variables, index and index.decode().strip()


def declare(cluster, via, guest, keys=""):
    """Declares a FirmwareGuest. `keys` is additional YAML of the form ", KEY: VALUE"."""
    path = os.path.join(cluster.topology.directory, f"{guest.name}.yaml")
    write_file(path, f"vms:\n  {guest.name}: {{ domain: {write_xml(cluster, guest)}{keys} }}\n")
    cluster.ctl(via, "apply", "-f", path)


def write_xml(cluster, guest):
    """Creates the disk and the XML file of a guest, and returns the path of the latter."""
    guest.make_disk()
    path = os.path.join(cluster.topology.directory, f"{guest.name}.xml")
    write_file(path, guest.domain_xml())
    return path


def wait_logged(cluster, via, node, guest, deadline=30.0):
    """Waits until the cluster has the files that `node` has now. write() changes the TPM last."""
    state = cluster.node(node).disk(f"{tpm_directory(guest)}/{tpm.STATE_FILE}")

    def logged():
        report = vms(cluster, via)[guest.name]["firmware"]
        changed = datetime.datetime.fromisoformat(report["changed"] or "1970-01-01T00:00:00Z")
        return (report["state"] == "replicated"
                and round(changed.timestamp() * 1000) >= os.stat(state).st_mtime_ns // 10**6)
    return wait_until(logged, deadline, f"the state of {guest.name} on {node} is logged", 0.1)


def tpm_directory(guest):
    return f"/var/lib/libvirt/swtpm/{guest.uuid}/tpm2"


def wait_state(cluster, via, name, state, deadline=30.0):
    """Waits until the status shows this state of the VM's firmware replication. Returns that part
    of the status."""
    def report():
        return vms(cluster, via).get(name, {}).get("firmware") or {}
    wait_until(lambda: report().get("state") == state, deadline,
               f"the firmware state of {name} is {state}")
    return report()


def _variable(text):
    return VARIABLE.replace("Lab-", f"Lab{text}-")


def _emit(data):
    """Returns a command that outputs `data` with a single write."""
    text = base64.b64encode(data).decode()
    return f"echo {text} | base64 -d > /run/data; dd if=/run/data bs=4096"


def _exchange(cluster, name):
    return lambda request: _run(
        cluster, name, f"exec 3<>/dev/tpm0; {_emit(request)} >&3; dd bs=4096 count=1 <&3")


def _run(cluster, name, command):
    return run_in_guest(virsh_of(cluster), name, command)
