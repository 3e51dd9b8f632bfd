#!/usr/bin/python3
"""Measures failover times and idle resource usage in the lab.

  sudo tests/bench/failover.py [--vms 3,9] [--pairs 5] [--bin DIR]

For each number of VMs, the node that runs them all loses power. Each pair of runs fails the
coordinator (n1) once and another node (n2) once. The report shows:
  - the phases in the cluster's failover record, measured from the new ring;
  - when libvirt listed the VMs as active, sampled by the witness and measured from the power cut;
  - the downtime of the last VM, and the downtime that the cluster had predicted;
  - as a baseline, the time of as many parallel `virsh create` commands on the same target node;
  - the processor time and resident memory of each idle daemon.
"""

import argparse
import os
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import capabilities  # noqa: E402
from clusterlab.cluster import Cluster, down  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.system import complete_path, read_stat, write_file  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from clusterlab.view import status, vms, wait_agents, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from clusterlab.witness_process import WitnessProcess  # noqa: E402

NAME = "bench"
PHASES = ("view_installed", "fenced", "planned", "first_active", "last_active", "create_returned",
          "agents")
IDLE_SECONDS = 30.0


def main():
    options = arguments()
    complete_path()
    capabilities.require()
    for count in options.vms:
        runs = {"n1": [], "n2": []}
        for pair in range(options.pairs):
            for lost in ("n1", "n2") if pair % 2 == 0 else ("n2", "n1"):
                runs[lost].append(measured(options, count, lost, idle=pair == 0 and lost == "n1"))
        report(count, runs)


def arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--vms", type=lambda text: [int(n) for n in text.split(",")],
                        default=[3, 9])
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--bin", default=DEFAULT_BIN)
    return parser.parse_args()


def measured(options, count, lost, idle):
    """Runs one failover in a new lab. Returns its phases and the baseline, in ms."""
    cluster = Cluster.up(NAME, 4, bin_directory=os.path.abspath(options.bin))
    try:
        cluster.wait_formed()
        cluster.initialize(workers=[lost], backup="n4", vms_per_node=count,
                      timers="{ fence_monitor_interval: 10s }")
        wait_online(cluster)
        homes = {f"vm{number + 1}": lost for number in range(count)}
        wait_vms(cluster, "n3", homes, 120.0)
        wait_agents(cluster, homes, 180.0)
        wait_fence_monitor(cluster, lost)
        if idle:
            steady_state(cluster, lost, count)
        run = fail_over(cluster, lost, homes)
        run["raw_create"] = raw_create(cluster, count)
        return run
    finally:
        down(NAME)


def wait_fence_monitor(cluster, lost):
    """Waits for a new result of the fence device monitor. The predicted downtime depends on its
    duration, which is distorted while the guests are booting."""
    def duration():
        node, = (node for node in status(cluster, "n3")["nodes"] if node["name"] == lost)
        return node["fence_devices"][0]["duration_ms"]
    before = duration()
    wait_until(lambda: duration() != before, 60.0, f"the fence device of {lost} is monitored again")


def fail_over(cluster, lost, homes):
    path = os.path.join(cluster.topology.directory, "witness.jsonl")
    predicted = {name: vm["downtime_ms"]["total"] for name, vm in vms(cluster, "n3").items()}
    with WitnessProcess(cluster, path, activity=True) as witness:
        cut = time.clock_gettime(time.CLOCK_BOOTTIME)
        cluster.node(lost).power_cut()
        moved = {name: "n4" for name in homes}
        wait_vms(cluster, "n3", moved, 120.0)
        wait_agents(cluster, moved, 180.0)

        def record():
            return cluster.ctl("n3", "failover", "list", "--json")["failovers"][-1]
        wait_until(lambda: record()["phases_ms"]["agents"] is not None, 60.0, "the agents phase")
        run = dict(record()["phases_ms"])
        uuids = {vm["uuid"] for vm in vms(cluster, "n3").values()}
        active = [event["t"] - cut for event in witness.events("active", node="n4")
                  if event["uuid"] in uuids]
    witness.require_ok()
    downtime = {name: vm["measured_downtime_ms"] for name, vm in vms(cluster, "n3").items()}
    run["downtimes"] = [(predicted[name], downtime[name]) for name in homes]
    run["witness_first"], run["witness_last"] = min(active) * 1000, max(active) * 1000
    return run


def raw_create(cluster, count):
    """Returns the ms that `count` parallel `virsh create` commands take on an empty n4."""
    for name in vms(cluster, "n3"):
        cluster.ctl("n3", "vm", "unmanage", name)
    node = cluster.node("n4")
    for name in node.run(["virsh", "-q", "list", "--name"]).stdout.split():
        node.run(["virsh", "destroy", name])
    files = []
    for number in range(count):
        guest = Guest(f"raw{number + 1}", 50 + number, cluster.topology.shared_directory)
        guest.make_disk()
        files.append(os.path.join(cluster.topology.directory, f"{guest.name}.xml"))
        write_file(files[-1], guest.domain_xml())
    begin = time.monotonic()
    creates = [node.popen(["virsh", "-q", "create", file], stdout=subprocess.DEVNULL)
               for file in files]
    if any(create.wait() != 0 for create in creates):
        raise RuntimeError("virsh create failed")
    return (time.monotonic() - begin) * 1000


def steady_state(cluster, busy, count):
    """Prints the resource usage of each idle daemon."""
    def costs():
        return {name: read_stat(node.service_pid("clusterd"))
                for name, node in cluster.nodes.items()}
    before = costs()
    calls = {name: libvirt_calls(cluster, name) for name in cluster.nodes}
    time.sleep(IDLE_SECONDS)
    print(f"steady state, {count} VMs on {busy}, {IDLE_SECONDS:g} s:")
    for name, after in costs().items():
        own, reaped = after.cpu - before[name].cpu, after.reaped - before[name].reaped
        made = libvirt_calls(cluster, name) - calls[name]
        print(f"  {name}: {100 * own / IDLE_SECONDS:.2f} % of a core, its fence agents"
              f" {100 * reaped / IDLE_SECONDS:.2f} %, {resident(cluster, name) / 2**20:.1f} MiB"
              f" resident, {made:g} libvirt calls")
    print(flush=True)


def resident(cluster, name):
    pid = cluster.node(name).service_pid("clusterd")
    with open(f"/proc/{pid}/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def libvirt_calls(cluster, name):
    return cluster.metrics(name).value("clusterd_libvirt_calls_total") or 0


def report(count, runs):
    print(f"{count} VMs, medians in ms of {len(runs['n1'])} paired runs, from the new ring"
          " (witness: from the power cut):")
    print(f"  {'':16} {'coordinator':>12} {'other node':>12} {'ratio':>7}")
    for phase in (*PHASES, "witness_first", "witness_last", "raw_create"):
        values = [statistics.median(run[phase] for run in runs[lost]) for lost in ("n1", "n2")]
        ratio = f"{values[0] / values[1]:7.2f}" if values[1] else "      -"
        print(f"  {phase:16} {values[0]:12.0f} {values[1]:12.0f} {ratio}")
    both = runs["n1"] + runs["n2"]
    for number, run in enumerate(both, 1):
        predicted, actual = max(run["downtimes"], key=lambda pair: pair[1])
        print(f"  failover {number}: the last VM was down for {actual} ms; {predicted} ms were"
              f" predicted (ratio {predicted / actual:.2f})")
    ratios = [(run["create_returned"] - run["planned"]) / run["raw_create"] for run in both]
    print("  time from the plan to the last create, relative to plain virsh create:"
          f" median {statistics.median(ratios):.2f}, worst {max(ratios):.2f}\n", flush=True)


if __name__ == "__main__":
    main()
