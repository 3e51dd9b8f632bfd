#!/usr/bin/python3
# ctest: full timeout=3000
"""The commands of the tutorial "Two hosts without shared storage" lead to a protected VM.

The hosts are emulated and run AppArmor. The third one is the quorum device q1. A sector_guest takes
the place of the cloud image.
"""

import json
import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import apparmor, data_disk, document, mirrors, network  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import SET_SECRET, VM, example_addresses  # noqa: E402

PLACE = re.compile(r"\*\*On ([^*]+)\*\*")
# Emulated hosts come with a configuration of Corosync. On their one processor, a real-time Corosync
# would starve everything else.
PREPARE = f"""
rm /etc/corosync/corosync.conf /etc/corosync/authkey
mkdir -p /etc/systemd/system/corosync.service.d
printf '[Service]\\nRestrictRealtime=yes\\n' >/etc/systemd/system/corosync.service.d/lab.conf
cp .ssh/authorized_keys .ssh/id_ed25519.pub
{mirrors.LISTEN}
"""
GUEST = "--memory 64MiB" + "".join(f" --virt-install={option}" for option in (
    "machine=pc", "serial=dev,path=/dev/ttyS1", "serial=dev,path=/dev/ttyS2"))
# The reader's own values, and the time limits that an emulator needs.
REPLACEMENTS = {
    "/dev/sdb": data_disk.DEVICE,
    "eno2": "eth1",
    "--qdevice q1": f"--qdevice n3 --token {mirrors.LAB['token_ms']}",
    "name: prod": f"name: prod\n  timers: {json.dumps(mirrors.TIMERS)}",
    "lanplus: 1 }": "lanplus: 1, cipher: 3 }\n    timeout: 120s",
    "    mirroring:": "    host_reserved: { memory: 512MiB, vcpus: 0 }\n    mirroring:",
    "debian-12-generic-amd64.qcow2": mirrors.IMAGE,
    "10GiB": f"16MiB {GUEST}",
    "br0": network.GUEST_BRIDGE,
    " --watch": "",
}


def body(scenario):
    lab = mirrors.MirrorLab(scenario, VM, f"{VM}-disk1")
    both = nodes = [lab.cluster.node(name) for name in ("n1", "n2")]
    for node in both:
        node.shell(PREPARE)
    with lab.records:
        for block in document.blocks("tutorial/two-hosts.md"):
            for place in PLACE.findall(block.prose):
                nodes = [node for node in both if node.name in place]
            if "`clusterctl fence-test`" in block.prose:
                for node in both:
                    type_command(lab, node, "clusterctl fence-test")
            for node in nodes:
                follow(lab, node, block)
        lab.check()
        expect(lab.home.name == "n1" and lab.records.boots() == 2, "the VM has restarted once")
    apparmor.expect_no_denials(*both)


def follow(lab, node, block):
    if block.language == "yaml":
        node.shell("mkdir -p prod")
        node.write("/root/prod/cluster.yaml", for_lab(lab, block.text))
    elif "lvm.conf" in block.prose:
        node.run(["sed", "-i", f"/^devices {{/a {block.text.strip()}", "/etc/lvm/lvm.conf"])
    elif "nftables.conf" in block.prose:
        node.run(["tee", "-a", "/etc/nftables.conf"], stdin_text=for_lab(lab, block.text))
        node.shell("; ".join(re.findall("`(systemctl .*?)`", block.prose)))
    elif block.language == "text":
        lab.wait(lambda: all(map(lab.ctl("status").count, block.text.splitlines())),
                 f"`clusterctl status` shows {block.text!r}")
    for command in block.commands:
        type_command(lab, node, command)


def type_command(lab, node, command):
    lab.scenario.step(f"{node.name}# {command}")
    if "sysrq-trigger" in command:
        crash(lab, node)
        return
    if command == SET_SECRET:
        command += f" <<<{lab.cluster.topology.bmc_password}"
    if " migrate " in command:
        lab.wait_write()
    print(node.shell(f"{for_lab(lab, command)} 2>&1"), end="", flush=True)


def crash(lab, node):
    """Stops the host as a kernel panic does, so that its BMC still reports "on"."""
    lab.wait_write()
    crashed = node.init
    node.freeze()
    expect(crashed.wait_gone(mirrors.DEADLINE), f"the BMC powers {node.name} off")
    lab.wait_write()


def for_lab(lab, text):
    addresses = sorted(example_addresses(lab.cluster.topology), reverse=True)  # .11 before .1
    for example, value in (*addresses, *REPLACEMENTS.items()):
        text = text.replace(example, value)
    return text


if __name__ == "__main__":
    run(body, node_count=3, tier="emulated", programs=mirrors.PROGRAMS)
