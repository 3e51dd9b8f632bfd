"""The inputs of the commands that import from other products."""

import pathlib
import shutil
from collections.abc import Iterable

from clusterlab.system import run

OVF = pathlib.Path(__file__).resolve().parents[2] / "lab/bootable/erp.ovf"
PROXMOX = "name: imported\nmemory: 64\ncores: 1\nvirtio0: nas:100/vm-100-disk-0.raw,size=4M\n"


def write(folder: pathlib.Path, domains: Iterable[pathlib.Path]) -> None:
    """Writes erp.ovf and 100.conf with their disks, and a cib.xml with these domains."""
    shutil.copy(OVF, folder)
    for disk, size in (("erp-disk1.vmdk", 1074790400), ("erp-disk2.vmdk", 67108864)):
        run(["qemu-img", "create", "-f", "vmdk", "-o", "subformat=streamOptimized", folder / disk,
             size])
    (folder / "100.conf").write_text(PROXMOX)
    (folder / "vm-100-disk-0.raw").write_bytes(bytes(4 << 20))
    nodes = "".join(f'<node id="{number}" uname="n{number}"/>' for number in (1, 2, 3))
    resources = "".join(
        f'<primitive id="{path.stem}" class="ocf" provider="heartbeat" type="VirtualDomain">'
        f'<instance_attributes id="{path.stem}-a"><nvpair id="{path.stem}-c" name="config"'
        f' value="{path}"/></instance_attributes></primitive>\n' for path in domains)
    (folder / "cib.xml").write_text(
        '<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0">'
        f"<configuration><crm_config/><nodes>{nodes}</nodes><resources>{resources}</resources>"
        "<constraints/></configuration><status/></cib>")
