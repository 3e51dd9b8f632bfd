"""Follows docs/tutorial/first-cluster.md on a lab of containers, as its reader would.

Every code block runs on the hosts that the last bold "On ..." before it names. The class makes the
replacements that the page asks of the reader, and the few that a lab needs.
"""

import os
import re

from . import configs, document, hosts
from .guests import Guest
from .scenario import expect
from .view import wait_vms
from .wait import wait_until

PAGE = "tutorial/first-cluster.md"
VM = "web1"
PLACE = re.compile(r"\*\*on (every host|n\d)\*\*", re.I)
# systemd-ask-password takes its answer from this directory instead of a terminal.
CREDENTIALS = "/run/lab-credentials"
DEADLINE = 60.0


class Tutorial:
    """One pass through the page, which installs the packages in the hosts' directory `packages`."""

    def __init__(self, scenario, packages=hosts.PACKAGES):
        self._packages = packages
        self._scenario = scenario
        self._cluster = scenario.cluster
        self._blocks = document.blocks(PAGE)
        self._place = None
        self._watcher = self._failover = None
        # Commands that the lab carries out in another way. Each function receives the host.
        self._stand_ins = {
            "tests/run --build=package": self._copy_packages,
            "editor /etc/corosync/corosync.conf": self._edit_corosync_conf,
            "clusterctl status --watch": self._watch,
            "echo c > /proc/sysrq-trigger": self._crash,
            "clusterctl failover show ID": self._show_failover,
        }

    def prepare(self, migratable=False):
        """Provides what "Before you begin" lists, and the reader's answer to the prompt."""
        guest = Guest(VM, 0, self._cluster.topology.shared_directory, block=migratable)
        guest.make_disk()
        if migratable:  # the hosts have their own /dev, so a link to the loop device would dangle
            device = os.stat(guest.device)
            os.unlink(guest.device)
            os.mknod(guest.device, device.st_mode, device.st_rdev)
        for node in self._cluster.nodes.values():
            node.shell(f"mkdir {CREDENTIALS}")
            node.write(f"{CREDENTIALS}/password", self._cluster.topology.bmc_password)
        home = self._cluster.node("n1")
        home.write("/root/web1.xml", hosts.domain_xml(guest))
        home.shell(f"virsh define web1.xml; virsh start {VM}")

    def follow(self, until=None):
        """Runs the next blocks, up to the one whose preceding prose contains `until`."""
        while self._blocks and not (until and until in self._blocks[0].prose):
            block = self._blocks.pop(0)
            self._place = ([self._place] + PLACE.findall(block.prose))[-1]
            names = [self._place] if self._place in self._cluster.nodes else self._cluster.nodes
            self._heed(block.prose)
            for node in map(self._cluster.node, names):
                self._run(node, block)
        expect(self._blocks or not until, f"the tutorial contains {until!r}")

    def _heed(self, prose):
        """Carries out the instructions that the page gives outside its blocks."""
        if "`corosync-quorumtool -s`" in prose:
            self._cluster.wait_formed()
            for name in self._cluster.nodes:
                wait_until(lambda n=name: self._members(n) == set(self._cluster.nodes), DEADLINE,
                           f"clusterd on {name} has found the other daemons")
        if "`ipmitool lan print`" in prose:
            for node in self._cluster.nodes.values():
                node.shell("ipmitool -V")
        if "press Ctrl+C" in prose:
            self._cluster.node(self._place).shell("pkill -INT -x clusterctl")
            self._watcher.wait(DEADLINE)

    def _run(self, node, block):
        if block.language == "yaml":
            name = re.findall(r"create `(\S+)`", block.prose)[-1]
            # ipmi_sim rejects the default cipher suite, 17.
            text = block.text.replace("lanplus: 1", "lanplus: 1, cipher: 3")
            node.write(f"/root/{name}", self._with_lab_addresses(text))
        elif block.language == "text":
            wait_vms(self._cluster, node.name, {VM: "n1"})
            wait_until(lambda: block.text.strip() in node.shell("clusterctl status"), DEADLINE,
                       f"`clusterctl status` shows {block.text!r}", 0.5)
        else:
            printed = "".join(self._type(node, command) for command in block.commands)
            expect(set(block.output) <= set(printed.splitlines()), f"{block.output} in {printed!r}")

    def _type(self, node, command):
        self._scenario.step(f"{node.name}# {command}")
        if command in self._stand_ins:
            return self._stand_ins[command](node) or ""
        expect("/proc/" not in command, f"`{command}` would affect the machine's kernel")
        printed = node.shell(f"export CREDENTIALS_DIRECTORY={CREDENTIALS}; {command} 2>&1")
        if command.startswith("apt install"):
            node.shell("echo 'virt_type: qemu' >>/etc/clusterd/clusterd.yaml")  # a lab has no KVM
        else:
            print(printed, end="", flush=True)
        return printed

    def _members(self, name):
        text = self._cluster.node(name).shell("corosync-cpgtool -e")
        return {f"n{number}" for number in re.findall(r"^\s+\d+\s+(\d+) \(", text, re.M)}

    def _with_lab_addresses(self, text):
        for plan in self._cluster.topology.nodes:
            for example, address in ((f"192.0.2.{plan.index}", plan.address("a")),
                                     (f"198.51.100.{plan.index}", plan.address("b")),
                                     (f"192.0.2.1{plan.index}", plan.bmc_address)):
                text = re.sub(rf"{re.escape(example)}\b", address, text)
        return text

    def _copy_packages(self, node):
        node.shell(f"cp {self._packages}/*.deb .")

    def _edit_corosync_conf(self, node):
        path = "/etc/corosync/corosync.conf"
        example = re.sub(r"token: \d+", f"token: {self._cluster.topology.token_ms}",
                         node.shell(f"cat {path}"))
        node.write(path, configs.COROSYNC_SYSTEM + self._with_lab_addresses(example))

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

    def _show_failover(self, node):
        return self._type(node, f"clusterctl failover show {self._failover}")
