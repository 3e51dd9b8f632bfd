#!/usr/bin/python3
# ctest: full timeout=900
"""The daemon of a receiving node dies while a guest works there. When its last process has ended,
another node takes the plan, and a site failover needs neither a fence nor an operator (D6).

These nodes have no systemd, so the test puts the services into the cgroups of their units.
"""

import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.freezer import Freezer  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import TIMEOUT, Payload  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

LOCAL_GUEST = """<domain type='qemu'><name>local</name><memory unit='MiB'>32</memory>
<os><type arch='x86_64'>hvm</type></os></domain>"""
TWO_CENSUSES = 35.0


def write_control(group, name, value):
    with open(os.path.join(group, name), "w", encoding="ascii") as file:
        file.write(str(value))


def move_to_unit(node, service, unit):
    """Moves a service and its children into the cgroup of `unit`, and returns its directory."""
    parent = Freezer(node.topology.namespace(node.name), unified=True).group
    group = os.path.join(parent, unit)
    os.makedirs(group, exist_ok=True)
    pid = node.service_pid(service)
    write_control(group, "cgroup.procs", pid)
    children = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, text=True,
                              check=False)
    for child in children.stdout.split():
        try:
            write_control(group, "cgroup.procs", child)
        except ProcessLookupError:
            continue  # a short job has ended
    return group


def start_local_guest(site, node):
    path = os.path.join(site.topology.directory, "local.xml")
    write_file(path, LOCAL_GUEST)
    node.run(["virsh", "create", path])
    wait_until(lambda: view.status(site, "n3")["undeclared"], TIMEOUT, "the guest is known", 0.5)
    return node.run(["virsh", "domid", "local"]).stdout


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    first = recovery.node("n1")
    sites.via = lambda site: "n3" if site is recovery else "n1"

    def receiver():
        return sites.plan(recovery).get("receiving_node")

    with scenario.witness(data=False) as witness:
        sites.protect({"vm1": "n1"})
        expect(receiver() == "n1", f"the receiving node: {receiver()}")
        guest = start_local_guest(recovery, first)
        move_to_unit(first, "heartbeat", "clusterd-heartbeat.service")
        unit = move_to_unit(first, "clusterd", "clusterd.service")

        scenario.step("the daemon dies, and the plan stays while a process is left in its unit")
        with first.popen(["cat"], stdin=subprocess.PIPE,
                         preexec_fn=lambda: write_control(unit, "cgroup.procs", 0)):
            first.hold_service("clusterd")
            holds_for(lambda: receiver() not in ("n2", "n3"), TWO_CENSUSES, "n1 keeps the plan", 2)
            write_control(unit, "cgroup.kill", 1)  # as systemd does

        scenario.step("the unit is empty, so another node receives the replica")
        wait_until(lambda: receiver() in ("n2", "n3"), 90.0, "the plan has moved", 1.0)
        payload = Payload.write(sites, "vm1")
        sites.wait_protected(recovery)

        scenario.step("a failover recovers that write, and the guest of n1 keeps running")
        sites.power_cut(home)
        sites.fail_over(recovery)
        sites.wait_owner(recovery)
        expect(payload.is_in(sites, "vm1"), "the recovered guest lacks its data")
        expect(first.powered and first.run(["virsh", "domid", "local"]).stdout == guest,
               "the guest of n1 was interrupted")
        first.release_service("clusterd")
        view.wait_online(recovery)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=3, token_ms=5000)
