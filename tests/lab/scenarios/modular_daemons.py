#!/usr/bin/python3
# ctest: full timeout=1200
"""Setup, migration, reboots and a failover work with virtqemud and virtproxyd instead of libvirtd.

libvirtd is disabled but not masked, so a unit or a script that started it would stop virtqemud.
"""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import hosts, network, system  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.host_steps import check_access, drain_and_reboot, invocation, reboot  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import doctor, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
DRIVERS = "qemu,network,nodedev,nwfilter,secret,storage"
SOCKETS = f"/run/libvirt/{{libvirt,virt{{{DRIVERS}}}d}}-sock{{,-ro}}"
NETWORK = (f"<network><name>tenant</name><forward mode='bridge'/>"
           f"<bridge name='{network.GUEST_BRIDGE}'/></network>")
# QEMU gets a group with a name and a number that are not Debian's. Without a default URI, Debian's
# library would connect libvirt-guests to virtproxyd, which cannot start during a shutdown.
CONVERT = f"""
systemctl disable --now libvirtd.service libvirtd{{,-ro,-admin}}.socket
tar -C / -xf {hosts.SHARED}/modular.tar
useradd --system --user-group qemu
printf 'user = "qemu"\\ngroup = "qemu"\\n' >>/etc/libvirt/qemu.conf
echo 'uri_default = "qemu:///system"' >>/etc/libvirt/libvirt.conf
systemctl daemon-reload
systemctl enable --now virt{{proxy,{DRIVERS}}}d{{,-ro,-admin}}.socket
echo "{NETWORK}" >tenant.xml
virsh 'net-define tenant.xml; net-autostart tenant; net-start tenant'
"""


def body(scenario):
    cluster = scenario.cluster
    first = cluster.node("n1")
    convert(scenario)
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        before = invocation(first, "virtqemud")
        tutorial.prepare(migratable=True)
        first.shell(f"virsh attach-interface {VM} network tenant --model virtio --live --config")
        tutorial.follow(until="Test the failover")
        expect(before and invocation(first, "virtqemud") == before, "virtqemud has kept running")
        check_access(scenario)
        check_host(scenario, first)
        restart_network_daemon(scenario)
        second = drain_and_reboot(scenario, witness.records)
        reboot(scenario, second, witness.records)
        check_shutdown_order(second)
        wait_online(cluster)
        check_host(scenario, first)

        scenario.step("the VM migrates to n1, whose virtproxyd is started by its TLS socket")
        first.shell("systemctl stop virtproxyd.service")
        cluster.ctl("n1", "vm", "migrate", VM, "--to", "n1", timeout=DEADLINE)
        wait_vms(cluster, "n2", {VM: "n1"})
        expect(invocation(first, "virtproxyd"), "the migration has used virtproxyd")
        cluster.ctl("n1", "cluster", "replace-certificates", timeout=DEADLINE)
        second.shell("virsh -c qemu+tls://n1/system hostname")
        written = witness.records.wait_write(VM)
        tutorial.follow(until="Pull the power cords")
        witness.records.wait_new_boot(VM, after=written, deadline=DEADLINE)
    scenario.require_no_duplicates(witness)
    leave(scenario, first)


def convert(scenario):
    scenario.step("the hosts change to the modular daemons")
    archive = system.run([f"{REPOSITORY}/tests/lab/build-modular-libvirt"], timeout=600).stdout
    shutil.copy(archive.strip(), f"{scenario.cluster.topology.shared_directory}/modular.tar")
    for node in reversed(scenario.cluster.nodes.values()):  # an idle virtqemud exits after 120 s
        node.shell(CONVERT)
        expect(socket_modes(node) == {"666:root"}, "libvirt opens its sockets to every user")


def socket_modes(node):
    return set(node.shell(f"stat -c %a:%G {SOCKETS}").split())


def check_host(scenario, node):
    scenario.step(f"the sockets and the port of {node.name} are restricted, as doctor reports")
    cluster = scenario.cluster
    expect(not invocation(node, "libvirtd"), "libvirtd is not running")
    expect(socket_modes(node) == {"660:libvirt"}, f"the sockets have {socket_modes(node)}")
    node.shell("echo 'max_clients = 100' >/etc/libvirt/libvirtd.conf")  # no daemon reads it
    wait_until(lambda: doctor(cluster, node.name)[0] == 0, DEADLINE, "doctor finds no problem", 1.0)
    checks = doctor(cluster, node.name)[1]
    expect(has(checks, "doctor_migration_ok") and has(checks, "doctor_libvirt_port_ok")
           and not has(checks, "doctor_libvirt_socket_exposed", "doctor_libvirt_limit_shared"),
           f"doctor reports a working, restricted libvirt: {checks}")
    opened = node.shell(f"chmod o+rw {SOCKETS}; echo {SOCKETS}").split()
    exposed = find(doctor(cluster, node.name)[1], "doctor_libvirt_socket_exposed")
    expect({one["args"]["path"] for one in exposed} == set(opened), f"doctor finds all: {exposed}")
    node.shell(f"chmod o= {SOCKETS}")


def check_shutdown_order(node):
    stopped = node.shell(
        "journalctl -b -1 -o cat --output-fields=UNIT JOB_TYPE=stop JOB_RESULT=done").split()
    stopped.reverse()  # only the last stop of a unit counts
    clusterd, guests, *daemons = (stopped.index(f"{unit}.service") for unit in (
        "clusterd", "libvirt-guests", "virtqemud", "virtnetworkd"))
    expect(clusterd > guests > max(daemons), f"the guests stop before libvirt: {stopped[::-1]}")


def restart_network_daemon(scenario):
    scenario.step("the VM's network is still checked after a restart of virtnetworkd")
    cluster = scenario.cluster

    def causes():
        return [one["cause"] for one in vms(cluster, "n1")[VM]["readiness"]["problems"]
                if (one["node"], one["kind"]) == ("n3", "network")]
    cluster.node("n3").shell("systemctl restart virtnetworkd; virsh net-destroy tenant")
    doctor(cluster, "n3")  # repeats the checks
    wait_until(lambda: causes() == ["inactive"], DEADLINE, "n3 reports the stopped network", 0.5)
    cluster.node("n3").shell("virsh net-start tenant")
    wait_until(lambda: not causes(), DEADLINE, "n3 reports the started network", 0.5)


def leave(scenario, node):
    scenario.step(f"the last step of `node remove` closes the TLS port of {node.name}")
    wait_until(lambda: node.powered, DEADLINE, f"{node.name} is powered on")
    node.wait_booted()
    wait_online(scenario.cluster)
    node.shell("echo 0 | /usr/share/clusterd/setup-host leave")
    expect(not node.shell("ss -Hltn sport = :16514"), "the port is closed")
    expect(invocation(node, "virtqemud"), "virtqemud still runs")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", programs=HOST_PROGRAMS)
