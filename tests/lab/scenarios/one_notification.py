#!/usr/bin/python3
# ctest: full timeout=600
"""A lost host is one problem in `status` and `health`, and one notification from Alertmanager.

Prometheus and Alertmanager run with the example files. The host's BMC is dead, so its VMs stay down
until the test runs the command that the alarm names.
"""

import json
import os
import pathlib
import re
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, network  # noqa: E402
from clusterlab.monitoring import Monitoring  # noqa: E402
from clusterlab.problems import causes  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import status, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
VM_CAPACITY = {"n1": 1, "n2": 1, "n3": 1, "n4": 1}  # the loss of one node uses up the reserve
DEADLINE = 100.0  # the alerts wait for a minute
GROUP_WAIT = 10.0
RECEIVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open(sys.argv[1], "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])).strip() + b"\\n")
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 9099), Handler).serve_forever()
"""


def example_configuration():
    """Returns the example, with a receiver for the operators and with shorter waits."""
    text = pathlib.Path(REPOSITORY, "etc/prometheus/alertmanager.yml").read_text()
    text = re.sub(r"(name: operators).*", r"\1\n    webhook_configs: "
                  '[ { url: "http://127.0.0.1:9099", send_resolved: false } ]', text)
    text = re.sub(r"tls_config: .*", "", text)
    waits = f"  group_wait: {GROUP_WAIT:g}s\n  group_interval: 2s\n"
    return text.replace("\nroute:\n", f"\nroute:\n{waits}")


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1", "n2", "n3"], backup="n4", vms_per_node=1,
                       vm_capacity=VM_CAPACITY, fence_timeout="4s")
    wait_online(cluster)
    wait_vms(cluster, "n1", HOMES)
    received = pathlib.Path(cluster.topology.directory, "notifications")
    received.touch()

    def notifications():
        return [[(alert["labels"]["alertname"], alert["labels"].get("node"))
                 for alert in json.loads(line)["alerts"]]
                for line in received.read_text().splitlines()]
    with subprocess.Popen([*network.enter(cluster.topology.switch_namespace), sys.executable, "-c",
                           RECEIVER, received]) as receiver:
        try:
            with Monitoring(cluster, example_configuration()) as monitoring:
                lose_host(scenario, monitoring, notifications)
        finally:
            receiver.kill()


def lose_host(scenario, monitoring, notifications):
    cluster = scenario.cluster
    scenario.step("n1 and its BMC lose power")
    cluster.bmc("n1").stop()
    cluster.node("n1").power_cut()
    effects = {("ClusterdVmDown", "vm1"), ("ClusterdReserveLost", "")}
    wait_until(lambda: effects <= monitoring.alerts("suppressed") and notifications(), DEADLINE,
               "Alertmanager has notified the operators, and inhibits the effects", 0.5)
    stalled = [("ClusterdFencingStalled", "n1")]
    holds_for(lambda: notifications() == [stalled], 1.5 * GROUP_WAIT,
              f"there is one notification: {notifications()}", 0.5)

    scenario.step("\n" + cluster.ctl("n2", "status"))
    alarms = status(cluster, "n2")["alarms"]
    cause, = causes(alarms)
    expect(len(alarms) > 2 and cause["args"]["node"] == "n1" and cause["down"] == ["vm1"],
           f"the lost node explains all alarms: {alarms}")
    health = cluster.ctl_result("n2", "health", "--json")
    reported, = causes(json.loads(health.stdout)["problems"])
    expect(health.returncode == 2 and reported["advice"] == cause["advice"], f"{health.stdout}")

    scenario.step(f"the operator runs `{cause['advice']['command']}`")
    cluster.ctl("n2", *cause["advice"]["command"].split()[1:], "--confirm", "n1")
    wait_vms(cluster, "n2", {"vm1": "n4"})
    scenario.step("\n" + cluster.ctl("n2", "status"))
    dead = [("ClusterdNodeLost", "n1")]
    wait_until(lambda: len(notifications()) > 1, DEADLINE, "the node is reported as dead", 0.5)
    holds_for(lambda: notifications() == [stalled, dead], 1.5 * GROUP_WAIT,
              f"the dead node is one notification: {notifications()}", 0.5)


if __name__ == "__main__":
    run(body, programs=capabilities.ALERTS_PROGRAMS)
