#!/usr/bin/python3
# ctest: full timeout=900
"""The file systems with the state fill up on all hosts, and then reject writes. No watchdog resets
a host, a failover works while they are full, and the cluster continues after each repair."""

import contextlib
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, full_disks, guests, partial_failures  # noqa: E402
from clusterlab import power_loss, view  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 90.0
# The default lease of 20 s, and the timeout of the watchdog, with a margin.
UNTIL_RESET = 25.0 + partial_failures.WATCHDOG_TIMEOUT
WARNING, CRITICAL = 1, 2
SPARE = 12 << 20  # less than the `min_free_space` of the lab
THIN_UUID = "7d1f6c52-3b0e-4a39-8c55-0e6a1b9d4f21"


def wait_health(cluster, via, level, code, **args):
    def reported():
        reply = cluster.ctl_json(via, "health")
        return reply.returncode >= level and reply.has(code, **args)
    wait_until(reported, DEADLINE, f"`health` on {via} reports {code} {args}", 1.0)


def wait_recording(cluster, via, active):
    wait_until(lambda: cluster.metrics(via).value("clusterd_recording") == active, DEADLINE,
               f"clusterd_recording is {active} on {via}", 1.0)


def daemons(cluster):
    return {name: node.service_pid("clusterd") for name, node in cluster.nodes.items()}


def change_configuration(cluster, turn):
    path = f"{cluster.topology.directory}/change.yaml"
    write_file(path, f"profiles:\n  p{turn}:\n    description: {'x' * 900}\n")
    return cluster.ctl_result("n2", "--timeout", "5", "apply", "-f", path).returncode == 0


def check_vm_storage(scenario, pool):
    cluster = scenario.cluster
    scenario.step("there is a warning about the file system of a VM's disk")
    folder = cluster.topology.directory
    image = guests.make_image(f"{pool.path}/thin.qcow2", "qcow2")
    xml = bare_guest.domain_xml(guests.disk_element(image, "vda", image_format="qcow2", driver=""))
    write_file(f"{folder}/thin.xml",
               xml.replace(">vm1<", ">thin<").replace(bare_guest.UUID, THIN_UUID))
    write_file(f"{folder}/thin.yaml", "vms:\n  thin: { domain: thin.xml, state: stopped }\n")
    flood = f"{pool.path}/flood"
    full_disks.fill(flood, SPARE)
    cluster.ctl("n1", "apply", "-f", f"{folder}/thin.yaml")
    wait_health(cluster, "n1", WARNING, "alarm_disk_space_low", subject=pool.path[:63])
    os.unlink(flood)


def check_journal(scenario, volume):
    cluster = scenario.cluster
    scenario.step("there is a warning about the file system of a journal")
    path = f"{cluster.topology.directory}/site.yaml"
    write_file(path, f"sites:\n  far: {{ addresses: [192.0.2.1], journal_dir: {volume.path} }}\n")
    flood = f"{volume.path}/flood"
    full_disks.fill(flood, SPARE)
    cluster.ctl("n1", "apply", "-f", path)
    wait_health(cluster, "n1", WARNING, "alarm_disk_space_low", subject=volume.path[:63])
    os.unlink(flood)


def check_warning(scenario, disks):
    scenario.step("there is a warning while the file systems still have space")
    for disk in disks.values():
        disk.fill(SPARE)
    for name in disks:
        wait_health(scenario.cluster, "n1", WARNING, "alarm_disk_space_low", node=name,
                    subject=full_disks.STATE)
    expect(has([check for _, _, check in view.doctor(scenario.cluster, "n1")[1]],
               "alarm_disk_space_low"), "doctor reports the file system")


def check_reserve(scenario, disks):
    cluster = scenario.cluster
    scenario.step("the daemons continue on full file systems, without their recordings")
    before = daemons(cluster)
    for turn in range(8):
        for disk in disks.values():
            disk.fill()
        expect(change_configuration(cluster, turn), f"change {turn} is applied")
    expect(daemons(cluster) == before, "no daemon has restarted")
    wait_health(cluster, "n2", CRITICAL, "alarm_state_disk_full")
    wait_recording(cluster, "n2", 0)
    records = cluster.ctl("n2", "audit", "--action", "apply", "--json")["records"]
    expect(len(records) >= 8, f"the audit trail has every change: {len(records)}")

    scenario.step("a daemon starts on a full file system")
    cluster.node("n3").kill_service("clusterd")
    disks["n3"].fill()
    wait_until(lambda: daemons(cluster)["n3"] not in (None, before["n3"]), DEADLINE, "a new daemon")
    view.wait_online(cluster)
    view.wait_armed(cluster, "n2")

    scenario.step("a VM fails over to a host with a full file system")
    reserved = disks["n3"].reserved()
    disks["n3"].fill()
    cluster.node("n1").power_cut()
    view.wait_vms(cluster, "n2", {"vm1": "n3"}, DEADLINE)
    expect(disks["n3"].reserved() < reserved, "the start has needed the reserve")
    cluster.node("n1").boot()
    view.wait_online(cluster, deadline=DEADLINE)
    view.wait_armed(cluster, "n2")
    view.wait_agents(cluster, {"vm1": "n3"}, interval=1.0)


def check_exhaustion(scenario, disks):
    cluster = scenario.cluster
    scenario.step("a daemon without space and reserve reports that, and rejoins after the repair")
    disks["n3"].use_up_reserve()
    cluster.node("n3").kill_service("clusterd")
    wait_health(cluster, "n2", CRITICAL, "alarm_state_unwritable", node="n3")
    for disk in disks.values():
        disk.free()
    view.wait_online(cluster)
    wait_recording(cluster, "n2", 1)
    wait_until(lambda: disks["n3"].reserved() >= 64 << 20, DEADLINE, "the reserve is restored")


def check_failed_writes(scenario, disks):
    cluster = scenario.cluster
    scenario.step("no host can write its state, and none is reset")
    for disk in disks.values():
        disk.reject_writes()
    expect(not change_configuration(cluster, 8), "a change is not confirmed")
    for name in disks:
        wait_health(cluster, name, CRITICAL, "alarm_state_unwritable", node=name)
    holds_for(lambda: all(node.powered for node in cluster.nodes.values()), UNTIL_RESET,
              "all hosts stay on", 1.0)
    for disk in disks.values():
        disk.reject_writes(False)
    view.wait_online(cluster)
    expect(change_configuration(cluster, 9), "a change is applied after the repair")
    wait_until(lambda: not has(view.status(cluster, "n2")["alarms"], "alarm_disk_space_low",
                               "alarm_state_disk_full", "alarm_state_unwritable"),
               DEADLINE, "the alarms end", 1.0)


def body(scenario):
    cluster = scenario.cluster
    with contextlib.ExitStack() as stack:
        power_loss.make_mounts_private()
        disks = {name: full_disks.StateDisk(node, stack) for name, node in cluster.nodes.items()}
        pool = power_loss.Volume(f"{cluster.topology.shared_directory}/pool")
        stack.callback(pool.unmount)
        journal = power_loss.Volume(f"{cluster.topology.shared_directory}/journal")
        stack.callback(journal.unmount)
        watchdog = partial_failures.start_watchdogs(cluster)
        for node in cluster.nodes.values():
            node.boot()
        cluster.wait_ready()
        with scenario.witness() as witness:
            view.initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n3",
                                     vms_per_node=1, watchdog=watchdog)
            view.wait_armed(cluster, "n2")
            check_vm_storage(scenario, pool)
            check_warning(scenario, disks)
            check_reserve(scenario, disks)
            processes = cluster.qemu_pids()
            check_exhaustion(scenario, disks)
            check_failed_writes(scenario, disks)
            expect(cluster.qemu_pids() == processes, "the guest has kept running")
            check_journal(scenario, journal)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, programs=full_disks.PROGRAMS)
