"""Two sites whose nodes use KVM, and the VM web1 with the default hardware and the guest of kvm.py.

In the tier `containers`, the hosts install the packages and are set up as in the tutorial, so
QEMU runs as its own user and migrations use TLS.
"""

import glob
import json
import os
import pathlib

from . import backups, configs, declarations, generated_vms, hosts, kvm, network, tutorial, view
from .scenario import expect
from .sites import PLAN
from .wait import wait_until

VM = "web1"
DEADLINE = 240.0
BANDWIDTH = 4  # MiB/s, at which the guest's memory takes ten seconds


class KvmLab:
    """Needs a lab with `shared_files`, three nodes and a recovery site. `records` are those of the
    disk at the home site, and `boots` is how often the guest is expected to have booted there."""

    def __init__(self, scenario):
        self.scenario, self.sites, self.cluster = scenario, scenario.sites, scenario.cluster
        self.sites.vms = [VM]
        self._has_packages = self.cluster.topology.tier == "containers"
        self.vault = backups.Repository(self.cluster)
        for site in (self.cluster, self.sites.recovery):
            self._create(site)
        self._declare_vm()
        self.records = self.records_at(self.cluster)
        self.boots = 0
        self.wait_writing(new_boots=1)

    def path(self, site, name):
        """Returns the path under which the nodes of `site` see `name` in their shared directory."""
        return f"{hosts.SHARED if self._has_packages else site.topology.shared_directory}/{name}"

    def records_at(self, site):
        """Returns new KvmRecords of the VM's disk at a site."""
        return kvm.KvmRecords(lambda: self.read_disk(site))

    def read_disk(self, site):
        volume, = glob.glob(f"{site.topology.shared_directory}/vms/{VM}-vda*.qcow2")
        return generated_vms.read_image(volume)

    def ctl(self, *words, site=None):
        """Runs clusterctl, by default at the home site, and returns its last JSON document."""
        site = site or self.cluster
        return site.ctl(self.sites.via(site), "--json", *words, timeout=DEADLINE)

    def apply(self, site, text):
        """Applies a YAML document."""
        pathlib.Path(site.topology.shared_directory, "applied.yaml").write_text(text, "utf-8")
        self.ctl("apply", "-f", self.path(site, "applied.yaml"), site=site)

    def wait_writing(self, new_boots=0, via="n1"):
        """Waits until the VM runs on KVM without an operation, and its guest writes. Fails unless
        it has booted `new_boots` times meanwhile, and has lost no record and no page. `new_boots`
        may be a tuple of such numbers. Returns the VM's node."""
        def settled():
            report = view.status(self.cluster, via)
            found = [each for each in self.cluster.qemu_processes() if each.name == VM]
            return (not report["operations"] and len(found) == 1
                    and [(vm["state"], vm["node"]) for vm in report["vms"] if vm["name"] == VM]
                    == [("running", found[0].node)])
        wait_until(settled, DEADLINE, f"{VM} runs once", 0.5)
        self.records.wait_write(VM, DEADLINE)
        process, = (each for each in self.cluster.qemu_processes() if each.name == VM)
        expect(kvm.is_accelerated(process), "QEMU uses KVM")
        allowed = new_boots if isinstance(new_boots, tuple) else (new_boots,)
        booted = self.records.boots() - self.boots
        expect(booted in allowed, f"the guest has booted {booted} times instead of {allowed}")
        self.boots += booted
        self.scenario.step(f"    {VM} runs on {process.node} in its boot {self.boots}, with"
                           f" {self.records.check()} records")
        return process.node

    def accept_restore(self):
        """Expects only the records that the disk has now."""
        self.records = self.records_at(self.cluster)
        self.records.acknowledged()
        self.boots = self.records.boots()

    def replicate(self):
        """Pairs the sites, and declares a plan with the VM."""
        sites, recovery = self.sites, self.sites.recovery
        for site in (self.cluster, recovery):
            self.apply(site, sites.site_section(site, journal_dir=self.path(site, "journal"),
                                                allow_paths=[self.path(site, "vms/")]))
        self.ctl("site", "pair", sites.name(recovery), "--output",
                 self.path(self.cluster, "pairing"))
        pairing = pathlib.Path(self.cluster.topology.shared_directory, "pairing")
        received = pathlib.Path(recovery.topology.shared_directory, "pairing")
        received.touch(0o600)
        received.write_bytes(pairing.read_bytes())
        self.ctl("site", "join", self.path(recovery, "pairing"), site=recovery)
        self.apply(self.cluster, sites.plan_section(
            after_start={}, disks={self.path(self.cluster, "vms/"): self.path(recovery, "vms/")}))
        self.scenario.step(f"    the plan {PLAN} is declared")

    def _create(self, site):
        for folder in ("vms", "journal"):
            os.mkdir(f"{site.topology.shared_directory}/{folder}")
        if self._has_packages:
            tutorial.install(site.nodes.values())
        kvm.use(site)
        if self._has_packages:
            nodes = (f"{plan.name}={plan.address('a')},{plan.address('b')}"
                     for plan in site.topology.nodes)
            site.ctl("n1", "cluster", "setup", self.sites.name(site), *nodes, timeout=DEADLINE)
            for node in site.nodes.values():
                node.shell(f"umask 077; echo {site.topology.bmc_password} >{configs.SECRET_FILE}")
                tutorial.match_bmc(node)
        else:
            site.init()
        transport = {} if self._has_packages else {"transport": "tcp"}
        self.apply(site, pathlib.Path(declarations.write(
            site.topology, f"{site.topology.directory}/declarations", workers=[],
            vm_capacity=dict.fromkeys(site.nodes, 4),
            migration=json.dumps({"bandwidth": BANDWIDTH, **transport}))).read_text("utf-8"))
        view.wait_online(site)

    def _declare_vm(self):
        cluster, vault = self.cluster, self.vault
        vault.location = f"{cluster.topology.shared_directory}/vault"
        location, password = self.path(cluster, "vault"), "/etc/clusterd/secrets/vault"
        for node in cluster.nodes.values():
            node.run(["sh", "-c", f"umask 077; cat >{password}"],
                     stdin_text=pathlib.Path(vault.password_file).read_text("ascii"))
        cluster.ctl("n1", "backup", "init", location, "--password-file", password)
        vault.weaken_key()
        kvm.write_image(f"{cluster.topology.shared_directory}/guest.raw")
        self.apply(cluster, json.dumps({
            "storage": {"shared": {"directory": self.path(cluster, "vms")}},
            "repositories": {vault.name: {**vault.declaration(), "location": location,
                                          "secrets": {"password": password}}},
            "vms": {VM: {"memory": "256MiB", "backup": {"repository": vault.name, "every": "0s"},
                         # The guest ignores the power button, and has no agent to wait for.
                         "shutdown_timeout": "1s", "health": {"boot_grace": "5s"},
                         "disks": {"vda": {"image": self.path(cluster, "guest.raw")}},
                         "networks": {"eth0": {"bridge": network.GUEST_BRIDGE}}}}}))
