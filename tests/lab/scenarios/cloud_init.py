#!/usr/bin/python3
# ctest: full timeout=1800
"""Debian's cloud-init configures a VM of `vm create`. The VM keeps its identity and its address
when it is restored after the loss of its directory, and at the recovery site."""

import json
import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, bootable, generated_vms, network, system, view  # noqa: E402
from clusterlab.bootable import DEADLINE  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

VM, ADDRESS = "web1", "10.99.2.202"
# Some images name their data source like this. cloud-init then runs even if its data is missing,
# and resets the host keys and the network as for a new instance.
USER_DATA = """#cloud-config
write_files:
  - {path: /etc/cloud/cloud.cfg.d/source.cfg, content: "datasource_list: [NoCloud, None]\\n"}
  - {path: /etc/runs, content: "once\\n", append: true}
"""
IDENTITY = ("cat /etc/hostname /run/cloud-init/.instance-id /etc/runs /etc/machine-id"
            " /etc/ssh/ssh_host_ed25519_key.pub /sys/class/net/eth0/address")


class Steps:
    def __init__(self, sites):
        self.sites, self.home = sites, sites.home
        self.folder = pathlib.Path(sites.topology.directory)
        self.storage = pathlib.Path(sites.topology.shared_directory, "vms")
        self.vault = backups.Repository(self.home)
        self.identity = None

    def ctl(self, *words):
        return self.home.ctl("n1", *map(str, words), timeout=DEADLINE)

    def ssh(self, site, command):
        return bootable.SshClient(site, f"debian@{ADDRESS}", self.folder / "key").run(command)

    def require_identity(self, site):
        found = self.ssh(site, IDENTITY).split()
        expect(found == self.identity, f"{found} equals {self.identity}")

    def prepare(self):
        """the sites are paired"""
        self.vault.create()
        policy = (f"{backups.section([self.vault])}\n"
                  f"profiles:\n  saved: {{{self.vault.policy(quiesce='never')}}}\n")
        for site, more in ((self.home, policy), (self.sites.recovery, "")):
            peer = self.sites.site_section(site, allow_bridges=[network.GUEST_BRIDGE])
            site.initialize(workers=[], vm_capacity={"n1": 10}, sections=peer + more)
            view.wait_online(site)
        self.sites.pair()

    def create(self):
        """cloud-init applies the name, key, network and user data, and installs the agent"""
        self.storage.mkdir()
        system.run(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", self.folder / "key"])
        (self.folder / "user").write_text(USER_DATA)
        generated_vms.require_applied(self.home, storage={"vms": {"directory": str(self.storage)}})
        self.ctl("vm", "create", VM, "--image", bootable.cloud_image(), "--size=1536MiB",
                 "--memory=512MiB", "--profile=saved",
                 "--network", f"{network.GUEST_BRIDGE},address={ADDRESS}/24",
                 "--ssh-key", self.folder / "key.pub", "--user-data", self.folder / "user",
                 "--to", self.folder / "vms")
        result = self.ssh(self.home, "until cat /run/cloud-init/result.json; do sleep 5; done")
        expect(not json.loads(result)["v1"]["errors"], f"cloud-init has succeeded: {result}")
        view.wait_agents(self.home, {VM: "n1"}, DEADLINE, 2.0)
        size, *self.identity = self.ssh(self.home, f"findmnt -nbo SIZE /; {IDENTITY}; sync").split()
        expect(int(size) > 1 << 30, "the file system has grown")
        expect(self.identity[:3] == [VM, view.vms(self.home, "n1")[VM]["uuid"], "once"],
               f"the guest has its name, instance and user data: {self.identity}")

    def restore(self):
        """the VM is restored after the loss of its directory"""
        self.ctl("backup", "now", VM, "--name", "first")
        self.ctl("vm", "stop", VM, "--force")
        shutil.rmtree(self.storage)
        self.ctl("backup", "restore", VM, "--overwrite")
        self.ctl("vm", "start", VM)
        self.require_identity(self.home)

    def fail_over(self):
        """the VM starts at the recovery site"""
        self.sites.vms = [VM]
        plan = self.folder / "plan.yaml"
        plan.write_text(self.sites.plan_section(after_start={}, bridges={}, rpo="1m"))
        self.ctl("apply", "-f", plan)
        self.sites.wait_protected(self.sites.recovery, DEADLINE)
        self.sites.power_cut(self.home)
        shutil.rmtree(self.storage)
        self.sites.fail_over(self.sites.recovery)
        self.require_identity(self.sites.recovery)


def body(scenario):
    steps = Steps(scenario.sites)
    for step in (steps.prepare, steps.create, steps.restore, steps.fail_over):
        scenario.step(step.__doc__)
        step()


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, token_ms=10000, programs=bootable.PROGRAMS)
