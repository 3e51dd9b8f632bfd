#!/usr/bin/python3
# ctest: full timeout=900
"""`node add --satellite` joins a host without Corosync. It keeps its VM while its daemon is down
and while the key is replaced, and `node remove` takes it out again. The hosts boot systemd and run
a real sshd.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.ssh_setup import (  # noqa: E402
    DEADLINE, declare_nodes, fingerprint, linked, rejected, wrap_ssh)
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, doctor, last_event, node_state, status, vms, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

VOTERS = ["n1", "n2", "n3"]
OUTAGE = 10.0  # seconds; a satellite that is silent for 4 s is lost


def body(scenario):
    cluster = scenario.cluster
    wrap_ssh(cluster.node("n1"))
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare(migratable=True)
        tutorial.follow(until="Check the cluster")
        add(scenario)
        keep_the_vm(scenario)
        remove(scenario)
    scenario.require_no_duplicates(witness)


def add(scenario):
    scenario.step("n4 is added as a satellite, and a repetition changes nothing")
    cluster = scenario.cluster
    command = ["node", "add", "--satellite", linked(cluster, "n4")]
    print(cluster.ctl("n1", *command, timeout=DEADLINE))
    declare_nodes(cluster, "n4")
    before = fingerprint(cluster)
    cluster.ctl("n1", *command, timeout=DEADLINE)
    expect(fingerprint(cluster) == before, "no file has changed")
    wait_online(cluster)
    found = {node["name"]: node["kind"] for node in status(cluster, "n1")["nodes"]}
    expect(found == {**dict.fromkeys(VOTERS, "voter"), "n4": "satellite"}, f"the kinds: {found}")
    cluster.node("n4").shell("! systemctl is-active corosync")
    wait_until(lambda: doctor(cluster, "n4")[0] == 0, 60.0, "doctor passes on n4", 1.0)

    scenario.step("commands that do not suit a cluster with a satellite are rejected")
    rejected(cluster, "setup_node_has_other_kind", "node", "add", linked(cluster, "n4"))
    rejected(cluster, "setup_remove_needed_voter", "node", "remove", "n3")
    rejected(cluster, "setup_cluster_has_satellites", "cluster", "setup", "prod", *VOTERS)
    reply = cluster.ctl_json("n4", "cluster", "replace-key")
    expect(has(reply.final, "satellite_takes_no_commands"), f"n4 rejects it: {reply.final}")


def keep_the_vm(scenario):
    scenario.step("the VM migrates to n4")
    cluster = scenario.cluster
    n4 = cluster.node("n4")
    wait_until(lambda: cluster.ctl_result("n1", "vm", "migrate", VM, "--to", "n4").returncode == 0,
               60.0, "the VM migrates to n4", 1.0)
    wait_vms(cluster, "n1", {VM: "n4"})
    pids, since = cluster.qemu_pids(), last_event(cluster, "n1")

    scenario.step("n4 is not lost while its daemon restarts or is stopped")
    n4.shell("systemctl restart clusterd")
    wait_online(cluster)
    n4.shell("systemctl stop clusterd")
    end = time.monotonic() + OUTAGE

    def outage_is_over():
        expect(node_state(cluster, "n1", "n4") not in ("lost", "dead"), "n4 is not lost")
        return time.monotonic() > end
    wait_until(outage_is_over, 3 * OUTAGE, "the outage ends", 0.5)
    n4.shell("systemctl start clusterd")
    wait_online(cluster)

    scenario.step("n4 stays a member while the key is replaced")
    read_key = "sha256sum /etc/corosync/authkey*"
    old = n4.shell(read_key)
    cluster.ctl("n1", "cluster", "replace-key", timeout=DEADLINE)
    expect(old != n4.shell(read_key) == cluster.node("n1").shell(read_key), "n4 has the new key")
    n4.shell("systemctl restart clusterd")  # the next link can only use the new key
    wait_online(cluster)
    wait_vms(cluster, "n1", {VM: "n4"})
    expect(not disruptions(cluster, "n1", since), "no node was lost, and no VM has failed")
    expect(cluster.qemu_pids() == pids, "the VM has kept running")


def remove(scenario):
    scenario.step("n4 is removed")
    cluster = scenario.cluster
    cluster.ctl("n1", "node", "remove", "n4", timeout=DEADLINE)
    wait_until(lambda: [node["name"] for node in status(cluster, "n1")["nodes"]] == VOTERS, 30.0,
               "the status omits n4")
    vm = vms(cluster, "n1")[VM]
    expect(vm["state"] == "running" and vm["node"] in VOTERS, f"the VM runs on a voter: {vm}")
    cluster.node("n4").shell("test ! -e /etc/clusterd/satellite-id -a ! -e /etc/corosync/authkey")
    cluster.node("n4").shell("! systemctl is-active clusterd-beacon")


if __name__ == "__main__":
    run(body, node_count=4, tier="containers", programs=HOST_PROGRAMS, token_ms=4000)
