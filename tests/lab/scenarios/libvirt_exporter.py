#!/usr/bin/python3
# ctest: full timeout=400
"""Debian's libvirt exporter, set up as in the monitoring guide, gives the load of each VM.

The exporter's arguments and the queries come from the guide, and the scrape job comes from
etc/prometheus/prometheus.yml. The series must have the labels of clusterd's metrics, and the
queries must follow a VM through a live migration.
"""

import json
import math
import os
import shlex
import sys
import time

import yaml

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, document  # noqa: E402
from clusterlab.guests import MEMORY_MIB  # noqa: E402
from clusterlab.migrations import limit_bandwidth, start_migration, wait_running  # noqa: E402
from clusterlab.monitoring import Monitoring  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import initialize_and_wait  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

EXPORTER = "prometheus-libvirt-exporter"
HOMES = {"vm1": "n1", "vm2": "n2"}
DEADLINE = 60.0
SETTINGS, _, QUERIES = document.blocks("guide/access.md", "Keep the history of VM load")
PROCESSORS, MEMORY, DISK, NETWORK, JOINED = QUERIES.text.split("\n\n")


class MonitoringWithExporters(Monitoring):
    """Also runs the job `libvirt` of the example configuration."""

    def _configuration(self):
        with open(f"{REPOSITORY}/etc/prometheus/prometheus.yml", encoding="utf-8") as file:
            jobs = {job["job_name"]: job for job in yaml.safe_load(file)["scrape_configs"]}
        job = jobs["libvirt"]
        job["scrape_interval"] = "2s"
        (group,) = job["static_configs"]
        expect(group["labels"] == jobs["clusterd"]["static_configs"][0]["labels"],
               f"both jobs have the same cluster label: {group}")
        group["labels"]["cluster"] = "lab"
        group["targets"] = group["targets"][:len(self._topology.nodes)]
        # Prometheus cannot resolve the names of the nodes, so final rules supply the addresses.
        job["relabel_configs"] += [
            {"source_labels": ["__address__"], "regex": f"{node.name}(:.*)",
             "target_label": "__address__", "replacement": node.address("c") + "$1"}
            for node in self._topology.nodes]
        configuration = yaml.safe_load(super()._configuration())
        configuration["scrape_configs"].append(job)
        return json.dumps(configuration)


def body(scenario):
    cluster = scenario.cluster
    initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=1,
                        migration="{ transport: tcp }")
    arguments = shlex.split(SETTINGS.text)[0].removeprefix("ARGS=")
    for plan in cluster.topology.nodes:  # the exporters end with their nodes
        own = arguments.replace("192.0.2.1", plan.address("c"))
        cluster.node(plan.name).popen([EXPORTER, *own.split()])
    with MonitoringWithExporters(cluster) as monitoring:
        queries_show(scenario, monitoring, HOMES)
        begin = time.time()
        scenario.step("vm1 migrates to n3 for several scrapes")
        limit_bandwidth(cluster, 10)
        start_migration(cluster, "vm1", "n3", via="n2")
        wait_running(scenario, cluster, "vm1", via="n2")
        queries_show(scenario, monitoring, HOMES | {"vm1": "n3"})
        history_has_no_gap(scenario, monitoring, begin)


def current(monitoring, query):
    """Returns {(cluster, VM, node or None): value} for the series of a query."""
    return {(labels.get("cluster"), labels.get("vm"), labels.get("node")): float(points[0][1])
            for labels, points in monitoring.points(query, None, time.time())}


def queries_show(scenario, monitoring, homes):
    scenario.step(f"the queries of the guide show {homes}")
    placed = {("lab", vm, node) for vm, node in homes.items()}
    each = {("lab", vm, None) for vm in homes}

    def shows(query, expected, is_right):
        def matches():
            found = current(monitoring, query)
            return found.keys() == expected and all(map(is_right, found.values()))
        wait_until(matches, DEADLINE, f"the result of {query}", 1.0)
    shows("libvirt_domain_info_virtual_cpus and on (cluster, vm, node) clusterd_vm_node", placed,
          lambda vcpus: vcpus == 1)
    shows(PROCESSORS, each, lambda busy: busy > 0)
    shows(MEMORY, each, lambda size: size == MEMORY_MIB << 20)
    shows(DISK, each, lambda rate: rate > 0)
    shows(DISK.replace("write", "read"), each, lambda rate: rate >= 0)
    shows(NETWORK, each, lambda rate: rate >= 0)
    shows(NETWORK.replace("transmit", "receive"), each, lambda rate: rate >= 0)
    shows(JOINED, placed, lambda busy: busy > 0)


def history_has_no_gap(scenario, monitoring, begin):
    scenario.step("the joined query has a value for vm1 in every second of the migration")
    first, last = math.ceil(begin), math.ceil(time.time())
    times = {labels["node"]: {at for at, _ in points}
             for labels, points in monitoring.points(JOINED, first, last, 1)
             if labels["vm"] == "vm1"}
    expect(times.keys() == {"n1", "n3"}, f"vm1 was on both nodes: {times}")
    expect(times["n1"] | times["n3"] == set(range(first, last + 1)), f"there is no gap: {times}")


if __name__ == "__main__":
    run(body, node_count=3, programs=capabilities.ALERTS_PROGRAMS | {EXPORTER: EXPORTER})
