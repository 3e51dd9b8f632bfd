#!/usr/bin/python3
# ctest: full timeout=2700
"""Two sites are upgraded node by node, while their guests write, replicate and are backed up.
The new version then restores the points that the old one has stored.

The lab starts with the programs of --bin. CLUSTERD_NEXT_BIN names the directory of the version that
replaces them. By default, that is this tree with tests/lab/next-version.patch, and the test also
checks the new field and the new message of that patch.
"""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, generated_vms, view  # noqa: E402
from clusterlab.declarations import MIGRATION  # noqa: E402
from clusterlab.node import HOOK  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.records import require_none  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, Payload  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
IS_PATCHED = "CLUSTERD_NEXT_BIN" not in os.environ
HEALTH = "{ boot_grace: 120s }"
NEW_HEALTH = "{ boot_grace: 120s, test_delay: 7s }"


class Upgrade:
    """The two sites, with their VMs and their repository."""

    def __init__(self, scenario, records, next_bin):
        self.scenario, self.sites, self.records = scenario, scenario.sites, records
        self.home, self.recovery = self.sites.home, self.sites.recovery
        self.vault = backups.Repository(self.home)
        self.homes = {"vm1": "n1", "vm2": "n2"}
        # The daemon runs its helper programs only from a path that root alone can change.
        self._next = shutil.copytree(next_bin, f"{self.home.topology.directory}/next-bin")
        self.vault.create()
        self.sites.protect(self.homes, home=self._declaration(), history="1h")

    def _declaration(self):
        return {"backup": "n3", "migration": MIGRATION, "health": dict.fromkeys(self.homes, HEALTH),
                "hardware": dict.fromkeys(self.homes, {"block": False}),
                "keys": dict.fromkeys(self.homes, self.vault.policy()),
                "sections": backups.section([self.vault]) + "\n"}

    def declare_new_field(self):
        """Applies the new field through n1, and returns the Reply."""
        path = pathlib.Path(self.home.topology.directory, "declarations/lab.yaml")
        path.write_text(path.read_text().replace(HEALTH, NEW_HEALTH))
        return self.home.ctl_json("n1", "apply", "-f", str(path))

    def try_fault_tolerance(self):
        """Returns the Reply of n1 to a dry run that declares a fault-tolerant VM."""
        return generated_vms.apply(
            self.home, "--dry-run",
            storage={"files": {"directory": self.home.topology.shared_directory}},
            vms={"pair": {"memory": "64MiB", "fault_tolerant": True, "state": "stopped",
                          "disks": {"vda": {"size": "16MiB"}}}})

    def level(self, site):
        return view.status(site, "n1")["cluster"]["feature_level"]

    def upgrade(self, site, name):
        """Replaces the programs of a node as its package does, and checks that no guest notices."""
        self.scenario.step(f"{name} of {self.sites.name(site)} is upgraded")
        node = site.node(name)
        wait_until(lambda: site.ctl_result(name, "cluster", "upgrade-check", name).returncode == 0,
                   DEADLINE, f"{name} may be upgraded", 0.5)
        guests, since = site.qemu_pids(), view.last_event(site, name)
        old = self._version(site, name)
        node.run(["mount", "--bind", self._next, site.topology.bin_directory])
        node.run(["install", f"{self._next}/{HOOK}", "/etc/libvirt/hooks/qemu.d/clusterd"])
        for service in ("heartbeat", "clusterd"):
            node.hold_service(service, signal.SIGTERM)
            wait_until(lambda one=service: node.services()[one]["state"] == "held", DEADLINE,
                       f"{service} has ended")
            node.release_service(service)
        view.wait_online(site, deadline=DEADLINE)
        expect(self._version(site, name) != old, f"{name} still runs {old}")
        expect(site.qemu_pids() == guests, "every guest keeps its process")
        found = view.disruptions(site, name, since)
        expect(not found, f"nothing was lost, fenced, started or stopped: {found}")

    def _version(self, site, name):
        """Includes the feature level, because builds between two releases share a version."""
        return next((node["version"], node["feature_level"])
                    for node in view.status(site, name)["nodes"] if node["name"] == name)

    def require_protection(self):
        """Checks that each guest writes, and gets a recovery point and a correct restore point."""
        for vm in self.homes:
            self.records.wait_write(vm)
            acks = self.records.acks(vm)
            point = self.vault.back_up(vm, via="n3")
            backups.require_records(self.vault.read_disks(point), acks)
            self.records.verify(vm)
        self.sites.wait_protected(self.recovery)

    def write_payloads(self):
        """Replaces the random data on each disk, and returns {vm: Payload}."""
        return {vm: Payload.write(self.sites, vm) for vm in self.homes}

    def require_earlier_data(self, payloads, acks):
        """Checks that the guests have the data of an earlier point, which includes {vm: [Ack]}."""
        for vm, payload in payloads.items():
            expect(payload.is_in(self.sites, vm), f"{vm} has the data of the point")
            lost = self.records.lost(vm)
            require_none([ack for ack in lost if ack in acks[vm]])
            self.records.forget(vm, lost)
            self.records.wait_write(vm)

    def acks(self):
        return {vm: set(self.records.acks(vm)) for vm in self.homes}

    def migrate(self, vm, target):
        self.scenario.step(f"{vm} migrates from {self.homes[vm]} to {target}")
        self.home.ctl("n3", "vm", "migrate", vm, target, timeout=2 * DEADLINE)
        self.homes[vm] = target

    def greetings(self, site):
        """Returns the nodes whose new message the site has logged."""
        return {event["node"] for event in view.events(site, "n1")
                if has(event, "external_message", text="greeting")}


def mixed_nodes(lab):
    """n1 has the new version, and the others the old one."""
    lab.require_protection()
    lab.scenario.step("an old node tests the restore point that the new one has made")
    lab.migrate("vm1", "n3")
    backups.require(lab.home, "n2", "test", "vm1")
    lab.migrate("vm1", "n1")

    lab.scenario.step("the old node n2 loses power")
    cut = lab.records.now()
    lab.home.node("n2").power_cut()
    lab.records.wait_new_boot("vm2", after=cut)
    lab.home.node("n2").boot()
    view.wait_online(lab.home, deadline=DEADLINE)
    lab.homes["vm2"] = view.vms(lab.home, "n1")["vm2"]["node"]
    view.wait_agents(lab.home, lab.homes)
    lab.migrate("vm2", "n2")


def mixed_sites(lab):
    """The home site has the new version, and the recovery site the old one."""
    sites = lab.sites
    lab.scenario.step("the plan moves to the old site and back")
    for operation, owner in ((["switchover"], lab.recovery), (["failback", "--yes"], lab.home)):
        sites.require(lab.home, operation[0], PLAN, *operation[1:])
        sites.wait_owner(owner)
        for vm in lab.homes:
            lab.records.wait_write(vm)
            lab.records.verify(vm)
        sites.wait_protected(sites.other(owner))


def keep_restore_points(lab):
    """Backs the VMs up now, and returns a function that restores these points in place."""
    payloads, acks = lab.write_payloads(), lab.acks()
    points = {vm: lab.vault.back_up(vm, via="n3")["id"] for vm in lab.homes}
    lab.write_payloads()

    def restore():
        lab.scenario.step("the restore points of the old version are restored")
        for vm, point in points.items():
            backups.require(lab.home, "n1", "restore", vm, point, "--overwrite")
        lab.sites.wait_owner(lab.home)
        lab.require_earlier_data(payloads, acks)
        lab.sites.wait_protected(lab.recovery)
    return restore


def keep_recovery_point(lab):
    """Waits for a recovery point, and returns a function that fails the plan over to it."""
    payloads, acks = lab.write_payloads(), lab.acks()
    point = lab.sites.wait_protected(lab.recovery)
    lab.write_payloads()
    lab.sites.wait_protected(lab.recovery)

    def fail_over():
        lab.scenario.step("the plan fails over to a recovery point of the old version")
        lab.sites.power_cut(lab.home)
        lab.sites.fail_over(lab.recovery, "--point", point)
        lab.sites.wait_owner(lab.recovery)
        lab.require_earlier_data(payloads, acks)
    return fail_over


def has_new_field(site):
    config = site.ctl("n1", "get", "config", "--json")
    return '"test_delay": "7s"' in json.dumps(config)


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    with scenario.witness() as witness:
        lab = Upgrade(scenario, witness.records, NEXT_BIN)
        old_level = lab.level(home)
        lab.require_protection()
        restore_old_points = keep_restore_points(lab)

        lab.upgrade(home, "n1")
        mixed_nodes(lab)
        lab.upgrade(home, "n2")
        lab.require_protection()
        expect(lab.level(home) == old_level, "the level waits for the last node")
        if IS_PATCHED:
            reply = lab.declare_new_field()
            expect(reply.rejected("feature_level_too_low"), f"the new field is too early: {reply}")
            expect(not lab.greetings(home), "the new message is too early")

        if old_level < 3:
            reply = lab.try_fault_tolerance()
            expect(reply.rejected("feature_level_too_low"), f"it is too early for a pair: {reply}")

        lab.upgrade(home, "n3")
        if IS_PATCHED:
            wait_until(lambda: lab.level(home) == old_level + 1 and lab.greetings(home), DEADLINE,
                       "the level has risen, and the new message is logged", 0.5)
        lab.require_protection()
        reply = lab.try_fault_tolerance()
        expect(reply.rejected("config_fault_tolerance_needs_qemu"),
               f"the nodes now report their QEMU, which is too old for a pair: {reply}")
        mixed_sites(lab)
        fail_over_to_old_point = keep_recovery_point(lab)

        if IS_PATCHED:
            scenario.step("the new field raises an alarm at the old site, which cannot read it")
            expect(lab.declare_new_field().returncode == 0, "the new field is accepted")
            wait_until(lambda: has(view.status(recovery, "n1"), "alarm_site_incompatible"),
                       DEADLINE, "the old site has an alarm", 0.5)
        lab.upgrade(recovery, "n1")
        lab.require_protection()
        if IS_PATCHED:
            wait_until(lambda: has_new_field(recovery), DEADLINE,
                       "the standby VMs have the new field", 0.5)
        for site in (home, recovery):
            demoted = select(view.events(site, "n1"), "node_demoted")
            expect(not demoted, f"the replicas of the state never differed: {demoted}")
        restore_old_points()
        fail_over_to_old_point()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    NEXT_BIN = os.environ.get("CLUSTERD_NEXT_BIN") or subprocess.run(
        [f"{REPOSITORY}/tests/lab/build-next-version"], check=True, stdout=subprocess.PIPE,
        text=True).stdout.strip()
    run(body, node_count=3, recovery_nodes=1, token_ms=5000, shared_files=True,
        programs={name: name for name in ("restic", "nbdkit", "bindfs")})
