#!/usr/bin/python3
# ctest: full
"""The BMCs are declared by host name, and the name server runs on n1.

A name that points to another host's BMC since the last check switches no host off. When n1 hangs,
daemons that have restarted since the last check fence it at the checked address.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, name_server  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file, write_json  # noqa: E402
from clusterlab.view import (  # noqa: E402
    events, last_event, status, wait_agents, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 60.0


def names_file(cluster):
    return f"{cluster.topology.directory}/names.json"


def publish(cluster, **owners):
    """Gives the name of each BMC its address, or that of the BMC of another node in `owners`."""
    path = names_file(cluster)
    write_json(path, {f"bmc-{name}.example": cluster.node(owners.get(name, name)).plan.bmc_address
                      for name in cluster.nodes})
    return path


def declare_by_name(cluster):
    topology, server = cluster.topology, cluster.node("n1")
    address = server.plan.address("c")
    server.popen([sys.executable, "-B", name_server.__file__, address, publish(cluster)])
    write_file(f"{topology.directory}/resolv.conf", f"nameserver {address}\n")
    path = declarations.write(topology, f"{topology.directory}/declarations", workers=["n1"],
                              backup="n3", vms_per_node=1)
    with open(path, encoding="utf-8") as file:
        text = file.read()
    for name, node in cluster.nodes.items():
        node.run(["mount", "--bind", f"{topology.directory}/resolv.conf", "/etc/resolv.conf"])
        text = text.replace(f"ip: {node.plan.bmc_address},", f"ip: bmc-{name}.example,")
    write_file(path, text)
    cluster.init()
    cluster.ctl("n1", "apply", "-f", path)
    wait_vms(cluster, "n2", {"vm1": "n1"}, DEADLINE)
    wait_agents(cluster, {"vm1": "n1"}, interval=1.0)
    wait_until(lambda: all(node["fenceable"] for node in status(cluster, "n2")["nodes"]), DEADLINE,
               "every BMC is checked", 1.0)


def misdirect_fence(cluster):
    # The members take their first turns 5 s apart, and a check would find the wrong address.
    holds_for(lambda: cluster.node("n2").powered, 12.0, "n2 runs during the first checks")
    since = last_event(cluster, "n1")
    publish(cluster, n2="n3")
    cluster.ctl_result("n1", "node", "fence", "n2", "--force")
    wait_until(lambda: select(events(cluster, "n1", since), "fence_failed"), DEADLINE,
               "the fence of n2 fails", 0.5)
    publish(cluster)
    expect(all(node.powered for node in cluster.nodes.values()), "no host is switched off")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        declare_by_name(cluster)
        scenario.step("the name of n2's BMC points to that of n3, and n2 is to be fenced")
        misdirect_fence(cluster)
        scenario.step("the daemons of n2 and n3 restart without a name server, and n1 hangs")
        write_json(names_file(cluster), None)
        for name in ("n2", "n3"):
            cluster.node(name).hold_service("clusterd")
            cluster.node(name).release_service("clusterd")
            wait_online(cluster)
        cluster.node("n1").freeze()
        scenario.measured("vm1 runs on n3 after", wait_vms(cluster, "n2", {"vm1": "n3"}, DEADLINE))
        expect(not cluster.node("n1").powered, "n1 is switched off")
        wait_agents(cluster, {"vm1": "n3"})
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3)
