#!/usr/bin/python3
# ctest: full timeout=1800
"""A Debian guest with PostgreSQL, which virt-install has defined, passes through every kind of
recovery. Its file system, its database and its acknowledged transactions are checked after each.

The steps keep their state in the lab, so that one of them can be repeated in a kept lab.
"""

import hashlib
import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, view  # noqa: E402
from clusterlab.database import CHECK, DEADLINE, PROGRAMS, VM, Database  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, RECOVERY_NETWORK  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

COPY = "db1-copy"
POINT = "second"
PORT = {"name": "port", "tcp": {"port": 5432}}
# The guest boots with an address of the home site, where the other one could not probe its port.
READDRESS = ("case $1 in *-dr) until ip -4 address show eth0 | grep -q inet; do sleep 1; done;"
             " ip address flush dev eth0;"
             f" ip address add {RECOVERY_NETWORK}.200/24 dev eth0; esac")
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


class Steps:
    """Each method in ORDER is one step, and leaves the VM running."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.sites = scenario.sites
        self.sites.vms = [VM]
        self.home, self.recovery = self.sites.home, self.sites.recovery
        self.database = Database(self.sites)
        self.vault = backups.Repository(self.home)
        self.folder = os.path.join(self.home.topology.directory, "declarations")
        self.image = os.path.join(self.home.topology.shared_directory, f"{VM}.qcow2")

    def perform(self, step):
        self.scenario.step(step.__doc__)
        step(self)
        self.database.wait_commits()
        ledger = self.ledger()
        self.database.check_file_system()
        self.scenario.step(f"    the file system and {len(ledger)} transactions are intact")

    def ledger(self):
        return self.database.check_ledger(self.database.acks())

    def ctl(self, *words):
        return self.home.ctl("n1", *words, timeout=DEADLINE)

    def job(self, *words):
        return self.ctl("backup", *words, "--json")["job"]["result"]

    def declare(self, *probes, sections=""):
        health = json.dumps({"preset": "relaxed", "guest_agent": {}, "probes": [PORT, *probes]})
        path = os.path.join(self.folder, f"{VM}.yaml")
        write_file(path, f"{sections}vms:\n  {VM}:\n    domain: domains/{VM}.xml\n"
                   f"    health: {health}\n    {self.vault.policy(quiesce='require')}\n")
        self.ctl("apply", "-f", path)

    def adopt(self):
        """virt-install defines the VM, and the cluster adopts it"""
        self.vault.create()
        for site, more in ((self.home, backups.section([self.vault])), (self.recovery, "")):
            site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, 10),
                            migration=declarations.MIGRATION, settings=declarations.LOOP_DEVICES,
                            sections=self.sites.site_section(site) + more)
            view.wait_online(site)
        self.database.install(self.home.node("n1"))
        wait_until(lambda: view.status(self.home, "n1")["undeclared"], DEADLINE, "discovery", 0.5)
        self.ctl("discover", "--adopt", VM, "--to", self.folder)
        self.declare()
        self.home.node("n1").run(["virsh", "undefine", VM])
        view.wait_vms(self.home, "n1", {VM: "n1"})

    def fail_over(self):
        """the VM's node loses power"""
        self.database.wait_commits()  # the last check has flushed all earlier ones
        self.home.node("n1").power_cut()
        view.wait_vms(self.home, "n2", {VM: "n2"}, DEADLINE)
        self.home.node("n1").boot()
        view.wait_online(self.home)

    def migrate(self):
        """the VM migrates back, and its disk moves from the block device to a file"""
        boot = self.database.shell(BOOT_ID)
        self.ctl("vm", "migrate", VM, "--to", "n1")
        self.home.node("n1").run(["virsh", "blockcopy", VM, "vda", self.image, "--format", "qcow2",
                                  "--wait", "--pivot"], timeout=DEADLINE)
        wait_until(lambda: self.image in self.ctl("vm", "export", VM), DEADLINE,
                   "the new disk is recorded", 0.5)
        write_file(f"{self.folder}/domains/{VM}.xml", self.ctl("vm", "export", VM))
        self.declare()
        expect(self.database.shell(BOOT_ID) == boot, "the guest has restarted")

    def back_up(self):
        """replication begins, and a full and an incremental backup are taken"""
        self.sites.pair()
        self.declare(sections=self.sites.plan_section(
            rpo="30s", after_start={VM: ["/bin/sh", "-c", READDRESS, "readdress"]}))
        self.sites.wait_protected(self.recovery)
        self.job("now", VM)
        with self.database.point(POINT):
            result = self.job("now", VM, "--name", POINT)
        expect(result["full_read"] is None and result["quiesced"], f"the second backup: {result}")

    def restore(self):
        """the running VM is restored in place"""
        self.ctl("backup", "restore", VM, POINT, "--overwrite")
        self.database.accept_rollback(POINT, self.database.acks())

    def restore_copy(self):
        """a restored copy runs beside the VM"""
        self.ctl("backup", "restore", VM, POINT, "--as", COPY)
        self.ctl("vm", "start", COPY)
        node = view.vms(self.home, "n1")[COPY]["node"]
        wait_until(lambda: self.home.agent_ping(node, COPY), DEADLINE, "the copy boots", 2.0)
        self.database.shell("systemctl start database", COPY)  # waits for the start in progress
        self.database.require_point(POINT, COPY)
        self.database.check_file_system(COPY)
        self.ctl("vm", "stop", COPY, "--force")

    def restore_instantly(self):
        """the disk is lost, and the VM boots from the repository"""
        self.ctl("vm", "stop", VM, "--force")
        os.unlink(self.image)
        earlier = self.database.acks()
        self.ctl("backup", "restore", VM, POINT, "--overwrite", "--instant")
        self.database.accept_rollback(POINT, earlier)
        wait_until(lambda: self.database.disk() == self.image, DEADLINE, "the copy ends", 1.0)
        backups.wait_clean(self.home, DEADLINE)

    def test_restore(self):
        """a restore test checks the database and the transactions of a new point"""
        ledger = self.ledger()
        self.job("now", VM)
        digest = hashlib.md5("".join(f"{entry}\n" for entry in ledger).encode()).hexdigest()
        # Without the wait, repeated checks would slow the emulated boot.
        command = (f"systemctl start database && {CHECK} | head -n {len(ledger)} | md5sum"
                   f" | grep -q {digest}")
        self.declare({"name": "ledger", "exec": {"command": ["/bin/sh", "-c", command]},
                      "interval": "5m", "timeout": "2m"})
        checks = {check["name"]: check["result"] for check in self.job("test", VM)["checks"]}
        expect(checks["port"] == checks["ledger"] == "passed", f"the checks: {checks}")
        self.declare()

    def switch_over(self):
        """a switchover moves the VM to the recovery site"""
        self.sites.wait_protected(self.recovery)
        self.sites.require(self.home, "switchover", PLAN)
        self.database.wait_commits()
        self.sites.wait_owner(self.recovery)

    def fail_over_site(self):
        """that site loses power, and only transactions after the last recovery point are lost"""
        self.database.wait_commits()
        replicated = self.database.acks()
        self.sites.wait_protected(self.home)
        self.sites.power_cut(self.recovery)
        self.database.forget(self.database.acks() - replicated)
        self.sites.fail_over(self.home)
        self.database.wait_commits()
        self.sites.wait_owner(self.home)

    ORDER = (adopt, fail_over, migrate, back_up, restore, restore_copy, restore_instantly,
             test_restore, switch_over, fail_over_site)


def body(scenario):
    steps = Steps(scenario)
    with scenario.witness(data=False) as witness:
        for step in Steps.ORDER:
            steps.perform(step)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, recovery_nodes=1,
        programs={"restic": "restic", "nbdkit": "nbdkit", **PROGRAMS})
