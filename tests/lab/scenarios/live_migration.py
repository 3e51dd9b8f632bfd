#!/usr/bin/python3
"""A host is drained while its guests serve, and what happens when something dies on the way.

A guest whose disk is being copied stays. Then three leave n1, one at a time; none is restarted, and
it is told for how long their web pages are silent. Then migrations are made slow, and the daemon of
the source, its libvirtd, the target, its network and the source itself die in the middle of one:
whatever happens, the VM runs once, and where the cluster says. The witness sees no VM twice.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.migrations import begin, memory_left, runs_once, slow_down  # noqa: E402
from clusterlab.page_watch import PageWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, found_and_wait, kinds, last_event, vms, vms_on, wait_online)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n1"}
FAST = "{ transport: tcp }"
# Seconds, of the luckiest and of the unluckiest; 0.6 and 1.0 on a machine that does nothing else.
SILENCE = 2.0
SILENCE_MOST = 10.0
DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        found_and_wait(cluster, HOMES, workers=["n1"], backup="n4", migration=FAST,
                       settings="limits: { parallel_migrations_per_node: 1 }")
        a_job_keeps_it(scenario, cluster)
        drains(scenario, cluster)
        returns_home(scenario, cluster)
        slow_down(cluster, 4)
        daemon_dies(scenario, cluster)
        libvirtd_dies(scenario, cluster)
        target_dies(scenario, cluster)
        target_is_cut_off(scenario, cluster)
        source_dies(scenario, cluster)
    scenario.saw_no_vm_twice(witness)


def a_job_keeps_it(scenario, cluster):
    scenario.step("vm1's disk is being copied: it stays, and it is told why")
    home = cluster.node("n1")
    home.run(["virsh", "blockcopy", "vm1", "vda", "/var/lib/libvirt/copy.raw", "--format", "raw",
              "--transient-job"])
    refused = cluster.ctl_result("n2", "vm", "migrate", "vm1")
    why = refused.stderr.strip()
    expect(refused.returncode == 1 and "a copy of its disk vda is under way" in why, why)
    expect(vms(cluster, "n2")["vm1"]["node"] == "n1", "it is where it was")
    home.run(["virsh", "blockjob", "vm1", "vda", "--abort"])


def drains(scenario, cluster):
    scenario.step("n1 is drained: what would happen, and what does")
    foreseen = cluster.ctl("n2", "what-if", "--drain", "n1", "--json")["actions"]
    expect({action["vm"] for action in foreseen if action["action"] == "migrate"} == set(HOMES),
           f"three would move: {foreseen}")
    before = guests(cluster)
    seen = last_event(cluster, "n2")
    addresses = [Guest(name, number, "").address for number, name in enumerate(HOMES)]
    with PageWatch(cluster.node("n4"), addresses) as watch:
        told = cluster.ctl("n2", "node", "drain", "n1", timeout=DEADLINE)
    expect("n1 is empty" in told, told)
    happened = kinds(cluster, "n2", seen)
    expect(happened.count("vm_moved") == 3 and "vm_starting" not in happened
           and "vm_failed" not in happened, f"three moved, none was restarted: {happened}")
    for event in events(cluster, "n2", seen):
        if event["kind"] == "vm_moved":
            scenario.step("    " + event["text"])
    expect(not before & guests(cluster), "other processes run them now")
    silent = sorted(watch.gaps.values())
    scenario.step(f"    silent for {', '.join(f'{gap:.2f}' for gap in silent)} s")
    # Other work on this machine lengthens some, hardly all.
    expect(silent[0] < SILENCE and silent[-1] < SILENCE_MOST,
           f"one for less than {SILENCE} s, none for {SILENCE_MOST} s: {silent}")
    expect(not vms_on(cluster, "n2", "n1"), "n1 is empty")
    cluster.ctl("n2", "node", "resume", "n1")


def returns_home(scenario, cluster):
    scenario.step("`rebalance --yes`: they go back to n1, which they prefer, and leave it again")
    before = vms_on(cluster, "n2", "n1")
    told = cluster.ctl("n2", "rebalance", "--yes", timeout=DEADLINE)
    expect(not before and vms_on(cluster, "n2", "n1") == set(HOMES), f"all are at home: {told}")
    cluster.ctl("n2", "node", "drain", "n1", timeout=DEADLINE)
    cluster.ctl("n2", "node", "resume", "n1")


def guests(cluster):
    """The QEMU processes of all VMs."""
    return {process for found in cluster.qemu_pids().values() for process in found}


def daemon_dies(scenario, cluster):
    scenario.step("clusterd of the source dies in the middle of a migration")
    source = begin(cluster, "vm1", "n1")
    before = guests(cluster)
    cluster.node(source).kill_service("clusterd")
    expect(runs_once(scenario, cluster, "vm1") == source, f"it stays on {source}")
    expect(guests(cluster) <= before, "no guest was restarted")


def libvirtd_dies(scenario, cluster):
    scenario.step("libvirtd of the source dies when all is copied and the target has not answered")
    slow_down(cluster, 12)
    source = begin(cluster, "vm1", "n1")
    before = guests(cluster)
    node = cluster.node(source)
    wait_until(lambda: memory_left(node, "vm1") < 8, DEADLINE, "nearly all is copied")
    cluster.node("n1").kill_service("libvirtd", signal.SIGSTOP)  # QEMU copies on without it
    state = ["virsh", "domstate", "--reason", "vm1"]
    wait_until(lambda: "paused" in node.run(state, check=False).stdout, DEADLINE,
               "the guest stands still")
    time.sleep(0.8)  # the last bytes; libvirt would notice the silence after 5 s
    node.kill_service("libvirtd")
    cluster.node("n1").kill_service("libvirtd", signal.SIGCONT)
    expect(runs_once(scenario, cluster, "vm1") == source, f"it goes on on {source}")
    # Its successor leaves the guest as it finds it.
    wait_until(lambda: "running (unpaused)" in node.run(state, check=False).stdout, DEADLINE,
               "clusterd has let it go on")
    expect(guests(cluster) <= before, "no guest was restarted")
    slow_down(cluster, 4)


def target_dies(scenario, cluster):
    scenario.step("the target loses its power in the middle of a migration")
    source = begin(cluster, "vm1", "n1")
    wait_until(lambda: "% copied" in vms(cluster, "n4")["vm1"]["reason"], DEADLINE,
               "another node tells how far it is")
    cluster.node("n1").power_cut()
    expect(runs_once(scenario, cluster, "vm1") == source, f"it stays on {source}")
    cluster.node("n1").boot()
    wait_online(cluster)


def target_is_cut_off(scenario, cluster):
    scenario.step("the network of the target is cut in the middle of a migration")
    source = begin(cluster, "vm1", "n1")
    cluster.partition(["n1"], [node for node in cluster.nodes if node != "n1"])
    expect(runs_once(scenario, cluster, "vm1") == source, f"it stays on {source}")
    cluster.heal()
    cluster.node("n1").boot()
    wait_online(cluster)


def source_dies(scenario, cluster):
    scenario.step("the source loses its power in the middle of a migration")
    where = {name: vm["node"] for name, vm in vms(cluster, "n3").items()}
    name = next((name for name, node in where.items() if node == "n2"), "vm1")
    source = begin(cluster, name, "n1")
    asked = next(node for node in ("n3", "n4") if node != source)
    cluster.node(source).power_cut()
    expect(runs_once(scenario, cluster, name, asked) != source, "it starts anew elsewhere")


if __name__ == "__main__":
    run(body, node_count=4)
