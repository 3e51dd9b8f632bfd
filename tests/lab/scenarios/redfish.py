#!/usr/bin/python3
# ctest: full
"""Fencing by Redfish, with fence_redfish, and the comparison of each BMC with its host.

The agent controls the last of several systems, and swapped BMCs and read-only accounts report "on"
like any other. None of these may switch another system off, or be reported as ready. CASES=REGEX
selects the cases.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs  # noqa: E402
from clusterlab.fence_devices import (  # noqa: E402
    device_report, wait_fence_result, wait_moved, wait_verified)
from clusterlab.generated_vms import require_applied  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.redfish import HOST_SYSTEM, RedfishBmcs  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    DEADLINE, initialize_and_wait, last_event, status, vms, wait_online)
from clusterlab.wait import wait_until  # noqa: E402

OBSERVER = "n2"  # it is never isolated


def declare(cluster, **devices):
    require_applied(cluster, via=OBSERVER,
                    fence_devices={f"bmc-{name}": device for name, device in devices.items()})


def isolate(scenario, name):
    """Isolates a node until a fence of it has ended, and returns the event."""
    cluster = scenario.cluster
    since = last_event(cluster, OBSERVER)
    cluster.partition([name], [other for other in cluster.nodes if other != name])
    result = wait_fence_result(cluster, OBSERVER, since)
    scenario.step(f"    {result['message']}")
    return result


def fail_over(scenario, bmcs, name):
    cluster = scenario.cluster
    wait_verified(cluster, OBSERVER, f"bmc-{name}")
    before = len(bmcs.resets(name))
    result = isolate(scenario, name)
    resets = bmcs.resets(name)[before:]
    expect(resets[:1] == [(HOST_SYSTEM, "ForceOff")], f"the host is switched off: {resets}")
    expect(result["kind"] == "node_dead", "its death is confirmed")
    scenario.measured("vm1 runs on another node after", wait_moved(cluster, OBSERVER, "vm1", name))
    cluster.heal()
    cluster.node(name).boot()
    wait_online(cluster)
    expect({system for system, _ in bmcs.resets(name)} == {HOST_SYSTEM},
           "no other system has received a command")


def wait_unusable(cluster, name, code):
    device = f"bmc-{name}"
    wait_until(lambda: has(status(cluster, OBSERVER)["alarms"], code, device=device), DEADLINE,
               f"an alarm has {code} for {device}")
    node = next(one for one in status(cluster, OBSERVER)["nodes"] if one["name"] == name)
    expect(not node["fenceable"], f"{name} is not reported as protected")
    tested = cluster.ctl_result(OBSERVER, "fence-test", name)
    expect(tested.returncode == 1, f"fence-test fails: {tested.stdout}")


def expect_no_fence(scenario, bmcs, name):
    cluster = scenario.cluster
    before = {node: bmcs.resets(node) for node in cluster.nodes}
    expect(isolate(scenario, name)["kind"] == "fence_failed", "no death is confirmed")
    expect({node: bmcs.resets(node) for node in cluster.nodes} == before
           and all(cluster.node(node).powered for node in cluster.nodes), "nothing is switched")
    cluster.heal()
    wait_online(cluster)


def host_of_vm(cluster):
    return vms(cluster, OBSERVER)["vm1"]["node"]


def two_systems(scenario, bmcs):
    """the host is the first of two systems, and is found by its UUID"""
    name = host_of_vm(scenario.cluster)
    bmcs.configure(name, second_system=True)
    declare(scenario.cluster, **{name: bmcs.device(name)})
    fail_over(scenario, bmcs, name)


def two_systems_without_uuid(scenario, bmcs):
    """neither of two systems has a UUID, so the device needs systems_uri"""
    cluster = scenario.cluster
    name = host_of_vm(cluster)
    bmcs.configure(name, second_system=True, has_uuid=False)
    declare(cluster, **{name: bmcs.device(name, power_wait=0)})
    wait_unusable(cluster, name, "device_has_several_systems")
    expect_no_fence(scenario, bmcs, name)
    declare(cluster, **{name: bmcs.device(name, systems_uri=HOST_SYSTEM)})
    fail_over(scenario, bmcs, name)


def swapped_bmcs(scenario, bmcs):
    """the BMCs of n1 and n3 are swapped, with IPMI and with Redfish"""
    cluster = scenario.cluster

    def ipmi_device(name):
        return {"agent": "fence_ipmilan", "secrets": {"password": configs.SECRET_FILE},
                "options": {"ip": cluster.topology.plan(name).bmc_address, "lanplus": 1,
                            "username": configs.BMC_USER}}
    for device in (ipmi_device, bmcs.device):
        bmcs.configure("n1")
        bmcs.configure("n3")
        declare(cluster, n1=device("n3"), n3=device("n1"))
        wait_unusable(cluster, "n1", "device_of_other_host")
        wait_unusable(cluster, "n3", "device_of_other_host")
        expect_no_fence(scenario, bmcs, host_of_vm(cluster))
    declare(cluster, n1=bmcs.device("n1"), n3=bmcs.device("n3"))
    wait_verified(cluster, OBSERVER, "bmc-n1", "bmc-n3")
    expect(device_report(cluster, OBSERVER, "bmc-n1")["proven"], "the corrected BMC is proven")


def read_only_account(scenario, bmcs):
    """the account may only read"""
    bmcs.configure("n2", role="ReadOnly")
    declare(scenario.cluster, n2=bmcs.device("n2"))
    wait_unusable(scenario.cluster, "n2", "device_account_read_only")
    bmcs.configure("n2")
    declare(scenario.cluster, n2=bmcs.device("n2", power_wait=0))


def one_system_without_uuid(scenario, bmcs):
    """a BMC with one system needs neither a UUID nor systems_uri"""
    cluster = scenario.cluster
    name = host_of_vm(cluster)
    bmcs.configure(name, has_uuid=False)
    declare(cluster, **{name: bmcs.device(name, login_timeout=6)})
    wait_verified(cluster, OBSERVER, f"bmc-{name}")
    expect(not device_report(cluster, OBSERVER, f"bmc-{name}")["proven"], "it is not proven yet")
    fail_over(scenario, bmcs, name)
    expect(device_report(cluster, OBSERVER, f"bmc-{name}")["proven"], "the fence has proven it")


CASES = (two_systems, two_systems_without_uuid, swapped_bmcs, read_only_account,
         one_system_without_uuid)


def body(scenario):
    cluster = scenario.cluster
    with RedfishBmcs(cluster) as bmcs, scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], backup="n3", vms_per_node=1)
        for case in CASES:
            if re.search(os.environ.get("CASES", ""), case.__name__):
                scenario.step(f"{case.__name__}: {case.__doc__}")
                case(scenario, bmcs)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
