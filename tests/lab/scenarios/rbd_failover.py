#!/usr/bin/python3
# capability: Failover on Ceph
# ctest: full
"""VMs on Ceph RBD and on iSCSI fail over, and clusterd releases the RBD lock of the old QEMU.

Only the Ceph client of the ended QEMU is blocklisted. Other clients at the same address survive,
even if one of them has the lock of the VM's image. The libvirt secret is private. A node with a
wrong key is not ready.
"""

import os
import signal
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import (  # noqa: E402
    ADDRESS, CEPH_PROGRAMS, ISCSI_PROGRAMS, Ceph, Iscsi, wait_client_known,
)
from clusterlab.view import events, initialize_and_wait, status, vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0


class Bystander:
    """A Ceph client at a node's address that takes the lock of an image. It is not one of the
    node's processes, so it survives a power cut, like a program on the node's next boot."""

    def __init__(self, cluster, ceph, node, image):
        self._process = subprocess.Popen(
            [*network.enter(cluster.topology.namespace(node)), "qemu-io", "-f", "raw",
             ceph.url(image)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        before = ceph.lock_owner(image)
        print("write 8M 4k", file=self._process.stdin, flush=True)
        wait_until(lambda: ceph.lock_owner(image) not in (None, before), DEADLINE,
                   f"the bystander has the lock of {image}")

    def require_alive(self):
        output, _ = self._process.communicate("write 9M 4k\nquit\n", timeout=DEADLINE)
        expect(output.count("wrote 4096/4096") == 2, f"the bystander can still write: {output}")


def body(scenario):
    cluster = scenario.cluster
    ceph, iscsi = Ceph(cluster), Iscsi(cluster)
    ceph.add_user("libvirt", private=True)
    ceph.add_image("other", "libvirt")
    hardware = {"vm1": {"disk_xml": ceph.add_image("vm1", "libvirt")},
                "vm2": {"disk_xml": iscsi.add_image("vm2")}}
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, workers=["n1"], backup="n3",
                            vms_per_node=2, hardware=hardware)
        for vm in hardware:
            witness.records.wait_write(vm)
        tool_spares_live_clients(scenario, ceph)
        wrong_key_excludes_a_node(scenario, ceph)
        lost_record_returns(scenario, ceph)
        bystander = Bystander(cluster, ceph, "n1", "other")
        recover(scenario, ceph, witness.records, "n1 loses power", cluster.node("n1").power_cut)
        cluster.node("n1").boot()
        bystander.require_alive()
        recover(scenario, ceph, witness.records, "both QEMU processes are killed",
                lambda: kill_qemu(cluster.qemu_processes()))
        lock_of_a_backup_tool_stays(scenario, ceph, witness.records)
        with open(cluster.node("n3").disk("/var/log/clusterd.log"), encoding="utf-8") as log:
            expect(ceph.key("libvirt") not in log.read(), "the log does not contain the key")
    scenario.require_no_duplicates(witness)


def kill_qemu(processes):
    for process in processes:
        os.kill(process.pid, signal.SIGKILL)


def tool_spares_live_clients(scenario, ceph):
    scenario.step("clusterd-rbd rejects a client that responds, and a whole address")
    owner = ceph.lock_owner("vm1")
    for client in (owner, owner.partition("/")[0] + "/0"):
        result = scenario.cluster.node("n2").run(
            ["clusterd-rbd", "release", "libvirt", ADDRESS, "", "rbd/vm1", client], check=False,
            stdin_text=ceph.key("libvirt"))
        expect(result.returncode == 1, f"{client} is rejected: {result}")
    expect(ceph.blocklist() == set() and ceph.lock_owner("vm1") == owner, "nothing has changed")


def lost_record_returns(scenario, ceph):
    cluster = scenario.cluster

    def use_record():
        return cluster.node("n2").run(["clusterd-rbd", "open", "libvirt", ADDRESS, "", "rbd/vm1"],
                                      stdin_text=ceph.key("libvirt")).stdout.split("\t", 2)[2]

    scenario.step("the image has a use record, which its node writes again if it is lost")
    first = use_record()
    expect(first.startswith("clusterd-use-1\t"), f"the running VM has written a record: {first}")
    ceph.rados("rm", "clusterd_record.vm1")
    cluster.node("n1").kill_service("clusterd")  # the next periodic check is minutes away
    wait_until(lambda: use_record() > first, DEADLINE, "the image has a later record", 1.0)
    wait_until(lambda: not vms(cluster, "n2")["vm1"]["readiness"]["problems"], DEADLINE,
               "all nodes are ready", 0.5)


def wrong_key_excludes_a_node(scenario, ceph):
    cluster = scenario.cluster

    def wait_problems(*expected):
        def found():
            problems = vms(cluster, "n2")["vm1"]["readiness"]["problems"]
            return {(one["node"], one["kind"], one["cause"]) for one in problems}
        wait_until(lambda: found() == set(expected), DEADLINE, f"vm1 has the problems {expected}")

    scenario.step("n3 is not ready while it has a wrong key")
    wait_problems()
    wrong = ceph.command("auth", "get-or-create-key", "client.stranger").strip()
    ceph.set_secret(cluster.node("n3"), "libvirt", wrong)
    wait_problems(("n3", "network_disk", "no_access"))
    ceph.set_secret(cluster.node("n3"), "libvirt", ceph.key("libvirt"))
    wait_problems()

    scenario.step("clusterd-rbd reports a missing image and a missing pool")
    result = cluster.node("n3").run(
        ["clusterd-rbd", "open", "libvirt", ADDRESS, "", "rbd/absent", "absent/vm1", "rbd/vm1"],
        stdin_text=ceph.key("libvirt"))
    expect([line.split()[0] for line in result.stdout.splitlines()]
           == ["missing", "missing", "opened"], f"the results are {result}")


def recover(scenario, ceph, records, what, fault):
    cluster = scenario.cluster
    wait_client_known(cluster, "n2", "vm1")
    owner, blocklisted = ceph.lock_owner("vm1"), ceph.blocklist()
    scenario.step(what)
    begin = time.monotonic()
    fault()
    rbd, iscsi = (records.wait_new_boot(vm, after=begin, deadline=DEADLINE) - begin
                  for vm in ("vm1", "vm2"))
    scenario.measured("first write on iSCSI", iscsi)
    scenario.measured("first write on RBD", rbd)
    expect(ceph.blocklist() == blocklisted | {owner}, f"only {owner} is new: {ceph.blocklist()}")
    wait_until(lambda: find(events(cluster, "n2"), "rbd_lock_released", clients=[owner]), DEADLINE,
               "the history has the release")
    for vm in ("vm1", "vm2"):
        wait_until(lambda vm=vm: cluster.agent_ping("n3", vm), DEADLINE, f"{vm} responds")
        records.verify(vm)


def lock_of_a_backup_tool_stays(scenario, ceph, records):
    cluster = scenario.cluster
    scenario.step("QEMU is killed while another client on its node has the lock")
    wait_client_known(cluster, "n2", "vm1")
    cluster.node("n3").run(["virsh", "suspend", "vm1"])
    bystander = Bystander(cluster, ceph, "n3", "vm1")
    blocklisted, begin = ceph.blocklist(), time.monotonic()
    kill_qemu([process for process in cluster.qemu_processes() if process.name == "vm1"])
    records.wait_new_boot("vm1", after=begin, deadline=DEADLINE)
    bystander.require_alive()
    expect(ceph.blocklist() == blocklisted, f"no client was blocklisted: {ceph.blocklist()}")
    alarms = status(cluster, "n2")["alarms"]
    expect(not find(alarms, "rbd_release_failed"), f"no release has failed: {alarms}")


if __name__ == "__main__":
    run(body, node_count=3, programs=CEPH_PROGRAMS | ISCSI_PROGRAMS)
