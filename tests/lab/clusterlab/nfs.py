"""NFS servers on emulated hosts, and a cluster in which a sector_guest has its disk on one.

The server runs on n3, and MOUNT mounts it at DIRECTORY. In an NfsLab, n3 only votes.
"""

import base64
import dataclasses
import gzip
import os

from . import sector_guest
from .lean_lab import DEADLINE, IMAGE, PROGRAMS, VM, LeanLab, named
from .sector_guest import RECORDS_END, WRITER, SectorRecords
from .witness import LOCK_REFUSED

SERVER = "n3"
WORKERS = ("n1", "n2")
EXPORT = "/export"
DIRECTORY = "/srv/vms"
DISK = f"{DIRECTORY}/{VM}.img"
EXPORTED_DISK = f"{EXPORT}/{os.path.basename(DISK)}"
# The token is the default of corosync.conf(5) for three nodes.
LAB = {"node_count": 3, "token_ms": 3650, "tier": "lean", "programs": PROGRAMS}
MOUNT = f"""
echo '{SERVER}:{EXPORT} {DIRECTORY} nfs vers=4.2,hard,_netdev 0 0' >>/etc/fstab
mount --mkdir {DIRECTORY}
"""


@dataclasses.dataclass(frozen=True)
class Server:
    """Linux's NFS server, or nfs-ganesha. Without `lease`, in seconds, it keeps its default."""

    ganesha: bool = False
    root_squash: bool = True
    lease: int | None = None

    def start(self, node):
        """Exports a directory with an empty DISK. A server without earlier clients needs no grace
        period."""
        owner = "libvirt-qemu" if self.root_squash else "root"
        node.shell(f"install -d -o {owner} {EXPORT}; truncate -s {RECORDS_END} {EXPORTED_DISK};"
                   f" chown {owner} {EXPORTED_DISK}; chmod 600 {EXPORTED_DISK}\n"
                   + (self._ganesha() if self.ganesha else self._linux()))

    @property
    def _squash(self):
        return "root_squash" if self.root_squash else "no_root_squash"

    def _linux(self):
        lease = f"lease-time={self.lease}" if self.lease else ""
        return f"""echo '{EXPORT} *(rw,sync,no_subtree_check,{self._squash})' >/etc/exports
printf '%s\\n' '[nfsd]' grace-time=10 {lease} >/etc/nfs.conf.d/lab.conf
systemctl start nfs-server"""

    def _ganesha(self):
        lease = f"Lease_Lifetime = {self.lease};" if self.lease else ""
        return f"""cat >/etc/ganesha/ganesha.conf <<END
NFS_CORE_PARAM {{ Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }}
NFSV4 {{ Graceless = true; Only_Numeric_Owners = true; {lease} }}
EXPORT {{ Export_Id = 1; Path = {EXPORT}; Pseudo = {EXPORT}; Access_Type = RW; SecType = sys;
          Squash = {self._squash}; FSAL {{ Name = VFS; }} }}
END
systemctl start nfs-ganesha"""


def refused_starts(*nodes):
    """Returns how often QEMU has found the VM's disk locked on these hosts."""
    logs = "".join(node.shell(f"cat /var/log/libvirt/qemu/{VM}.log || true") for node in nodes)
    return len(LOCK_REFUSED.findall(logs.encode()))


class NfsLab(LeanLab):
    """The cluster of a Scenario with the options LAB, whose storage is the Server `server`."""

    def __init__(self, test, server):
        super().__init__(test, SectorRecords(test.cluster, self._read_disk))
        self.server = server
        self.server_node = self.cluster.node(SERVER)
        self.workers = [self.cluster.node(name) for name in WORKERS]
        self.domain = self.share(f"domains/{VM}.xml", sector_guest.domain_xml(DISK, "file"))

    def start(self):
        """Starts the server, the cluster and the VM, unless they exist in a lab that was kept."""
        if not self.status()["nodes"]:
            self.scenario.step(f"{SERVER} starts {self.server}")
            self.server.start(self.server_node)
            self.server_node.shell(f"dd if={IMAGE} of={EXPORTED_DISK} conv=notrunc,fsync")
            self.start_cluster(f"\n[ $(hostname) = {SERVER} ] || {{ {MOUNT} }}",
                               lambda plan: {"role": "quorum"} if plan.name == SERVER else {})
        if not self.vm_status():
            self.scenario.step(f"{VM} starts")
            self.apply(storage={"shared": {"directory": DIRECTORY}},
                       vms={VM: {"domain": self.domain, "shutdown_timeout": "1s"}})
        self.wait_write()

    @property
    def pair(self):
        """The node of the VM, and the other node that can run it."""
        home = self.home
        return home, next(node for node in self.workers if node is not home)

    def boot(self, node):
        """Boots a host unless it runs, and waits until it could take the VM over."""
        if node.boot():
            node.wait_booted()
        self.wait(lambda: named(self.status()["nodes"], node.name).get("state") == "online"
                  and node.name in self.vm_status()["readiness"]["ready"], f"{node.name} is ready")

    def crash(self, node):
        """Stops a host as a kernel panic does, so that its BMC still reports "on". Returns the
        time.monotonic() of the crash."""
        self.scenario.step(f"{node.name} crashes")
        crashed = self.records.now()
        node.freeze()
        return crashed

    def first_write(self, since):
        """Returns the seconds from `since` until a new boot of the guest has completed a write."""
        seconds = self.records.wait_new_boot(WRITER, after=since, deadline=DEADLINE) - since
        self.scenario.measured("the guest writes again after", seconds)
        return seconds

    def _read_disk(self):
        return gzip.decompress(base64.b64decode(
            self.server_node.shell(f"gzip -1 <{EXPORTED_DISK} | base64")))
