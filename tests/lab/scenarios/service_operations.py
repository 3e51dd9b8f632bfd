#!/usr/bin/python3
# ctest: full timeout=1500
"""Upgrades, restarts and crashes of the packaged services do not disturb a running VM.

The hosts boot systemd, and are set up by the tutorial with the previous version of the packages.
Set CLUSTERD_OLD_PACKAGES to a folder with the packages of a real previous version. By default, the
test uses the current packages with a lower version number.
"""

import contextlib
import glob
import os
import re
import shutil
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document, hosts, system  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.host_steps import check_access, drain_and_reboot, invocation  # noqa: E402
from clusterlab.migrations import isolate_target_while_paused  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import LINKS  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import disruptions, is_settled, last_event, node_state, vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 60.0
LIBVIRTD_IDLE_TIMEOUT = 120.0
# Each command must make systemd run the unit again.
OPERATIONS = (
    ("systemctl restart corosync", "clusterd"),
    ("kill -STOP $(systemctl show --value -p MainPID clusterd)", "clusterd"),
    ("systemctl kill -s KILL corosync", "corosync"),
    ("systemctl stop libvirtd", "libvirtd"),
)


def body(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    if "CLUSTERD_OLD_PACKAGES" in os.environ:
        shutil.copytree(os.environ["CLUSTERD_OLD_PACKAGES"], f"{shared}/old")
    else:
        make_older(f"{shared}/packages", f"{shared}/old")
    tutorial = Tutorial(scenario, f"{hosts.SHARED}/old")
    with scenario.witness() as witness:
        tutorial.prepare(migratable=True)
        # Setup then leaves libvirtd alone, which check_access and enable_migration depend on.
        cluster.node("n1").shell(
            "mkdir -p /etc/pki/CA; openssl req -x509 -newkey rsa:2048 -nodes -days 365"
            " -subj /CN=other -keyout /dev/null -out /etc/pki/CA/cacert.pem")
        tutorial.follow(until="Test the failover")
        check_access(scenario)
        upgrade(scenario, version_of(f"{shared}/old"), version_of(f"{shared}/packages"))
        enable_migration(scenario)
        idle_since, idle = time.monotonic(), invocation(cluster.node("n3"), "libvirtd")
        for command, unit in OPERATIONS:
            operate(scenario, command, unit)
        scenario.step("libvirtd does not exit on a host without VMs")
        holds_for(lambda: invocation(cluster.node("n3"), "libvirtd") == idle,
                  idle_since + LIBVIRTD_IDLE_TIMEOUT + 5 - time.monotonic(), "libvirtd runs", 2.0)
        isolate_target_while_paused(scenario, VM, "n3", via="n2")
        power_off(scenario, drain_and_reboot(scenario, witness.records))
    scenario.require_no_duplicates(witness)


@contextlib.contextmanager
def undisturbed(scenario, text):
    """Checks that the cluster settles after the steps inside, and that the VM is not affected."""
    scenario.step(text)
    cluster = scenario.cluster
    before, since = cluster.qemu_pids(), last_event(cluster, "n2")
    yield
    wait_until(lambda: all(is_settled(cluster, via, {VM: "n1"}) for via in cluster.nodes), DEADLINE,
               "the cluster has settled", 0.2)
    expect(cluster.qemu_pids() == before, "the guest keeps its process")
    found = disruptions(cluster, "n2", since)
    expect(not found, f"nothing was lost, fenced, started or stopped: {found}")


def upgrade(scenario, old, new):
    cluster = scenario.cluster
    versions = dict.fromkeys(cluster.nodes, old)

    def reported():
        reply = cluster.ctl_json("n2", "cluster", "upgrade-check")
        return reply.returncode == 0 and versions == {
            node["name"]: node["version"] for node in reply.final["nodes"]}
    for name, node in cluster.nodes.items():
        with undisturbed(scenario, f"{name} is upgraded from {old} to {new}"):
            cluster.ctl(name, "cluster", "upgrade-check", name)
            node.shell(f"apt-get install -y {hosts.PACKAGES}/*.deb")
            versions[name] = new
            wait_until(reported, DEADLINE, f"the versions are {versions}")


def enable_migration(scenario):
    certificates, sockets, check = document.blocks("guide/placement.md", "Enable live migration")
    nodes = scenario.cluster.nodes
    clients = "".join(f"{name} {node.plan.address(link)}\n"
                      for name, node in nodes.items() for link in LINKS)
    with undisturbed(scenario, "live migration is enabled as the how-to describes it"):
        nodes["n1"].shell(certificates.text)
        for node in nodes.values():
            node.write("/etc/clusterd/libvirt-clients", clients)
            node.shell(sockets.text)
    wait_until(lambda: nodes["n1"].shell(*check.commands).splitlines() == check.output, DEADLINE,
               f"doctor prints {check.output}", 1.0)


def operate(scenario, command, unit):
    node = scenario.cluster.node("n1")
    with undisturbed(scenario, f"n1# {command}"):
        before = invocation(node, unit)
        node.shell(command)
        took = wait_until(lambda: invocation(node, unit) not in (None, before), DEADLINE,
                          f"{unit} runs again", 0.2)
        scenario.measured(f"{unit} runs again after", took)


def power_off(scenario, node):
    scenario.step(f"{node.name} is shut down: its VM migrates, and the host stays off")
    cluster = scenario.cluster
    since = last_event(cluster, "n1")
    node.run(["systemctl", "poweroff"], check=False)
    wait_until(lambda: not node.powered, DEADLINE, f"{node.name} is off")
    cluster.wait_formed(set(cluster.nodes) - {node.name})
    wait_until(lambda: node_state(cluster, "n1", node.name) == "offline", DEADLINE,
               f"{node.name} is offline")
    vm = vms(cluster, "n1")[VM]
    expect(vm["state"] == "running" and vm["node"] != node.name, f"the VM has left: {vm}")
    found = disruptions(cluster, "n1", since)
    expect(not found, f"nothing was lost, fenced, started or stopped: {found}")


def make_older(packages, folder):
    """Rebuilds the packages with a lower version number."""
    os.mkdir(folder)
    current = version_of(packages)
    older = re.sub("[0-9]", "0", current)  # the same length, because it is patched into the binary
    for package in ("clusterd", "clusterctl", "clusterd-backup"):
        root = f"{folder}/{package}"
        system.run(["dpkg-deb", "-R", *glob.glob(f"{packages}/{package}_*.deb"), root])
        replace(f"{root}/DEBIAN/control", f"\nVersion: {current}", f"\nVersion: {older}")
        replace(f"{root}/DEBIAN/control", f"clusterctl (= {current})", f"clusterctl (= {older})")
        if package == "clusterd":
            replace(f"{root}/usr/sbin/clusterd", f"\0{current}\0", f"\0{older}\0")
        system.run(["dpkg-deb", "-Znone", "-b", root, folder])


def replace(path, old, new):
    with open(path, "rb") as file:
        content = file.read()
    with open(path, "wb") as file:
        file.write(content.replace(old.encode(), new.encode()))


def version_of(folder):
    """Returns the version that the packaged daemon reports."""
    package, = glob.glob(f"{folder}/clusterd_*.deb")
    return system.run(["dpkg-deb", "-f", package, "Version"]).stdout.strip()


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", programs=HOST_PROGRAMS)
