#!/usr/bin/python3
# ctest: full
"""Open pages follow the restore points of a VM and a failover without a reload.

A point is stored, copied and deleted, and the VM gets another repository. Then a node loses power,
and one of its VMs fits nowhere at first. Finally a VM is stopped while the node is still dead.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint  # noqa: E402
from clusterlab import backups, capabilities  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from web_page import browser  # noqa: E402


def follow(scenario, cluster, part, changes):
    """Opens the pages of n1, and makes each of {name: function} when the browser waits for it."""
    with browser(cluster, "live.mjs", f"http://{endpoint(cluster, 'n1')}", part) as next_report:
        for name, change in changes.items():
            expect(next_report()["change"] == name, f"the browser waits for the change {name}")
            scenario.step(f"change while the page is open: {name}")
            change()
        expect(next_report()["change"] == "none", "the page has followed every change")


def body(scenario):
    cluster = scenario.cluster
    vault, offsite = backups.Repository(cluster), backups.Repository(cluster, "offsite")

    def declaration(repository, room=1, **policy):
        return {"workers": ["n3"], "vms_per_node": 2, "vm_capacity": {"n1": room, "n2": 0},
                "settings": "admission: warn",
                "keys": {"vm1": repository.policy(quiesce="never", auto_test_every="0s", **policy)}}

    def move_to_offsite(room=1):
        cluster.declare(sections=backups.section([vault, offsite]), **declaration(offsite, room))

    def back_up_to_offsite():
        move_to_offsite()
        offsite.back_up("vm1")

    def delete_copy():
        backups.require(cluster, "n1", "delete", "vm1", vault.points("vm1")[0]["id"],
                        "--repository", offsite.name, "--confirm", "vm1")

    backups.initialize(cluster, {"vm1": "n3", "vm2": "n3"}, [vault, offsite],
                       **declaration(vault, copy_to=offsite.name))
    follow(scenario, cluster, "cluster", {
        "backup": lambda: vault.back_up("vm1"),
        "other repository": back_up_to_offsite,
        "deletion": delete_copy,
        "power cut": cluster.node("n3").power_cut,
        "capacity": lambda: move_to_offsite(room=2),
        "stop": lambda: cluster.ctl("n1", "vm", "stop", "vm2", "--force")})


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000,
        programs={**capabilities.WEB_PROGRAMS, "restic": "restic"})
