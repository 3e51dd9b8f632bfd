#!/usr/bin/python3
# ctest: full
"""Fencing by an SNMP PDU, with fence_apc_snmp and snmpsim.

The agent reports an outlet whose state is unknown, or that does not exist, as off. That must not
confirm the death of an isolated node. An outlet that is really off must.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.fence_devices import (  # noqa: E402
    device_report, wait_fence_result, wait_moved, wait_verified)
from clusterlab.generated_vms import require_applied  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.snmp_pdu import OFF, ON, UNKNOWN, SnmpPdu  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import initialize_and_wait, last_event, vms, wait_online  # noqa: E402

UNUSED_ADDRESS = "10.99.2.99"  # on the network of the BMCs


def body(scenario):
    cluster = scenario.cluster
    with SnmpPdu(cluster) as pdu, scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                            timers="{ fence_backoff_max: 5s, fence_retries: 0 }")
        require_applied(cluster,
                        fence_devices={f"pdu-{name}": pdu.device(name) for name in cluster.nodes},
                        nodes={name: {"fencing": [[f"pdu-{name}"]]} for name in cluster.nodes})
        wait_verified(cluster, "n2", "pdu-n1", "pdu-n2", "pdu-n3")
        was_proven = device_report(cluster, "n2", "pdu-n1").get("proven")
        outlet_is_unknown(scenario, pdu)
        expect(not was_proven and device_report(cluster, "n2", "pdu-n1")["proven"],
               "only the fence has proven the outlet")
        outlet_is_off(scenario, pdu)
        contract_holds(scenario, pdu)
    scenario.require_no_duplicates(witness)


def outlet_is_unknown(scenario, pdu):
    cluster = scenario.cluster
    for state, text in ((UNKNOWN, "has an unknown state"), (None, "does not exist")):
        scenario.step(f"n1 is isolated, and its outlet {text}")
        since = last_event(cluster, "n2")
        pdu.set_fault("n1", state)
        if state == UNKNOWN:
            cluster.partition(["n1"], ["n2", "n3"])
        result = wait_fence_result(cluster, "n2", since)
        scenario.step(f"    {result['message']}")
        expect(result["kind"] == "fence_failed", "the running n1 is not confirmed dead")
        expect(OFF in pdu.commands("n1"), "the PDU has received the command")
    scenario.step("the outlet works again, and the next attempt powers n1 off")
    boot_id = cluster.node("n1").boot_id
    pdu.repair("n1")
    scenario.measured("vm1 runs on another node after", wait_moved(cluster, "n2", "vm1", "n1"))
    expect(not cluster.node("n1").powered or cluster.node("n1").boot_id != boot_id,
           "n1 has lost its power")
    cluster.heal()
    pdu.switch("n1", ON)
    wait_online(cluster)


def outlet_is_off(scenario, pdu):
    cluster = scenario.cluster
    name = vms(cluster, "n1")["vm1"]["node"]
    scenario.step(f"the outlet of {name} is switched off by hand")
    since = last_event(cluster, "n1")
    pdu.switch(name, OFF)
    result = wait_fence_result(cluster, "n1", since)
    scenario.step(f"    {result['message']}")
    expect(result["kind"] == "node_dead", "the first attempt confirms the death")
    wait_moved(cluster, "n1", "vm1", name)


def contract_holds(scenario, pdu):
    cluster = scenario.cluster
    scenario.step("fence-contract tries an outlet that does not exist")
    options = [f"{key}={value}" for key, value in pdu.device("n1")["options"].items()]
    result = cluster.node("n1").run(
        [f"{REPOSITORY}/fencing/contract/fence-contract", "--unused-address", UNUSED_ADDRESS,
         "fence_apc_snmp", *options], check=False, timeout=120.0,
        stdin_text=f"community={cluster.topology.bmc_password}\n")
    expect(result.returncode == 0 and "ok     a missing plug" in result.stdout,
           f"every check passes: {result.stdout}{result.stderr}")


if __name__ == "__main__":
    run(body, node_count=3)
