#!/usr/bin/python3
# ctest: full
"""Nodes are renamed with the documented procedure, and a failover works before and after `apply`.

The same `apply` changes the XML of a VM, which appears as a diff.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import initialize_and_wait, node_state, status, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

SUFFIX = ".example.org"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness(data=False) as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1)
        rename_in_corosync(scenario, cluster)
        scenario.step("n1 loses power while the declarations have the old names")
        cluster.node("n1").power_cut()
        scenario.measured("vm1 runs on n2 after", wait_vms(cluster, "n3", {"vm1": "n2"}))
        cluster.node("n1").boot()
        wait_until(lambda: node_state(cluster, "n3", "n1") == "online", 60.0, "n1 has rejoined")
        before = cluster.qemu_pids()
        apply_new_names(scenario, cluster)
        expect(cluster.qemu_pids() == before, "vm1 keeps running")
        scenario.step("n2 loses power")
        cluster.node("n2").power_cut()
        scenario.measured("vm1 runs on n1 after", wait_vms(cluster, "n3", {"vm1": "n1" + SUFFIX}))
    scenario.require_no_duplicates(witness)


def rename_alarms(cluster):
    return find(status(cluster, "n3")["alarms"], "alarm_node_renamed")


def rename_in_corosync(scenario, cluster):
    scenario.step("all nodes get new names in corosync.conf, and Corosync reloads it")
    text = re.sub(r"\bname: (n\d+)$", rf"name: \1{SUFFIX}",
                  configs.corosync_conf(cluster.topology), flags=re.MULTILINE)
    for node in cluster.nodes.values():
        write_file(node.disk("/etc/corosync/corosync.conf"), text)
    cluster.node("n1").run(["corosync-cfgtool", "-R"])
    count = len(cluster.nodes)
    scenario.measured("each node has an alarm after", wait_until(
        lambda: len(rename_alarms(cluster)) == count, 10.0, "the alarms are raised", 0.1))
    wait_until(lambda: cluster.metrics("n3").value("clusterd_alarm", runbook="NodeRenamed")
               == count, 20.0, "the metric counts the nodes")


def edit(path, pattern, replacement):
    with open(path, encoding="utf-8") as file:
        text = file.read()
    write_file(path, re.sub(pattern, replacement, text))


def apply_new_names(scenario, cluster):
    scenario.step("the files are applied with the new names and a changed domain XML")
    folder = os.path.join(cluster.topology.directory, "declarations")
    file = os.path.join(folder, "lab.yaml")
    edit(file, r"(?<=[ \[])(n\d+)(?=[:\]])", rf"\1{SUFFIX}")
    edit(os.path.join(folder, "domains", "vm1.xml"), "</name>", "</name><title>new</title>")
    for line in cluster.ctl("n3", "apply", "-f", file, "--dry-run").splitlines():
        scenario.step(f"    {line}")
    changes = cluster.ctl("n3", "--json", "apply", "-f", file)["changes"]
    diffs = [change["diff"] for change in changes if change.get("vm") == "vm1"]
    expect(len(diffs) == 1 and "\n+  <title>new</title>\n" in diffs[0], f"a diff: {changes}")
    expect(not rename_alarms(cluster), "the alarms have ended")


if __name__ == "__main__":
    run(body, node_count=3)
