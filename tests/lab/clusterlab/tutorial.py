"""Follows the pages in docs/tutorial on a lab of containers, as their reader would.

Every code block runs on the hosts that the last bold "On ..." before it names. The classes make
the replacements that a page asks of the reader, and the few that a lab needs.
"""

import concurrent.futures
import contextlib
import os
import re

from . import configs, document, hosts, network
from .declarations import LOOP_DEVICES
from .guests import Guest
from .outages import plug_cords, pull_cords
from .scenario import expect
from .sites import PLAN, RECOVERY_BRIDGE
from .topology import Topology
from .view import vms, wait_armed, wait_online, wait_vms
from .wait import wait_until
from .watchdog import install_watchdog

VM = "web1"
SET_SECRET = "clusterctl cluster set-secret bmc"
FENCE_DRILL = "clusterctl drill --fence n2 --spend-reserve"
PLACE = re.compile(r"\*\*on (every host|[ns]\d)\*\*", re.I)
DEADLINE = 60.0

# The drop-in has the effect of configs.COROSYNC_SYSTEM, which the generated corosync.conf does not
# contain. A lab has no KVM.
INSTALL = """
mkdir -p /etc/systemd/system/corosync.service.d
printf '[Service]\\nRestrictRealtime=yes\\nProtectControlGroups=yes\\n' \\
  >/etc/systemd/system/corosync.service.d/lab.conf
systemctl daemon-reload
{}
echo 'virt_type: qemu' >>/etc/clusterd/clusterd.yaml
echo 'min_free_space: 4MiB' >>/etc/clusterd/clusterd.yaml
"""


def install(nodes, packages=hosts.PACKAGES):
    """Installs the packages in the hosts' directory `packages` on these hosts."""
    install_with(nodes, f"apt-get install -y {packages}/cluster{{d,ctl,d-backup}}_*.deb")


def install_with(nodes, script):
    """Runs a script that installs clusterd on these hosts, and adapts them to the lab."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: node.shell(INSTALL.format(script), 4 * DEADLINE), nodes))


def share_device(guest):
    """Replaces the link to the guest's loop device, which would dangle in a host's own /dev."""
    device = os.stat(guest.device)
    os.unlink(guest.device)
    os.mknod(guest.device, device.st_mode, device.st_rdev)
    # Unlike real hosts, they share this inode, whose owner a migration's source resets.
    os.chmod(guest.device, 0o666)


def start_vm(cluster, migratable=False, **hardware):
    """Defines and starts the VM in libvirt on n1. `hardware` has further fields of its Guest."""
    guest = Guest(VM, 0, cluster.topology.shared_directory, block=migratable, **hardware)
    guest.make_disk()
    if migratable:
        share_device(guest)
    home = cluster.node("n1")
    home.write("/root/web1.xml", hosts.domain_xml(guest))
    home.shell(f"virsh define web1.xml; virsh start {VM}")


def match_bmc(node):
    """Gives a host the system UUID of its BMC, as a real one has, so that a drill identifies it."""
    node.shell(f"echo 'host_uuid = \"{configs.system_uuid(node.plan)}\"'"
               " >>/etc/libvirt/libvirtd.conf; systemctl try-restart libvirtd.service")


def answer_prompt(node, command, answer):
    """Runs the command on a terminal, answers its prompt, and expects it to succeed."""
    keyboard, terminal = os.openpty()
    process = node.popen(["timeout", str(DEADLINE), *command.split()], stdin=terminal,
                         stdout=terminal, stderr=terminal, start_new_session=True)
    os.close(terminal)
    with open(keyboard, "r+b", buffering=0) as screen:
        shown = screen.read(1)  # a command may discard what is typed before its prompt
        screen.write(f"{answer}\n".encode())
        with contextlib.suppress(OSError):  # a terminal reports its end as an I/O error
            while text := screen.read(4096):
                shown += text
    expect(process.wait(DEADLINE) == 0, f"`{command}` succeeds: {shown}")


def example_addresses(topology):
    """Yields each address that the pages give to a host or BMC, with the lab's address."""
    for plan in topology.nodes:
        yield f"192.0.2.1{plan.index}", plan.bmc_address
        yield f"192.0.2.{plan.index}", plan.address("a")
        yield f"198.51.100.{plan.index}", plan.address("b")


class Tutorial:
    """One pass through "Your first cluster", with the packages in the hosts' directory
    `packages`. `typed` lists the commands that have run.

    It adopts the VM, because only a guest with its own XML can acknowledge records."""

    page = "tutorial/first-cluster.md"
    skipped = "Create a VM"  # the heading of the alternative that is not taken
    vm = VM

    def __init__(self, scenario, packages=hosts.PACKAGES):
        self._packages = packages
        self._scenario = scenario
        self._cluster = scenario.cluster
        self._blocks = document.blocks(self.page)
        self._place = None
        self.typed = []
        self.watchdogs = {}
        self._setup_options = ""
        self._cluster_keys = []  # what the lab's stand-ins need in the section `cluster`
        self._watcher = self._failover = None
        # Commands that the lab carries out in another way. Each function receives the host.
        self._stand_ins = {
            SET_SECRET: self._enter_password,
            "clusterctl status --watch": self._watch,
            "echo c > /proc/sysrq-trigger": self._crash,
            "clusterctl failover show ID": self._show_failover,
            FENCE_DRILL: self._confirm_drill,
        }

    def prepare(self, migratable=False, watchdogs=False, **hardware):
        """Provides what "Before you begin" lists, but the watchdogs only on request."""
        if watchdogs:
            self.watchdogs = {name: install_watchdog(node)
                              for name, node in self._cluster.nodes.items()}
            self._cluster_keys.append("fencing: { allow_unsafe_watchdog: true }")  # they are FIFOs
        if migratable:
            self._cluster_keys.append(LOOP_DEVICES)
        if watchdogs and migratable:  # a block device has no automatic heartbeat
            self._setup_options = " --watchdog yes"
        start_vm(self._cluster, migratable, **hardware)
        install(self._cluster.nodes.values(), self._packages)

    def follow(self, until=None):
        """Runs the next blocks, up to the one whose preceding prose contains `until`."""
        while self._blocks and not (until and until in self._blocks[0].prose):
            block = self._blocks.pop(0)
            if block.heading == self.skipped:
                continue
            self._note_place(block)
            self._heed(block.prose)
            for node in self._hosts():
                self._run(node, block)
        expect(self._blocks or not until, f"the tutorial contains {until!r}")

    def skip(self, until):
        """Omits the next blocks, up to the one whose preceding prose contains `until`."""
        while until not in self._blocks[0].prose:
            self._note_place(self._blocks.pop(0))

    def _note_place(self, block):
        self._place = ([self._place] + PLACE.findall(block.prose))[-1]

    def _hosts(self):
        """Returns the hosts on which the current block runs."""
        nodes = self._cluster.nodes
        return [nodes[self._place]] if self._place in nodes else nodes.values()

    def _heed(self, prose):
        """Carries out the instructions that the page gives outside its blocks."""
        if "`ipmitool lan print`" in prose:
            for node in self._cluster.nodes.values():
                node.shell("ipmitool -V")
        if "press Ctrl+C" in prose:
            self._cluster.node(self._place).shell("pkill -INT -fx 'clusterctl status --watch'")
            self._watcher.wait(DEADLINE)
        if "pull all power cords" in prose:
            self._pull_cords()

    def _run(self, node, block):
        files = re.findall(r"create `(\S+)`", block.prose)
        if files and block.language == "yaml":
            keys = "".join(f"  {key}\n" for key in self._cluster_keys)
            text = block.text.replace("cluster:\n", f"cluster:\n{keys}", 1)
            node.write(os.path.join("/root", files[-1]), self._for_lab(text))
        elif block.language == "text":
            wait_vms(self._cluster, node.name, {self.vm: "n1"})
            wait_until(lambda: block.text.strip() in node.shell("clusterctl status"), DEADLINE,
                       f"`clusterctl status` shows {block.text!r}", 0.5)
        else:
            printed = "".join(self._type(node, command) for command in block.commands)
            expect(set(block.output) <= set(printed.splitlines()), f"{block.output} in {printed!r}")

    def _type(self, node, command):
        host = node.name if self._place in (None, "every host") else self._place
        self._scenario.step(f"{host}# {command}")
        self.typed.append(command)
        if command in self._stand_ins:
            return self._stand_ins[command](node) or ""
        expect("/proc/" not in command, f"`{command}` would affect the machine's kernel")
        token = self._cluster.topology.token_ms
        if command.startswith("clusterctl cluster setup") and token != Topology.token_ms:
            command += f" --token {token}"
        if command.startswith("clusterctl cluster setup"):
            command += self._setup_options
        printed = node.shell(f"{self._for_lab(command)} 2>&1", 4 * DEADLINE)
        print(printed, end="", flush=True)
        return printed

    def _replacements(self):
        """Yields each example value of the page with the lab's value."""
        yield from example_addresses(self._cluster.topology)
        yield "/srv/vms", hosts.SHARED

    def _for_lab(self, text):
        for example, value in self._replacements():
            text = re.sub(rf"{re.escape(example)}\b", value, text)
        return text

    def _enter_password(self, node):
        answer_prompt(node, SET_SECRET, self._cluster.topology.bmc_password)

    def _confirm_drill(self, node):
        print(node.shell(f"{FENCE_DRILL} --yes 2>&1", 10 * DEADLINE), end="", flush=True)

    def _watch(self, node):
        self._watcher = node.popen(["sh", "-c", "exec clusterctl status --watch >/root/watched"])

    def _crash(self, node):
        """Stops the host as a kernel panic does, so that its BMC still reports "on". Returns when
        the BMC has cut the power, and the VM runs again."""
        crashed = node.init
        node.freeze()
        expect(crashed.wait_gone(DEADLINE), f"the BMC powers {node.name} off")

        def recovered():
            return [failover["id"] for failover in
                    self._cluster.ctl("n2", "failover", "list", "--json")["failovers"]
                    if failover["done"]]
        wait_until(recovered, DEADLINE, "the failover is complete", 0.2)
        self._failover, = recovered()

    def _pull_cords(self):
        """Waits for n1, and takes the power from the VM's host until the VM runs elsewhere."""
        cluster = self._cluster
        wait_until(lambda: cluster.node("n1").powered, DEADLINE, "n1 is powered on")
        cluster.node("n1").wait_booted()
        wait_online(cluster)
        wait_armed(cluster, "n1")
        home = vms(cluster, "n1")[VM]["node"]
        self._scenario.step(f"the power cords of {home} are pulled")
        pull_cords(cluster, home)

        def recovered():
            vm = vms(cluster, "n1")[VM]
            return vm["state"] == "running" and vm["node"] != home
        wait_until(recovered, 2 * DEADLINE, "the VM runs on another host", 1.0)
        plug_cords(cluster, home)
        cluster.node(home).wait_booted()
        wait_online(cluster)

    def _show_failover(self, node):
        return self._type(node, f"clusterctl failover show {self._failover}")


class SiteTutorial(Tutorial):
    """One pass through "Your second site". Its host s1 is the node of the lab's recovery site."""

    page = "tutorial/second-site.md"
    copy_deadline = 4 * DEADLINE

    def __init__(self, scenario):
        super().__init__(scenario)
        self._sites = scenario.sites
        self._sites.vms = [self.vm]
        self.s1 = self._sites.recovery.node("n1")

    def prepare(self):
        """Provides what "Before you begin" lists."""
        first = Tutorial(self._scenario)
        first.prepare(portable=True)
        first.follow(until="Test the failover")
        self.prepare_s1()

    def prepare_s1(self):
        """Provides what "Before you begin" lists, except for the first cluster."""
        key = self._cluster.node("n1").shell("cat .ssh/authorized_keys").strip()
        self.s1.shell(f"hostname s1; echo 127.0.1.1 s1 >>/etc/hosts;"
                      f" echo '{key}' >>.ssh/authorized_keys")
        install([self.s1])

    def _hosts(self):
        return [self.s1] if self._place == "s1" else super()._hosts()

    def _heed(self, prose):
        sites = self._sites
        if "create `south.yaml`" in prose:
            # The guest's kernel is there, and the witness must see the disk and the records.
            self.s1.shell(f"mount --bind {hosts.SHARED} /srv/replicas")
        if "as reachable" in prose:
            wait_until(self._reaches_prod, DEADLINE, "south reaches prod", 0.5)
        if "When the replica is `ok`" in prose:
            sites.wait_protected(sites.recovery, self.copy_deadline)
            wait_until(lambda: sites.command(sites.recovery, "check", PLAN).returncode == 0,
                       DEADLINE, "the receiving node has checked the new replica", 1.0)
        if "When that replica is `ok`" in prose:
            sites.wait_protected(sites.home)

    def _reaches_prod(self):
        prod, = self._sites.require(self._sites.recovery, "status").final["sites"]
        return prod["reachable"]

    def _replacements(self):
        wan, home, recovery = self._sites.wan, self._sites.home, self._sites.recovery
        for number, address in enumerate(wan.addresses(home.topology), 1):
            yield f"192.0.2.{number}", address
        yield "203.0.113.31", wan.addresses(recovery.topology)[0]
        yield "/srv/vms", hosts.SHARED
        yield "/srv/site-journal", f"{hosts.SHARED}/journal"
        yield "br0", network.GUEST_BRIDGE
        yield "br-south", RECOVERY_BRIDGE
