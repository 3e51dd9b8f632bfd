#!/usr/bin/python3
# ctest: full
"""An unprivileged user on n2 reads all process arguments while n2 queries and fences n1, first with
IPMI and then with SNMP. None has the secret. integration/fence_secrets.py covers the other options.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.argument_watcher import watch_arguments  # noqa: E402
from clusterlab.fence_devices import wait_verified  # noqa: E402
from clusterlab.generated_vms import require_applied  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.snmp_pdu import SnmpPdu  # noqa: E402
from clusterlab.view import DEADLINE, initialize_and_wait, node_state, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    with SnmpPdu(cluster) as pdu:
        initialize_and_wait(cluster, {}, workers=["n1"], vms_per_node=0)
        leaks = watch_fence(scenario, "bmc-n1", b"ipmitool")
        cluster.node("n1").boot()
        wait_online(cluster)
        require_applied(cluster, fence_devices={"pdu-n1": pdu.device("n1")},
                        nodes={"n1": {"fencing": [["pdu-n1"]]}})
        leaks += watch_fence(scenario, "pdu-n1", b"snmp")
    expect(not leaks, f"no arguments have the secret: {leaks}")


def watch_fence(scenario, device, program):
    """Returns the command lines that have the secret."""
    cluster = scenario.cluster
    scenario.step(f"n2 queries {device}, and fences n1 with it")
    wait_verified(cluster, "n2", device)
    with watch_arguments(cluster.node("n2").popen) as seen:
        cluster.ctl("n2", "fence-test")
        cluster.ctl("n2", "node", "fence", "n1", "--force")
        wait_until(lambda: not cluster.node("n1").powered, DEADLINE, "n1 is off")
    wait_until(lambda: node_state(cluster, "n2", "n1") == "dead", DEADLINE, "n1 is confirmed dead")
    expect(any(program in line.split(b"\0")[0] for line in seen), f"{program} was seen: {seen}")
    return [line for line in seen if cluster.topology.bmc_password.encode() in line]


if __name__ == "__main__":
    run(body, node_count=3)
