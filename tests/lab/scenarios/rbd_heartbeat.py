#!/usr/bin/python3
# ctest: full
"""An RBD pool gets its heartbeat without any key (rule R38), on hosts with armed watchdogs.

A cluster network that fails for three leases resets no host, a hung QEMU is restarted, and a host
that loses only Ceph is emptied. The heartbeat is no image, and its key is in no command line.
"""

import os
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import storage_faults  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_faults import DEADLINE  # noqa: E402
from clusterlab.storage_servers import ADDRESS, CEPH_PROGRAMS, POOL, Ceph  # noqa: E402
from clusterlab.view import initialize_and_wait, status  # noqa: E402

STORAGE = f"rbd:{POOL} at {ADDRESS}"


def body(scenario):
    cluster = scenario.cluster
    ceph = Ceph(cluster)
    ceph.add_user("libvirt", private=True)
    storage_faults.start_watchdogs(cluster)
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, **storage_faults.LAB,
                            hardware={"vm1": {"disk_xml": ceph.add_image("vm1", "libvirt")}})
        storage_faults.wait_protected(cluster, STORAGE)
        alarms = status(cluster, "n2")["alarms"]
        expect(not alarms, f"there is no alarm: {alarms}")
        expect(ceph.images() == ["vm1"], f"the pool has no further image: {ceph.images()}")
        key_stays_private(cluster.node("n2"), ceph.key("libvirt"))
        storage_faults.fail_cluster_network(scenario)
        qemu_hangs(scenario, witness.records)
        storage_faults.lose_storage(scenario, witness.records, STORAGE)
    scenario.require_no_duplicates(witness)


def key_stays_private(node, key):
    commands = node.run(["ps", "-eww", "-o", "args"]).stdout
    expect("clusterd-rbd heartbeat" in commands and key not in commands, commands)
    modes = node.run(["find", "/run/clusterd/heartbeat.ceph", "-printf", "%m "]).stdout.split()
    expect(modes == ["700", "600"], f"only root can read the key: {modes}")


def qemu_hangs(scenario, records):
    scenario.step("QEMU hangs while Ceph works, and is restarted")
    (qemu,) = scenario.cluster.qemu_processes()
    begin = time.monotonic()
    os.kill(qemu.pid, signal.SIGSTOP)
    records.wait_new_boot("vm1", after=begin, deadline=DEADLINE)
    expect(scenario.cluster.node("n1").powered, "its host keeps running")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000, programs=CEPH_PROGRAMS)
