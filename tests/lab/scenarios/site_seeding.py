#!/usr/bin/python3
# ctest: full timeout=1200
"""The first copy of a VM with UEFI and a TPM is seeded from a backup. After a failover, the guest
finds its disk, its UEFI variables and its TPM state."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, firmware, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import Payload  # noqa: E402
from clusterlab.system import write_file  # noqa: E402

PAYLOAD_KIB = 2048


def apply(site, text):
    path = os.path.join(site.topology.directory, "more.yaml")
    write_file(path, text)
    site.ctl("n1", "apply", "-f", path)


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    sites.vms = ["vm1"]
    shared = home.topology.shared_directory
    guest = firmware.FirmwareGuest("vm1", 0, shared, portable=True)
    vault = backups.Repository(home)
    vault.create()
    repositories = backups.section([vault]) + "\n"
    room = {"workers": [], "vm_capacity": {"n1": 6}}
    home.initialize(sections=repositories + sites.site_section(home), **room)
    recovery.initialize(
        sections=repositories + sites.site_section(recovery, allow_repositories=["vault"]), **room)

    scenario.step("the guest writes its disk, and is backed up")
    firmware.declare(home, "n1", guest, ", " + vault.policy())
    view.wait_agents(home, {"vm1": "n1"}, firmware.BOOT_DEADLINE)
    payload = Payload.write(sites, "vm1", PAYLOAD_KIB)
    vault.back_up("vm1")

    scenario.step("the first copy sends only what the backup lacks")
    sites.pair()
    apply(home, sites.plan_section(seed_from="vault"))
    sites.wait_protected(recovery)
    carried = sites.wan.bytes_carried()
    expect(carried < payload.size / 2, f"the link has carried {carried} bytes")

    scenario.step("a failover keeps the firmware state")
    firmware.write(sites, "vm1", "replicated")
    firmware.wait_logged(home, "n1", "n1", guest)
    sites.wait_protected(recovery)
    sites.power_cut(home)
    sites.fail_over(recovery)
    sites.wait_owner(recovery)
    found = firmware.read(sites, "vm1")
    expect(found == ({"replicated"}, "replicated"), f"the firmware state: {found}")
    expect(payload.is_in(sites, "vm1"), "the payload differs")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs={"restic": "restic", **firmware.PROGRAMS})
