#!/usr/bin/python3
# ctest: full timeout=1200
"""Overlaps random faults and administrator actions, and checks the cluster after each round.

    sudo tests/lab/scenarios/random_faults.py --faults 300 --seed 27

A round has two or three steps (clusterlab/faults.py). Everything is then repaired, and all nodes
and VMs must return without further help. No VM may run twice, and no acknowledged write may be
lost. The only exception is a write to a disk that the cluster had no time to record before the
VM's host died (clusterlab/disk_switches.py). Such writes are counted separately.

The output contains the schedule (clusterlab/fault_schedule.py), and --replay reads it again.
"""

import argparse
import collections
import concurrent.futures
import json
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import fault_schedule  # noqa: E402
from clusterlab.disk_switches import DiskSwitches  # noqa: E402
from clusterlab.faults import ACTIONS, FAULTS, Injector  # noqa: E402
from clusterlab.records import describe  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.view import initialize_and_wait, is_settled, status  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
BLOCK_VMS = ("vm1", "vm2")  # vm3 uses image files, with which libvirt does not migrate it here
CONVERGENCE = 120.0
VIOLATIONS = ("duplicate", "two_writers", "locked_out")
# The limits that protect a production cluster from repeated failures would only add waiting time.
TIMERS = ("{ restart_backoff: 200ms, restart_backoff_max: 1s, failed_retry: 5s, fence_backoff: 1s,"
          " fence_backoff_max: 2s, post_fence_delay: 2s }")
POLICY = ("restart: { attempts: 1000 }", "shutdown_timeout: 3s")


class Runner:
    """Runs rounds, and keeps the figures for the summary."""

    def __init__(self, scenario, witness, disks):
        self.lost = []
        self._applied = collections.Counter()
        self._without_effect = collections.Counter()
        self._excused = []
        self._forced = 0
        self._seconds = []  # from the repair until all checks have passed, for each round
        self._scenario = scenario
        self._cluster = scenario.cluster
        self._witness = witness
        self._records = witness.records
        self._disks = disks
        self._hosts = dict(HOMES)
        self._obstacle = None  # why the cluster has not converged yet

    def run(self, plan):
        self._scenario.step(str(plan))
        injector = Injector(self._cluster, self._records, self._disks)
        with concurrent.futures.ThreadPoolExecutor(len(plan.steps)) as pool:
            results = []
            for step in plan.steps:
                time.sleep(step.delay)
                host = self._hosts[step.vm]
                node = host if step.node == fault_schedule.HOST else step.node
                results.append(pool.submit(injector.inject, step.kind, step.vm, host, node,
                                           step.variant))
            time.sleep(plan.hold)
            injector.repair_hosts()  # a command may be waiting for the repair
            repaired = time.monotonic()
        for step, result in zip(plan.steps, results):
            self._count(step, result)
        try:
            wait_until(lambda: self._converged(injector, repaired), CONVERGENCE, interval=0.25)
        except WaitTimeout:
            expect(False, f"no convergence within {CONVERGENCE:g} s: {self._obstacle}")
        self._seconds.append(time.monotonic() - repaired)
        self._scenario.step(f"    converged after {self._seconds[-1]:.1f} s: {self._hosts}")
        found = [event for event in self._witness.events() if event["event"] in VIOLATIONS]
        expect(not found, f"the witness reports {found}")

    def fault_count(self):
        return sum(self._applied[kind] for kind in FAULTS)

    def print_summary(self):
        print(f"{'':24} {'applied':>8} {'no effect':>10}")
        for title, kinds in (("faults", FAULTS), ("administrator actions", ACTIONS)):
            for label, group in ((title, kinds), *((f"  {kind}", [kind]) for kind in kinds)):
                print(f"{label:24} {sum(self._applied[kind] for kind in group):8}"
                      f" {sum(self._without_effect[kind] for kind in group):10}")
        print(f"converged rounds: {len(self._seconds)},"
              f" the slowest after {max(self._seconds, default=0):.1f} s")
        windows = self._disks.windows
        print(f"disk changes: {len(windows)}, of which"
              f" {sum(window.host_died is not None for window in windows)} lost their host within"
              f" the window; missed disks given up with `apply --force`: {self._forced}")
        print(f"acknowledged writes: {sum(len(self._records.acks(vm)) for vm in HOMES)}")
        print(f"lost inside the window: {len(self._excused)} {describe(self._excused)}")
        print(f"lost outside the window: {len(self.lost)} {describe(self.lost)}", flush=True)

    def _count(self, step, result):
        try:
            result.result()
            self._applied[step.kind] += 1
        except LabError as error:
            self._without_effect[step.kind] += 1
            reason = " ".join(str(error).rpartition(": exit code")[2].split())
            self._scenario.step(f"    {step.kind} had no effect: {reason[-200:]}")

    def _converged(self, injector, repaired):
        """Repairs what is left. Returns whether the cluster is intact and the data was checked."""
        injector.repair_hosts()
        try:
            report = status(self._cluster, "n1", timeout=5.0)
            self._obstacle = json.dumps({key: report[key] for key in ("alarms", "operations")} | {
                entry["name"]: (entry["state"], entry["reason"], entry.get("definition"))
                for entry in report["nodes"] + report["vms"]})
            if not (report["cluster"]["synced"] and injector.undo_actions("n1", report)):
                return False
            for vm in injector.give_up_missed_disks("n1", report):
                self._forced += 1
                self._scenario.step(f"    {vm} has a missed disk: apply --force")
            if any(vm["definition"]["start_blocked_by"] for vm in report["vms"]):
                return False
            processes = self._cluster.qemu_processes()
            hosts = {process.name: process.node for process in processes}
            if (report["operations"] or len(processes) != len(HOMES) or set(hosts) != set(HOMES)
                    or not all(self._writes(process, repaired) for process in processes)
                    or not all(is_settled(self._cluster, via, hosts)
                               for via in self._cluster.nodes)):
                return False
            with concurrent.futures.ThreadPoolExecutor(len(HOMES)) as pool:
                list(pool.map(self._check_data, HOMES))
        except (LabError, WaitTimeout) as error:
            self._obstacle = f"{error}; {self._obstacle}"
            return False
        self._hosts = hosts
        return self._cluster.qemu_processes() == processes

    def _writes(self, process, repaired):
        """Returns whether this process has completed a write since the repair."""
        age = time.clock_gettime(time.CLOCK_BOOTTIME) - process.started
        return self._records.acks(process.name)[-1].time > max(repaired, time.monotonic() - age)

    def _check_data(self, vm):
        lost = self._records.lost(vm)
        self._records.forget(vm, lost)
        lost = [ack for ack in lost if ack.disk == "vda" or vm not in self._disks.detached]
        excused = [ack for ack in lost if any(w.explains(ack) for w in self._disks.windows)]
        others = [ack for ack in lost if ack not in excused]
        self._excused += excused
        self.lost += others
        for label, acks in (("lost inside the window", excused), ("DATA LOSS", others)):
            if acks:
                self._scenario.step(f"    {label}: {describe(acks)}")


def body(scenario, options):
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.set_wall_clock(0)
        node.release_service("clusterd")
    disks = DiskSwitches(cluster, BLOCK_VMS)
    with scenario.witness(data=False) as witness:
        initialize_and_wait(
            cluster, HOMES, workers=list(HOMES.values()), vms_per_node=1, timers=TIMERS,
            migration="{ transport: tcp }", fence_timeout="8s", min_healthy="0%",
            vm_capacity=dict.fromkeys(cluster.nodes, len(HOMES)),
            keys=dict.fromkeys(HOMES, "\n    ".join(POLICY)),
            hardware={vm: {"disk_xml": disks.new_disk_xml(vm, "vda")} for vm in HOMES})
        for vm in HOMES:
            witness.records.wait_write(vm, after=0)
        runner = Runner(scenario, witness, disks)
        if options.replay:
            rounds = fault_schedule.parse(options.replay.read())
            expect(rounds, f"{options.replay.name} contains no round")
        else:
            scenario.step(f"seed {options.seed}")
            rounds = fault_schedule.generate(options.seed, FAULTS, ACTIONS, list(HOMES),
                                             list(cluster.nodes))
        try:
            for plan in rounds:
                runner.run(plan)
                if not options.replay and runner.fault_count() >= options.faults:
                    break
        finally:
            runner.print_summary()
    scenario.require_no_duplicates(witness)
    expect(not runner.lost, f"acknowledged writes are lost: {describe(runner.lost)}")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="The options of every scenario also apply: --bin, --name and --keep.")
    parser.add_argument("--faults", type=int, default=20, metavar="COUNT",
                        help="number of faults, not counting actions and faults without an effect"
                        " (default: 20)")
    parser.add_argument("--seed", type=int, default=1, help="seed of the schedule (default: 1)")
    parser.add_argument("--nodes", type=int, default=3, choices=range(3, 8),
                        help="number of nodes (default: 3)")
    parser.add_argument("--replay", type=argparse.FileType(encoding="utf-8"), metavar="FILE",
                        help="run the rounds in this output of an earlier run instead")
    options, sys.argv[1:] = parser.parse_known_args()
    run(lambda scenario: body(scenario, options), node_count=options.nodes, hold_clusterd=True,
        programs={"faketime": "faketime"})


if __name__ == "__main__":
    main()
