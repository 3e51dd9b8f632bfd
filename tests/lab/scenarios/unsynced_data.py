#!/usr/bin/python3
# ctest: full timeout=900
"""The cluster state, restored disks and recovery points survive the loss of all unsynced data.

The state, the disks, the journal and the repository have separate file systems, so that a sync of
one does not save another. Each check has a negative control, which disables fsync on the nodes and
must lose the data.
"""

import contextlib
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    backups, bare_guest, guests, notices, power_loss, system, view)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 120.0
FORMATS = {"vda": "raw", "vdb": "qcow2"}


class Lab:
    """Two sites of one node each on Volumes, which `stack` unmounts. Both sites begin off."""

    def __init__(self, sites, stack):
        self.sites, self.home, self.recovery = sites, sites.home, sites.recovery
        self._power_off()
        power_loss.make_mounts_private()
        self.volumes = []

        def mount(path):
            self.volumes.append(power_loss.Volume(path))
            stack.callback(self.volumes[-1].unmount)
            return self.volumes[-1]
        both = (self.home, self.recovery)
        self.state = {site: mount(site.node("n1").disk("/var/lib/clusterd")) for site in both}
        self.disks = {site: mount(f"{site.topology.shared_directory}/disks") for site in both}
        self.journal = mount(f"{self.recovery.topology.directory}/journal")
        self.repository = mount(f"{self.home.topology.directory}/vault")

    def _power_off(self):
        for node in self.sites.nodes.values():
            node.power_cut()

    def lose_power(self, only=None):
        """Powers both sites off, and discards the unsynced data of one Volume or of all."""
        self._power_off()
        for volume in [only] if only else self.volumes:
            volume.lose_power()
        for volume in self.volumes:
            volume.sync()

    def boot(self, *sites, fsync=True):
        for site in sites:
            if fsync:
                site.node("n1").boot()
            else:
                power_loss.boot_without_fsync(site.node("n1"))
        for site in sites:
            view.wait_online(site, deadline=DEADLINE)

    def apply(self, text):
        path = f"{self.home.topology.directory}/change.yaml"
        system.write_file(path, text)
        self.home.ctl("n1", "apply", "-f", path)

    def disk(self, site, target):
        return f"{self.disks[site].path}/{target}.{FORMATS[target]}"

    def fill(self, value):
        wait_until(self.home.qemu_processes, DEADLINE, "QEMU runs", 0.2)
        view.wait_vms(self.home, "n1", {"vm1": "n1"}, DEADLINE)
        bare_guest.fill(self.home.node("n1"), FORMATS, value, 0, guests.DISK_BYTES)
        self.expect_disks(self.home, value)

    def expect_disks(self, site, value):
        flat = pathlib.Path(site.topology.directory, "flat")
        for target, image_format in FORMATS.items():
            system.run(["qemu-img", "convert", "-U", "-f", image_format, self.disk(site, target),
                        flat])
            found = flat.read_bytes()
            expect(found == bytes([value]) * guests.DISK_BYTES,
                   f"{target} has {len(found)} bytes of {set(found)} instead of {value}")


def check_state(scenario, lab):
    scenario.step("new clusters and their pairing survive")
    home, sites = lab.home, lab.sites
    for site in (home, lab.recovery):
        site.node("n1").boot()
        site.initialize(workers=[], sections=sites.site_section(site))
    sites.pair()
    lab.lose_power()
    for fsync in (False, True):
        scenario.step(f"a confirmed change {'survives' if fsync else 'is lost without fsync'}")
        lab.boot(home, fsync=fsync)
        lab.apply(sites.site_section(home, description="written-last"))
        lab.lose_power()
        lab.boot(home)
        folder = pathlib.Path(home.topology.directory, f"export-{fsync}")
        home.ctl("n1", "config", "export", "--to", str(folder))
        exported = "".join(file.read_text() for file in folder.rglob("*.yaml"))
        expect(("written-last" in exported) == fsync, f"the configuration: {exported}")
        lab.lose_power()


def back_up(scenario, lab):
    scenario.step("the power fails after a backup")
    home = lab.home
    lab.boot(home)
    vault = backups.Repository(home, location=f"{lab.repository.path}/restic")
    vault.create()
    vault.weaken_key()
    lab.repository.sync()
    system.write_file(f"{home.topology.directory}/vm1.xml", bare_guest.domain_xml("".join(
        guests.disk_element(guests.make_image(lab.disk(home, target), image_format), target,
                            image_format=image_format, driver="")
        for target, image_format in FORMATS.items())))
    lab.apply(f"{backups.section([vault])}\nvms:\n  vm1:\n    domain: vm1.xml\n"
              f"    restart: {{ attempts: 20 }}\n    {vault.policy(quiesce='never')}\n")
    lab.fill(1)
    backups.require(home, "n1", "now", "vm1", "--name", "named")
    lab.fill(2)
    backups.require(home, "n1", "now", "vm1")
    lab.fill(3)
    lab.lose_power()


def check_restores(scenario, lab):
    home = lab.home

    def restore(*words):
        backups.require(home, "n1", "restore", "vm1", *words, "--overwrite")

    scenario.step("a restore is lost without fsync")
    lab.boot(home, fsync=False)
    restore()
    lab.expect_disks(home, 2)
    lab.lose_power(only=lab.disks[home])
    lab.expect_disks(home, 3)
    # If the VM had started again, the cluster knows that its storage has lost those writes.
    lab.boot(home)

    def is_refused():
        return notices.has(view.vms(home, "n1")["vm1"]["reason"], "need_outdated_copy")
    wait_until(lambda: home.qemu_processes() or is_refused(), DEADLINE, "vm1 runs or is refused")
    if is_refused():
        home.ctl("n1", "vm", "accept-storage", "vm1", "--node", "n1")
    lab.fill(3)
    lab.lose_power()

    def restore_instantly():
        restore("--instant")
        wait_until(lambda: not list(pathlib.Path(lab.disks[home].path).glob("*overlay")), DEADLINE,
                   "the overlays are merged")

    def restore_deleted():
        for target in FORMATS:
            os.unlink(lab.disk(home, target))
        restore()

    for text, action, value in (("a restore that replaces the files", restore, 2),
                                ("a rollback in place", lambda: restore("named"), 1),
                                ("an instant restore", restore_instantly, 2),
                                ("a restore of deleted disks", restore_deleted, 2)):
        scenario.step(f"{text} survives")
        lab.boot(home)
        lab.fill(4)
        action()
        lab.lose_power()
        lab.expect_disks(home, value)


def check_journal(scenario, lab):
    home, recovery, sites = lab.home, lab.recovery, lab.sites
    scenario.step("the first copy of a replica survives")
    sites.vms = ["vm1"]
    lab.boot(home, recovery)
    lab.fill(5)
    lab.apply(sites.plan_section(after_start={}, bridges={}))
    sites.wait_protected(recovery)
    first = pathlib.Path(lab.journal.path, bare_guest.UUID, "deltas/1")
    wait_until(lambda: not first.exists(), DEADLINE, "the first delta is applied")
    lab.lose_power()
    lab.expect_disks(recovery, 5)
    for fsync, value in ((False, 6), (True, 7)):
        scenario.step(f"a recovery point {'survives' if fsync else 'is lost without fsync'}")
        lab.lose_power()
        lab.boot(recovery, fsync=fsync)
        lab.boot(home)
        lab.fill(value)
        confirmed = sites.wait_protected(recovery)
        lab.lose_power(only=None if fsync else lab.journal)
        lab.boot(recovery)
        times = [point["time"] for point in sites.require(recovery, "points", PLAN).final["points"]]
        expect((max(times) >= confirmed) == fsync, f"{confirmed} was confirmed; found: {times}")

    scenario.step("the disks and the ownership survive after a failover to that point")
    sites.fail_over(recovery)
    lab.lose_power()
    lab.expect_disks(recovery, 7)
    lab.boot(recovery)
    expect(sites.plan(recovery)["role"] == "owner", "the recovery site owns the plan")


def body(scenario):
    with scenario.witness(data=False) as witness, contextlib.ExitStack() as stack:
        lab = Lab(scenario.sites, stack)
        for part in (check_state, back_up, check_restores, check_journal):
            part(scenario, lab)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1,
        programs={"restic": "restic", "mkfs.ext4": "e2fsprogs"})
