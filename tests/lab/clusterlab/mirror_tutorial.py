"""Follows the tutorial "Two hosts without shared storage" on three emulated hosts.

The third one is the quorum node q1. mirrors.IMAGE takes the place of the cloud image.
"""

import functools
import json
import re

from . import bios_guest, data_disk, document, lean_lab, mirrors, network
from .outages import plug_cords, pull_cords
from .scenario import expect
from .tutorial import SET_SECRET, VM, example_addresses
from .view import wait_armed

PLACE = re.compile(r"\*\*On ([^*]+)\*\*")
# Emulated hosts come with a configuration of Corosync. On their one processor, a real-time Corosync
# would starve everything else.
PREPARE = f"""
rm /etc/corosync/corosync.conf /etc/corosync/authkey
mkdir -p /etc/systemd/system/corosync.service.d
printf '[Service]\\nRestrictRealtime=yes\\n' >/etc/systemd/system/corosync.service.d/lab.conf
cp .ssh/authorized_keys .ssh/id_ed25519.pub
{lean_lab.LISTEN}
"""
# Setup does not search for a watchdog in a virtual machine, but arms one that is configured.
ADD_WATCHDOG = """
echo i6300esb >/etc/modules-load.d/watchdog.conf
modprobe i6300esb
echo 'watchdog_device: /dev/watchdog0' >>/etc/clusterd/clusterd.yaml
"""
REMOVE_LIBVIRT = """
systemctl mask --now libvirtd.service libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket
rm -rf /usr/sbin/libvirtd /run/libvirt
"""
MIRROR = f"{VM}-vda-79de3c0b"  # as on the page; the digits of the real one differ
# The reader's own values, and the time limits that an emulator needs.
REPLACEMENTS = {
    "/dev/sdb": data_disk.DEVICE,
    "--quorum-node": f"--token {mirrors.LAB['token_ms']} --quorum-node",
    "q1": "n3",
    "name: prod": f"name: prod\n  timers: {json.dumps(lean_lab.TIMERS)}\n"
                  "  fencing: { watchdog: { lease: 60s }, allow_unsafe_watchdog: true }",
    "    mirroring:": "    host_reserved: { memory: 512MiB, vcpus: 0 }\n    mirroring:",
    "debian-12-generic-amd64.qcow2": mirrors.IMAGE,
    "10GiB": "16MiB --memory 64MiB --timeout 300",
    f"migrate {VM} n2": f"migrate {VM} n2 --timeout 300",
    "br0": network.GUEST_BRIDGE,
    "status --watch": "status",
}


class MirrorTutorial:
    """One pass through the page. `lab.records` must follow the guest in mirrors.IMAGE."""

    def __init__(self, scenario):
        self.lab = mirrors.MirrorLab(scenario, VM, MIRROR)
        self.hosts = self._place = [self.lab.cluster.node(name) for name in ("n1", "n2")]
        self._blocks = document.blocks("tutorial/two-hosts.md")

    def prepare(self):
        """Provides what "Before you begin" lists."""
        for node in self.lab.cluster.nodes.values():
            node.shell(PREPARE + (ADD_WATCHDOG if node in self.hosts else REMOVE_LIBVIRT))

    def use_bios_guest(self):
        """Makes the image that of a guest which runs on the generated hardware."""
        bios_guest.write_image(f"{self.lab.cluster.topology.shared_directory}/guest.img")
        # A host without power cannot report where its volume is.
        self.lab.records = bios_guest.BiosRecords(
            functools.cache(lambda: [self.lab.volume(host) for host in self.hosts]))

    def check_result(self):
        """Fails unless the VM has restarted once, on n1, and both copies have all its writes."""
        self.lab.check()
        expect(self.lab.home.name == "n1" and self.lab.records.boots() == 2,
               "the VM has restarted once")

    def follow(self, until=None):
        """Runs the next blocks, up to the one whose preceding prose contains `until`."""
        while self._blocks and not (until and until in self._blocks[0].prose):
            block = self._blocks.pop(0)
            for place in PLACE.findall(block.prose):
                self._place = [node for node in self.hosts if node.name in place]
            if "`clusterctl fence-test`" in block.prose:
                for node in self.lab.cluster.nodes.values():
                    self._type(node, "clusterctl fence-test")
            if "pull all power cords" in block.prose:
                self._pull_cords("n2")
            for node in self._place:
                self._run(node, block)
        expect(self._blocks or not until, f"the tutorial contains {until!r}")

    def _run(self, node, block):
        lab = self.lab
        if block.language == "yaml":
            node.shell("mkdir -p prod")
            node.write("/root/prod/cluster.yaml", self._for_lab(block.text))
        elif "lvm.conf" in block.prose:
            node.run(["sed", "-i", f"/^devices {{/a {block.text.strip()}", "/etc/lvm/lvm.conf"])
        elif block.language == "text":
            lab.wait(lambda: all(map(lab.ctl("status").count, block.text.splitlines())),
                     f"`clusterctl status` shows {block.text!r}")
            wait_armed(lab.cluster, "n1", mirrors.DEADLINE)
        for command in block.commands:
            self._type(node, command)

    def _type(self, node, command):
        self.lab.scenario.step(f"{node.name}# {command}")
        if command == SET_SECRET:
            command += f" <<<{self.lab.cluster.topology.bmc_password}"
        if " migrate " in command:
            self.lab.wait_write()
        print(node.shell(f"{self._for_lab(command)} 2>&1", mirrors.DEADLINE), end="", flush=True)
        if " vm create " in command:
            self.lab.name, = (mirror["name"] for mirror in self.lab.status()["mirrors"]
                              if mirror["name"].startswith(f"{VM}-vda-"))
            self.lab.volume_name = f"clusterd_{self.lab.name}"

    def _pull_cords(self, name):
        """Takes the power from the VM's host until the guest writes on the other one."""
        lab = self.lab
        lab.wait_write()
        pull_cords(lab.cluster, name)
        lab.wait_dead(lab.cluster.node(name))
        lab.wait_write()
        plug_cords(lab.cluster, name)

    def _for_lab(self, text):
        addresses = example_addresses(self.lab.cluster.topology)
        for example, value in (*sorted(addresses, reverse=True),  # .11 before .1
                               *REPLACEMENTS.items(), (MIRROR, self.lab.name)):
            text = text.replace(example, value)
        return text
