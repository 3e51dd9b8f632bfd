"""The steps of the fault runner with two sites, and their repair.

They are the operations of tests/sim/task_pairs.cc. The repair undoes the faults, and then does only
what the documentation asks of an operator, such as repeating a restore that was interrupted.
"""

import contextlib
import datetime
import glob
import os
import threading
import time

from .disk_switches import DiskSwitches
from .faults import Injector
from .notices import find, has
from .protected_vms import TIMEOUT, VMS, kind_of
from .sites import PLAN
from .system import LabError
from .view import status
from .wait import WaitTimeout, wait_until

# kind -> weight. A kind has a method in SiteInjector, or else is left to the Injector of a site.
FAULTS = {
    "power_cut": 8, "kill:clusterd": 9, "kill:libvirtd": 2, "kill_qemu": 3, "kill_workers": 3,
    "cut_link": 3, "site_loss": 1.5, "failover": 0.6, "cancel": 8, "force_stop": 2, "delete_vm": 3,
}
ACTIONS = {
    "backup": 12, "restore": 6, "instant_restore": 6, "restore_test": 3, "delete_point": 3,
    "copy": 3, "prune": 3, "check": 3, "plan_test": 3, "switchover": 6, "failback": 3,
    "reprotect": 0.6, "migrate": 5, "drain": 3, "snapshot": 4,
}
DELAYS = (0, 0.1, 0.3, 0.6, 1.2)  # most tasks take 1 to 2 seconds
LENGTHS = (3, 4, 5, 6, 6)
SILENCE = 30.0  # which a failover requires
UNKNOWN = 4  # the exit code of a command that has stopped waiting for its task
TASK_HAS_RUN = ("plan_operation_failed", "restore_failed", "restore_failed_partly",
                "site_test_failed", "site_test_incomplete")
WORKERS = "^[^ ]*(clusterd-(mover|receiver|replicator)|restic|nbdkit)"


class SiteInjector:
    """Carries out the steps of one round, from any thread; see faults.Injector. `vms` are the
    ProtectedVms, and `report(text)` is called for each command of the repair."""

    def __init__(self, vms, report):
        self.deleted_points = set()
        self.has_failed_over = False
        self._vms = vms
        self._sites = sites = vms.sites
        self._report = report
        self._home = self._owner = sites.home  # the owner when the first step begins
        self._both = (sites.home, sites.recovery)
        self._hosts = {site: Injector(site, None, DiskSwitches(site, ())) for site in self._both}
        self._lock = threading.Lock()
        self._link_is_cut = False
        self._lost = None  # the site that must stay off, because a failover confirms that it is
        self._stopped = set()  # VMs
        self._managed = set()  # those of them whose stop is undone at the standby
        self._removed = None  # the VM that a step has begun to delete
        self._removed_disk = None
        self._redeclared = set()  # VMs

    def preparation(self, kinds):
        """Begins what a round with these steps needs first. Returns the keyword arguments of
        obstacle() that complete it, or None if nothing is needed."""
        if "reprotect" in kinds:
            self.before("failover")
        elif "failback" not in kinds:
            return None
        self._owner = self._sites.recovery
        return {"owner": self._owner, "reprotect": "reprotect" not in kinds}

    def before(self, kind):
        """Delays a step until it can begin. The earlier steps of the round thus meet the loss of a
        site, and the later ones meet the failover."""
        if kind == "failover" and not self.has_failed_over:
            self.has_failed_over, self._lost = True, self._owner
            self._sites.power_cut(self._lost)
            time.sleep(SILENCE)

    def inject(self, kind, vm, host, node, variant):
        if hasattr(self, f"_{kind}"):
            getattr(self, f"_{kind}")(vm=vm, host=host, node=node, variant=variant)
            return
        if kind in ("migrate", "drain", "kill_qemu"):
            node = host
        self._hosts[self._site_of(node)].inject(kind, vm, self._sites.node(host).name,
                                                self._sites.node(node).name, variant)

    # --- Repair ---

    def repair_hosts(self):
        if self._link_is_cut:
            self._link_is_cut = False
            self._sites.wan.heal()
        for site in self._both:
            if site is not self._lost:
                self._hosts[site].repair_hosts()

    def obstacle(self, since, owner=None, reprotect=True):
        """Takes the next step of the repair, and returns what is still wrong. Returns None once no
        task is open, and every VM runs at `owner` (default: at home) and has written since the time
        `since`. With `reprotect`, each also has a recovery point from after that time. Raises
        LabError if a command fails."""
        sites, owner = self._sites, owner or self._home
        self.repair_hosts()
        if self._lost:
            return self._complete_failover()
        reports = {site: status(site, "n1", timeout=TIMEOUT) for site in self._both}
        busy, waiting = [], []
        for site, report in reports.items():
            states = {node["name"]: node["state"] for node in report["nodes"]}
            if not (report["cluster"]["synced"] and self._hosts[site].undo_actions("n1", report)
                    and set(states.values()) == {"online"}
                    and set(report["cluster"]["members"]) == set(site.nodes)):
                return f"the nodes of {sites.name(site)} are {states}: {report['alarms']}"
            for task in self._open_tasks(site):
                # A job may wait for the repair, such as a failback or a repeated restore.
                waits = task["state"] == "queued" and task["kind"] not in ("restore", "merge")
                (waiting if waits else busy).append(task)
            if busy := busy + report["operations"]:
                return f"{sites.name(site)} is busy with {busy}"
        plans = {site: sites.plan(site) for site in self._both}
        owners = [site for site, plan in plans.items() if plan.get("role") == "owner"]
        if (len(owners) != 1 or not plans[owners[0]]["cleared"]
                or len({plan.get("generation") for plan in plans.values()}) != 1):
            return f"the sites do not agree on the owner: {list(plans.values())}"
        current, standby = owners[0], sites.other(owners[0])
        if self._removed and current is self._home:
            return self._redeclare()
        for name in sorted(self._stopped - self._managed - {self._removed}):
            # A stop that has reached the standby would keep the VM off after a later failover.
            if any(vm["name"] == name for vm in reports[standby]["vms"]):
                self._repair(standby, "vm", "manage", name)
            self._managed.add(name)
        for vm in reports[current]["vms"]:
            if vm["name"] != self._removed and not self._has_written(current, vm["name"], since):
                return self._revive(current, vm, plans[current])
        if not reprotect:
            return None
        replicas = plans[standby]["vms"]
        if any(vm["state"] == "diverged" for vm in replicas):
            return self._repair(standby, "site", "reprotect", PLAN, "--yes")
        for vm in replicas:
            if vm["name"] in self._redeclared:
                self._remove_former_replica(standby, vm)
        if not (len(replicas) >= len(VMS) - bool(self._removed) and all(
                vm["state"] == "ok" and _point_time(vm) > since for vm in replicas)):
            return f"the replicas are not current: {plans[standby]}"
        if current is not owner:
            words = ("failback" if owner is self._home else "switchover", PLAN, "--yes")
            return self._repair(self._home, "site", *words)
        return f"tasks are waiting: {waiting}" if waiting else None

    def _complete_failover(self):
        survivor = self._sites.other(self._lost)
        plan = self._sites.plan(survivor)
        if not plan or plan["operation"]:
            return f"the failover is not complete: {plan}"
        if plan["role"] == "standby":
            self._failover()
            self._report("    repair: site failover")
        elif not plan["cleared"]:
            self._repair(survivor, "site", "resume", PLAN, "--confirm-down",
                         self._sites.name(self._lost))
        else:
            self._lost = None
        return f"the lost site has not returned: {plan}"

    def _revive(self, site, vm, plan):
        """Follows the runbook for a VM that does not write, given its status and its plan's."""
        name = vm["name"]
        if has(vm, "disk_partly_restored") and site is self._home:
            self._report(f"    repair: the restore of {name} is repeated")
            self._restore(name, variant=-1)
        elif has(vm["definition"], "disk_missed") and site is self._home:
            self._report(f"    repair: apply --force {name}")
            self._vms.declare(name, self._vms.recorded_disk(site, "n1", name), "--force", name)
        elif has(vm["reason"], "need_replaced"):
            self._repair(site, "vm", "accept-storage", name, "--node", "n1")
        elif has(vm, "plan_disks_not_current"):
            self._repair(site, "site", "failover", PLAN)
        elif name in self._stopped and vm["desired"] == "stopped":
            self._repair(site, "vm", "start", name, "--no-wait")
        return f"{name} does not write: {vm} {plan}"

    def _redeclare(self):
        vm = self._removed
        declared = [one["name"] for one in status(self._home, self._via(self._home))["vms"]]
        if vm not in declared:
            self._vms.declare(vm, self._removed_disk)
        self._vms.declare_plan(VMS)
        self._redeclared.add(vm)
        self._removed = None
        return f"{vm} was declared again"

    def _remove_former_replica(self, site, vm):
        """The replica disk of a deleted VM stays, and is never overwritten."""
        for path in glob.glob(f"{site.topology.shared_directory}/{vm['name']}-*"):
            if any(path in one["args"]["error"] for one in find(vm, "replica_cycle_failed")):
                self._report(f"    repair: rm {path}")
                os.unlink(path)
                self._redeclared.discard(vm["name"])  # the status keeps the error for a while

    def _repair(self, site, *words):
        self._ctl(site, *words)
        self._report(f"    repair: {' '.join(words)}")
        return f"`{' '.join(words)}` was needed"

    # --- Faults ---

    def _kill_workers(self, node, **_):
        self._sites.node(node).run(["pkill", "-KILL", "-f", WORKERS], timeout=TIMEOUT)

    def _cut_link(self, **_):
        self._link_is_cut = True
        self._sites.wan.cut()

    def _site_loss(self, node, **_):
        site = self._site_of(node)
        if not any(one.powered for one in site.nodes.values()):
            raise LabError(f"{self._sites.name(site)} is already off")
        self._sites.power_cut(site)

    def _failover(self, **_):
        if not self._lost:
            raise LabError("the round has already had a failover")
        survivor = self._sites.other(self._lost)
        plan = self._sites.plan(survivor)
        if plan.get("role") != "standby":
            raise LabError(f"{self._sites.name(survivor)} is not the standby")
        for vm in plan["vms"]:
            self._vms.disks[vm["name"]].announce_failover(_point_time(vm))
        self._ctl(survivor, "site", "failover", PLAN, "--confirm-down",
                  self._sites.name(self._lost))

    def _cancel(self, variant, **_):
        """Cancels a task of either site. Waits for one, because it may be a later step."""
        found = []

        def any_open():
            for site in self._both:
                with contextlib.suppress(LabError):  # the other site may have one
                    found.extend((site, task["id"]) for task in self._open_tasks(site))
            return found
        _wait(any_open, 1.5, "a task is open")
        site, task = found[variant % len(found)]
        self._ctl(site, "task", "cancel", task, "--no-wait")

    def _force_stop(self, vm, host, **_):
        self._stopped.add(vm)
        self._ctl(self._site_of(host), "vm", "stop", vm, "--force", "--no-wait")

    def _delete_vm(self, vm, variant, **_):
        """Every second variant declares the VM again at once. Otherwise, the repair does that."""
        with self._lock:
            if self._removed or self._owner is not self._home:
                raise LabError("a VM is being deleted, or the plan is not at home")
            self._removed = vm
        self._force_stop(vm, "n1")
        self._vms.declare_plan(other for other in VMS if other != vm)

        def delete():
            via = self._via(self._home)
            if not any(process.name == vm for process in self._sites.qemu_processes()):
                self._removed_disk = self._vms.recorded_disk(self._home, via, vm)
                return self._home.ctl_result(via, "delete", "vm", vm,
                                             timeout=TIMEOUT).returncode == 0
            return False
        _wait(delete, 4.0, f"{vm} can be deleted")
        if variant % 2:
            self._redeclare()

    # --- Administrator actions ---

    def _backup(self, vm, **_):
        self._ctl(self._home, "backup", "now", vm, "--no-wait")

    def _restore(self, vm, variant, options=(), **_):
        points = list(self._vms.points[vm].items())
        point, numbers = points[variant % len(points)]
        disk = self._vms.recorded_disk(self._home, self._via(self._home), vm)
        self._vms.disks[vm].announce_restore(numbers)
        self._ctl(self._home, "backup", "restore", vm, point, "--overwrite", f"--disk=vda={disk}",
                  *options)

    def _instant_restore(self, vm, variant, **_):
        self._restore(vm, variant, ["--instant"])

    def _restore_test(self, vm, **_):
        self._ctl(self._home, "backup", "test", vm, "--no-wait")

    def _delete_point(self, vm, variant, **_):
        points = list(self._vms.points[vm])[:-1]  # the repair may need the newest one
        if not points:
            raise LabError(f"{vm} has only one point")
        point = points[variant % len(points)]
        self.deleted_points.add(point)
        self._ctl(self._home, "backup", "delete", vm, point, "--confirm", vm, "--no-wait")

    def _copy(self, vm, **_):
        self._ctl(self._home, "backup", "copy", vm, "--no-wait")

    def _prune(self, **_):
        self._ctl(self._home, "backup", "prune", self._vms.vault.name, "--no-wait")

    def _check(self, **_):
        self._ctl(self._home, "backup", "check", self._vms.vault.name, "--no-wait")

    def _plan_test(self, **_):
        self._ctl(self._sites.other(self._owner), "site", "test", PLAN)

    def _switchover(self, **_):
        self._ctl(self._owner, "site", "switchover", PLAN, "--yes")

    def _failback(self, **_):
        self._ctl(self._home, "site", "failback", PLAN, "--yes")

    def _reprotect(self, **_):
        self._ctl(self._home, "site", "reprotect", PLAN, "--yes")

    def _snapshot(self, vm, **_):
        """The guest then waits until its disk is recorded. The runner with one site covers the
        writes that are lost if the host dies before that."""
        disk = self._vms.disks[vm]
        processes = [process for process in self._sites.qemu_processes() if process.name == vm]
        if not processes:
            raise LabError(f"{vm} is not running")
        node = self._sites.node(processes[0].node)
        path = self._vms.new_volume(self._site_of(processes[0].node), vm)

        def is_recorded(process):
            return self._vms.live_disk(process) != path or path == self._vms.recorded_disk(
                self._site_of(process.node), self._sites.node(process.node).name, vm)
        with disk.lock:
            if disk.may_write:
                raise LabError(f"the last snapshot of {vm} is not recorded yet")
            disk.may_write = is_recorded
            command = ["virsh", "snapshot-create-as", vm, "--disk-only", "--atomic",
                       "--no-metadata", "--diskspec", f"vda,stype={kind_of(path)},file={path}"]
            _wait(lambda: node.run(command, check=False, timeout=TIMEOUT).returncode == 0, 1.5,
                  "libvirt accepts the snapshot")  # it does not during a capture

    # --- Helpers ---

    def _site_of(self, node):
        return self._home if node in self._home.nodes else self._sites.recovery

    def _via(self, site):
        for name, node in site.nodes.items():
            if node.powered and node.services().get("clusterd", {}).get("state") == "running":
                return name
        raise LabError(f"no daemon of {self._sites.name(site)} is running")

    def _ctl(self, site, *words):
        """Raises LabError if a command is rejected. Its task may fail, or continue afterwards."""
        reply = site.ctl_json(self._via(site), "--timeout", "3", *words, timeout=TIMEOUT)
        if reply.returncode not in (0, UNKNOWN) and not reply.has(*TASK_HAS_RUN):
            raise LabError(reply.stderr or f"exit code {reply.returncode}")

    def _open_tasks(self, site):
        listed = site.ctl(self._via(site), "task", "list", "--json", timeout=TIMEOUT)
        return [task for task in listed["tasks"] if task["state"] != "ended"]

    def _has_written(self, site, vm, since):
        return any(self._vms.disks[vm].has_written(process, since)
                   for process in self._sites.qemu_processes()
                   if self._site_of(process.node) is site)


def _point_time(vm):
    """Returns the time of the newest recovery point in the status of a plan's VM, or 0."""
    return datetime.datetime.fromisoformat(vm["point_time"]).timestamp() if vm["point_time"] else 0


def _wait(condition, deadline, what):
    try:
        wait_until(condition, deadline, what, 0.1)
    except WaitTimeout as error:
        raise LabError(str(error)) from None
