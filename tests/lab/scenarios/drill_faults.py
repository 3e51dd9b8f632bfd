#!/usr/bin/python3
# ctest: full timeout=1500
"""A drill fails on faulty hosts, names the cause, and cleans up, also after an interruption.

CASES=REGEX selects some cases.
"""

import os
import pathlib
import re
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, drills, generated_vms, network, outages, view  # noqa: E402
from clusterlab.drills import failures  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

FENCE = ("--spend-reserve", "--yes")


def require_failure(lab, steps, code, *words, **arguments):
    reply = lab.drill(*words)
    expect(reply.rejected(code, **arguments) and failures(reply) == steps,
           f"exactly {steps} fail, with {code}: {reply.final}")
    lab.require_clean()
    return reply


def swapped_devices(lab):
    """swapped BMCs are found without any power being switched"""
    cluster = lab.cluster

    def declare(**addresses):
        generated_vms.require_applied(cluster, fence_devices={f"bmc-{name}": {
            "agent": "fence_ipmilan", "secrets": {"password": configs.SECRET_FILE},
            "options": {"ip": cluster.node(owner).plan.bmc_address, "username": configs.BMC_USER,
                        "lanplus": 1, "cipher": 3, "power_wait": 0}}
            for name, owner in addresses.items()})
    declare(n2="n3", n3="n2")
    boots = lab.boots()
    require_failure(lab, {("identify", "bmc-n2"), ("identify", "bmc-n3")}, "drill_device_swapped",
                    "--fence", "n3", "--node", "n2", "n3", *FENCE, node="n2", other="n3")
    expect(lab.boots() == boots, "no host has lost its power")
    expect("alarm_device_failed_drill" in lab.alarms(), "the alarm stays after the drill")
    declare(n2="n2", n3="n3")
    expect("alarm_device_failed_drill" not in lab.alarms(), "the correction ends the alarm")


def missing_bridge(lab):
    """n3 lacks a bridge, and that of n2 leads nowhere"""
    for name in ("n1", "n2"):
        lab.cluster.node(name).configure_network(["link add lonely up type bridge"])
    reply = require_failure(lab, {("network", "n2"), ("check", "n3")}, "drill_frames_missing",
                            "--network", "lonely", node="n2", network="lonely")
    cause, = (one["detail"] for one in reply.final["steps"]
              if (one["step"], one["subject"]) == ("check", "n3"))
    expect("lonely" in cause["args"]["problem"]["args"].values(), f"it names the bridge: {cause}")
    expect(lab.node("n1")["vm_proof"]["passed"] and lab.node("n3")["vm_proof"]["failure"],
           "the sound node is proven, and the other one is not")
    expect("alarm_drill_failed" in lab.alarms(), "the failure is an alarm")


def local_storage(lab):
    """each node has its own directory at the path of a storage"""
    path = "/var/lib/libvirt/unshared"
    for node in lab.cluster.nodes.values():
        node.run(["mkdir", "-m", "755", path])
    generated_vms.require_applied(lab.cluster, storage={"local": {"directory": path}})
    require_failure(lab, {("check", "n2"), ("check", "n3")}, "drill_storage_not_shared",
                    "--storage", "local", storage="local")
    lab.cluster.ctl("n1", "delete", "storage", "local")


def closed_ports(lab):
    """a firewall on n2 rejects the data of migrations"""
    outages.close_migration_ports(lab.cluster, "n2")
    reply = require_failure(lab, {("migrate", "n2")}, "reply_migration_failed", node="n1")
    message = reply.final["notices"][0]["message"]
    expect(message.count("49152") == 1, f"the cause has the port, and only once: {message}")
    outages.open_migration_ports(lab.cluster, "n2")


def wrong_password(lab):
    """the nodes have a wrong password for the repository"""
    file = pathlib.Path(lab.repository.password_file)
    password = file.read_text()
    file.write_text("wrong\n")
    reply = require_failure(lab, {("backup", "vault")}, "drill_failed", "--node", "n1")
    expect("wrong_password" in str(reply.final["notices"]), f"the cause is named: {reply.final}")
    file.write_text(password)


def lost_write(lab):
    """the storage loses a flushed record"""
    process = lab.begin("--node", "n1")
    name = lab.read(process, until="create")[-1]["notices"][0]["args"]["subject"]
    erase = 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -z 1024 512"'
    wait_until(lambda: lab.cluster.node("n1").run(
        ["virsh", "qemu-monitor-command", name, "--hmp", erase],
        check=False).returncode == 0, 30.0, "the second record is erased")
    reply = lab.finish(process)
    expect(reply.rejected("drill_records_lost", found=1), f"the loss is found: {reply.final}")
    lab.require_clean()


def undeclared_domain(lab):
    """a node with an undeclared VM is not fenced"""
    guest, node = Guest("stray", 9, lab.cluster.topology.shared_directory), lab.cluster.node("n3")
    guest.make_disk()
    node.run(["virsh", "create", "--paused", "/dev/stdin"], stdin_text=guest.domain_xml())
    wait_until(lambda: lab.status()["undeclared"], 60.0, "the cluster lists the VM", 0.5)
    reply = lab.drill("--fence", "n3", *FENCE)
    expect(reply.rejected("drill_node_has_undeclared", vm="stray"), f"{reply}")
    node.run(["virsh", "destroy", "stray"])
    wait_until(lambda: not lab.status()["undeclared"], 60.0, "the VM is gone", 0.5)


def broken_watchdog(lab):
    """the watchdog of n2 does not fire, so its BMC powers it off"""
    boot = lab.boots()["n2"]
    require_failure(lab, {("fence", "n2 by watchdog")}, "drill_watchdog_did_not_reset",
                    "--fence", "n2", "--by", "watchdog", "--node", "n1", "n2", *FENCE, node="n2")
    expect(lab.boots()["n2"] != boot and not lab.watchdogs["n2"].resets(), "the BMC has fenced n2")
    wait_until(lambda: lab.node("n2")["watchdog"], 30.0, "n2 arms its watchdog", 0.5)
    watchdog = lab.node("n2")["watchdog"]
    expect(not watchdog["trusted"], f"the cluster no longer relies on it: {watchdog}")
    expect("alarm_watchdog_failed_drill" in lab.alarms(), "the alarm stays after the drill")


def _signal_drill(lab, number):
    node = lab.cluster.node("n1")
    pid = node.run(["pgrep", "-f", "^clusterctl --json drill"]).stdout.strip()
    node.run(["kill", f"-{int(number)}", pid])


def interruption(lab):
    """Ctrl+C while n3 is being reset"""
    process = lab.begin("--fence", "n3", "--by", "watchdog", "--node", "n1", "n3", *FENCE)
    lab.read(process, until="restore")
    wait_until(lambda: lab.status()["drill"]["fencing"], 60.0, "the fence is requested", 0.2)
    _signal_drill(lab, signal.SIGINT)
    expect(lab.finish(process).has("drill_interrupted"), "the result is the interruption")
    wait_until(lambda: lab.node("n3")["state"] == "online", 90.0, "n3 returns", 0.5)
    lab.require_clean()


def _last_task(lab, kind):
    """Returns the open task of this kind, or else the one that has ended last, or {}."""
    tasks = lab.cluster.ctl("n1", "task", "list", "--json")["tasks"]
    return next((task for task in tasks if task["kind"] == kind), {})


def interrupted_drain(lab):
    """Ctrl+C cancels a drain whose migration has stalled"""
    cluster = lab.cluster
    cluster.ctl("n1", "vm", "migrate", drills.VM, "n3")
    network.stall_migrations(cluster.topology, "n1", "c")  # the node that the VM prefers
    process = lab.begin("--fence", "n3", "--by", "bmc-n3", "--node", "n2", "n3", *FENCE)
    lab.read(process, until="restore")
    wait_until(lambda: lab.node("n3")["state"] == "maintenance", 90.0, "the drain begins", 0.5)
    _signal_drill(lab, signal.SIGINT)
    expect(lab.finish(process).has("drill_interrupted"), "the result is the interruption")
    drain = _last_task(lab, "drain")
    expect(drain["result"] == "cancelled", f"the drain is cancelled: {drain}")
    network.heal(cluster.topology)
    wait_until(lambda: _last_task(lab, "migration")["ended"], 120.0, "the migration ends", 0.5)
    cluster.ctl("n1", "vm", "migrate", drills.VM, "n1")
    view.wait_vms(cluster, "n1", {drills.VM: "n1"})
    lab.require_clean()


def interrupted_restore(lab):
    """Ctrl+C during the restore leaves nothing behind"""
    process = lab.begin("--node", "n1")
    name = lab.read(process, until="create")[-1]["notices"][0]["args"]["subject"]
    lab.read(process, until="backup")
    wait_until(lambda: _last_task(lab, "restore").get("subject") == name, 60.0,
               "the restore begins", 0.05)
    _signal_drill(lab, signal.SIGINT)
    expect(lab.finish(process).has("drill_interrupted"), "the result is the interruption")
    # A restore that was nearly complete may have succeeded.
    print(f"    the restore has ended as {_last_task(lab, 'restore')['result']}")
    lab.require_clean()
    expect(lab.repository.restic("snapshots", "--json").strip() == "[]", "no point remains")


def killed(lab):
    """the scheduled command cleans up after a killed drill, and runs none that is not due"""
    process = lab.begin("--node", "n1")
    lab.read(process, until="backup")
    _signal_drill(lab, signal.SIGKILL)
    process.wait()
    expect(lab.drill().rejected("drill_in_progress"), "the lease excludes another drill")
    wait_until(lambda: "alarm_drill_abandoned" in lab.alarms(), 120.0, "the lease ends", 2.0)
    reply = lab.drill("--scheduled")
    expect(reply.has("drill_remains_removed") and reply.has("drill_not_due"), f"{reply}")
    lab.require_clean()
    expect(lab.repository.restic("snapshots", "--json").strip() == "[]", "no point remains")


CASES = (swapped_devices, missing_bridge, local_storage, closed_ports, wrong_password, lost_write,
         undeclared_domain, interruption, interrupted_drain, interrupted_restore, broken_watchdog,
         killed)


def body(scenario):
    with scenario.witness(data=False) as witness:
        lab = drills.DrillLab(scenario, home="n1", broken=["n2"])
        for case in CASES:
            if re.search(os.environ.get("CASES", ""), case.__name__):
                scenario.step(f"{case.__name__}: {case.__doc__}")
                case(lab)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True, programs=drills.PROGRAMS)
