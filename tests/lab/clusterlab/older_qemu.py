"""Imitates a downgrade of QEMU in the tier `namespaces`, by editing libvirt's capability cache."""

import glob
from xml.etree import ElementTree

from .system import LabError


def remove_newest_machine(node):
    """Removes the newest version of `pc` from the node's libvirt, and restarts that. The alias then
    stands for the previous version. Returns the removed type."""
    node.run(["virsh", "capabilities"])  # fills the cache
    removed = None
    for path in glob.glob(node.disk("/var/cache/libvirt/qemu/capabilities/*.xml")):
        cache = ElementTree.parse(path)
        root = cache.getroot()
        for newest in root.findall("machine[@alias='pc']"):
            removed = newest.get("name")
            root.remove(newest)
            others = [one for one in root.findall(f"machine[@type='{newest.get('type')}']")
                      if one.get("name").startswith("pc-i440fx-")]
            previous = max(others, key=_version)
            previous.attrib.update({**newest.attrib, "name": previous.get("name")})
        cache.write(path)
    if removed is None:
        raise LabError(f"the capability cache of {node.name} has no machine with the alias pc")
    node.kill_service("libvirtd")
    return removed


def _version(machine):
    return [int(part) for part in machine.get("name").removeprefix("pc-i440fx-").split(".")]
