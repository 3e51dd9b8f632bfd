#!/usr/bin/python3
# ctest: full
"""A selection of VMs is migrated in a real browser, and every row ends with its true result.

Only one of the five VMs may migrate at a time. libvirt rejects the migration of vm3, whose disk is
a local file. vm2 and vm5 must follow vm1 and vm4, and get their own commands during and after that
move. n3 is drained, so a second migration would lead back to n1. Finally vm3 ignores a shutdown,
and is powered off.
"""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint, restart_with, tls_files  # noqa: E402
from clusterlab import capabilities, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from web_actions import PASSWORD  # noqa: E402
from web_page import browser  # noqa: E402

HOMES = {f"vm{number}": "n1" for number in range(1, 6)}
LEADERS = {"vm2": "vm1", "vm5": "vm4"}


def declare(cluster):
    # A migration takes about four seconds, so the last ones have to wait much longer.
    view.initialize_and_wait(
        cluster, HOMES, workers=["n1"], vms_per_node=len(HOMES), hardware={"vm3": {"block": False}},
        keys={"vm3": "shutdown_timeout: 30m"}, migration="{ transport: tcp, bandwidth: 20 }",
        settings="limits: { parallel_migrations_per_node: 1 }")
    path = pathlib.Path(cluster.topology.directory, "declarations", "lab.yaml")
    text = path.read_text()
    for vm, leader in LEADERS.items():
        placement = f"{vm}.xml\n    placement: {{"
        expect(placement in text, f"{vm} has a placement")
        text = text.replace(placement, f"{placement} affinity: [{leader}],")
    path.write_text(text)
    cluster.ctl("n1", "apply", "-f", str(path))


def body(scenario):
    cluster = scenario.cluster
    declare(cluster)
    restart_with(cluster, "n3", "web_actions: true\nweb_config: /etc/clusterd/web.yml\n",
                 tls_files(cluster, ["n3"]))
    cluster.ctl("n1", "node", "drain", "n3")
    cluster.node("n1").run(["clusterctl", "user", "create", "alice", "--role", "operator"],
                           stdin_text=PASSWORD + "\n")
    since = view.last_event(cluster, "n1")
    with browser(cluster, "selection.mjs", f"https://{endpoint(cluster, 'n3')}") as next_report:
        scenario.step("an operator migrates all VMs, and has to log in again for that")
        scenario.step(str(next_report()["rows"]))
        view.wait_vms(cluster, "n1", {**dict.fromkeys(HOMES, "n2"), "vm3": "n1"})
        moves = view.kinds(cluster, "n1", since).count("migration_completed")
        expect(moves == 4, f"no VM has migrated twice: {moves} migrations")
        scenario.step("vm3 ignores its shutdown, and is powered off")
        # The guest agent and the power button run these scripts.
        in_guest(cluster, "vm3", "for script in /sbin/shutdown /etc/acpi/PWRF/00000080; do "
                 "echo '#!/bin/busybox sh' > $script; done")
        expect(next_report(resume=True)["done"], "the operator has logged out")
    expect(view.vms(cluster, "n1")["vm3"]["state"] == "stopped", "vm3 is off")


if __name__ == "__main__":
    run(body, node_count=3, programs=capabilities.WEB_PROGRAMS)
