#!/usr/bin/python3
# ctest: full
"""An operator starts a VM manually on the last of four nodes, which has no quorum.

The test follows the documented emergency procedure, and stops the VM again before the other nodes
return. The cluster then starts the VM, and the libvirt hook protects it as before.
"""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    initialize_and_wait, node_state, status, vms, wait_online, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1"}
DEADLINE = 90.0


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1"], backup="n4", vms_per_node=1)
        uuid = vms(cluster, "n1")["vm1"]["uuid"]
        for name in ("n1", "n2", "n3"):
            cluster.node(name).power_cut()
        scenario.step("only n4 is left")
        wait_until(lambda: not status(cluster, "n4")["cluster"]["quorate"], DEADLINE,
                   "n4 has no quorum")
        wait_until(lambda: node_state(cluster, "n4", "n1") == "unknown", DEADLINE,
                   "n4 does not report the powered-off n1 as online")
        expect(vms(cluster, "n4")["vm1"]["state"] == "unknown", "n4 does not report vm1 as running")
        expect(status(cluster, "n4")["cluster"]["reserve"] is None, "n4 claims no reserve")
        last = cluster.node("n4")
        folder = os.path.join(cluster.topology.directory, "export")
        cluster.ctl("n4", "config", "export", "--to", folder)
        create = ["virsh", "create", os.path.join(folder, "domains", "vm1.xml")]
        result = last.run(create, check=False)
        expect(result.returncode != 0 and uuid in result.stderr,
               "the libvirt hook rejects a manual start")
        protection_file = last.disk(f"/var/lib/clusterd/protected/{uuid}")
        os.unlink(protection_file)
        last.run(create)
        wait_until(lambda: cluster.agent_ping("n4", "vm1"), DEADLINE,
                   "vm1's guest agent responds on n4")
        scenario.step("the manually started vm1 is stopped before the other nodes return")
        last.run(["virsh", "destroy", "vm1"])
        last.hold_service("clusterd", signal.SIGTERM)
        wait_until(lambda: last.services()["clusterd"]["state"] == "held", DEADLINE,
                   "clusterd has ended")
        last.release_service("clusterd")
        for name in ("n1", "n2", "n3"):
            cluster.node(name).boot()
        wait_online(cluster)
        scenario.measured("vm1 runs on its preferred node after", wait_vms(cluster, "n4", HOMES))
        wait_until(lambda: os.path.exists(protection_file), DEADLINE,
                   "the hook on n4 protects vm1 again")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body)
