#!/usr/bin/python3
# ctest: full
"""An acknowledged warning is quiet on all nodes, until it becomes worse or its period ends.

The warning is that of a guest that has powered itself off. It is acknowledged with clusterctl and
in a real browser.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint, restart_with, tls_files  # noqa: E402
from clusterlab import capabilities  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import initialize_and_wait, status, wait_agents  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from web_page import browser  # noqa: E402

DEADLINE = 60.0
CODE = "alarm_vm_shut_down"
PROBLEM = "vm_shut_down"
PASSWORD = "correct horse battery"  # also in tests/web/acknowledge.mjs
HOMES = {"vm1": "n1", "vm2": "n1"}


def body(scenario):
    cluster = scenario.cluster
    initialize_and_wait(cluster, HOMES, workers=["n1"], vms_per_node=2)
    restart_with(cluster, "n3", "web_actions: true\nweb_config: /etc/clusterd/web.yml\n",
                 tls_files(cluster, ["n3"]))
    wait_agents(cluster, HOMES)

    scenario.step("vm1 powers itself off, and the warning is acknowledged")
    in_guest(cluster, "vm1", "poweroff -f", wait=False)
    wait_for(cluster, raised={"vm1"})
    expect(PROBLEM in {alarm["problem"]
                       for alarm in cluster.ctl("n1", "alarm", "list", "--json")["alarms"]},
           "the list has the id")
    for words, code in ((["vm_drift", "--reason", "r"], 1), ([PROBLEM, "--reason", " "], 1),
                        ([PROBLEM, "--reason", "r", "--for", "2y"], 2)):
        result = cluster.ctl_result("n1", "alarm", "acknowledge", *words)
        expect(result.returncode == code, f"{words} exits with {code}: {result}")
    scenario.step(cluster.ctl("n1", "alarm", "acknowledge", PROBLEM, "--reason", "TICKET-7"))
    wait_for(cluster, acknowledged={"vm1"})
    for command in (["status"], ["alarm", "list"]):
        text = cluster.ctl("n2", *command)
        scenario.step(text)
        expect("TICKET-7" in text, "the acknowledgement stays visible")

    scenario.step("vm2 powers itself off too, which is worse")
    in_guest(cluster, "vm2", "poweroff -f", wait=False)
    wait_for(cluster, raised=set(HOMES))

    scenario.step("an operator acknowledges that in the browser, and takes it back")
    cluster.node("n1").run(["clusterctl", "user", "create", "alice", "--role", "operator"],
                           stdin_text=PASSWORD + "\n")
    with browser(cluster, "acknowledge.mjs", f"https://{endpoint(cluster, 'n3')}") as next_report:
        expect(next_report()["done"], "the browser has finished")
    wait_for(cluster, raised=set(HOMES))
    actions = [record["action"] for record in cluster.ctl("n3", "audit", "--json")["records"]
               if record["user"] == "user alice" and record["outcome"] == "done"]
    expect(actions == ["login", "alarm acknowledge", "alarm unacknowledge"], f"audit: {actions}")

    scenario.step("the warning is raised again when its period ends")
    cluster.ctl("n1", "alarm", "acknowledge", PROBLEM, "--reason", "lunch", "--for", "20s")
    wait_for(cluster, acknowledged=set(HOMES))
    wait_for(cluster, raised=set(HOMES))
    expect(status(cluster, "n2")["acknowledged"] == [], "the acknowledgement has expired")


def wait_for(cluster, raised=frozenset(), acknowledged=frozenset()):
    """Waits until the status, `health` and the metrics of n2 agree on these VMs."""
    def named(alarms):
        return {alarm["args"].get("vm") for alarm in alarms} & set(HOMES)

    def agrees():
        report, metrics = status(cluster, "n2"), cluster.metrics("n2")
        health = cluster.ctl_json("n2", "health").documents[-1]
        return (named(report["alarms"]) == named(health["problems"]) == raised
                and len(metrics.all("clusterd_alarm", code=CODE, scope="cluster")) == len(raised)
                and metrics.value("clusterd_alarms_acknowledged") == len(acknowledged)
                and named(alarm for one in report["acknowledged"]
                          for alarm in one["alarms"]) == acknowledged)
    wait_until(agrees, DEADLINE, f"raised: {set(raised)}, acknowledged: {set(acknowledged)}", 0.5)


if __name__ == "__main__":
    run(body, node_count=3, programs=capabilities.WEB_PROGRAMS)
