#!/usr/bin/python3
"""What an operator is woken by: alerts of a real Prometheus, at the right moment and no other.

Nothing in calm times; a broken fence device before anybody needs it; a VM that nobody declared,
until it is adopted; then a host that loses its power, with the failover, and the reserve that is
gone with it. Each alert ends when its reason does. And the downtime was foreseen.
"""

import json
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, dashboards  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.monitoring import Monitoring  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
# The loss of one host takes the reserve for another one.
ROOM = {"n1": 1, "n2": 1, "n3": 2, "n4": 2}
CALM = 12.0
DEADLINE = 40.0
# Panels that stay empty as long as nothing is wrong there.
SILENT = {"Errors of libvirt", "Links that went down"}
SHOWN = 60.0  # for so long a failover is an alert, however quick it was
READ_AGAIN = 60.0  # after which a fence device that did not answer is asked again


def body(scenario):
    cluster = scenario.cluster
    cluster.found(workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1, room=ROOM,
                  fence_timeout="8s", timers="{ calibration_interval: 10s }")
    wait_online(cluster)
    wait_vms(cluster, "n1", HOMES)
    begin = time.time()
    with Monitoring(cluster) as monitoring:
        calm(scenario, monitoring)
        fence_device_breaks(scenario, cluster, monitoring)
        stranger_runs(scenario, cluster, monitoring)
        foreseen = vms(cluster, "n2")["vm1"]["downtime_ms"]
        host_dies(scenario, cluster, monitoring)
        was_foreseen(scenario, cluster, foreseen)
        all_is_well_again(scenario, cluster, monitoring)
        dashboards_show_it(scenario, cluster, monitoring, begin)


def calm(scenario, monitoring):
    scenario.step(f"calm: no alert for {CALM:g} s")

    def quiet():
        expect(monitoring.fired() == set(), f"none was ever fired: {monitoring.fired()}")
        return monitoring.alerts() == set()
    holds_for(quiet, CALM, "Alertmanager has none", 0.5)


def fires(scenario, monitoring, name, about=""):
    took = wait_until(lambda: (name, about) in monitoring.alerts(), DEADLINE,
                      f"{name} {about}", 0.2)
    scenario.step(f"    {name} {about} after {took:.1f} s")


def ends(scenario, monitoring, name, about="", deadline=DEADLINE):
    took = wait_until(lambda: (name, about) not in monitoring.alerts(), deadline,
                      f"the end of {name} {about}", 0.2)
    scenario.step(f"    {name} {about} is over after {took:.1f} s")


def fence_device_breaks(scenario, cluster, monitoring):
    scenario.step("the BMC of n2 falls silent, and nobody needs it yet")
    cluster.bmc("n2").stop()
    fires(scenario, monitoring, "ClusterdFenceDeviceBroken", "n2")
    expect(cluster.node("n2").powered, "n2 lives")
    cluster.bmc("n2").start()


def stranger_runs(scenario, cluster, monitoring):
    scenario.step("somebody starts a VM on n3 by hand")
    node = cluster.node("n3")
    guest = Guest("stranger", 40, cluster.topology.shared_directory)
    guest.make_disk()
    xml = os.path.join(cluster.topology.directory, "stranger.xml")
    write_file(xml, guest.domain_xml())
    node.run(["virsh", "create", xml])
    took = wait_until(lambda: status(cluster, "n1")["undeclared"], 5.0, "n1 tells of it")
    scenario.step(f"    another node tells of it after {took:.2f} s")
    scenario.step("\n" + cluster.ctl("n1", "discover"))
    found = cluster.ctl("n1", "discover", "--json")["undeclared"][0]
    expect((found["name"], found["node"], found["uuid"]) == ("stranger", "n3", guest.uuid),
           f"it is named: {found}")
    fires(scenario, monitoring, "ClusterdVmUndeclared", "stranger")
    elsewhere = cluster.ctl_result("n1", "discover", "--adopt", "stranger", "--to", "/var/log/new")
    expect(elsewhere.returncode == 1 and "n3: run this command there" in elsewhere.stderr,
           f"its definition is on its host: {elsewhere.stderr}")
    scenario.step("it is adopted: what `discover` writes `apply` takes, and it runs on untouched")
    before = cluster.qemu_pids()[guest.uuid]
    cluster.ctl("n3", "discover", "--adopt", "stranger", "--to", "/var/log/new")
    cluster.ctl("n3", "apply", "-f", "/var/log/new/stranger.yaml")
    wait_vms(cluster, "n1", {"stranger": "n3"})
    expect(cluster.qemu_pids()[guest.uuid] == before, "the same process")
    ends(scenario, monitoring, "ClusterdVmUndeclared", "stranger")


def host_dies(scenario, cluster, monitoring):
    scenario.step("n1 loses its power")
    cluster.node("n1").power_cut()
    fires(scenario, monitoring, "ClusterdNodeLost", "n1")
    fires(scenario, monitoring, "ClusterdFailover")
    fires(scenario, monitoring, "ClusterdReserveLost")
    wait_vms(cluster, "n2", {"vm1": "n4"})


def was_foreseen(scenario, cluster, foreseen):
    record = cluster.ctl("n2", "failover", "list", "--json")
    took = record["detection_ms"] + record["failovers"][-1]["phases_ms"]["last_active"]
    scenario.step(f"    vm1 was down for at most {took} ms, foreseen were {foreseen}")
    expect(took <= foreseen["total"], "no longer than foreseen")


def all_is_well_again(scenario, cluster, monitoring):
    scenario.step("n1 returns: every alert ends")
    cluster.node("n1").boot()
    ends(scenario, monitoring, "ClusterdNodeLost", "n1")
    ends(scenario, monitoring, "ClusterdFenceDeviceBroken", "n2", READ_AGAIN + DEADLINE)
    ends(scenario, monitoring, "ClusterdReserveLost")
    ends(scenario, monitoring, "ClusterdFailover", "", SHOWN + DEADLINE)
    expected = {"ClusterdFenceDeviceBroken", "ClusterdVmUndeclared", "ClusterdNodeLost",
                "ClusterdFailover", "ClusterdReserveLost"}
    expect(monitoring.fired() == expected, f"nothing else was fired: {monitoring.fired()}")


def dashboards_show_it(scenario, cluster, monitoring, begin):
    """With CLUSTERD_PICTURES=FOLDER they are drawn there, for the documentation."""
    filled = dashboards.filled(monitoring, begin, time.time(),
                               {"cluster": "lab", "node": "n2", "vm": "vm1"})
    empty = {panel["title"] for dashboard in filled for panel in dashboard["panels"]
             if not panel["series"]}
    count = sum(len(dashboard["panels"]) for dashboard in filled)
    scenario.step(f"{count} panels of {len(filled)} dashboards; empty: {sorted(empty)}")
    expect(empty <= SILENT, f"every panel has something to show: {sorted(empty - SILENT)}")
    if "CLUSTERD_PICTURES" in os.environ:
        data = os.path.join(cluster.topology.directory, "dashboards.json")
        write_file(data, json.dumps(filled))
        subprocess.run([os.path.join(REPOSITORY, "tests/web/dashboards.mjs"), data], check=True)


if __name__ == "__main__":
    run(body, programs=capabilities.ALERTS_PROGRAMS)
