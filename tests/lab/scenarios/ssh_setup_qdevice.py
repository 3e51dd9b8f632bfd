#!/usr/bin/python3
# ctest: full timeout=900
"""`cluster setup --qdevice` forms two nodes that survive the loss of one, and that can grow.

The hosts boot systemd and run a real sshd. n1 and n2 are the nodes, and n3 is added and removed. n4
is the quorum device, and has no package of clusterd.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.ssh_setup import (  # noqa: E402
    DEADLINE, declare_nodes, fail_over, fingerprint, rejected)
from clusterlab.tutorial import VM, install, start_vm  # noqa: E402
from clusterlab.view import doctor, events, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

NODES = ("n1", "n2")


def body(scenario):
    cluster = scenario.cluster
    install([cluster.node(name) for name in (*NODES, "n3")])
    block, = document.blocks("install.md", "Use a quorum device")
    setup = block.text.replace("q1", "n4").split()[1:]
    check_rejections(scenario, setup)
    with scenario.witness() as witness:
        start_vm(cluster)
        scenario.step("the cluster is set up, and a repetition changes nothing")
        print(cluster.ctl("n1", *setup, timeout=DEADLINE))
        before = fingerprint(cluster)
        cluster.ctl("n1", *setup, timeout=DEADLINE)
        expect(fingerprint(cluster) == before, "no file has changed")
        wait_votes(cluster, NODES)
        for name in NODES:
            found = [(result, notice["code"]) for result, _, notice in doctor(cluster, name)[1]
                     if notice["code"].startswith("qdevice_")]
            expect(found == [("ok", "qdevice_voting")], f"doctor accepts the device: {found}")
        protect(cluster)
        add_and_remove(scenario)
        fail_over(scenario, witness.records, NODES)
        wait_votes(cluster, NODES)
    scenario.require_no_duplicates(witness)


def check_rejections(scenario, setup):
    scenario.step("no host changes after a rejection, or in a dry run")
    cluster = scenario.cluster
    before = fingerprint(cluster)
    for code, words in (("setup_qdevice_odd_nodes", "n1 n2 n3 --qdevice n4"),
                        ("setup_same_host", "n1 n2 --qdevice n2"),
                        ("setup_invalid_qdevice", "n1 n2 --qdevice n4=192.0.2.8,192.0.2.9"),
                        ("setup_host_unusable", "n1 n2 --qdevice absent.invalid")):
        rejected(cluster, code, "cluster", "setup", "prod", *words.split())
    cluster.node("n2").shell("mv /usr/sbin/corosync-qdevice .")
    rejected(cluster, "setup_qdevice_missing", *setup)
    cluster.node("n2").shell("mv corosync-qdevice /usr/sbin")
    planned = cluster.ctl("n1", *setup, "--dry-run", "--json")["corosync_conf"]
    expect(f"host: {cluster.node('n4').plan.address('c')}\n" in planned, planned)
    expect(fingerprint(cluster) == before, "no file has changed")


def wait_votes(cluster, names):
    """Waits until these nodes and the device have all votes, over authenticated connections."""
    def counted(name):
        text = cluster.node(name).run(["corosync-quorumtool", "-s"], check=False).stdout
        return re.findall(r"(?:Expected|Total) votes: +(\d+)", text) == [str(len(names) + 1)] * 2
    wait_until(lambda: all(map(counted, names)), 60.0, f"{names} and the device vote", 0.5)
    clients = cluster.node("n4").shell("corosync-qnetd-tool -lv")
    expect(clients.count("client certificate verified") == len(names), clients)


def protect(cluster):
    n1 = cluster.node("n1")
    n1.run(["clusterctl", "cluster", "set-secret", "bmc"], timeout=DEADLINE,
           stdin_text=cluster.topology.bmc_password)
    declare_nodes(cluster, *NODES)
    n1.shell(f"clusterctl discover --adopt {VM} --to vms; clusterctl apply -f vms;"
             f" virsh undefine {VM}")
    wait_vms(cluster, "n1", {VM: "n1"})


def add_and_remove(scenario):
    scenario.step("the nodes do not change while the device is down")
    cluster = scenario.cluster
    before = cluster.qemu_pids()
    cluster.node("n4").shell("systemctl stop corosync-qnetd")
    rejected(cluster, "setup_qdevice_no_vote", "node", "add", "n3")
    cluster.node("n4").shell("systemctl start corosync-qnetd")
    wait_until(lambda: cluster.ctl_result("n1", "node", "add", "n3", "--dry-run").returncode == 0,
               60.0, "the device votes again", 1.0)
    install([cluster.node("n4")])
    rejected(cluster, "setup_qdevice_as_node", "node", "add", "n4")
    scenario.step("n3 is added and removed, but two nodes must remain")
    cluster.ctl("n1", "node", "add", "n3", timeout=DEADLINE)
    wait_votes(cluster, (*NODES, "n3"))
    cluster.ctl("n1", "node", "remove", "n3", timeout=DEADLINE)
    wait_votes(cluster, NODES)
    cluster.node("n3").shell("test ! -e /etc/corosync/qdevice/net/nssdb;"
                             " test $(systemctl is-enabled corosync-qdevice) = disabled")
    rejected(cluster, "setup_qdevice_last_node", "node", "remove", "n2")
    wait_online(cluster, NODES)
    expect(cluster.qemu_pids() == before, "the VM has kept running")
    expect(not select(events(cluster, "n1"), "fence_started", "vm_failed"), "nothing failed")


if __name__ == "__main__":
    run(body, node_count=4, tier="containers", full_root=True, programs=HOST_PROGRAMS)
