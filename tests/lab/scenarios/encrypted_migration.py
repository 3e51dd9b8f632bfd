#!/usr/bin/python3
# ctest: full
"""Live migration with the default `transport: tls`, and certificates from the example script.

`doctor` reports missing certificates before a drain would fail because of them.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.libvirt_tls import install_certificates  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    doctor, events, initialize_and_wait, last_event, vms, wait_agents)

PKI = "/etc/pki/qemu"


def body(scenario):
    cluster = scenario.cluster
    install_certificates(cluster)
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n2", vms_per_node=1,
                            migration="{ transport: tls }")
        scenario.step("doctor reports that n1 has no certificates for QEMU")
        node = cluster.node("n1")
        node.run(["mv", PKI, PKI + ".away"])
        check = migration_check(cluster)
        expect(check["result"] == "warning"
               and has(check, "doctor_migration_certificate_missing", path=PKI + "/ca-cert.pem"),
               f"doctor names the missing file: {check}")
        node.run(["mv", PKI + ".away", PKI])
        check = migration_check(cluster)
        expect(check["result"] == "ok" and has(check, "doctor_migration_ok", nodes=["n2"]),
               f"doctor reports that migration is possible: {check}")
        scenario.step("vm1 migrates to n2")
        since = last_event(cluster, "n1")
        cluster.ctl("n1", "vm", "migrate", "vm1")
        expect(vms(cluster, "n1")["vm1"]["node"] == "n2", "vm1 runs on n2")
        expect(not select(events(cluster, "n1", since), "vm_starting"), "vm1 was not restarted")
        wait_agents(cluster, {"vm1": "n2"})
    scenario.require_no_duplicates(witness)


def migration_check(cluster):
    """Returns the only check of `doctor` on n1 in the category "migration"."""
    found = [check for _, category, check in doctor(cluster, "n1")[1] if category == "migration"]
    expect(len(found) == 1, f"doctor has one check of migration: {found}")
    return found[0]


if __name__ == "__main__":
    run(body, node_count=2)
