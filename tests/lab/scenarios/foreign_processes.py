#!/usr/bin/python3
# ctest: full
"""Processes with `-uuid UUID` in their arguments, and which of them count as the VM.

Those of uid 65534 and those in a container do not: the VM is recovered when its host dies. A real
QEMU that libvirt has forgotten does: the VM is unknown, and starts only after that process ends.
So does a process of a user that libvirt has run a QEMU as.
"""

import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 60.0
LABEL_UID = 64123
LABELED_DOMAIN = f"""<domain type='qemu'><name>labeled</name><memory unit='MiB'>16</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os>
<seclabel type='static' model='dac'><label>+{LABEL_UID}:+{LABEL_UID}</label></seclabel></domain>"""


def as_user(uid):
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]


def start_decoy(node, prefix, uuid):
    """Starts a process with the UUID on `node`. It ends when its standard input is closed."""
    # One argument, so that a `prefix` that stays as the parent does not have the option itself.
    command = f"exec sh -c 'echo; read line' sh -uuid {uuid}"
    process = node.popen([*prefix, "sh", "-c", command],
                         stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    expect(process.stdout.readline(), f"{prefix} has started on {node.name}")
    return process


def restart_daemon(cluster, name):
    """Makes the node take a new inventory."""
    node = cluster.node(name)
    node.hold_service("clusterd")
    wait_until(lambda: node.services()["clusterd"]["state"] == "held", DEADLINE, "clusterd ends")
    node.release_service("clusterd")


def wait_state(cluster, state):
    wait_until(lambda: vms(cluster, "n3").get("vm1", {}).get("state") == state, DEADLINE,
               f"vm1 is {state}", 0.1)


def ignored_processes(scenario, uuid):
    cluster = scenario.cluster
    scenario.step("uid 65534 and a container have the UUID on n2 and n3; n1 dies")
    prefixes = (as_user(65534), ["setpriv", "--ruid=65534"], ["unshare", "--pid", "--fork"])
    decoys = [start_decoy(cluster.node(name), prefix, uuid)
              for name in ("n2", "n3") for prefix in prefixes]
    for name in ("n2", "n3"):
        restart_daemon(cluster, name)
        wait_online(cluster)
    cluster.node("n1").power_cut()
    wait_until(lambda: [node for node, _ in cluster.qemu_pids().get(uuid, [])] == ["n2"], DEADLINE,
               "a QEMU of vm1 runs on n2")
    wait_vms(cluster, "n3", {"vm1": "n2"})
    expect(not select(events(cluster, "n3"), "vm_duplicate"), "no decoy counted as vm1")
    return decoys


def forgotten_qemu(scenario, uuid):
    cluster = scenario.cluster
    node = cluster.node("n2")
    scenario.step("libvirt on n2 forgets the running QEMU")
    node.run(["virsh", "create", "--paused", "/dev/stdin"], stdin_text=LABELED_DOMAIN)
    node.run(["virsh", "destroy", "labeled"])
    labeled = start_decoy(node, as_user(LABEL_UID), uuid)
    [(_, qemu)] = cluster.qemu_pids()[uuid]
    mark = last_event(cluster, "n3")
    node.hold_service("libvirtd")
    wait_until(lambda: node.services()["libvirtd"]["state"] == "held", DEADLINE, "libvirtd ends")
    node.run(["rm", "/run/libvirt/qemu/vm1.xml", "/run/libvirt/qemu/vm1.pid"])
    node.release_service("libvirtd")
    wait_state(cluster, "unknown")

    def blocked():
        return vms(cluster, "n3")["vm1"]["state"] == "unknown"
    holds_for(blocked, 2.5, "vm1 stays unknown")
    scenario.step("QEMU ends; a process of another user of QEMU remains")
    os.kill(qemu, signal.SIGKILL)
    holds_for(blocked, 2.5, "vm1 stays unknown")
    expect(not select(events(cluster, "n3", mark), "vm_starting"),
           "vm1 was not started while such a process existed")
    labeled.communicate()
    wait_state(cluster, "running")
    wait_until(lambda: not next(n for n in status(cluster, "n3")["nodes"]
                                if n["name"] == "n2")["reason"], DEADLINE, "n2 can start VMs again")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        cluster.initialize(workers=["n1"], backup="n2", vms_per_node=1)
        wait_online(cluster)
        wait_vms(cluster, "n3", {"vm1": "n1"})
        uuid = vms(cluster, "n3")["vm1"]["uuid"]
        decoys = ignored_processes(scenario, uuid)
        forgotten_qemu(scenario, uuid)
        for process in decoys:
            process.communicate()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
