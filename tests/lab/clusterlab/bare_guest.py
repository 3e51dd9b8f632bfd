"""The VM vm1 without an operating system. A test writes to its disks through its QEMU."""

import base64
import pathlib
import tempfile

from . import hosts, tpm

UUID = "0c6381da-3dc8-55c3-a042-8c763657860d"
TPM = "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"
TPM_DIRECTORY = f"/var/lib/libvirt/swtpm/{UUID}/tpm2"
TPM_SECRET = b"only in this TPM"


def domain_xml(devices):
    """Returns the domain XML with the XML `devices`."""
    return f"""<domain type='qemu'>
  <name>vm1</name>
  <uuid>{UUID}</uuid>
  <memory unit='MiB'>32</memory>
  <iothreads>1</iothreads>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>
    {devices}
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
"""


def fill(node, targets, value, offset, length):
    """Makes QEMU on `node` set a range of bytes of each disk in `targets`, such as "vda", to
    `value`, and flush it. QEMU reports a failed write only in its log."""
    node.run(["virsh", "; ".join(
        f"qemu-monitor-command vm1 --hmp 'qemu-io -d virtio-disk{ord(target[-1]) - ord('a')}"
        f"/virtio-backend \"{request}\"'"
        for target in targets for request in (f"write -P {value} {offset} {length}", "flush"))])


def create_tpm(host):
    """Gives the VM a TPM with TPM_SECRET on a hosts.Host, before its first start."""
    tpm.create(f"{host.topology.shared_directory}/tpm2", TPM_SECRET)
    host.shell(f"install -d -m 711 $(dirname {TPM_DIRECTORY});"
               f" cp -r {hosts.SHARED}/tpm2 {TPM_DIRECTORY}")


def has_tpm(host):
    """Returns whether the VM's TPM on a hosts.Host has TPM_SECRET. Raises LabError without one."""
    state = base64.b64decode(host.shell(f"base64 {TPM_DIRECTORY}/{tpm.STATE_FILE}"))
    with tempfile.TemporaryDirectory() as copy:
        pathlib.Path(copy, tpm.STATE_FILE).write_bytes(state)
        return tpm.read(copy, len(TPM_SECRET)) == TPM_SECRET
