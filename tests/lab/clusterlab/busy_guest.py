"""A guest on KVM that changes 580 MiB of its memory each second (busy_sector.s), and the lab of
the tests that migrate it with TLS."""

import json
import os
import pathlib
import re
import struct

from . import generated_vms, kvm, network, sector_guest
from .libvirt_tls import install_certificates
from .scenario import expect
from .view import initialize_and_wait, wait_vms
from .wait import wait_until

SOURCE = sector_guest.SOURCE.with_name("busy_sector.s")
MIB = 1 << 20
PAGE = 4096
DEADLINE = 120.0


def prepare(cluster):
    """Creates a cluster on KVM, with certificates and without VMs."""
    kvm.use(cluster)
    install_certificates(cluster)
    os.mkdir(cluster.topology.shared_directory + "/vms")
    initialize_and_wait(cluster, {}, **_declaration(cluster, {}))


def set_migration(cluster, **settings):
    """Declares these keys of cluster.migration, and no others."""
    cluster.declare(**_declaration(cluster, settings))


def _declaration(cluster, migration):
    return {"workers": [], "vms_per_node": 0, "migration": json.dumps(migration),
            "vm_capacity": dict.fromkeys(cluster.nodes, 100)}


class BusyGuest:
    """Declares the VM `name`, which changes `used_mib` of its `memory_mib`, and starts it on n1.
    `keys` are further keys of its declaration."""

    def __init__(self, cluster, name, memory_mib, used_mib, **keys):
        self.name, self._cluster = name, cluster
        self._bytes, self._pages = memory_mib * MIB, used_mib * MIB // PAGE
        image = f"{cluster.topology.directory}/{name}.raw"
        sector_guest.write_image(image, SOURCE, PAGES=self._pages)
        os.truncate(image, kvm.DISK_BYTES)
        generated_vms.require_applied(
            cluster, storage={"shared": {"directory": cluster.topology.shared_directory + "/vms"}},
            vms={name: {"memory": f"{memory_mib}MiB", "placement": {"prefer": ["n1"]},
                        "disks": {"vda": {"image": image}},
                        "networks": {"eth0": {"bridge": network.GUEST_BRIDGE}}, **keys}})
        wait_vms(cluster, "n1", {name: "n1"}, DEADLINE)
        expect(kvm.is_accelerated(self.process()), "QEMU uses KVM")
        self.check()

    def process(self):
        """Returns its QemuProcess, which must be the only one."""
        (found,) = (one for one in self._cluster.qemu_processes() if one.name == self.name)
        return found

    def node(self):
        return self._cluster.node(self.process().node)

    def memory_address(self):
        """Returns where its memory is mapped in QEMU."""
        maps = pathlib.Path(f"/proc/{self.process().pid}/maps").read_text("utf-8")
        ranges = [(int(start, 16), int(end, 16))
                  for start, end in re.findall(r"^(\w+)-(\w+) rw-p", maps, re.MULTILINE)]
        return next(start for start, end in ranges if end - start == self._bytes)

    def check(self):
        """Requires that the guest is running, and that none of its pages has missed a change."""
        first = self._counters([self._pages - 1])[0]
        wait_until(lambda: self._counters([self._pages - 1])[0] > first + 1, DEADLINE,
                   f"{self.name} changes its memory", 0.5)
        self.node().run(["virsh", "suspend", self.name])
        counters = self._counters(range(self._pages))
        self.node().run(["virsh", "resume", self.name])
        expect(counters == sorted(counters, reverse=True) and counters[0] - counters[-1] <= 1,
               f"all pages have the counter of this pass or the last: {sorted(set(counters))}")
        wait_vms(self._cluster, "n1", {self.name: self.process().node}, DEADLINE)

    def _counters(self, pages):
        first = self.memory_address() + MIB
        with open(f"/proc/{self.process().pid}/mem", "rb", buffering=0) as memory:
            return [struct.unpack("<I", os.pread(memory.fileno(), 4, first + page * PAGE))[0]
                    for page in pages]


def job_of(node, name):
    """Returns the numbers that libvirt has about the VM's job on `node`, by their raw names."""
    job = node.run(["virsh", "domjobinfo", "--rawstats", name], check=False).stdout
    return {key: int(value) for key, value in re.findall(r"^(\w+): (\d+)$", job, re.MULTILINE)}
