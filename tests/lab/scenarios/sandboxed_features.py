#!/usr/bin/python3
# ctest: full timeout=1500
"""The features that reach outside the daemon work under the restrictions of clusterd.service.

The tutorial's VM is backed up, tested and restored. Another VM has UEFI variables, a TPM, and a
disk on a file system that an OCF agent mounts. QEMU and swtpm run as their own users, as Debian
configures them. A container has no AppArmor.
"""

import glob
import json
import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, firmware, hosts  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import disk_element, make_image  # noqa: E402
from clusterlab.image import newest_kernel  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import vms, wait_agents, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MOUNT = "/srv/vm"
DECLARATION = f"""
resources:
  fs:
    agent: ocf:heartbeat:Filesystem
    parameters: {{ device: {hosts.SHARED}/volume, directory: {MOUNT}, fstype: none, options: bind }}
vms:
  win: {{ domain: win.xml, resources: [fs], placement: {{ prefer: [n2, n3] }} }}
"""
DEADLINE = 120.0
PAYLOAD_KIB = 16
LOCATION = f"{hosts.SHARED}/vault"
PASSWORD = "/etc/clusterd/secrets/vault"
# In a restore test, these need the network namespace and its DHCP server.
PROBES = [{"name": "web", "http": {"port": 80, "path": "/healthz", "body": "ok"}},
          {"name": "dhcp", "timeout": "20s",
           "exec": {"command": ["/bin/sh", "-c", "udhcpc -i eth0 -n -q -s /bin/true"]}}]
BACKUP_DECLARATION = f"""
repositories:
  vault:
    location: {LOCATION}
    secrets: {{ password: {PASSWORD} }}
    prune_every: 0s
    scan_every: 0s
    check_every: 0s
vms:
  {VM}:
    domain: vms/domains/{VM}.xml
    health: {json.dumps({"on_unhealthy": "alert", "probes": PROBES})}
    backup: {{ repository: vault, every: 0s }}
"""


def body(scenario):
    cluster = scenario.cluster
    tutorial = Tutorial(scenario)
    tutorial.prepare()
    tutorial.follow(until="Test the failover")
    back_up_and_restore(scenario)  # the witness would report a restore as a loss of writes
    with scenario.witness() as witness:
        scenario.step("every node finds the disk of the tutorial's VM, and identifies the storage")
        wait_until(lambda: vms(cluster, "n1")[VM]["readiness"]["ready"] == list(cluster.nodes),
                   60.0, "all nodes are ready", 0.5)

        scenario.step("libvirtd uses a file system that an agent has mounted")
        guest = declare(cluster)
        wait_running(cluster, "n2")
        firmware.write(cluster, "win", "secret")
        firmware.wait_logged(cluster, "n1", "n2", guest)

        scenario.step("the mount survives a restart of the daemon")
        cluster.node("n2").shell("systemctl restart clusterd")
        wait_online(cluster)
        expect(mounted(cluster, cluster.nodes) == ["n2"], "the file system is still mounted")

        scenario.step("n2 loses power; n3 mounts the file system and restores the firmware state")
        cluster.node("n2").power_cut()
        wait_running(cluster, "n3")
        found = firmware.read(cluster, "win")
        expect(found == ({"secret"}, "secret"), f"the guest reads its state: {found}")
        witness.records.verify("win")

        scenario.step("the file system is unmounted after the VM has stopped")
        cluster.ctl("n1", "vm", "stop", "win")
        wait_until(lambda: not mounted(cluster, ["n3"]), 60.0, "the file system is unmounted", 0.2)
    scenario.require_no_duplicates(witness)


def declare(cluster):
    shared = cluster.topology.shared_directory
    os.mkdir(f"{shared}/volume")
    make_image(f"{shared}/volume/win.img", "raw")
    guest = firmware.FirmwareGuest("win", 1, shared, disk_xml=disk_element(f"{MOUNT}/win.img"))
    kernel = f"/boot/vmlinuz-{newest_kernel()}"
    shutil.copy(kernel, f"{shared}/vmlinuz")
    write_file(f"{shared}/win.xml",
               hosts.domain_xml(guest).replace(kernel, f"{hosts.SHARED}/vmlinuz"))
    write_file(f"{shared}/win.yaml", DECLARATION)
    # A new VM would need a heartbeat device for the storage that the agent mounts.
    cluster.ctl("n1", "apply", "--reuse-volumes", "-f", f"{hosts.SHARED}/win.yaml")
    return guest


def wait_running(cluster, node):
    wait_vms(cluster, "n1", {"win": node}, 120.0)
    expect(mounted(cluster, ["n1", node]) == [node], f"the file system is mounted only on {node}")
    wait_agents(cluster, {"win": node}, firmware.BOOT_DEADLINE)


def mounted(cluster, names):
    return [name for name in names
            if cluster.node(name).run(["mountpoint", "-q", MOUNT], check=False).returncode == 0]


def back_up_and_restore(scenario):
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.shell(f"umask 077; echo secret >{PASSWORD}")
    cluster.ctl("n1", "backup", "init", LOCATION, "--password-file", PASSWORD)
    cluster.node("n1").write("/root/backup.yaml", BACKUP_DECLARATION)
    cluster.ctl("n1", "apply", "-f", "/root/backup.yaml")
    wait_booted(cluster)
    saved = backups.write_payload(cluster, VM, PAYLOAD_KIB)
    scenario.step("two backups and a restore test")
    run_job(cluster, "now", VM)
    back_up_changes(cluster)
    test_point(cluster)
    scenario.step("a restore in place, and an instant restore")
    restore(cluster, saved)
    restore_instantly(cluster, saved)
    backups.wait_clean(cluster)


def wait_booted(cluster):
    """Waits until the guest agent responds. Returns the VM's node."""
    def home():
        vm = vms(cluster, "n1")[VM]
        return vm["state"] == "running" and cluster.agent_ping(vm["node"], VM)
    wait_until(home, DEADLINE, f"{VM} has booted", 0.5)
    return cluster.node(vms(cluster, "n1")[VM]["node"])


def run_job(cluster, *words):
    reply = cluster.ctl_json("n1", "backup", *words, timeout=DEADLINE)
    expect(reply.returncode == 0, f"`clusterctl backup {' '.join(words)}` failed: {reply}")
    return reply


def back_up_changes(cluster):
    backups.write_payload(cluster, VM, PAYLOAD_KIB, offset_mib=2)
    result = run_job(cluster, "now", VM).final["job"]["result"]
    expect(result["full_read"] is None, f"the backup has read only the changes: {result}")


def test_point(cluster):
    checks = run_job(cluster, "test", VM).final["job"]["result"]["checks"]
    found = {check["name"]: check["result"] for check in checks}
    expect(all(found.get(probe["name"]) == "passed" for probe in PROBES), f"the checks: {checks}")


def restore(cluster, saved, *words):
    """Changes the disk and restores it. Returns the VM's node."""
    wait_booted(cluster)
    backups.write_payload(cluster, VM, PAYLOAD_KIB)
    run_job(cluster, "restore", VM, "--overwrite", *words)
    node = wait_booted(cluster)
    found = in_guest(cluster, VM, f"dd if=/dev/vda bs=1024 skip={backups.PAYLOAD_MIB * 1024}"
                     f" count={PAYLOAD_KIB} | xxd -p")
    expect(bytes.fromhex(found) == saved, "the guest has the data of the point")
    return node


def restore_instantly(cluster, saved):
    node = restore(cluster, saved, "--instant")
    # A guest that cannot boot from the repository starts after the copy, which hides the failure.
    start = node.shell(f"cat /var/log/libvirt/qemu/{VM}.log").rpartition("starting up")[2]
    expect(".clusterd-overlay" in start, f"the guest has booted from an overlay: {start}")
    pattern = f"{cluster.topology.shared_directory}/*.clusterd-overlay"
    wait_until(lambda: not glob.glob(pattern), DEADLINE, "the overlay is merged", 0.2)


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", full_root=True, programs=HOST_PROGRAMS)
