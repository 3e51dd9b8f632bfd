#!/usr/bin/python3
# ctest: full
"""A real Prometheus fires each alert when its condition holds, and at no other time.

No alert fires in a healthy cluster. The test then causes a broken fence device, an undeclared VM,
and a power loss with its failover and the loss of the reserve. Each alert must end with its cause,
and the downtime must not exceed the prediction.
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
# With these capacities, the loss of one node uses up the reserve.
VM_CAPACITY = {"n1": 1, "n2": 1, "n3": 2, "n4": 2}
QUIET_SECONDS = 12.0
DEADLINE = 40.0
# These panels show errors that this scenario does not cause.
MAY_BE_EMPTY = {"libvirt errors", "Corosync link failures"}
FAILOVER_ALERT_SECONDS = 60.0  # the minimum duration of the failover alert
DEVICE_RETRY_SECONDS = 60.0  # until an unresponsive fence device is queried again


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1,
                       vm_capacity=VM_CAPACITY,
                       fence_timeout="8s", timers="{ fence_monitor_interval: 10s }")
    wait_online(cluster)
    wait_vms(cluster, "n1", HOMES)
    begin = time.time()
    with Monitoring(cluster) as monitoring:
        no_alert_fires(scenario, monitoring)
        fence_device_breaks(scenario, cluster, monitoring)
        undeclared_vm_runs(scenario, cluster, monitoring)
        forecast = vms(cluster, "n2")["vm1"]["downtime_ms"]
        node_dies(scenario, cluster, monitoring)
        downtime_was_predicted(scenario, cluster, forecast)
        alerts_end(scenario, cluster, monitoring)
        dashboards_have_data(scenario, cluster, monitoring, begin)


def no_alert_fires(scenario, monitoring):
    scenario.step(f"no alert fires for {QUIET_SECONDS:g} s in a healthy cluster")

    def quiet():
        expect(monitoring.fired() == set(), f"no alert has fired: {monitoring.fired()}")
        return monitoring.alerts() == set()
    holds_for(quiet, QUIET_SECONDS, "Alertmanager has no alert", 0.5)


def fires(scenario, monitoring, name, subject=""):
    took = wait_until(lambda: (name, subject) in monitoring.alerts(), DEADLINE,
                      f"{name} {subject}", 0.2)
    scenario.step(f"    {name} {subject} after {took:.1f} s")


def ends(scenario, monitoring, name, subject="", deadline=DEADLINE):
    took = wait_until(lambda: (name, subject) not in monitoring.alerts(), deadline,
                      f"the end of {name} {subject}", 0.2)
    scenario.step(f"    {name} {subject} ended after {took:.1f} s")


def fence_device_breaks(scenario, cluster, monitoring):
    scenario.step("the BMC of n2 stops responding while n2 is healthy")
    cluster.bmc("n2").stop()
    fires(scenario, monitoring, "ClusterdFenceDeviceBroken", "n2")
    expect(cluster.node("n2").powered, "n2 keeps running")
    cluster.bmc("n2").start()


def undeclared_vm_runs(scenario, cluster, monitoring):
    scenario.step("an undeclared VM is started on n3 with virsh")
    node = cluster.node("n3")
    guest = Guest("manual", 40, cluster.topology.shared_directory)
    guest.make_disk()
    xml = os.path.join(cluster.topology.directory, "manual.xml")
    write_file(xml, guest.domain_xml())
    node.run(["virsh", "create", xml])
    took = wait_until(lambda: status(cluster, "n1")["undeclared"], 5.0, "n1 reports the VM")
    scenario.step(f"    another node reports it after {took:.2f} s")
    scenario.step("\n" + cluster.ctl("n1", "discover"))
    found = cluster.ctl("n1", "discover", "--json")["undeclared"][0]
    expect((found["name"], found["node"], found["uuid"]) == ("manual", "n3", guest.uuid),
           f"discover identifies the VM: {found}")
    fires(scenario, monitoring, "ClusterdVmUndeclared", "manual")
    adopt = ("discover", "--adopt", "manual", "--to", "/var/log/new")
    reply = cluster.ctl_json("n1", *adopt)
    expect(reply.rejected("ctl_adopt_on_other_node", node="n3"),
           f"the VM can be adopted only on its own node: {reply}")
    scenario.step("the files written by `discover --adopt` are applied, and the VM keeps running")
    before = cluster.qemu_pids()[guest.uuid]
    cluster.ctl("n3", *adopt)
    cluster.ctl("n3", "apply", "-f", "/var/log/new/manual.yaml")
    wait_vms(cluster, "n1", {"manual": "n3"})
    expect(cluster.qemu_pids()[guest.uuid] == before, "the VM keeps its process")
    ends(scenario, monitoring, "ClusterdVmUndeclared", "manual")


def node_dies(scenario, cluster, monitoring):
    scenario.step("n1 loses power")
    cluster.node("n1").power_cut()
    fires(scenario, monitoring, "ClusterdNodeLost", "n1")
    fires(scenario, monitoring, "ClusterdFailover")
    fires(scenario, monitoring, "ClusterdReserveLost")
    wait_vms(cluster, "n2", {"vm1": "n4"})


def downtime_was_predicted(scenario, cluster, forecast):
    record = cluster.ctl("n2", "failover", "list", "--json")
    took = record["detection_ms"] + record["failovers"][-1]["phases_ms"]["last_active"]
    scenario.step(f"    vm1 was down for at most {took} ms; predicted: {forecast}")
    expect(took <= forecast["total"], "the downtime is within the prediction")


def alerts_end(scenario, cluster, monitoring):
    scenario.step("n1 returns: every alert ends")
    cluster.node("n1").boot()
    ends(scenario, monitoring, "ClusterdNodeLost", "n1")
    ends(scenario, monitoring, "ClusterdFenceDeviceBroken", "n2", DEVICE_RETRY_SECONDS + DEADLINE)
    ends(scenario, monitoring, "ClusterdReserveLost")
    ends(scenario, monitoring, "ClusterdFailover", "", FAILOVER_ALERT_SECONDS + DEADLINE)
    expected = {"ClusterdFenceDeviceBroken", "ClusterdVmUndeclared", "ClusterdNodeLost",
                "ClusterdFailover", "ClusterdReserveLost"}
    expect(monitoring.fired() == expected, f"no other alert fired: {monitoring.fired()}")


def dashboards_have_data(scenario, cluster, monitoring, begin):
    """Set CLUSTERD_PICTURES=FOLDER to also draw the dashboards for the documentation."""
    filled = dashboards.filled(monitoring, begin, time.time(),
                               {"cluster": "lab", "node": "n2", "vm": "vm1"})
    empty = {panel["title"] for dashboard in filled for panel in dashboard["panels"]
             if not panel["series"] and dashboard["name"] != "backups"}  # no repository is declared
    count = sum(len(dashboard["panels"]) for dashboard in filled)
    scenario.step(f"{count} panels of {len(filled)} dashboards; empty: {sorted(empty)}")
    expect(empty <= MAY_BE_EMPTY, f"every panel has data: {sorted(empty - MAY_BE_EMPTY)}")
    if "CLUSTERD_PICTURES" in os.environ:
        data = os.path.join(cluster.topology.directory, "dashboards.json")
        write_file(data, json.dumps(filled))
        subprocess.run([os.path.join(REPOSITORY, "tests/web/dashboards.mjs"), data], check=True)


if __name__ == "__main__":
    run(body, programs=capabilities.ALERTS_PROGRAMS)
