#!/usr/bin/python3
# ctest: full timeout=1200
"""Replication follows a VM through a backup, a migration, a local failover and disk changes.

The VM has a block device at home, and a file at the recovery site. That site has two nodes, and
loses the one that receives the plan.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.guests import DISK_BYTES, make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import Payload  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

RPO = 5
HOMES = {"vm1": "n1"}


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    vault = backups.Repository(home)
    vault.create()
    payloads = []

    def write(disk, offset_mib):
        payloads.append(Payload.write(sites, "vm1", disk=disk, offset_mib=offset_mib))
        sites.wait_protected(recovery)

    with scenario.witness(data=False) as witness:
        sites.protect(HOMES, rpo=f"{RPO}s", history="10s", home={
            "migration": "{ transport: tcp }", "backup": "n2", "keys": {"vm1": vault.policy()},
            "sections": backups.section([vault]) + "\n"})

        scenario.step("a backup and the replication keep their own bitmaps")
        vault.back_up("vm1")
        data = backups.write_payload(sites, "vm1", 64)
        sites.wait_protected(recovery)
        result = backups.require(home, "n1", "now", "vm1").final["job"]["result"]
        expect(result["full_read"] is None, f"the second backup: {result}")
        content = vault.read_disks(vault.points("vm1")[-1])["vda"]
        expect(backups.payload_of(content, len(data)) == data, "the backup differs")

        scenario.step("the VM migrates")
        home.ctl("n1", "vm", "migrate", "vm1", "--to", "n2", timeout=120.0)
        view.wait_vms(home, "n1", {"vm1": "n2"})
        write("vda", 2)

        scenario.step("its node fails")
        cut = witness.records.now()
        home.node("n2").power_cut()
        witness.records.wait_new_boot("vm1", after=cut)
        write("vda", 3)

        scenario.step("a disk is added, and then grows")
        image = make_image(os.path.join(home.topology.shared_directory, "data.qcow2"))
        virsh_of(sites)("vm1", "attach-disk", "vm1", image, "vdb", "--subdriver", "qcow2")
        witness.records.wait_write("vm1", disk="vdb")
        write("vdb", 1)
        home.ctl("n1", "vm", "pause-captures", "vm1", "--",
                 "virsh", "blockresize", "vm1", "vdb", f"{2 * DISK_BYTES}B")
        sectors = "cat /sys/block/vdb/size"
        wait_until(lambda: int(in_guest(sites, "vm1", sectors)) * 512 > DISK_BYTES, 30.0,
                   "the guest sees the new size")
        write("vdb", 6)

        scenario.step("the sites renew their certificates")
        sites.pair()
        write("vdb", 2)

        scenario.step("the receiving node fails")
        recovery.node(sites.plan(recovery)["receiving_node"]).power_cut()
        write("vdb", 3)

        scenario.step("the recovery site has every write")
        disaster = sites.power_cut(home)
        sites.fail_over(recovery)
        sites.wait_owner(recovery)
        scenario.measured("lost writes", sites.accept_recent_loss(witness.records, "vm1", disaster))
        for payload in payloads:
            expect(payload.is_in(sites, "vm1"), f"the disk lacks {payload}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, recovery_nodes=2, programs={"restic": "restic"})
