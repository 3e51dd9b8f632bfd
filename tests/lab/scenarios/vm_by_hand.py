#!/usr/bin/python3
"""Three of four hosts are off, and one VM must run all the same: an operator starts it by hand on
the last host, as docs/operations.md says ("One VM must run without a quorum"), and stops it again
before the others return. Then the cluster starts it, and guards it as before.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    found_and_wait, node_state, status, vms, wait_online, wait_reserve, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        found_and_wait(cluster, HOMES, workers=["n1"], backup="n4", vms_per_node=1)
        uuid = vms(cluster, "n1")["vm1"]["uuid"]
        for name in ("n1", "n2", "n3"):
            cluster.node(name).power_cut()
        scenario.step("only n4 is left")
        wait_until(lambda: not status(cluster, "n4")["cluster"]["quorate"], DEADLINE,
                   "n4 has no quorum")
        wait_until(lambda: node_state(cluster, "n4", "n1") == "unknown", DEADLINE,
                   "n4 does not report the powered-off n1 as online")
        expect(vms(cluster, "n4")["vm1"]["state"] == "unknown", "nor its VM as running")
        wait_reserve(cluster, "n4", 0, "quorum")
        last = cluster.node("n4")
        folder = os.path.join(cluster.topology.directory, "export")
        cluster.ctl("n4", "config", "export", "--to", folder)
        create = ["virsh", "create", os.path.join(folder, "domains", "vm1.xml")]
        refused = last.run(create, check=False)
        expect(refused.returncode != 0 and uuid in refused.stderr, "libvirt's hook refuses it")
        guard = last.disk(f"/var/lib/clusterd/protected/{uuid}")
        os.unlink(guard)
        last.run(create)
        wait_until(lambda: cluster.agent_ping("n4", "vm1"), DEADLINE, "vm1 answers on n4")
        scenario.step("vm1 runs on n4 by an operator's hand, who stops it before the others return")
        last.run(["virsh", "destroy", "vm1"])
        last.hold_service("clusterd", signal.SIGTERM)
        wait_until(lambda: last.services()["clusterd"]["state"] == "held", DEADLINE,
                   "clusterd has ended")
        last.release_service("clusterd")
        for name in ("n1", "n2", "n3"):
            cluster.node(name).boot()
        wait_online(cluster)
        scenario.measured("vm1 runs where it belongs after", wait_vms(cluster, "n4", HOMES))
        wait_until(lambda: os.path.exists(guard), DEADLINE, "n4 guards it again")
    scenario.saw_no_vm_twice(witness)


if __name__ == "__main__":
    run(body)
