#!/usr/bin/python3
# ctest: full
"""An unprivileged user on n2 reads all process arguments while n2 queries and fences n1, first with
IPMI and then with SNMP. None has the secret. integration/fence_secrets.py covers the other options.
A device whose secret cannot be hidden is rejected, or raises an alarm if it exists already.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.argument_watcher import watch_arguments  # noqa: E402
from clusterlab.configs import SECRET_FILE  # noqa: E402
from clusterlab.fence_devices import wait_verified  # noqa: E402
from clusterlab.generated_vms import apply, require_applied  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.snmp_pdu import SnmpPdu  # noqa: E402
from clusterlab.view import (  # noqa: E402
    DEADLINE, initialize_and_wait, node_state, status, wait_online)
from clusterlab.wait import wait_until  # noqa: E402

KEY_FILE = "/etc/clusterd/secrets/kg"


def body(scenario):
    cluster = scenario.cluster
    with SnmpPdu(cluster) as pdu:
        initialize_and_wait(cluster, {}, workers=["n1"], vms_per_node=0)
        check_exposed_devices(scenario)
        leaks = watch_fence(scenario, "bmc-n1", b"ipmitool")
        cluster.node("n1").boot()
        wait_online(cluster)
        require_applied(cluster, fence_devices={"pdu-n1": pdu.device("n1")},
                        nodes={"n1": {"fencing": [["pdu-n1"]]}})
        leaks += watch_fence(scenario, "pdu-n1", b"snmp")
    expect(not leaks, f"no arguments have the secret: {leaks}")


def check_exposed_devices(scenario):
    """No node has these devices in its levels, so none is ever called."""
    cluster = scenario.cluster

    def set_key(key):
        cluster.node("n2").run(["sh", "-c", f"umask 077; echo {key} >{KEY_FILE}"])

    def device(agent, **options):
        return {"agent": agent, "options": {"ip": "127.0.0.1", "username": "admin", **options},
                "secrets": {"password": SECRET_FILE}}
    bmc = device("fence_ipmilan")
    bmc["secrets"]["hexadecimal_kg"] = KEY_FILE

    scenario.step("a new device is rejected if its secret would be visible")
    set_key("110022")
    for exposed in (bmc, device("fence_vmware", plug="vm"),
                    device("fence_apc_snmp", plug="1", snmpget_path="/usr/bin/env")):
        reply = apply(cluster, fence_devices={"spare": exposed})
        expect(reply.returncode == 1 and reply.has("config_fence_secret_exposed"), f"{reply}")

    scenario.step("an existing one raises an alarm, and can still be changed")
    set_key("112233")
    require_applied(cluster, fence_devices={"spare": bmc})

    def is_raised():
        return has(status(cluster, "n2")["alarms"], "alarm_fence_secret_exposed", device="spare")
    expect(not is_raised(), "this key is hidden")
    set_key("110022")
    bmc["options"]["ipport"] = "6230"
    require_applied(cluster, fence_devices={"spare": bmc})
    wait_until(is_raised, DEADLINE, "the alarm is raised", 0.5)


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
