#!/usr/bin/python3
# ctest: full
"""The status and the forecasts report what the hosts know without the help of a guest.

vm1 is on a block device, and can be migrated. vm2 has a local image file, and cannot. Neither
has health checks. The guests do not have to boot.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import MIGRATION  # noqa: E402
from clusterlab.guests import disk_element, make_image  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, events, node_state, status, vms, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(**declaration(MIGRATION))
    wait_online(cluster)
    wait_vms(cluster, "n1", {"vm1": "n1", "vm2": "n2"})
    guests_are_unchecked(scenario, cluster)
    drains_are_predicted(scenario, cluster)
    doctor_uses_the_running_disks(scenario, cluster)
    (_, qemu), = cluster.qemu_pids()[vms(cluster, "n1")["vm2"]["uuid"]]
    os.kill(qemu, signal.SIGSTOP)  # it takes up to 25 s to be noticed, which the next steps use
    movable_vm_is_drained(scenario, cluster)
    failed_fence_is_shown(scenario, cluster)
    hung_qemu_raises_an_alarm(scenario, cluster, qemu)


def declaration(migration):
    return {"workers": ["n1", "n2"], "backup": "n3", "vms_per_node": 1, "migration": migration,
            "hardware": {"vm2": {"block": False}}, "fence_timeout": "5s",
            "health": dict.fromkeys(("vm1", "vm2"),
                                    "{ default_check: { enabled: false }, on_unhealthy: alert }")}


def guests_are_unchecked(scenario, cluster):
    scenario.step("a VM without health checks is unchecked, and its reset is recorded")
    health = [vm["health"] for vm in vms(cluster, "n1").values()]
    expect(health == ["unchecked"] * 2, f"both VMs are unchecked: {health}")
    reply = cluster.ctl_json("n1", "--timeout", "1", "wait", "vm", "vm1", "--for", "healthy")
    expect(reply.rejected("ctl_wait_timed_out"), f"vm1 does not become healthy: {reply}")
    cluster.node("n2").run(["virsh", "reset", "vm2"])
    wait_until(lambda: has(events(cluster, "n1"), "vm_rebooting", vm="vm2"), DEADLINE,
               "the history has the reset", 0.25)


def drain_problems(cluster, name):
    reply = cluster.ctl_json(name, "node", "drain", name, "--dry-run")
    problems = reply.final["drain_problems"]
    expect(reply.final["feasible"] == (reply.returncode == 0) == (not problems),
           f"the result and the exit code follow from the problems: {reply}")
    return problems


def drains_are_predicted(scenario, cluster):
    scenario.step("`node drain` needs a name, and a dry run finds the migrations that cannot work")
    expect(cluster.ctl_json("n1", "node", "drain").returncode == 2, "the name is required")
    expect(node_state(cluster, "n1", "n1") == "online", "n1 is not drained")
    wait_until(lambda: has(drain_problems(cluster, "n2"), "drain_disk_local", vm="vm2", disk="vda"),
               DEADLINE, "the local disk of vm2 is a problem", 0.5)
    cluster.declare(**declaration("{ transport: tls }"))
    problems = drain_problems(cluster, "n1")
    expect(has(problems, "doctor_migration_certificate_missing"), f"TLS cannot work: {problems}")
    cluster.declare(**declaration(MIGRATION))
    problems = drain_problems(cluster, "n1")
    expect(not problems, f"the drain of n1 is feasible: {problems}")


def doctor_uses_the_running_disks(scenario, cluster):
    scenario.step("doctor reports the lock of a disk that was attached to the running VM")
    expect(not has(doctor(cluster, "n1")[1], "locks_shareable_disks"), "no disk is shareable")
    shared = cluster.topology.shared_directory
    image = make_image(os.path.join(shared, "attached.raw"), "raw")
    with open(os.path.join(shared, "attached.xml"), "w", encoding="utf-8") as file:
        file.write(disk_element(image, "vdb", extra="<shareable/>"))
    cluster.node("n2").run(["virsh", "attach-device", "vm2", file.name])
    wait_until(lambda: vms(cluster, "n1")["vm2"]["definition"]["drift"], DEADLINE,
               "the disk is recorded", 0.25)
    checks = doctor(cluster, "n1")[1]
    expect(has(checks, "locks_shareable_disks"), f"the new disk has no lock: {checks}")


def movable_vm_is_drained(scenario, cluster):
    scenario.step("n1 drains itself, as it does before a shutdown")
    reply = cluster.ctl_json("n1", "node", "drain", "--this-node", timeout=DEADLINE)
    expect(reply.has("reply_drain_done", node="n1"), f"vm1 has left: {reply}")


def failed_fence_is_shown(scenario, cluster):
    scenario.step("a BMC that does not respond in a fence is shown as failed until it responds")

    def device():
        return status(cluster, "n2")["nodes"][0]["fence_devices"][0]
    wait_until(lambda: device()["verified"], DEADLINE, "the BMC has responded", 0.25)
    expect(not device()["fence_failed"], "no fence has failed")
    cluster.bmc("n1").stop()
    cluster.ctl("n2", "node", "fence", "n1", "--force")
    wait_until(lambda: device()["fence_failed"], DEADLINE, "the device has failed", 0.5)
    expect(device()["power"] == "unknown", f"the power is unknown: {device()}")
    cluster.bmc("n1").start()
    wait_until(lambda: not device()["fence_failed"], 2 * DEADLINE, "the device is queried", 0.5)


def hung_qemu_raises_an_alarm(scenario, cluster, qemu):
    scenario.step("the stopped QEMU process of vm2 raises an alarm until it continues")

    def alarm():
        return find(status(cluster, "n2")["alarms"], "alarm_vm_unhealthy")
    wait_until(lambda: has(alarm(), "qemu_hung", vm="vm2"), DEADLINE, "the alarm is raised", 0.5)
    expect(vms(cluster, "n2")["vm1"]["health"] == "unchecked", "vm1 is not affected")
    os.kill(qemu, signal.SIGCONT)
    wait_until(lambda: not alarm(), DEADLINE, "the alarm ends", 0.5)


if __name__ == "__main__":
    run(body, node_count=3)
