#!/usr/bin/python3
# ctest: full
"""A real guest agent reports the address of a BMC, of another node's second Corosync link, and an
address outside health.networks. The host sends no probe to any of them, the VM's health is unknown,
and the VM is not restarted. The check resumes when the guest also reports its own address.

Then the probe is removed, so that the guest gets the default check. The other node shows its
addresses and its load. Only a silent agent raises the alarm, and the VM is still not restarted.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.declarations import MIGRATION, plan_guests  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, initialize_and_wait, last_event, status, vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 60.0
HEALTH = ("{ networks: [10.99.0.0/16], probes: [ { name: web, http: { port: 80, path: /healthz },"
          " interval: 1s, timeout: 2s, failure_threshold: 5 } ] }")
ALARM_AFTER = 10
COUNT_PROBES = """
table ip probes {{
  counter misdirected {{}}
  chain output {{
    type filter hook output priority 0
    tcp dport 80 ip daddr != {guest} counter name misdirected
  }}
}}
"""


def misdirected_packets(node):
    listed = node.run(["nft", "-j", "list", "counter", "ip", "probes", "misdirected"]).stdout
    return json.loads(listed)["nftables"][-1]["counter"]["packets"]


def wait_healthy(cluster):
    wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "healthy", DEADLINE, "vm1 is healthy")


def declaration(health):
    # The window shortens the interval of the load samples.
    return {"workers": ["n1"], "backup": "n2", "vms_per_node": 1, "health": {"vm1": health},
            "migration": MIGRATION, "settings": "balance: { stabilization_window: 20s }"}


def shown(cluster):
    return cluster.ctl_json("n2", "vm", "show", "vm1").final


def wait_check(cluster, name, result):
    wait_until(lambda: [(check["name"], check["result"]) for check in shown(cluster)["checks"]]
               == [(name, result)], DEADLINE, f"the check {name} is {result}", 0.5)


def wait_addresses(cluster, count):
    wait_until(lambda: len(shown(cluster)["vm"]["addresses"]) == count, DEADLINE,
               f"vm1 has {count} addresses", 0.5)


def default_check(scenario, cluster, own_address):
    def alarm():
        return find(status(cluster, "n2")["alarms"], "alarm_vm_agent_silent", vm="vm1")

    scenario.step("without a declared check, the other node shows the agent, addresses and load")
    cluster.declare(**declaration(
        f"{{ boot_grace: {ALARM_AFTER}s, default_check: {{ alarm_after: {ALARM_AFTER}s }} }}"))
    wait_check(cluster, "guest_agent", "passing")
    in_guest(cluster, "vm1", "ip -4 addr flush dev eth0; ip addr del 10.98.0.7/32 dev lo;"
             f" ip addr add {own_address}/24 dev eth0")
    wait_addresses(cluster, 1)
    for words in (["show", "vm1"], ["list"]):
        text = cluster.ctl_result("n2", "vm", *words).stdout
        expect(own_address in text, f"the address is shown: {text}")
    text, declared = cluster.ctl("n2", "vm", "show", "vm1"), shown(cluster)["declaration"]
    expect(declared["disks"][0]["source"] in text and declared["interfaces"][0]["mac"] in text,
           f"the devices are shown: {text}")
    wait_until(lambda: (shown(cluster)["load"] or {}).get("memory"), DEADLINE, "vm1 has a load")
    in_guest(cluster, "vm1", "for i in $(seq 20); do ip addr add 10.97.0.$i/32 dev lo; done")
    wait_addresses(cluster, 16)
    expect(shown(cluster)["vm"]["addresses"][0] == own_address, "the real interface comes first")
    wait_until(lambda: "\n  <agentTimeout>60<" in
               cluster.node("n1").run(["cat", "/run/libvirt/qemu/vm1.xml"]).stdout,
               DEADLINE, "other tools have time to freeze the guest")

    scenario.step("a paused guest raises no alarm about its agent")
    virsh_of(cluster)("vm1", "suspend", "vm1")
    holds_for(lambda: not alarm(), 2.0 * ALARM_AFTER, "there is no alarm", 1.0)
    wait_addresses(cluster, 0)
    virsh_of(cluster)("vm1", "resume", "vm1")
    wait_healthy(cluster)

    scenario.step("a dead agent raises the alarm, also after a migration, and causes no restart")
    before = last_event(cluster, "n1")
    in_guest(cluster, "vm1", "killall -9 qemu-ga", wait=False)
    wait_until(alarm, 2 * DEADLINE, "the alarm is raised", 1.0)
    wait_check(cluster, "guest_agent", "failing")
    wait_addresses(cluster, 0)
    wait_until(lambda: cluster.metrics("n2").value("clusterd_alarm", runbook="VmAgentSilent"),
               DEADLINE, "the metrics have the alarm", 1.0)
    expect(not disruptions(cluster, "n1", before), "vm1 was not restarted")
    reply = cluster.ctl_json("n1", "vm", "migrate", "vm1", "n2", timeout=3 * DEADLINE)
    expect(reply.returncode == 0, f"vm1 has migrated: {reply}")
    wait_until(alarm, 2 * DEADLINE, "n2 raises the alarm", 1.0)

    scenario.step("the alarm ends with a reboot, and nothing is shown for a stopped VM")
    virsh_of(cluster)("vm1", "reset", "vm1")
    wait_until(lambda: shown(cluster)["vm"]["addresses"] == [own_address] and not alarm(),
               3 * DEADLINE, "the guest has booted", 1.0)
    cluster.ctl("n2", "vm", "stop", "--force", "vm1")
    stopped = shown(cluster)
    expect(not (stopped["vm"]["addresses"] or stopped["load"] or stopped["checks"]),
           f"nothing is current: {stopped}")


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    other = cluster.topology.plan("n2")
    own_address = plan_guests(cluster.topology, ["n1"], 1)[0][1].address
    initialize_and_wait(cluster, {"vm1": "n1"}, **declaration(HEALTH))
    node.run(["nft", "-f", "-"], stdin_text=COUNT_PROBES.format(guest=own_address))
    node.run(["ip", "route", "add", "10.98.0.0/24", "dev", other.interface("c")])
    wait_healthy(cluster)
    before = last_event(cluster, "n1")

    # The guest adds each address to its loopback interface, so that it sends no ARP replies for it.
    previous = "ip -4 addr flush dev eth0"
    for address in (other.bmc_address, other.address("b"), "10.98.0.7"):
        scenario.step(f"the guest reports {address}")
        in_guest(cluster, "vm1", "echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore;"
                 f" ip addr add {address}/32 dev lo; {previous}")
        previous = f"ip addr del {address}/32 dev lo"

        def rejected(reported=address):
            expect(misdirected_packets(node) == 0, f"n1 sent no probe to {reported}")
            vm = vms(cluster, "n2")["vm1"]
            return vm["health"] == "unknown" and any(
                reported in notice["args"]["reason"]
                for notice in find(vm["reason"], "check_not_run"))
        wait_until(rejected, DEADLINE, f"status shows that {address} is rejected")
        wait_check(cluster, "web", "unknown")

    scenario.step("the guest reports a node's address first and its own address second")
    in_guest(cluster, "vm1", f"ip addr add {other.address('a')}/32 dev eth0;"
             f" ip addr add {own_address}/24 dev eth0")
    wait_healthy(cluster)
    expect(misdirected_packets(node) == 0, "n1 sent no probe to a rejected address")
    expect(not disruptions(cluster, "n1", before), "no rejected address caused a restart")
    wait_check(cluster, "web", "passing")
    default_check(scenario, cluster, own_address)


if __name__ == "__main__":
    run(body, node_count=2)
