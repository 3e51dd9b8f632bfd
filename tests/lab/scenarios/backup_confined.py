#!/usr/bin/python3
# ctest: full timeout=3000
"""Backups, restores and restore tests work under AppArmor, and on NFS with root_squash.

One emulated host has the packages, no local AppArmor rule, and mounts its own NFS export for the
disks and the repository. Linux would need many minutes to boot there, so the guest is a boot sector
that halts. Its memory shows what it has read, and the test writes through its QEMU.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.scenario import Failure, expect, run  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

DEADLINE = 300.0
COPY = "clusterd-test-vm1"
POINTS = "/run/clusterd/points"
PASSWORD = "/etc/clusterd/secrets/vault"
MARK = 16  # the offset of the byte in each disk that the test changes
BOOT_ADDRESS = 0x7c00
FORMATS = {"vda": "raw", "vdb": "qcow2"}
DRIVERS = {"vda": "cache='none'", "vdb": "cache='none' iothread='1'"}
DISKS = "".join(
    disk_element(f"/srv/nfs/disks/{target}", target, image_format=image_format,
                 driver=DRIVERS[target], extra=f"<alias name='ua-{target}'/>")
    for target, image_format in FORMATS.items())
DOMAIN = f"""<domain type='qemu'>
  <name>vm1</name>
  <uuid>0c6381da-3dc8-55c3-a042-8c763657860d</uuid>
  <memory unit='MiB'>32</memory>
  <iothreads>1</iothreads>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>
    {DISKS}
    <interface type='user'><mac address='52:54:00:00:00:01'/><model type='ne2k_pci'/></interface>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
"""
CONFIGURATION = f"""
cluster:
  name: confined
  timers: {{ start_timeout: 300s }}
nodes:
  n1: {{ host_reserved: {{ memory: 512MiB, vcpus: 0 }} }}
repositories:
  vault:
    location: /srv/nfs/vault
    secrets: {{ password: {PASSWORD} }}
    prune_every: 0s
    check_every: 0s
vms:
  vm1:
    domain: vm1.xml
    backup: {{ repository: vault, every: 0s, quiesce: never }}
    # The guest never passes this probe, so a restore test runs until it is cancelled.
    health:
      on_unhealthy: alert
      address: 10.0.2.15
      probes: [{{ name: ssh, tcp: {{ port: 22 }} }}]
"""
# The boot sector has the instructions cli and hlt.
SET_UP = f"""
install -d -o libvirt-qemu /export/disks; install -d -o 65534 /export/vault
cd /export/disks
printf '\\xfa\\xf4' >vda; truncate -s 510 vda; printf '\\x55\\xaa' >>vda; truncate -s 4M vda
qemu-img create -q -f qcow2 vdb 4M; chown libvirt-qemu vd?; chmod 600 vd?
echo '/export *(rw,sync,no_subtree_check,root_squash)' >/etc/exports
printf '[nfsd]\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf.d/lab.conf
systemctl start nfs-server
mkdir /srv/nfs; mount -t nfs -o vers=4.2 n1:/export /srv/nfs
(umask 077; echo secret >{PASSWORD})
virsh capabilities; systemctl start clusterd
clusterctl backup init /srv/nfs/vault --password-file {PASSWORD}
"""


def set_up(cluster):
    node = cluster.node("n1")
    node.shell(SET_UP)
    node.write("/root/vm1.xml", DOMAIN)
    node.write("/root/cluster.yaml", CONFIGURATION)
    wait_until(lambda: cluster.ctl_result("n1", "init", "confined").returncode == 0, DEADLINE,
               "`clusterctl init` succeeds", 2)
    cluster.ctl("n1", "apply", "-f", "/root/cluster.yaml")
    wait_state(cluster, "running")
    labels = node.shell("ps -o label= -C libvirtd,qemu-system-x86").splitlines()
    expect(len(labels) >= 2 and all("(enforce)" in label for label in labels), f"labels: {labels}")
    node.shell("[ ! -r /srv/nfs/disks/vda ]")  # root is squashed


def wait_state(cluster, state):
    wait_until(lambda: view.vms(cluster, "n1")["vm1"]["state"] == state, DEADLINE,
               f"vm1 is {state}", 2)


def write_mark(cluster, mark, targets=FORMATS):
    cluster.node("n1").run(["virsh", "; ".join(
        f"qemu-monitor-command vm1 --hmp 'qemu-io -d ua-{target}/virtio-backend \"{request}\"'"
        for target in targets for request in (f"write -P {mark} {MARK} 1", "flush"))])


def wait_booted(cluster, domain, mark):
    """Waits until the guest has loaded a boot sector with this mark."""
    command = ["virsh", "qemu-monitor-command", domain, "--hmp", f"xp /1ub {BOOT_ADDRESS + MARK}"]
    node = cluster.node("n1")
    wait_until(lambda: node.run(command, check=False).stdout.split()[-1:] == [str(mark)],
               DEADLINE, f"{domain} has booted from a disk with the mark {mark}", 2)


def expect_marks(cluster, *marks):
    found = cluster.node("n1").shell("".join(
        f"qemu-img convert -U -f {image_format} /export/disks/{target} content;"
        f" od -An -tu1 -j{MARK} -N1 content;" for target, image_format in FORMATS.items()))
    expect(tuple(map(int, found.split())) == marks, f"the disks have the marks {found.split()}")


def back_up(cluster, mark, incremental):
    write_mark(cluster, mark)
    result = backups.require(cluster, "n1", "now", "vm1", "--name", f"mark{mark}").final["job"]
    expect((result["result"]["full_read"] is None) == incremental, f"the backup: {result}")


def roll_back(cluster):
    write_mark(cluster, 3)
    backups.require(cluster, "n1", "restore", "vm1", "mark2", "--overwrite")
    wait_booted(cluster, "vm1", 2)
    expect_marks(cluster, 2, 2)


def restore_instantly(cluster):
    node = cluster.node("n1")
    backups.require(cluster, "n1", "restore", "vm1", "mark1", "--overwrite", "--instant")
    write_mark(cluster, 4, ["vdb"])
    wait_booted(cluster, "vm1", 1)
    wait_clean(cluster)
    # A guest that cannot boot from the repository starts after the copy, which hides the failure.
    start = node.shell("cat /var/log/libvirt/qemu/vm1.log").rpartition("starting up")[2]
    expect(".clusterd-overlay" in start, f"the guest has booted from an overlay: {start}")
    expect_marks(cluster, 1, 4)
    write_mark(cluster, 5)
    expect_marks(cluster, 5, 5)


def test_point(cluster):
    node = cluster.node("n1")
    backups.require(cluster, "n1", "test", "vm1", "mark2", "--no-wait")
    wait_booted(cluster, COPY, 2)
    socket = node.shell(f"ls {backups.SCRATCH}/*/vda.sock").strip()
    reply = node.run(["virsh", "qemu-monitor-command", "vm1", json.dumps({
        "execute": "blockdev-add",
        "arguments": {"driver": "nbd", "node-name": "stolen", "read-only": True,
                      "server": {"type": "unix", "path": socket}}})], check=False).stdout
    expect('"error"' in reply, f"another QEMU cannot open the point: {reply}")
    cancelled = backups.require(cluster, "n1", "cancel", "vm1")
    expect(not cancelled.has("backup_no_jobs"), "the restore test ran until it was cancelled")


def replace_lost_disks(cluster):
    write_mark(cluster, 6)
    cluster.node("n1").shell("clusterctl vm stop vm1 --no-wait; virsh destroy vm1")
    wait_state(cluster, "stopped")
    backups.require(cluster, "n1", "now", "vm1")
    cluster.node("n1").shell("setpriv --reuid libvirt-qemu sh -c 'rm /srv/nfs/disks/vd?'")
    backups.require(cluster, "n1", "restore", "vm1", "--overwrite")
    expect_marks(cluster, 6, 6)
    cluster.ctl("n1", "vm", "start", "vm1")
    wait_booted(cluster, "vm1", 6)


def wait_clean(cluster):
    command = f"shopt -s nullglob; echo {POINTS}/* {backups.SCRATCH}/* /export/disks/*overlay"
    wait_until(lambda: not cluster.node("n1").shell(command).strip(), DEADLINE,
               "the jobs have left nothing behind", 2)


def denials(cluster):
    """Returns the denials of AppArmor since the last call."""
    lines = cluster.node("n1").shell("dmesg --read-clear").splitlines()
    # On such an export, libvirt's helper tries in vain to change its user at every start of a VM.
    return [line for line in lines if "DENIED" in line and 'profile="virt-aa-helper"' not in line]


def expect_no_denials(cluster):
    found = denials(cluster)
    expect(not found, "AppArmor has denied:\n" + "\n".join(found))


STEPS = [("the host exports and mounts NFS, and starts vm1", set_up),
         ("a full backup", back_up, 1, False),
         ("an incremental backup", back_up, 2, True),
         ("a rollback in place", roll_back),
         ("an instant restore", restore_instantly),
         ("a restore test, whose point no other QEMU can open", test_point),
         ("the stopped VM is backed up, loses its disks, and is restored", replace_lost_disks)]


def run_step(scenario, text, action, *arguments):
    cluster = scenario.cluster
    scenario.step(text)
    try:
        action(cluster, *arguments)
        wait_clean(cluster)
    except (Failure, LabError, WaitTimeout):
        journal = cluster.node("n1").shell("journalctl --lines=40 --unit=clusterd --unit=libvirtd")
        print(journal, *denials(cluster), sep="\n", flush=True)
        raise
    expect_no_denials(cluster)


def body(scenario):
    # The kernel would otherwise drop denials that follow the messages about loaded profiles.
    scenario.cluster.node("n1").shell("sysctl kernel.printk_ratelimit=0")
    for step in STEPS:
        run_step(scenario, *step)


if __name__ == "__main__":
    run(body, node_count=1, token_ms=5000, tier="emulated", full_root=True, programs=HOST_PROGRAMS)
