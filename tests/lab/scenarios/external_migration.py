#!/usr/bin/python3
# capability: Migration with virsh
"""`virsh migrate` takes VMs to n4, a libvirt host outside the cluster of n1, n2 and n3.

Each VM is held: with the daemon up, with the daemon down, and when the source dies during the
migration. An aborted migration and a migration by the cluster cause no hold. `vm release` starts
the VM again. The witness watches all four hosts.
"""

import dataclasses
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, declarations  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import events, node_state, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MEMBERS = ("n1", "n2", "n3")
OUTSIDE = "n4"
DEADLINE = 60.0


def form_cluster(cluster):
    """Starts a cluster of MEMBERS with three VMs on n1. OUTSIDE keeps only its libvirtd."""
    inner = dataclasses.replace(cluster.topology, node_count=len(MEMBERS))
    cluster.node(OUTSIDE).hold_service("corosync")
    for name in MEMBERS:
        cluster.node(name).power_cut()
    for name in MEMBERS:
        node = cluster.node(name)
        write_file(node.disk("/etc/corosync/corosync.conf"), configs.corosync_conf(inner))
        node.release_service("clusterd")
        node.boot()
    cluster.wait_ready(MEMBERS)
    wait_until(lambda: cluster.ctl_result("n1", "init", inner.prefix).returncode == 0, DEADLINE,
               "the cluster is initialized")
    path = declarations.write(inner, os.path.join(inner.directory, "declarations"), workers=["n1"],
                              backup="n2", vms_per_node=3, migration="{ transport: tcp }")
    cluster.ctl("n1", "apply", "-f", path)
    wait_online(cluster, MEMBERS)
    wait_vms(cluster, "n2", {"vm1": "n1", "vm2": "n1", "vm3": "n1"})
    return path


def migrate(name, *options):
    return ["virsh", "migrate", "--live", *options, name, f"qemu+tcp://{OUTSIDE}/system"]


def wait_state(cluster, name, state):
    wait_until(lambda: vms(cluster, "n2").get(name, {}).get("state") == state, DEADLINE,
               f"{name} is {state}", 0.1)


def expect_held(cluster, name, cause):
    wait_state(cluster, name, "held")
    hold = vms(cluster, "n2")[name]["hold"]
    expect((hold["cause"], hold["node"]) == (cause, "n1"), f"{name} has the hold {hold}")
    wait_until(lambda: cluster.metrics("n2").all("clusterd_alarm", vm=name, cause=cause),
               DEADLINE, f"the metric shows that {name} is held")


def begin_slow_migration(cluster, name):
    client = cluster.node("n1").popen(migrate(name, "--bandwidth", "1"), stderr=subprocess.DEVNULL)
    wait_state(cluster, name, "migrating")
    return client


def body(scenario):
    cluster = scenario.cluster
    source = cluster.node("n1")
    path = form_cluster(cluster)
    with scenario.witness() as witness:
        scenario.step("vm1 leaves while the daemon is up")
        source.run(migrate("vm1"))
        expect_held(cluster, "vm1", "migrated")
        for command in ("start", "restart"):
            expect(cluster.ctl_result("n2", "vm", command, "vm1").returncode != 0,
                   f"vm {command} is rejected")
        cluster.ctl("n2", "apply", "-f", path)

        scenario.step("the cluster's own migration leaves no departure record")
        cluster.ctl("n2", "vm", "migrate", "vm2", "--to", "n2")
        cluster.ctl("n2", "vm", "migrate", "vm2", "--to", "n1")
        expect(not os.path.exists(cluster.node("n2").disk("/var/lib/clusterd/departed")),
               "n2 recorded no departure")

        scenario.step("vm2 leaves while the daemon is down")
        source.hold_service("clusterd")
        wait_until(lambda: node_state(cluster, "n2", "n1") == "daemon_down", DEADLINE,
                   "n1's daemon is down")
        source.run(migrate("vm2", "--p2p"))
        source.release_service("clusterd")
        expect_held(cluster, "vm2", "migrated")

        scenario.step("a migration of vm3 is aborted; n1 dies during the next one")
        client = begin_slow_migration(cluster, "vm3")
        source.run(["virsh", "domjobabort", "vm3"])
        client.wait(DEADLINE)
        wait_state(cluster, "vm3", "running")
        client = begin_slow_migration(cluster, "vm3")
        source.power_cut()
        client.wait(DEADLINE)
        expect_held(cluster, "vm3", "source_lost")

        scenario.step("vm1 is stopped outside and released")
        cluster.node(OUTSIDE).run(["virsh", "destroy", "vm1"])
        cluster.ctl("n2", "vm", "release", "vm1")
        wait_state(cluster, "vm1", "running")
        states = {name: vm["state"] for name, vm in vms(cluster, "n2").items()}
        expect(states == {"vm1": "running", "vm2": "held", "vm3": "held"}, f"the VMs are {states}")
        kinds = [event["kind"] for event in events(cluster, "n2")]
        expect((kinds.count("vm_held"), kinds.count("vm_starting")) == (3, 4),
               f"the history has {kinds}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=4, hold_clusterd=True)
