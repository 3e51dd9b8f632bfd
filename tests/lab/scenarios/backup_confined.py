#!/usr/bin/python3
# ctest: full timeout=3000
"""Backups, restores, replication and new volumes work under AppArmor, and on NFS with root_squash.

One emulated host has the packages, no local AppArmor rule, and mounts its own NFS export for the
disks and the repository. Linux would need many minutes to boot there, so the guest is a boot sector
that halts. Its memory shows what it has read, and the test writes through its QEMU. A second host
is the recovery site.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    apparmor, backups, bare_guest, firmware, generated_vms, hosts, view,
)
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.scenario import Failure, expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

DEADLINE = 300.0
COPY = "clusterd-test-vm1"
PLAN_COPY = "clusterd-site-test-vm1"
POINTS = "/run/clusterd/points"
PASSWORD = "/etc/clusterd/secrets/vault"
MARK = 16  # the offset of the byte in each disk that the test changes
BOOT_ADDRESS = 0x7c00
FORMATS = {"vda": "raw", "vdb": "qcow2"}
DRIVERS = {"vda": "cache='none'", "vdb": "cache='none' iothread='1'"}
DISKS = "".join(
    disk_element(f"/srv/nfs/disks/{target}", target, image_format=image_format,
                 driver=DRIVERS[target])
    for target, image_format in FORMATS.items())
DOMAIN = bare_guest.domain_xml(
    DISKS + bare_guest.TPM +
    "<interface type='user'><mac address='52:54:00:00:00:01'/><model type='ne2k_pci'/></interface>")
CLUSTER = """
cluster:
  name: %s
  timers: { start_timeout: 300s, destroy_timeout: 120s }
  reserve: { host_failures: 0 }
nodes:
  n1: { host_reserved: { memory: 512MiB, vcpus: 0 } }
"""
CONFIGURATION = f"""
repositories:
  vault:
    location: /srv/nfs/vault
    secrets: {{ password: {PASSWORD} }}
    prune_every: 0s
    scan_every: 0s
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
install -d -o libvirt-qemu /export/disks; install -d -o 65534 /export/vault /export/journal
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


def apply(cluster, text):
    cluster.node("n1").write("/root/cluster.yaml", text)
    cluster.ctl("n1", "apply", "-f", "/root/cluster.yaml")


def initialize(cluster, sections):
    name = cluster.topology.prefix
    wait_until(lambda: cluster.ctl_result("n1", "init", name).returncode == 0, DEADLINE,
               "`clusterctl init` succeeds", 2)
    apply(cluster, CLUSTER % name + sections)


def set_up(cluster):
    node = cluster.node("n1")
    node.shell(SET_UP)
    node.write("/root/vm1.xml", DOMAIN)
    bare_guest.create_tpm(node)
    initialize(cluster, CONFIGURATION)
    wait_state(cluster, "running")
    apparmor.expect_confined(node)
    node.shell("[ ! -r /srv/nfs/disks/vda ]")  # root is squashed


def wait_state(cluster, state):
    wait_until(lambda: view.vms(cluster, "n1")["vm1"]["state"] == state, DEADLINE,
               f"vm1 is {state}", 2)


def write_mark(cluster, mark, targets=FORMATS):
    bare_guest.fill(cluster.node("n1"), targets, mark, MARK, 1)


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


def create_from_image(cluster):
    node = cluster.node("n1")
    # Only root can read the image, and only QEMU's user can write the directory.
    node.shell("install -m 600 /export/disks/vda /root/image.raw")
    apply(cluster, """
storage: { nfs: { directory: /srv/nfs/disks } }
vms:
  vm2:
    memory: 32MiB
    disks: { vda: { image: image.raw, size: 8MiB } }
    cloud_init: { user_data: "#cloud-config" }
""")
    wait_booted(cluster, "vm2", 6)
    files = node.shell("stat -c '%U %a' /export/disks/vm2-*").splitlines()
    # libvirt adds the group's access when it opens a file as QEMU's user, for example for its size.
    expect(len(files) == 2 and set(files) <= {"libvirt-qemu 600", "libvirt-qemu 660"},
           f"both volumes belong to QEMU's user, and others cannot read them: {files}")
    for words in ("snapshot create vm2 s1", "snapshot revert vm2 s1 --yes",
                  "clone vm2 vm2-copy --start --to /root", "snapshot delete vm2 s1"):
        cluster.ctl("n1", "vm", *words.split(), "--timeout=300", timeout=2 * DEADLINE)
    wait_booted(cluster, "vm2-copy", 6)
    generated_vms.delete_vm(cluster, "vm2-copy")
    generated_vms.delete_vm(cluster, "vm2")
    files = node.shell("ls -AR /export/disks")
    expect("vm2" not in files, f"the volumes are deleted: {files}")


def wait_clean(cluster):
    command = f"shopt -s nullglob; echo {POINTS}/* {backups.SCRATCH}/* /export/disks/*overlay"
    wait_until(lambda: not cluster.node("n1").shell(command).strip(), DEADLINE,
               "the jobs have left nothing behind", 2)


def replicate(sites):
    home, recovery = sites.home, sites.recovery
    recovery.node("n1").shell("mkdir /srv/replicas; virsh capabilities; systemctl start clusterd")
    initialize(recovery, sites.site_section(recovery, journal_dir="/srv/journal",
                                            allow_paths=["/srv/replicas/"]))
    apply(home, sites.site_section(home, journal_dir="/srv/nfs/journal", allow_paths=[]) +
          "vms: { vm1: { domain: vm1.xml, shutdown_timeout: 1s } }\n")
    sites.require(home, "pair", sites.name(recovery), "--output", f"{hosts.SHARED}/pairing")
    os.rename(*(f"{directory}/pairing" for directory in sites.shared_directories))
    sites.require(recovery, "join", f"{hosts.SHARED}/pairing")
    sites.vms = ["vm1"]
    apply(home, sites.plan_section(rpo="60s", disks={"/srv/nfs/disks/": "/srv/replicas/"},
                                   bridges={}, after_start={}))
    sites.wait_protected(recovery)
    write_mark(home, 7)
    sites.wait_protected(recovery)


def test_plan(sites):
    # The VM has no health check, so only its memory shows that the copy works.
    result = sites.command(sites.recovery, "test", PLAN, "--keep").final["test"]
    expect(result["outcome"] == "incomplete", f"the test: {result}")
    wait_booted(sites.recovery, PLAN_COPY, 7)
    apparmor.expect_confined(sites.recovery.node("n1"))
    sites.require(sites.recovery, "end-test", PLAN)


def move_there_and_back(sites):
    for site, mark, words in ((sites.recovery, 8, ["switchover"]),
                              (sites.home, 9, ["failback", "--yes"])):
        write_mark(sites.other(site), mark)
        sites.require(sites.home, *words, PLAN)
        wait_booted(site, "vm1", mark)
        apparmor.expect_confined(site.node("n1"))
        expect(bare_guest.has_tpm(site.node("n1")), "the TPM has its secret")
    expect_marks(sites.home, 9, 9)


STEPS = [("the host exports and mounts NFS, and starts vm1", set_up),
         ("a full backup", back_up, 1, False),
         ("an incremental backup", back_up, 2, True),
         ("a rollback in place", roll_back),
         ("an instant restore", restore_instantly),
         ("a restore test, whose point no other QEMU can open", test_point),
         ("the stopped VM is backed up, loses its disks, and is restored", replace_lost_disks),
         ("a VM without XML is created, reverted, cloned and deleted", create_from_image)]
SITE_STEPS = [("the running VM is replicated to the second host", replicate),
              ("a test of the plan boots the newest point", test_plan),
              ("a switchover and a failback", move_there_and_back)]


def run_step(scenario, text, action, *arguments):
    nodes = scenario.sites.nodes.values()
    scenario.step(text)
    try:
        action(*arguments)
    except (Failure, LabError, WaitTimeout):
        for node in nodes:
            journal = node.shell("journalctl --lines=40 --unit=clusterd --unit=libvirtd")
            print(journal, *apparmor.denials(node), sep="\n", flush=True)
        raise
    apparmor.expect_no_denials(*nodes)


def body(scenario):
    for text, action, *arguments in STEPS:
        run_step(scenario, text, action, scenario.cluster, *arguments)
        wait_clean(scenario.cluster)
    for text, action in SITE_STEPS:
        run_step(scenario, text, action, scenario.sites)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, token_ms=5000, tier="emulated",
        programs=HOST_PROGRAMS | firmware.PROGRAMS)
