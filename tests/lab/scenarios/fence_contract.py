#!/usr/bin/python3
# ctest: full
"""fence_ipmilan and a simulated BMC satisfy the fence agent contract (fencing/contract).

One node runs the contract test, which powers the other node off and on. Then the BMC reports a
false power status, and the contract test must fail.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.configs import BMC_USER  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402

PROGRAM = os.path.join(REPOSITORY, "fencing/contract/fence-contract")
UNUSED_ADDRESS = "10.99.2.99"  # on the network of the BMCs
STATUS_ON_CHECK = 1  # the index of the check that a running host is reported as on


def body(scenario):
    cluster = scenario.cluster
    boot_id = cluster.node("n2").boot_id
    scenario.step("n1 runs the contract test against the BMC of n2")
    result = run_contract(scenario, cluster)
    expect(result.returncode == 0 and marks(result)[0] == "ok" and "FAILED" not in marks(result),
           "every check passes")
    expect(cluster.node("n2").powered, "n2 is on again")
    expect(cluster.node("n2").boot_id != boot_id, "n2 was power-cycled")
    scenario.step("the BMC reports the running node as off")
    cluster.bmc("n2").set_lying(True)
    result = run_contract(scenario, cluster)
    expect(result.returncode == 1 and marks(result)[STATUS_ON_CHECK] == "FAILED",
           "the check of the power status fails")
    expect(cluster.topology.bmc_password not in result.stdout, "the output has no password")


def marks(result):
    """Returns the first word of each line of output, which is the result of a check."""
    return [line.split()[0] for line in result.stdout.splitlines() if line.strip()]


def run_contract(scenario, cluster):
    options = [f"ip={cluster.topology.plan('n2').bmc_address}", f"username={BMC_USER}",
               "lanplus=1", "cipher=3", "power_wait=0"]
    secrets = f"password={cluster.topology.bmc_password}\n"
    result = cluster.node("n1").run(
        [PROGRAM, "--switch-off", "--node", "n2", "--unused-address", UNUSED_ADDRESS,
         "fence_ipmilan", *options], check=False, timeout=120.0, stdin_text=secrets)
    for line in (result.stdout + result.stderr).splitlines():
        scenario.step(f"    {line}")
    return result


if __name__ == "__main__":
    run(body, node_count=2, guests=False, hold_clusterd=True)
