#!/usr/bin/python3
# ctest: full timeout=2400
"""On hosts with systemd and the packages, the YAML file of the first tutorial turns a Debian cloud
image with PostgreSQL into a protected VM. A client commits transactions over the network, and the
database and its acknowledged transactions are checked after each step. No step uses XML.

CASES=REGEX selects the steps after the creation, also in a lab that is continued with --attach.
"""

import json
import os
import re
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bootable, hosts, network, tutorial, view  # noqa: E402
from clusterlab.bootable import DEADLINE  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.database import VM, Database  # noqa: E402
from clusterlab.definition import Definition  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, Sites  # noqa: E402
from clusterlab.system import LabError  # noqa: E402
from clusterlab.topology import GUEST_NETWORK  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

CLONE, SNAPSHOT, BACKUP = "db2", "before-patch", "first"
ADDRESS = f"{GUEST_NETWORK}.200"
STORAGE = f"{hosts.SHARED}/vms"
FILE = f"/root/vms/{tutorial.VM}.yaml"
IMAGE = "/root/vms/debian-13-genericcloud-amd64.qcow2"
PASSWORD = "/etc/clusterd/secrets/vault"
POLICY = f"""    backup: {{ repository: vault, every: 0s, quiesce: require }}
repositories:
  vault:
    location: {hosts.SHARED}/vault
    secrets: {{ password: {PASSWORD} }}
    prune_every: 0s
    check_every: 0s
    scan_every: 0s
"""
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
RESULT = "/run/cloud-init/result.json"
ROOT_BYTES = "findmnt -nbo SIZE /"
MEMORY_KIB = "sed -n 's/^MemTotal: *\\([0-9]*\\).*/\\1/p' /proc/meminfo"
IDENTITY = {"name": "/etc/hostname", "uuid": "/sys/class/dmi/id/product_uuid",
            "mac": "/sys/class/net/eth0/address", "machine": "/etc/machine-id",
            "key": "/etc/ssh/ssh_host_ed25519_key.pub"}


class FirstCluster(tutorial.Tutorial):
    skipped = "Adopt an existing VM"
    vm = VM

    def _replacements(self):
        yield from tutorial.example_addresses(self._cluster.topology)
        key = self._cluster.node("n1").shell("cat .ssh/authorized_keys").strip()
        yield from {tutorial.VM: VM, "/srv/vms": STORAGE,
                    # QEMU emulates a machine faster if it can have only one processor.
                    "memory: 2GiB": "memory: 512MiB\n    max_vcpus: 1",
                    "20GiB": "2GiB", "br0": f"{network.GUEST_BRIDGE}, address: {ADDRESS}/24",
                    "ssh-ed25519 AAAA... admin@example.com": key}.items()


class SecondSite(tutorial.SiteTutorial):
    """The guest keeps its address, so it needs the bridge that leads to the site's switch."""

    vm = VM
    copy_deadline = DEADLINE

    def _replacements(self):
        own = {tutorial.VM: VM, "/srv/vms": STORAGE, "br-south": network.GUEST_BRIDGE,
               "rpo: 15s": "rpo: 1m"}
        return (dict(super()._replacements()) | own).items()


class Steps:
    """Each step leaves the VM running."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.sites, self.home = scenario.sites, scenario.cluster
        self.n1 = self.home.node("n1")
        self.database = Database(self.sites)
        self.shell = self.database.shell

    def perform(self, step):
        self.scenario.step(f"{step.__name__}: {step.__doc__}")
        step(self)
        self.database.wait_commits()
        ledger = self.database.check_ledger(self.database.acks())
        self.scenario.step(f"    {len(ledger)} transactions are intact")

    def ctl(self, *words):
        return self.home.ctl("n3", *words, timeout=DEADLINE)

    def status(self, vm=VM):
        return view.vms(self.home, "n3")[vm]

    def apply(self, text):
        self.n1.write(FILE, text)
        self.home.ctl("n1", "apply", "-f", "/root/vms", timeout=DEADLINE)

    def wait_booted(self, vm=VM):
        """Waits for the guest agent, the database and the success of cloud-init."""
        def booted():
            try:
                self.shell(f"test -e {RESULT} && systemctl is-active database", vm)
            except LabError:
                return False
            return True
        wait_until(booted, DEADLINE, f"{vm} has booted", 10.0)
        result = self.shell(f"cat {RESULT}", vm)
        expect(not json.loads(result)["v1"]["errors"], f"cloud-init has succeeded: {result}")

    def identity(self, vm=VM):
        lines = self.shell(f"cat {' '.join(IDENTITY.values())}", vm).splitlines()
        # A key's line ends with the host name.
        return {name: line.partition(" root@")[0]
                for name, line in zip(IDENTITY, lines, strict=True)}

    def restart(self, action):
        """Calls `action`, after which the guest must boot again with the same identity."""
        boot, identity = self.shell(BOOT_ID), self.identity()
        action()
        self.wait_booted()
        expect(self.shell(BOOT_ID) != boot, "the guest has booted again")
        found = self.identity()
        expect(found == identity, f"{found} equals {identity}")

    def create(self):
        """the tutorial's file becomes a protected VM"""
        self.n1.shell(f"mkdir vms {STORAGE}")
        shutil.copyfile(bootable.database_cloud_image(), self.n1.live_path(IMAGE))
        tutorial.install(self.home.nodes.values())
        FirstCluster(self.scenario).follow(until="Test the failover")
        self.wait_booted()
        self.database.start_client(self.home, ADDRESS)
        owner = bootable.SshClient(self.home, f"debian@{ADDRESS}",
                                   f"{self.home.topology.directory}/ssh_key")
        expect(owner.run("cat /etc/hostname").strip() == VM, "the key opens the guest")
        expect(int(self.shell(ROOT_BYTES)) > 1 << 30, "the file system has grown")
        wait_until(lambda: self.status()["readiness"]["ready"] == list(self.home.nodes), DEADLINE,
                   "all nodes are ready", 1.0)

    def grow(self):
        """an edit of the file grows the memory and the disk while the guest commits"""
        boot, memory = self.shell(BOOT_ID), int(self.shell(MEMORY_KIB))
        self.apply(self.n1.shell(f"cat {FILE}").replace("512MiB", "768MiB").replace("2GiB", "3GiB"))
        waiting = Definition(self.scenario, VM, via="n1").wait_changes()
        expect(not waiting, f"nothing waits for a restart: {waiting}")
        expect(int(self.shell(MEMORY_KIB)) - memory == 256 << 10, "the guest uses the new memory")
        self.shell("growpart /dev/vda 1 && resize2fs /dev/vda1")
        expect(int(self.shell(ROOT_BYTES)) > 2 << 30, "the guest uses the larger disk")
        expect(self.shell(BOOT_ID) == boot, "the guest has kept running")

    def snapshot(self):
        """a snapshot is taken"""
        boot = self.shell(BOOT_ID)
        with self.database.point(SNAPSHOT):
            self.ctl("vm", "snapshot", "create", VM, SNAPSHOT)
        expect(self.shell(BOOT_ID) == boot, "the guest has kept running")

    def fail_over(self):
        """the VM's node loses power"""
        node, size = self.home.node(self.status()["node"]), self.shell(ROOT_BYTES)
        self.database.wait_commits()
        self.restart(node.power_cut)
        expect(self.shell(ROOT_BYTES) == size, "the disk has kept its size")
        wait_until(lambda: node.powered, DEADLINE, f"clusterd powers {node.name} on")
        node.wait_booted()
        view.wait_online(self.home)
        expect(self.status()["node"] != node.name, "the VM runs on another node")
        waiting = Definition(self.scenario, VM, via="n1").wait_changes()
        expect(not waiting, f"the VM has started with its declared size: {waiting}")

    def revert(self):
        """the VM returns to the snapshot"""
        event = view.last_event(self.home, "n3")
        self.restart(lambda: self.ctl("vm", "snapshot", "revert", VM, SNAPSHOT, "--yes"))
        self.database.accept_rollback(SNAPSHOT, self.database.acks())
        expect("vm_failed" not in view.kinds(self.home, "n3", event), "the revert is no failure")

    def clone(self):
        """a clone has the VM's data, and an identity of its own"""
        boot, source = self.shell(BOOT_ID), self.identity()
        with self.database.point(CLONE):
            print(self.ctl("vm", "clone", VM, CLONE), end="", flush=True)
        self.ctl("vm", "start", CLONE)
        self.wait_booted(CLONE)
        self.database.require_point(CLONE, CLONE)
        found = self.identity(CLONE)
        expect(found["name"] == CLONE and found["uuid"] == self.status(CLONE)["uuid"]
               and not found.items() & source.items(), f"{found} shares nothing with {source}")
        expect(f" {ADDRESS}/" not in self.shell("ip address", CLONE), "the address is not cloned")
        expect(self.shell(BOOT_ID) == boot, "the source has kept running")
        self.ctl("vm", "stop", CLONE, "--force")

    def back_up(self):
        """the file gets a backup policy, and a backup is taken"""
        for node in self.home.nodes.values():
            node.shell(f"umask 077; echo secret >{PASSWORD}")
        self.apply(self.n1.shell(f"cat {FILE}") + POLICY)
        self.ctl("backup", "init", "vault")
        with self.database.point(BACKUP):
            result = self.ctl("backup", "now", VM, "--name", BACKUP, "--json")["job"]["result"]
        expect(result["quiesced"], f"the guest was frozen: {result}")

    def restore(self):
        """the running VM is restored from that backup"""
        self.restart(lambda: self.ctl("backup", "restore", VM, BACKUP, "--overwrite"))
        self.database.accept_rollback(BACKUP, self.database.acks())

    def recover(self):
        """the site fails, and only transactions after the last recovery point are lost"""
        second = SecondSite(self.scenario)
        second.prepare_s1()
        second.follow(until="Test the plan")
        self.restart(self.lose_site)

    def lose_site(self):
        sites = self.sites
        self.database.wait_commits()
        replicated = self.database.acks()
        sites.wait_protected(sites.recovery, DEADLINE)
        sites.power_cut(self.home)
        shutil.rmtree(f"{self.home.topology.shared_directory}/vms")
        self.database.forget(self.database.acks() - replicated)
        sites.recovery.ctl("n1", "site", "failover", PLAN, "--confirm-down", "prod",
                           timeout=DEADLINE)
        self.database.start_client(sites.recovery, ADDRESS)

    ORDER = (grow, snapshot, fail_over, revert, clone, back_up, restore, recover)


def body(scenario):
    scenario.sites = scenario.sites or Sites.open(scenario.cluster.topology.prefix)
    steps = Steps(scenario)
    with scenario.witness(data=False) as witness:
        if not steps.database.acks():
            steps.perform(Steps.create)
        for step in Steps.ORDER:
            if re.search(os.environ.get("CASES", ""), step.__name__):
                steps.perform(step)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, tier="containers", token_ms=10000,
        programs={**HOST_PROGRAMS, **bootable.PROGRAMS, "psql": "postgresql-client"})
