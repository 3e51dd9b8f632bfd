#!/usr/bin/python3
# ctest: full
"""Readiness, `doctor` and the preview of a drain try what a start or a migration would do.

vm1 has the alias `pc` and runs on n1. The stopped VMs have XML that only libvirt
can validate. Firewalls close the migration ports, and the QEMU of n2 is finally downgraded.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.notices import has  # noqa: E402
from clusterlab.older_qemu import remove_newest_machine  # noqa: E402
from clusterlab.outages import close_migration_ports, open_migration_ports  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, initialize_and_wait, vms, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
DOMAIN = """<domain type='qemu'><name>{name}</name>
<uuid>5d3c1a00-0000-4000-8000-00000000000{number}</uuid><memory unit='MiB'>16</memory>
<os><type arch='x86_64' machine='{machine}'>hvm</type></os>{rest}</domain>"""
# name: (machine, XML, whether libvirt rejects it)
STOPPED = {
    "ide": ("q35", "<devices><controller type='ide'/><disk type='file' device='cdrom'>"
                   "<target dev='hda' bus='ide'/></disk></devices>", True),
    "cpu": ("pc", "<cpu><model>NoSuchModel</model></cpu>", True),
    "nics": ("pc", "<vcpu>2</vcpu><cpu mode='host-model'><topology sockets='1' cores='2' "
                   "threads='1'/></cpu><devices><interface type='hostdev'><source><address "
                   "type='pci' bus='9' slot='0' function='1'/></source><mac "
                   "address='52:54:00:00:70:01'/></interface><interface type='user'><mac "
                   "address='52:54:00:00:70:02'/></interface></devices>", False),
}


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                            vm_capacity=dict.fromkeys(cluster.nodes, 2),
                            migration="{ transport: tcp }")
        libvirt_validates_the_xml(scenario, cluster)
        closed_ports_are_found(scenario, cluster)
        the_running_machine_counts(scenario, cluster)
    scenario.require_no_duplicates(witness)


def rejecting_nodes(cluster, vm):
    problems = vms(cluster, "n1")[vm]["readiness"]["problems"]
    return {one["node"] for one in problems if one["cause"] == "rejected"}


def libvirt_validates_the_xml(scenario, cluster):
    scenario.step("each libvirt validates the XML, and is left as it was")
    folder = os.path.join(cluster.topology.directory, "declarations")
    daemon = cluster.node("n2").service_pid("libvirtd")
    text = "vms:\n"
    for number, (name, (machine, rest, _)) in enumerate(STOPPED.items()):
        write_file(f"{folder}/{name}.xml",
                   DOMAIN.format(name=name, number=number, machine=machine, rest=rest))
        text += f"  {name}: {{domain: {name}.xml, state: stopped}}\n"
    write_file(f"{folder}/stopped.yaml", text)
    cluster.ctl("n1", "apply", "-f", f"{folder}/stopped.yaml")
    expected = {name: set(cluster.nodes) if rejected else set()
                for name, (_, _, rejected) in {**STOPPED, "vm1": ("", "", False)}.items()}
    wait_until(lambda: {name: rejecting_nodes(cluster, name) for name in expected} == expected,
               DEADLINE, f"the rejections are {expected}", 1.0)
    expect(cluster.node("n2").service_pid("libvirtd") == daemon, "libvirtd has not crashed")
    expect(not domains(cluster, "n2"), "no domain was defined")


def domains(cluster, name):
    return cluster.node(name).run(["virsh", "list", "--all", "--name"]).stdout.split()


def preview(cluster, via, name):
    return cluster.ctl_json(via, "node", "drain", name, "--dry-run", timeout=DEADLINE).final


def closed_ports_are_found(scenario, cluster):
    scenario.step("n2 refuses migrations: doctor reports it, and the preview chooses n3")
    close_migration_ports(cluster, "n2")
    checks = doctor(cluster, "n1")[1]
    expect(has(checks, "doctor_migration_unreachable", nodes=["n2"])
           and has(checks, "doctor_migration_ok", nodes=["n3"]), f"only n3 works: {checks}")
    forecast = preview(cluster, "n3", "n1")
    expect(forecast["feasible"] and [one["to"] for one in forecast["migrations"]] == ["n3"]
           and has(forecast["drain_warnings"], "doctor_migration_unreachable", nodes=["n2"]),
           f"the drain would get around n2: {forecast}")
    scenario.step("n3 drops them as well: the drain is not feasible")
    close_migration_ports(cluster, "n3", "drop")
    forecast = preview(cluster, "n1", "n1")
    expect(not forecast["feasible"]
           and has(forecast["drain_problems"], "doctor_migration_unreachable", nodes=["n3"]),
           f"no target is left: {forecast}")
    left = [domains(cluster, name) for name in cluster.nodes]
    expect(left == [["vm1"], [], []], f"no test domain is left: {left}")
    scenario.step("the drain does not wait for the packets that n2 drops")
    for name in ("n2", "n3"):
        open_migration_ports(cluster, name)
    close_migration_ports(cluster, "n2", "drop")
    cluster.ctl("n1", "--timeout", "60", "node", "drain", "n1", timeout=DEADLINE)
    wait_vms(cluster, "n1", {"vm1": "n3"})
    open_migration_ports(cluster, "n2")


def the_running_machine_counts(scenario, cluster):
    scenario.step("n2 gets an older QEMU, to which vm1 cannot migrate, but on which it can start")
    machine = remove_newest_machine(cluster.node("n2"))
    wait_until(lambda: has(cluster.ctl_json("n1", "what-if", "--drain", "n3").final["staying"],
                           "excluded_machine_type"), DEADLINE, f"n2 lacks {machine}", 1.0)
    cluster.node("n3").power_cut()
    wait_vms(cluster, "n1", {"vm1": "n2"})


if __name__ == "__main__":
    run(body, node_count=3)
