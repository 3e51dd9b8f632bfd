#!/usr/bin/python3
# ctest: full
"""Guests whose I/O fails or hangs are reported, and are not restarted.

vm1 is on Ceph RBD, with a user that may not blocklist. An alarm shows that in advance. After a
failover it starts without delay, but its writes fail. vm2 is on an iSCSI target that stops
responding. It also has a disk that it never uses, which must not be reported.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import make_image  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, ISCSI_PROGRAMS, Ceph, Iscsi  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, events, initialize_and_wait, status, vms, wait_agents, wait_online, wait_vms,
)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 120.0
IDLE_DISK = """<controller type='scsi' model='virtio-scsi'/>
    <disk type='file' device='disk'><source file='{}'/><target dev='sda' bus='scsi'/></disk>"""


def body(scenario):
    cluster = scenario.cluster
    ceph, iscsi = Ceph(cluster), Iscsi(cluster)
    ceph.add_user("weak", mon="allow r")
    idle = make_image(os.path.join(cluster.topology.shared_directory, "idle.raw"), "raw")
    hardware = {"vm1": {"disk_xml": ceph.add_image("vm1", "weak")},
                "vm2": {"disk_xml": iscsi.add_image("vm2"), "devices": IDLE_DISK.format(idle)}}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n2"}, workers=["n1", "n2"], backup="n3",
                            vms_per_node=1, hardware=hardware)
        for vm in hardware:
            witness.records.wait_write(vm)
        permission_is_checked_in_advance(scenario, ceph)
        faults_are_reported(scenario, iscsi)

        scenario.step("both storages are repaired")
        repaired = witness.records.now()
        iscsi.process.signal(signal.SIGCONT)
        ceph.command("auth", "caps", "client.weak", "mon", "profile rbd", "osd", "profile rbd")
        cluster.node("n3").run(["virsh", "destroy", "vm1"])
        witness.records.wait_new_boot("vm1", after=repaired, deadline=DEADLINE)
        wait_until(lambda: all(vm["health"] != "unhealthy" for vm in vms(cluster, "n2").values()),
                   DEADLINE, "neither guest is unhealthy", 0.5)
        history = events(cluster, "n2")
        expect(has(history, "disk_io_restored", vm="vm2"), "the history has the recovery")
        expect(not find(history, "disk_io_hung", "disk_io_failing", disk="sda"),
               "the idle disk was never reported")
    scenario.require_no_duplicates(witness)


def wait_alarm(cluster, code, **args):
    return wait_until(lambda: has(status(cluster, "n2")["alarms"], code, **args), DEADLINE,
                      f"the alarm {code}", 0.5)


def permission_is_checked_in_advance(scenario, ceph):
    cluster = scenario.cluster
    scenario.step("the missing permission is reported before a failure")
    wait_alarm(cluster, "rbd_blocklist_denied", vm="vm1")
    expect(has(doctor(cluster, "n2")[1], "rbd_blocklist_denied"), "doctor reports it")
    wait_until(lambda: cluster.metrics("n2").value("clusterd_alarm", vm="vm1",
                                                   code="rbd_blocklist_denied"),
               DEADLINE, "the metric reports it", 0.5)
    expect(vms(cluster, "n2")["vm1"]["disks"]["lock_lease_ms"] > 0, "the prediction includes it")
    expect(ceph.blocklist() == set(), "the check has blocklisted no client")


def faults_are_reported(scenario, iscsi):
    cluster = scenario.cluster
    scenario.step("the iSCSI target hangs, and n1 loses power")
    iscsi.process.signal(signal.SIGSTOP)
    cluster.node("n1").power_cut()
    scenario.measured("vm1 runs on n3 after", wait_vms(cluster, "n2", {"vm1": "n3"}))
    wait_agents(cluster, {"vm1": "n3"})
    processes = cluster.qemu_pids()
    wait_alarm(cluster, "rbd_release_failed", vm="vm1")
    problems = {"vm1": "disk_io_failing", "vm2": "disk_io_hung"}
    for vm, code in problems.items():
        wait_alarm(cluster, code, vm=vm, disk="vda")
        scenario.step(f"    {vm}: {code}")
        wait_until(lambda vm=vm, code=code: cluster.metrics("n2").value(
            "clusterd_alarm", vm=vm, code=code), DEADLINE, f"the metric of {vm}", 0.5)

    scenario.step("the reports survive a restart of the daemon")
    before = cluster.node("n2").service_pid("clusterd")
    cluster.node("n2").kill_service("clusterd", signal.SIGTERM)
    wait_until(lambda: cluster.node("n2").service_pid("clusterd") not in (None, before), DEADLINE,
               "a new daemon runs on n2")
    wait_online(cluster, ["n2", "n3"])
    holds_for(lambda: all(vm["health"] == "unhealthy" for vm in vms(cluster, "n3").values()), 6.0,
              "both guests are unhealthy", 0.5)
    expect(cluster.qemu_pids() == processes, "no guest was restarted")


if __name__ == "__main__":
    run(body, node_count=3, programs=CEPH_PROGRAMS | ISCSI_PROGRAMS)
