"""A cluster of emulated hosts in which vm1, a sector_guest, runs on a mirrored disk.

Corosync uses links a and b, migrations use link b, and DRBD uses link c. A test is a list of cases,
each of which begins and ends with a healthy mirror. CASES=REGEX selects some of them.
"""

import contextlib
import json

from . import configs, data_disk, drbd, network, notices, scenario, sector_guest
from .lean_lab import DEADLINE, IMAGE, PROGRAMS, VM, LeanLab, named
from .metrics import Metrics
from .scenario import expect
from .sector_guest import SECTOR, SectorRecords
from .wait import WaitTimeout

MIRROR = "disk1"
MINOR = 1
SIZE = 32 << 20
LAB = {"node_count": 2, "qdevice": True, "token_ms": 5000, "tier": "lean"}
PREPARE = f"""
echo 'devices {{ global_filter = ["r|^/dev/drbd|"] }}' >/etc/lvm/lvmlocal.conf
vgcreate {drbd.GROUP} {data_disk.DEVICE}
sed -i 's/usage-count yes/usage-count no/' /etc/drbd.d/global_common.conf
"""


class MirrorLab(LeanLab):
    """The cluster of a Scenario, with the VM `vm` on the mirror `name`. Methods that take or return
    a node use a hosts.EmulatedHost."""

    def __init__(self, test, vm=VM, name=MIRROR):
        super().__init__(test, SectorRecords(test.cluster, lambda: self.volume(self.home).read()),
                         vm)
        self.name = name
        self.volume_name = f"clusterd_{name}"

    # --- Setup ---

    def start(self, with_vm=True):
        """Starts the cluster and the VM, unless they exist in a lab that was kept."""
        if not self.status()["nodes"]:
            self.start_cluster(PREPARE, lambda plan: {"mirroring": {
                "volume_group": drbd.GROUP, "address": plan.address(drbd.STORAGE_LINK)}})
        if with_vm:
            if not self.vm_status():
                self._start_vm()
            self.check()

    def _start_vm(self):
        """Creates the mirror, copies the guest to it and declares the VM."""
        self.scenario.step(f"{self.name} is created, and {self.vm} starts")
        self.declare_mirror()
        self.wait(lambda: self.mirror().get("writable"), "the mirror is writable")
        self.cluster.node(self.mirror()["primary"]).shell(
            f"dd if={IMAGE} of=/dev/drbd{MINOR} conv=nocreat,fsync")
        self.declare_vm()

    def declare_mirror(self, name=MIRROR, minor=MINOR, size=SIZE, **keys):
        self.apply(mirrors={name: {"nodes": ["n1", "n2"], "size": f"{size >> 20}MiB",
                                   "minor": minor, "port": drbd.port_of(minor), **keys}})

    def declare_vm(self, **keys):
        domain = self.share("vm1.xml", sector_guest.domain_xml(f"/dev/drbd{MINOR}"))
        self.apply(vms={VM: {"domain": domain, "shutdown_timeout": "1s", **keys}})

    # --- What clusterd reports ---

    def metrics(self):
        return Metrics(self._get(self.home, f"{configs.METRICS_ADDRESS.split(':')[1]}/metrics"))

    def mirror(self, name=None):
        """Returns the status of a mirror, or {} if there is none."""
        return named(self.status().get("mirrors", ()), name or self.name)

    def copies(self):
        """Returns {node name: the logged state of its copy}."""
        return {copy["node"]: copy["state"] for copy in self.mirror().get("copies", ())}

    @property
    def pair(self):
        """The node of the VM, and the node with the other copy."""
        home = self.home
        other, = set(self.wait(self.copies, "the mirror is reported")) - {home.name}
        return home, self.cluster.node(other)

    # --- Actions ---

    def boot(self, node):
        node.boot()
        node.wait_booted()
        self.wait(lambda: any(copy["node"] == node.name and copy["disk"]
                              for copy in self.mirror().get("copies", ())),
                  f"{node.name} reports its copy", node.boot_timeout)

    def cut(self, *links):
        network.partition(self.cluster.topology, [["n1"], ["n2"]], links)

    @contextlib.contextmanager
    def slow_resync(self, source):
        """Slows the resynchronizations down whose target connects to `source` within the block."""
        # The nodes exchange these settings when they connect.
        source.shell(f"drbdsetup disk-options {MINOR} --c-plan-ahead=0 --resync-rate=80k")
        yield
        source.shell(f"drbdsetup disk-options {MINOR} --resync-rate=40M")

    def migrate(self, target):
        """Migrates the VM unless it is on `target`, and checks that the guest keeps running."""
        if self.home is target:
            return
        boots = self.records.boots()
        self.cluster.ctl(self._powered()[0].name, "vm", "migrate", self.vm, target.name,
                         "--timeout", f"{DEADLINE:g}s", timeout=DEADLINE)
        self.wait_write()
        expect(self.home is target and self.records.boots() == boots, "the migration was live")
        self.wait_one_primary()

    # --- Checks ---

    def volume(self, node):
        return drbd.Volume(node, self.volume_name)

    def wait(self, condition, what, deadline=DEADLINE):
        try:
            return super().wait(condition, what, deadline)
        except WaitTimeout:
            print(json.dumps(self.status().get("mirrors"), indent=1))
            raise

    def wait_state(self, state, name=None):
        self.wait(lambda: self.mirror(name).get("state") == state,
                  f"{name or self.name} is {state}")

    def wait_alone(self, stale):
        """Waits until the copy on the node `stale` is logged as stale and the guest writes."""
        self.scenario.measured("the guest writes after", self.wait_write())
        self.wait(lambda: self.copies().get(stale.name) == "stale", f"{stale.name} is stale")
        self.wait_write()

    def wait_records_copied(self):
        self.wait(lambda: (self.mirror().get("resync") or {}).get("done", 0) > 1 << 20,
                  "the rebuild has passed the blocks with the guest's records")

    def wait_one_primary(self):
        home, minor = self.home, self.mirror()["device"].removeprefix("/dev/drbd")
        self.wait(lambda: "Connected ro:Primary/Secondary ds:UpToDate/UpToDate C"
                  in drbd.state(home, minor), "only the VM's node is primary")
        self.wait(lambda: "allow-two-primaries" not in home.shell(f"drbdsetup show {self.name}"),
                  "DRBD refuses a second primary")

    def check(self):
        """Waits until the guest writes to a healthy mirror. Fails unless the copies are identical
        and pass SectorRecords.check."""
        self.wait_state("healthy")
        # The next case may move the VM, which is rejected while the other copy is unverified.
        self.wait(lambda: not notices.find(self.status()["alarms"], "alarm_mirror_uncompared"),
                  "a copy of unknown history is verified")
        self.wait_write()
        self.wait_one_primary()
        offsets = self._differences()
        expect(not offsets, f"the copies are equal; {len(offsets)} sectors differ: {offsets[:8]}")
        self.scenario.step(f"    the copies are identical, with {self.records.check()} records")

    def _differences(self):
        """Returns the offsets of the sectors in which the copies differ, however slow a read is."""
        volumes = list(map(self.volume, self.pair))
        offsets = range(0, self.mirror()["size"], SECTOR)
        for _ in range(3):
            first, second = (volume.read() for volume in volumes)
            offsets = [at for at in offsets if first[at:at + SECTOR] != second[at:at + SECTOR]]
            if not offsets:
                break
            # The guest writes between the two reads, but one sector at a time. Once it has written
            # another one, these have reached both disks, so only they are compared again.
            self.wait_write()
        return offsets


def run_cases(*cases, with_vm=True, **options):
    """Calls each case with a MirrorLab, and exits. The first line of a case's docstring is its
    title. `with_vm` starts the VM first, and checks it after each case. See scenario.run."""
    def body(test):
        lab = MirrorLab(test)
        with lab.records:
            lab.start(with_vm)
            lab.run_cases(cases, lab.check if with_vm else lambda: None)
    scenario.run(body, programs=PROGRAMS, **LAB | options)
