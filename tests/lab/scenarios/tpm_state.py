#!/usr/bin/python3
# ctest: full
"""An emulated TPM and the UEFI variables survive every stop of a VM.

Six running VMs without persistent_state='yes' are adopted with the commands that
`discover --adopt` prints. Each then stops in a different way and is started again. The test reads
an NV index from each TPM's state to check that it is still the same TPM.
"""

import os
import shlex
import signal
import stat
import sys
import uuid
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import tpm  # noqa: E402
from clusterlab.guests import NAMESPACE  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import status, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
NAMES = ("uefi", "destroyed", "poweroff", "crashed", "unobserved", "migrated")
NVRAM = "/var/lib/libvirt/qemu/nvram/uefi_VARS.fd"
UEFI = f"""<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>{NVRAM}</nvram>"""
# Writes SLP_EN to the PIIX4's PM1 control register, as a guest does to power itself off.
ACPI_POWER_OFF = "o /h 0x604 0x2000"


def uuid_of(name):
    return str(uuid.uuid5(NAMESPACE, name))


def domain_xml(name):
    return f"""<domain type='qemu'>
  <name>{name}</name>
  <uuid>{uuid_of(name)}</uuid>
  <memory unit='MiB'>96</memory>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    {UEFI if name == "uefi" else ""}
  </os>
  <features><acpi/></features>
  <devices>
    <tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>
    <memballoon model='none'/>
  </devices>
</domain>
"""


def state_directory(node, name):
    return node.disk(f"/var/lib/libvirt/swtpm/{uuid_of(name)}/tpm2")


def expect_same_tpm(node, name):
    secret = uuid_of(name).encode()
    expect(tpm.read(state_directory(node, name), len(secret)) == secret,
           f"the TPM of {name} on {node.name} still has its NV index")


def has_persistent_state(node, name):
    live = ElementTree.fromstring(node.run(["virsh", "dumpxml", name]).stdout)
    return live.find("devices/tpm/backend").get("persistent_state") == "yes"


def running(node):
    return set(node.run(["virsh", "list", "--name"]).stdout.split())


def adopt(cluster, node, name, folder):
    """Starts a persistent domain, then runs the commands that `discover --adopt` prints."""
    tpm.create(state_directory(node, name), uuid_of(name).encode())
    original = os.path.join(folder, f"{name}-original.xml")
    write_file(original, domain_xml(name))
    node.run(["virsh", "define", original])
    node.run(["virsh", "start", name])
    wait_until(lambda: name in {vm["name"] for vm in status(cluster, node.name)["undeclared"]},
               DEADLINE, f"{name} is discovered")
    printed = cluster.ctl(node.name, "discover", "--adopt", name, "--to", folder)
    with open(os.path.join(folder, f"{name}.yaml"), "a", encoding="utf-8") as declaration:
        declaration.write("    shutdown_timeout: 1s\n")  # these guests have no operating system
    commands = [shlex.split(line, comments=True) for line in printed.splitlines()
                if line.startswith(("  clusterctl ", "  virsh "))]
    expect([words[0] for words in commands] == ["clusterctl", "virsh"], printed)
    for words in commands:
        node.run(words)


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    folder = os.path.join(cluster.topology.directory, "adopted")
    cluster.initialize(workers=[], vm_capacity={"n1": 8, "n2": 8}, migration="{ transport: tcp }")
    wait_online(cluster)
    for name in NAMES:
        adopt(cluster, node, name, folder)
    wait_vms(cluster, "n1", dict.fromkeys(NAMES, "n1"))
    expect(not any(has_persistent_state(node, name) for name in NAMES),
           "no TPM is persistent yet")
    nvram = os.open(node.disk(NVRAM), os.O_RDONLY)

    scenario.step("a live migration adds persistent_state")
    cluster.ctl("n1", "vm", "migrate", "migrated", "--to", "n2")
    wait_vms(cluster, "n1", {"migrated": "n2"})
    expect(has_persistent_state(cluster.node("n2"), "migrated"), "the TPM is persistent on n2")
    for name in ("uefi", "migrated"):
        cluster.ctl("n1", "vm", "stop", name)
    wait_until(lambda: "uefi" not in running(node) and not running(cluster.node("n2")), DEADLINE,
               "clusterd stops two VMs")
    expect_same_tpm(cluster.node("n2"), "migrated")

    scenario.step("the other VMs stop while clusterd is down, the last one without libvirtd")
    node.hold_service("clusterd")
    node.run(["virsh", "destroy", "destroyed"])
    node.run(["virsh", "qemu-monitor-command", "--hmp", "poweroff", ACPI_POWER_OFF], check=False)
    os.kill(cluster.qemu_pids()[uuid_of("crashed")][0][1], signal.SIGKILL)
    wait_until(lambda: running(node) == {"unobserved"}, DEADLINE, "three VMs have stopped")
    node.hold_service("libvirtd", signal.SIGTERM)
    wait_until(lambda: node.services()["libvirtd"]["state"] == "held", DEADLINE, "libvirtd exits")
    os.kill(cluster.qemu_pids()[uuid_of("unobserved")][0][1], signal.SIGKILL)
    node.release_service("libvirtd")

    def no_domain_is_left():
        listed = node.run(["virsh", "list", "--all", "--name"], check=False)
        return listed.returncode == 0 and not listed.stdout.split()
    wait_until(no_domain_is_left, DEADLINE, "libvirt has removed every domain")
    for parent, _, files in os.walk(node.disk("/var/lib/libvirt/swtpm")):
        expect(not files or stat.S_IMODE(os.stat(parent).st_mode) & 0o007 == 0,
               f"other users cannot read {parent}")
    for entry in os.scandir(node.disk("/var/lib/libvirt/swtpm")):
        expect(entry.stat().st_uid == 0 and entry.stat().st_mode & 0o022 == 0,
               f"the hook assumes that only root can write to {entry.path}")
    node.release_service("clusterd")
    wait_online(cluster)

    def shut_down():
        alarms = find(status(cluster, "n1")["alarms"], "alarm_vm_shut_down")
        return [alarm["args"]["vm"] for alarm in alarms]
    wait_until(lambda: shut_down() == ["poweroff"], DEADLINE,
               "only the guest that has powered itself off stays off")

    scenario.step("clusterd starts them again with their TPMs")
    for name in NAMES[:-1]:
        cluster.ctl("n1", "vm", "start", name)
    wait_until(lambda: running(node) == set(NAMES[:-1]), DEADLINE, "the VMs run on n1")
    wait_vms(cluster, "n1", dict.fromkeys(NAMES[:-1], "n1"))
    for name in NAMES[:-1]:
        expect_same_tpm(node, name)
        expect(has_persistent_state(node, name), f"clusterd started {name} with a persistent TPM")

    scenario.step("a second stop, and a manual start that the hook rejects")
    cluster.ctl("n1", "vm", "stop", "uefi")
    wait_until(lambda: "uefi" not in running(node), DEADLINE, "uefi has stopped")
    expect_same_tpm(node, "uefi")
    manual = node.run(["virsh", "create", os.path.join(folder, "uefi-original.xml")], check=False)
    expect(manual.returncode != 0, "the hook rejects a manual start")
    cluster.ctl("n1", "vm", "start", "uefi")
    wait_vms(cluster, "n1", {"uefi": "n1"})
    expect_same_tpm(node, "uefi")
    expect(os.path.samestat(os.fstat(nvram), os.stat(node.disk(NVRAM))),
           "the file of the UEFI variables was kept")
    os.close(nvram)


if __name__ == "__main__":
    run(body, node_count=2, programs={"swtpm": "swtpm", "swtpm_setup": "swtpm-tools"})
