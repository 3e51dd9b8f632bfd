"""A cluster of emulated hosts in which vm1, a sector_guest, runs on a mirrored disk.

Corosync uses links a and b, migrations use link b, and DRBD uses link c. A test is a list of cases,
each of which begins and ends with a healthy mirror. CASES=REGEX selects some of them.
"""

import contextlib
import json
import os
import re
import time

from . import configs, data_disk, drbd, hosts, network, notices, scenario, sector_guest, system
from .capabilities import HOST_PROGRAMS
from .metrics import Metrics
from .scenario import expect
from .sector_guest import WRITER, SectorRecords
from .view import BLANK
from .wait import WaitTimeout, wait_until

VM = "vm1"
MIRROR = "disk1"
MINOR = 1
SIZE = 32 << 20
MIGRATION_LINK = "b"
DEADLINE = 400.0
PROGRAMS = HOST_PROGRAMS | sector_guest.PROGRAMS
LAB = {"node_count": 2, "qdevice": True, "token_ms": 5000, "tier": "lean"}
TIMERS = {"start_timeout": "300s", "destroy_timeout": "120s", "hello_timeout": "5s",
          "ack_timeout": "10s"}
IMAGE = f"{hosts.SHARED}/guest.img"
LISTEN = f"""printf 'web_listen: 0.0.0.0:{configs.WEB_PORT}
metrics_listen: {configs.METRICS_ADDRESS}\\n' >>/etc/clusterd/clusterd.yaml"""
PREPARE = f"""
echo 'devices {{ global_filter = ["r|^/dev/drbd|"] }}' >/etc/lvm/lvmlocal.conf
vgcreate {drbd.GROUP} {data_disk.DEVICE}
sed -i 's/usage-count yes/usage-count no/' /etc/drbd.d/global_common.conf
echo 'auth_tcp = "none"' >>/etc/libvirt/libvirtd.conf
{LISTEN}
# The first run of the agent can exceed the time that `apply` allows it.
fence_ipmilan -o metadata >/dev/null
(umask 077; echo $password >{configs.SECRET_FILE})
systemctl stop libvirtd.service
systemctl enable --no-reload libvirtd-tcp.socket corosync.service $device clusterd.service
systemctl start libvirtd-tcp.socket
sync
"""


class MirrorLab:
    """The cluster of a Scenario, with the VM `vm` on the mirror `name`. Methods that take or return
    a node use a hosts.EmulatedHost."""

    def __init__(self, test, vm=VM, name=MIRROR):
        self.scenario = test
        self.cluster = test.cluster
        self.vm = vm
        self.name = name
        self.volume_name = f"clusterd_{name}"
        self.records = SectorRecords(self.cluster, lambda: self.volume(self.home).read())
        sector_guest.write_image(f"{self.cluster.topology.shared_directory}/guest.img")

    # --- Setup ---

    def start(self, with_vm=True):
        """Starts the cluster and the VM, unless they exist in a lab that was kept."""
        if not self.status()["nodes"]:
            self._start_cluster()
        if with_vm:
            if not self.vm_status():
                self._start_vm()
            self.check()

    def _start_cluster(self):
        """Gives each host a volume group, and starts and declares the nodes."""
        self.scenario.step("the cluster starts")
        cluster, topology = self.cluster, self.cluster.topology
        device = "corosync-qdevice.service" * topology.qdevice
        cluster.each_node(lambda name: cluster.node(name).shell(
            f"export SYSTEMCTL_SKIP_SYSV=1 password={topology.bmc_password} device={device}"
            f"{PREPARE} systemctl start clusterd $device"))
        self.wait(lambda: cluster.ctl_result("n1", "init", topology.prefix).returncode == 0,
                  "`clusterctl init` succeeds")
        self.apply(
            cluster={"name": topology.prefix, "timers": TIMERS, "migration": {"transport": "tcp"},
                     "fencing": {"after_fence": "stay_off", "startup_wait": "15m"}},
            fence_devices={f"bmc-{plan.name}": {
                "agent": "fence_ipmilan", "timeout": "120s",
                "options": {"ip": plan.bmc_address, "username": configs.BMC_USER, "lanplus": 1,
                            "cipher": 3, "power_wait": 0},
                "secrets": {"password": configs.SECRET_FILE}} for plan in topology.nodes},
            nodes={plan.name: {
                "address": plan.address(MIGRATION_LINK), "fencing": [[f"bmc-{plan.name}"]],
                "host_reserved": {"memory": "512MiB", "vcpus": 0},
                "mirroring": {"volume_group": drbd.GROUP,
                              "address": plan.address(drbd.STORAGE_LINK)},
            } for plan in topology.nodes})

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

    def apply(self, **sections):
        path = self.share(f"applied-{time.monotonic_ns()}.yaml", json.dumps(sections))
        self.ctl("apply", "--yes", "-f", path)

    def share(self, name, text):
        """Writes a file for all hosts, and returns its path there."""
        system.write_file(f"{self.cluster.topology.shared_directory}/{name}", text)
        return f"{hosts.SHARED}/{name}"

    # --- What clusterd reports. A request from outside costs the emulator less than clusterctl. ---

    def status(self):
        """Returns the status of the first daemon that is quorate and synced, or view.BLANK."""
        for node in self._powered():
            report = json.loads(self._get(node, f"{configs.WEB_PORT}/api/v1/status") or "null")
            if report and report["cluster"]["quorate"] and report["cluster"]["synced"]:
                return report
        return BLANK

    def metrics(self):
        return Metrics(self._get(self.home, f"{configs.METRICS_ADDRESS.split(':')[1]}/metrics"))

    def mirror(self, name=None):
        """Returns the status of a mirror, or {} if there is none."""
        return _named(self.status().get("mirrors", ()), name or self.name)

    def copies(self):
        """Returns {node name: the logged state of its copy}."""
        return {copy["node"]: copy["state"] for copy in self.mirror().get("copies", ())}

    def vm_status(self):
        return _named(self.status()["vms"], self.vm)

    @property
    def home(self):
        """The node of the VM. Waits until it runs."""
        return self.cluster.node(self.wait(
            lambda: (vm := self.vm_status()).get("state") == "running" and vm["node"],
            f"{self.vm} runs"))

    @property
    def pair(self):
        """The node of the VM, and the node with the other copy."""
        home = self.home
        other, = set(self.wait(self.copies, "the mirror is reported")) - {home.name}
        return home, self.cluster.node(other)

    # --- Actions ---

    def ctl(self, *words):
        return self.cluster.ctl(self._powered()[0].name, *words)

    def ctl_json(self, *words):
        return self.cluster.ctl_json(self._powered()[0].name, *words)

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
        """Like wait_until, but returns the value of `condition`."""
        values = []
        try:
            wait_until(lambda: values.append(condition()) or values[-1], deadline, what, 2.0)
        except WaitTimeout:
            print(json.dumps(self.status().get("mirrors"), indent=1))
            raise
        return values[-1]

    def wait_state(self, state, name=None):
        self.wait(lambda: self.mirror(name).get("state") == state,
                  f"{name or self.name} is {state}")

    def wait_dead(self, node):
        self.wait(lambda: _named(self.status()["nodes"], node.name).get("state") == "dead",
                  f"{node.name} is confirmed dead")

    def wait_alarm(self, *codes, **args):
        """Waits until an alarm contains such a notice. Prints and returns the notice."""
        notice, *_ = self.wait(lambda: notices.find(self.status()["alarms"], *codes, **args),
                               f"an alarm has {codes} with {args}")
        self.scenario.step(f"    {notice['message']}")
        return notice

    def wait_write(self):
        """Waits for a write that begins after this call. Returns the elapsed seconds."""
        begin = time.monotonic()
        for _ in range(2):
            self.records.wait_write(WRITER, deadline=DEADLINE)
        return time.monotonic() - begin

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
        first, second = map(self.volume, self.pair)
        size = self.mirror()["size"]
        # A write may arrive between the two reads.
        wait_until(lambda: first.read()[:size] == second.read()[:size], 30, "the copies are equal")
        self.scenario.step(f"    the copies are identical, with {self.records.check()} records")

    def _powered(self):
        return [node for node in self.cluster.nodes.values() if node.powered]

    def _get(self, node, port_and_path):
        reply = system.run(
            [*network.enter(self.cluster.topology.switch_namespace), "timeout", "20", "busybox",
             "wget", "-qO-", f"http://{node.plan.address('c')}:{port_and_path}"], check=False)
        return "" if reply.returncode else reply.stdout


def run_cases(*cases, with_vm=True, **options):
    """Calls each case with a MirrorLab, and exits. The first line of a case's docstring is its
    title. `with_vm` starts the VM first, and checks it after each case. See scenario.run."""
    def body(test):
        lab = MirrorLab(test)
        with lab.records:
            lab.start(with_vm)
            for case in cases:
                if re.search(os.environ.get("CASES", ""), case.__name__):
                    test.step(f"{case.__name__}: {case.__doc__.splitlines()[0]}")
                    case(lab)
                    if with_vm:
                        lab.check()
    scenario.run(body, programs=PROGRAMS, **LAB | options)


def _named(reports, name):
    return next((report for report in reports if report["name"] == name), {})
