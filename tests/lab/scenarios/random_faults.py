#!/usr/bin/python3
# ctest: full timeout=1200
"""Overlaps random faults and administrator actions, and checks the cluster after each round.

    sudo tests/lab/scenarios/random_faults.py --faults 300 --seed 27
    sudo tests/lab/scenarios/random_faults.py --faults 300 --seed 27 --sites 2
    sudo tests/lab/scenarios/random_faults.py --faults 200 --seed 27 --partial
    sudo tests/lab/scenarios/random_faults.py --faults 200 --seed 27 --satellites 3

A round has two or three steps (clusterlab/faults.py). Everything is then repaired, and all nodes
and VMs must return without further help. No VM may run twice, and no acknowledged write may be
lost. The only exception is a write to a disk that the cluster had no time to record before the
VM's host died (clusterlab/disk_switches.py). Such writes are counted separately. No sound node may
be fenced or reset, and `health` must not be OK while a guest has been unreachable for 30 s.

With two sites, a round has three to six steps, which include every kind of task
(clusterlab/site_faults.py). Every task must end. A disk may go back only through a restore or a
site failover, and only to the version of its point (clusterlab/disk_versions.py).

The output contains the schedule (clusterlab/fault_schedule.py), and --replay reads it again.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import json
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, fault_schedule, full_disks, network, power_loss  # noqa: E402
from clusterlab import shared_mount, site_faults  # noqa: E402
from clusterlab.client import UNREACHABLE, WRITE_GAP, Client, HealthCheck  # noqa: E402
from clusterlab.disk_switches import DiskSwitches  # noqa: E402
from clusterlab.faults import (  # noqa: E402
    ACTIONS, FAULTS, PARTIAL_FAULTS, SATELLITE_FAULTS, Injector, PartialInjector)
from clusterlab.notices import find  # noqa: E402
from clusterlab.partial_failures import start_watchdogs  # noqa: E402
from clusterlab.protected_vms import VMS, ProtectedVms  # noqa: E402
from clusterlab.records import describe  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.view import initialize_and_wait, is_settled, status, wait_armed  # noqa: E402
from clusterlab.wait import WaitTimeout, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2", "vm3": "n3"}
BLOCK_VMS = ("vm1", "vm2")  # vm3 uses image files, with which libvirt does not migrate it here
CONVERGENCE = 120.0
VIOLATIONS = ("duplicate", "two_writers", "locked_out")
# The limits that protect a production cluster from repeated failures would only add waiting time.
TIMERS = ("{ restart_backoff: 200ms, restart_backoff_max: 1s, failed_retry: 5s, fence_backoff: 1s,"
          " fence_backoff_max: 2s, post_fence_delay: 2s }")
CLUSTER = {"timers": TIMERS, "migration": "{ transport: tcp }", "fence_timeout": "8s",
           "min_healthy": "0%"}
# The lowest delays that clusterd accepts for a hang.
PARTIAL_CLUSTER = CLUSTER | {
    "timers": TIMERS.replace(" }", ", qemu_hang_timeout: 45s }"),
    "settings": "conditions: { clear_after: 5s, storage_loss_timeout: 30s }"}
LEASE, WATCHDOG_TIMEOUT = 12, 4  # seconds, for a wait of 29 s
SLOW_FAULTS = {"pull_cords", "storage_hang", "hang_qemu"}
SLOW_RECOVERY = 55.0  # seconds after which a guest has normally recovered from those
POLICY = ("restart: { attempts: 1000 }", "shutdown_timeout: 3s")


class Runner:
    """Runs rounds, and keeps the figures for the summary. A subclass has the `faults` and `actions`
    of its lab, creates the injector of each round, and checks the result."""

    def __init__(self, scenario, witness):
        self._applied = collections.Counter()
        self._without_effect = collections.Counter()
        self._seconds = []  # from the repair until all checks have passed, for each round
        self._scenario = scenario
        self._witness = witness
        self._hosts = {}  # VM -> node
        self._obstacle = None  # why the cluster has not converged yet

    def run_all(self, options):
        if options.replay:
            rounds = fault_schedule.parse(options.replay.read())
            options.replay.seek(0)  # an inconclusive run is repeated
            expect(rounds, f"{options.replay.name} contains no round")
        else:
            self._scenario.step(f"seed {options.seed}")
            rounds = self._schedule(options.seed)
        try:
            for plan in (plan for plan in rounds if plan.number >= options.first_round):
                self._run(plan)
                if not options.replay and self._fault_count() >= options.faults:
                    break
            self._finish()
        finally:
            self._print_summary()

    def _run(self, plan):
        self._scenario.step(str(plan))
        injector = self._begin_round(plan)
        with concurrent.futures.ThreadPoolExecutor(len(plan.steps)) as pool:
            results = []
            for step in plan.steps:
                time.sleep(step.delay)
                self._before_step(injector, step)
                host = self._hosts[step.vm]
                node = host if step.node == fault_schedule.HOST else step.node
                results.append(pool.submit(injector.inject, step.kind, step.vm, host, node,
                                           step.variant))
            self._hold(plan)
            injector.repair_hosts()  # a command may be waiting for the repair
            repaired = time.monotonic()
        for step, result in zip(plan.steps, results):
            self._count(step, result)
        self._wait(lambda: self._converged(injector, repaired))
        self._seconds.append(time.monotonic() - repaired)
        self._scenario.step(f"    converged after {self._seconds[-1]:.1f} s: {self._hosts}")
        found = [event for event in self._witness.events() if event["event"] in VIOLATIONS]
        expect(not found, f"the witness reports {found}")

    def _before_step(self, injector, step):
        """Returns when the step may begin."""

    def _hold(self, plan):
        """Returns when the faults of the round are to be repaired."""
        time.sleep(plan.hold)

    def _finish(self):
        """Makes the checks that follow the last round."""

    def _wait(self, converged):
        for _ in range(4):
            with contextlib.suppress(WaitTimeout):
                wait_until(converged, CONVERGENCE / 4, interval=0.25)
                return
            self._scenario.step(f"    still waiting: {self._obstacle}")
        expect(False, f"no convergence within {CONVERGENCE:g} s: {self._obstacle}")

    def _fault_count(self):
        return sum(self._applied[kind] for kind in self.faults)

    def _print_summary(self):
        print(f"{'':24} {'applied':>8} {'no effect':>10}")
        for title, kinds in (("faults", self.faults), ("administrator actions", self.actions)):
            for label, group in ((title, kinds), *((f"  {kind}", [kind]) for kind in kinds)):
                print(f"{label:24} {sum(self._applied[kind] for kind in group):8}"
                      f" {sum(self._without_effect[kind] for kind in group):10}")
        print(f"converged rounds: {len(self._seconds)},"
              f" the slowest after {max(self._seconds, default=0):.1f} s")

    def _count(self, step, result):
        try:
            result.result()
            self._applied[step.kind] += 1
        except LabError as error:
            self._without_effect[step.kind] += 1
            reason = " ".join(str(error).rpartition(": exit code")[2].split())
            self._scenario.step(f"    {step.kind} had no effect: {reason[-200:]}")


class OneSiteRunner(Runner):
    """Three guests that boot, with the steps of clusterlab/faults.py."""

    faults, actions = FAULTS, ACTIONS

    def __init__(self, scenario, witness, disks, health, watchdogs):
        super().__init__(scenario, witness)
        self._health = health
        self._watchdogs = watchdogs
        self._injector = None  # of the current round
        self._lost = []
        self._excused = []
        self._forced = 0
        self._cluster = scenario.cluster
        self._records = witness.records
        self._disks = disks
        self._hosts = homes_in(self._cluster)
        if self._cluster.satellites:
            self.faults = SATELLITE_FAULTS

    def _schedule(self, seed):
        return fault_schedule.generate(seed, self.faults, ACTIONS, list(HOMES),
                                       list(self._cluster.nodes))

    def _begin_round(self, _):
        self._injector = self._new_injector()
        self._health.stopped = self._injector.stopped
        return self._injector

    def _new_injector(self):
        return Injector(self._cluster, self._records, self._disks)

    def _run(self, plan):
        super()._run(plan)
        faulty, booted = self._injector.may_be_fenced(), self._injector.booted
        # A sound node must reset itself if too few others are left for quorum (R20).
        if not (self._watchdogs and 2 * len(faulty) >= len(self._cluster.nodes)):
            expect(booted <= faulty, f"sound nodes were fenced or reset: {sorted(booted - faulty)}")
        self._health.require_truthful()

    def _finish(self):
        expect(not self._lost, f"acknowledged writes are lost: {describe(self._lost)}")

    def _print_summary(self):
        super()._print_summary()
        windows = self._disks.windows
        print(f"disk changes: {len(windows)}, of which"
              f" {sum(window.host_died is not None for window in windows)} lost their host within"
              f" the window; missed disks given up with `apply --force`: {self._forced}")
        print(f"queries of `health` about an unreachable guest: {self._health.queries},"
              f" of which {self._health.while_booting} were OK while the guest was booting")
        print(f"acknowledged writes: {sum(len(self._records.acks(vm)) for vm in HOMES)}")
        print(f"lost inside the window: {len(self._excused)} {describe(self._excused)}")
        print(f"lost outside the window: {len(self._lost)} {describe(self._lost)}", flush=True)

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
                    or not all(self._health.client.last_reply(vm) > repaired for vm in HOMES)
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
        self._lost += others
        for label, acks in (("lost inside the window", excused), ("DATA LOSS", others)):
            if acks:
                self._scenario.step(f"    {label}: {describe(acks)}")


class PartialRunner(OneSiteRunner):
    """Draws no administrator actions, and holds the faults long enough for a response. For
    `storage` and `state_disks`, see PartialInjector."""

    faults, actions = PARTIAL_FAULTS, {}

    def __init__(self, scenario, witness, disks, health, storage, state_disks):
        super().__init__(scenario, witness, disks, health, watchdogs=True)
        self._prepared = storage, state_disks

    def _new_injector(self):
        wait_armed(self._cluster, "n1", CONVERGENCE)
        return PartialInjector(self._cluster, self._records, self._disks, *self._prepared)

    def _schedule(self, seed):
        # The daemons need about 6 s to find a bad link, and 5 s more to raise a condition.
        return fault_schedule.generate(seed, self.faults, self.actions, list(HOMES),
                                       list(self._cluster.nodes), lengths=(3, 4), holds=(4, 12, 20))

    def _hold(self, plan):
        """Also holds the faults while a guest is unreachable, until `health` was put to the test
        and the cluster has had the time to recover it. An earlier repair would hide an outage that
        the cluster neither ends nor reports."""
        super()._hold(plan)
        slow = SLOW_FAULTS & {step.kind for step in plan.steps}
        longest = SLOW_RECOVERY if slow else UNREACHABLE + 6.0
        wait_until(lambda: not any(WRITE_GAP < self._health.client.silence(vm) < longest
                                   for vm in HOMES), 10 * UNREACHABLE, "the outages end or last")


class TwoSiteRunner(Runner):
    """The ProtectedVms `vms`, with the steps of clusterlab/site_faults.py."""

    faults, actions = site_faults.FAULTS, site_faults.ACTIONS

    def __init__(self, scenario, witness, vms):
        super().__init__(scenario, witness)
        self._sites = scenario.sites
        self._vms = vms
        self._tasks = {}  # (site, id) -> every task that has ended
        self._began = time.time()  # the current round
        self._settle(self._begin_round())
        self._back_up()

    def _schedule(self, seed):
        return fault_schedule.generate(seed, self.faults, self.actions, VMS,
                                       list(self._sites.nodes), site_faults.DELAYS,
                                       site_faults.LENGTHS)

    def _begin_round(self, plan=None):
        injector = site_faults.SiteInjector(self._vms, self._scenario.step)
        goal = plan and injector.preparation({step.kind for step in plan.steps})
        if goal:
            self._settle(injector, **goal)
        self._began = time.time()
        return injector

    def _before_step(self, injector, step):
        injector.before(step.kind)

    def _settle(self, injector, **goal):
        now = time.monotonic()
        self._wait(lambda: self._converged(injector, now, **goal))

    def _converged(self, injector, repaired, **goal):
        """Repairs what is left. Returns whether both sites are intact and the data was checked."""
        for disk in self._vms.disks.values():
            disk.raise_error()
        try:
            self._obstacle = injector.obstacle(time.time() - (time.monotonic() - repaired), **goal)
            if self._obstacle:
                return False
            processes = self._sites.qemu_processes()
            self._obstacle = f"the QEMU processes are {processes}"
            if sorted(process.name for process in processes) != list(VMS):
                return False
            for process in processes:
                self._vms.check_disk(process)
            self._check_tasks(injector)
        except LabError as error:
            self._obstacle = str(error)
            return False
        self._hosts = {process.name: process.node for process in processes}
        for disk in self._vms.disks.values():
            disk.forget_announcements()
        return True

    def _check_tasks(self, injector):
        """Compares the data with the results of the tasks that have ended since the last call."""
        tasks = {(self._sites.name(site), task["id"]): task
                 for site in (self._sites.home, self._sites.recovery)
                 for task in site.ctl("n1", "task", "list", "--json")["tasks"]}
        new = [task for key, task in tasks.items() if key not in self._tasks]
        kinds = {task["kind"] for task in new}
        if kinds & {"backup", "copy", "delete", "prune"}:
            self._vms.check_points(self._began, injector.deleted_points, "prune" in kinds)
        for task in new:
            if task["result"] == "succeeded" and task["kind"] == "restore":
                restores = self._vms.disks[task["subject"]].restores
                expect(injector.has_failed_over or any(restore.seen for restore in restores),
                       f"the guest has not started with the data of the restore {task}")
            for notice in find(task, "backup_point_stored"):
                expect(notice["args"]["point"] in self._vms.points[task["subject"]],
                       f"the repository lacks the point of {task}")
        self._tasks |= tasks
        for task in sorted(new, key=lambda task: task["since"]):
            cause = task["notices"][0]["message"] if task["result"] == "failed" else ""
            self._scenario.step(f"    task {task['id']}, {task['kind']} of {task['subject']}:"
                                f" {task['result']}. {cause}".rstrip())

    def _back_up(self):
        injector = self._begin_round()
        for vm in VMS:
            backups.require(self._sites.home, "n1", "now", vm)
        self._settle(injector)

    def _finish(self):
        self._scenario.step("the newest restore points are restored")
        injector, home = self._begin_round(), self._sites.home
        for vm, disk in self._vms.disks.items():
            disk.announce_restore(list(self._vms.points[vm].values())[-1])
            backups.require(home, "n1", "restore", vm, "--overwrite",
                            f"--disk=vda={self._vms.recorded_disk(home, 'n1', vm)}")
        self._settle(injector)

        self._scenario.step("the newest recovery points have every write")
        with contextlib.ExitStack() as stack:
            for disk in self._vms.disks.values():
                stack.enter_context(disk.lock)
            self._sites.wait_protected(self._sites.recovery)
            self._sites.power_cut(home)
        self._sites.fail_over(self._sites.recovery)  # not announced, so it must lose nothing
        self._settle(self._begin_round())

    def _print_summary(self):
        super()._print_summary()
        results = collections.defaultdict(collections.Counter)
        for task in self._tasks.values():
            results[task["kind"]][task["result"]] += 1
        for kind, counts in sorted(results.items()):
            print(f"{kind} tasks: {', '.join(f'{n} {result}' for result, n in counts.items())}")
        print(f"acknowledged writes: {sum(disk.written for disk in self._vms.disks.values())}")
        print(f"restore points and copies read: {self._vms.points_read}", flush=True)


def two_sites(scenario, options):
    with (scenario.witness(data=False) as witness,
          ProtectedVms(scenario.sites, scenario.step, **CLUSTER) as vms):
        TwoSiteRunner(scenario, witness, vms).run_all(options)
    scenario.require_no_duplicates(witness)


def one_site(scenario, options):
    cluster = scenario.cluster
    for node in cluster.nodes.values():
        node.set_wall_clock(0)
        node.release_service("clusterd")
    disks = DiskSwitches(cluster, BLOCK_VMS)
    watchdog = start_watchdogs(cluster) if options.watchdogs else None
    with scenario.witness(data=False) as witness:
        start_vms(cluster, witness, **CLUSTER, watchdog=watchdog,
                  settings="conditions: { clear_after: 5s }",
                  hardware={vm: {"disk_xml": disks.new_disk_xml(vm, "vda")} for vm in HOMES})
        with Client(cluster, HOMES) as client, HealthCheck(cluster, client) as health:
            OneSiteRunner(scenario, witness, disks, health, options.watchdogs).run_all(options)
    scenario.require_no_duplicates(witness)


def partial(scenario, options):
    cluster = scenario.cluster
    power_loss.make_mounts_private()
    with contextlib.ExitStack() as stack:
        state_disks = {name: full_disks.StateDisk(node, stack)
                       for name, node in cluster.nodes.items()}
        watchdog = start_watchdogs(cluster, WATCHDOG_TIMEOUT, LEASE)
        for node in cluster.nodes.values():
            node.release_service("clusterd")
            node.boot()
        cluster.wait_ready()
        storage = shared_mount.HangingMount(cluster)
        witness = stack.enter_context(scenario.witness(data=False))
        start_vms(cluster, witness, **PARTIAL_CLUSTER, watchdog=watchdog,
                  bmcs=not options.watchdogs, hardware=storage.disks(HOMES))
        with (Client(cluster, HOMES, witness.records) as client,
              HealthCheck(cluster, client, interval=1.5) as health):
            PartialRunner(scenario, witness, DiskSwitches(cluster, ()), health, storage,
                          state_disks).run_all(options)
    scenario.require_no_duplicates(witness)


def homes_in(cluster):
    """Returns HOMES, in which up to two satellites take the first VMs."""
    return dict(zip(HOMES, [*cluster.satellites[:2], *HOMES.values()]))


def start_vms(cluster, witness, **declaration):
    homes = homes_in(cluster)
    initialize_and_wait(cluster, homes, workers=list(homes.values()), vms_per_node=1,
                        migration_link="b", vm_capacity=dict.fromkeys(cluster.nodes, len(HOMES)),
                        keys=dict.fromkeys(HOMES, "\n    ".join(POLICY)), **declaration)
    for vm in HOMES:
        witness.records.wait_write(vm, after=0)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="The options of every scenario also apply: --bin, --name and --keep.")
    parser.add_argument("--faults", type=int, default=20, metavar="COUNT",
                        help="number of faults, not counting actions and faults without an effect"
                        " (default: 20)")
    parser.add_argument("--seed", type=int, default=1, help="seed of the schedule (default: 1)")
    parser.add_argument("--first-round", type=int, default=1, metavar="NUMBER",
                        help="skip the earlier rounds, to resume a run (default: 1)")
    parser.add_argument("--nodes", type=int, choices=range(3, 8),
                        help="number of nodes, at the home site if there are two (default: 3, or 5"
                        " with --partial)")
    parser.add_argument("--satellites", type=int, default=0, choices=range(4),
                        help="number of satellites, in addition to --nodes (default: 0)")
    parser.add_argument("--partial", action="store_true",
                        help="draw partial failures and those of one host, and no actions; the"
                        " nodes have fence devices and watchdogs")
    parser.add_argument("--watchdogs", action="store_true",
                        help="give the nodes watchdogs instead of fence devices")
    parser.add_argument("--sites", type=int, default=1, choices=(1, 2),
                        help="number of sites; 2 also adds backups and all tasks (default: 1)")
    parser.add_argument("--replay", type=argparse.FileType(encoding="utf-8"), metavar="FILE",
                        help="run the rounds in this output of an earlier run instead")
    options, sys.argv[1:] = parser.parse_known_args()
    options.nodes = options.nodes or (5 if options.partial else 3)
    if options.satellites and (options.partial or options.watchdogs or options.sites == 2):
        parser.error("--satellites excludes --partial, --watchdogs and --sites 2")
    if options.sites == 2:
        if options.partial or options.watchdogs:
            parser.error("--partial and --watchdogs need --sites 1")
        run(lambda scenario: two_sites(scenario, options), node_count=options.nodes,
            recovery_nodes=2, programs={name: name for name in ("restic", "openssl", "nbdkit")})
    elif options.partial:
        run(lambda scenario: partial(scenario, options), node_count=options.nodes,
            hold_clusterd=True,
            programs=network.DELAY_PROGRAMS | full_disks.PROGRAMS | shared_mount.PROGRAMS)
    else:
        run(lambda scenario: one_site(scenario, options), token_ms=1000, hold_clusterd=True,
            node_count=options.nodes + options.satellites, satellites=options.satellites,
            programs={"faketime": "faketime"} | network.DELAY_PROGRAMS)


if __name__ == "__main__":
    main()
