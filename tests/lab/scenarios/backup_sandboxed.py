#!/usr/bin/python3
# ctest: full timeout=900
"""Backups, restore tests and restores work under the restrictions of clusterd.service.

The programs come from the packages, and QEMU runs as libvirt-qemu. A container has no AppArmor.
"""

import glob
import json
import os
import sys
import traceback

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, hosts, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import Failure, expect, run  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

DEADLINE = 45.0
PAYLOAD_KIB = 16
LOCATION = f"{hosts.SHARED}/vault"
PASSWORD = "/etc/clusterd/secrets/vault"
# In a restore test, these need the network namespace and its DHCP server.
PROBES = [{"name": "web", "http": {"port": 80, "path": "/healthz", "body": "ok"}},
          {"name": "dhcp", "timeout": "20s",
           "exec": {"command": ["/bin/sh", "-c", "udhcpc -i eth0 -n -q -s /bin/true"]}}]
DECLARATION = f"""
repositories:
  vault:
    location: {LOCATION}
    secrets: {{ password: {PASSWORD} }}
    prune_every: 0s
    check_every: 0s
vms:
  {VM}:
    domain: vms/domains/{VM}.xml
    health: {json.dumps({"on_unhealthy": "alert", "probes": PROBES})}
    backup: {{ repository: vault, every: 0s }}
"""


def set_up(scenario):
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.shell("[ -e /dev/fuse ] || mknod -m 666 /dev/fuse c 10 229")  # nspawn omits it
    tutorial = Tutorial(scenario)
    tutorial.prepare()
    tutorial.follow(until="Test the failover")

    scenario.step("the repository is created and declared")
    for node in cluster.nodes.values():
        node.shell(f"umask 077; echo secret >{PASSWORD}")
    cluster.ctl("n1", "backup", "init", LOCATION, "--password-file", PASSWORD)
    cluster.node("n1").write("/root/backup.yaml", DECLARATION)
    cluster.ctl("n1", "apply", "-f", "/root/backup.yaml")
    wait_running(cluster)


def wait_running(cluster):
    """Waits until the guest agent responds. Returns the VM's node."""
    def home():
        vm = view.vms(cluster, "n1")[VM]
        return vm["state"] == "running" and cluster.agent_ping(vm["node"], VM)
    wait_until(home, DEADLINE, f"{VM} has booted", 0.5)
    return cluster.node(view.vms(cluster, "n1")[VM]["node"])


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
    wait_running(cluster)
    backups.write_payload(cluster, VM, PAYLOAD_KIB)
    run_job(cluster, "restore", VM, "--overwrite", *words)
    node = wait_running(cluster)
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


def attempt(scenario, text, action, *arguments):
    """Runs a step. Returns False if it fails, so that the later steps can still run."""
    scenario.step(text)
    try:
        action(scenario.cluster, *arguments)
    except (Failure, LabError, WaitTimeout):
        traceback.print_exc()
        print_journals(scenario.cluster)
        return False
    return True


def print_journals(cluster):
    for name, node in cluster.nodes.items():
        journal = node.run(["journalctl", "--no-pager", "--lines=40", "--unit=clusterd",
                            "--unit=libvirtd", "--unit=run-*"], check=False)
        print(f"--- journal of {name}\n{journal.stdout}", flush=True)


def body(scenario):
    cluster = scenario.cluster
    expect(attempt(scenario, "the cluster is set up", lambda _: set_up(scenario)), "no cluster")
    saved = backups.write_payload(cluster, VM, PAYLOAD_KIB)
    expect(attempt(scenario, "the first backup", run_job, "now", VM), "no restore point")
    steps = [("the second backup", back_up_changes),
             ("a restore test", test_point),
             ("a restore in place", restore, saved),
             ("an instant restore", restore_instantly, saved),
             ("the jobs have left nothing behind", backups.wait_clean, 15.0)]
    failed = [step[0] for step in steps if not attempt(scenario, *step)]
    expect(not failed, f"these steps failed: {failed}")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", programs=HOST_PROGRAMS)
