"""VMs without guests: domains of libvirt's test driver, of which a node can run thousands."""

import datetime
import os

from . import configs, declarations
from .system import write_file

URI = "test+unix:///default"
PREFIX = "synthetic"
XML_BYTES = 6000
# The test driver forgets its domains when its last connection closes, so this service holds one.
CONNECTION = {"name": "connection",
              "argv": ["virsh", "-c", URI, "event", "--event", "lifecycle", "--loop",
                       "--timestamp"],
              "after": ["libvirtd"], "notifies": False, "log": "/var/log/connection.log"}


def initialize(cluster, deadline, node_settings="", **declaration):
    """Starts the daemons of a lab with CONNECTION and `hold_clusterd`, and declares its nodes.

    `node_settings` is additional YAML for clusterd.yaml. `declaration` has further arguments for
    declarations.write().
    """
    topology = cluster.topology
    for node in cluster.nodes.values():
        write_file(node.disk("/etc/clusterd/clusterd.yaml"),
                   configs.CLUSTERD_YAML.replace("qemu:///system", URI) + node_settings)
        node.release_service("clusterd")
    cluster.init("n1", deadline, 0.5)
    path = declarations.write(topology, os.path.join(topology.directory, "declarations"),
                              workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 20000),
                              **declaration)
    with open(path, encoding="utf-8") as file:
        text = file.read()
    write_file(path, text.replace("vcpus: 16", "vcpus: 20000").removesuffix("vms:\n"))
    cluster.ctl("n1", "apply", "-f", path, timeout=deadline)


def write_vms(topology, name, homes, keys="", writable=False, reserved=()):
    """Writes NAME.yaml for {VM number: preferred node}, with their XML and empty disks.

    A VM may run on a `reserved` node only if it prefers it. It then has n1 as its second choice.
    `keys` is one more line of YAML for each VM. With `writable`, the nodes compare the storage of
    the disks, but never become ready: the test driver names no user for QEMU, without which a
    regular file is not verified. Returns the path of the file.
    """
    folder = os.path.join(topology.directory, "declarations")
    os.makedirs(os.path.join(folder, "domains"), exist_ok=True)
    lines = ["vms:"]
    for number, home in homes.items():
        vm = f"{PREFIX}{number:05}"
        disk = os.path.join(topology.shared_directory, f"{vm}.raw")
        if writable:
            open(disk, "ab").close()
        elif not os.path.islink(disk):
            os.symlink("/dev/null", disk)
        with open(f"{folder}/domains/{vm}.xml", "w", encoding="ascii") as file:
            file.write(_domain_xml(vm, number, disk, writable))
        placement = f"prefer: [{home}{', n1' if home in reserved else ''}]"
        if avoided := ", ".join(node for node in reserved if node != home):
            placement += f", avoid: [{avoided}]"
        lines += [f"  {vm}:", f"    domain: domains/{vm}.xml", f"    placement: {{ {placement} }}",
                  f"    {keys}"]
    path = os.path.join(folder, f"{name}.yaml")
    write_file(path, "\n".join(lines) + "\n")
    return path


def running(node):
    """Returns the names of those of these VMs that the node's libvirt runs."""
    names = node.run(["virsh", "-q", "-c", URI, "list", "--name"]).stdout.split()
    return [name for name in names if name.startswith(PREFIX)]


def count_running(node):
    return len(running(node))


def last_start(node):
    """Returns when the node's libvirt last started a domain, in seconds since 1970, or 0."""
    with open(node.disk(CONNECTION["log"]), encoding="utf-8") as log:
        starts = [line.partition(": event")[0] for line in log if ": Started" in line]
    return datetime.datetime.fromisoformat(starts[-1]).timestamp() if starts else 0


def _domain_xml(vm, number, disk, writable):
    """Most of the size consists of devices, as in a domain that virt-install has created."""
    ports = "".join(f"""    <controller type='pci' index='{port}' model='pcie-root-port'>
      <model name='pcie-root-port'/>
      <target chassis='{port}' port='{15 + port:#x}'/>
      <address type='pci' domain='0x0000' bus='0x00' slot='{port + 1:#04x}' function='0x0'/>
    </controller>
""" for port in range(1, 15))
    mac = ":".join(f"{byte:02x}" for byte in number.to_bytes(3, "big"))
    head = f"""<domain type='kvm'>
  <name>{vm}</name>
  <uuid>5ca1e000-0000-4000-8000-{number:012x}</uuid>
  <memory unit='MiB'>64</memory>
  <vcpu>1</vcpu>
  <os><type arch='i686'>hvm</type></os>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='{disk}'/>
      <target dev='vda' bus='virtio'/>
      {"" if writable else "<readonly/>"}
    </disk>
    <controller type='pci' index='0' model='pcie-root'/>
{ports}    <interface type='bridge'>
      <mac address='52:54:00:{mac}'/>
      <source bridge='vmbr0'/>
      <target dev='tap{number}'/>
      <model type='virtio'/>
    </interface>
  </devices>
"""
    filler = " ".join(f"{vm}-{word}" for word in range(200))[:max(0, XML_BYTES - len(head))]
    return f"{head}  <description>{filler}</description>\n</domain>\n"
