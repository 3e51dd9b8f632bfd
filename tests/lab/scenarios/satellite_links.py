#!/usr/bin/python3
# ctest: full
"""The links and probes between three voters and the satellites n4 and n5. A VM runs on n4.

Hostile traffic, a replaced key, a blocked link, blocked probes and the loss of all voters must
neither make n4 lost nor disturb its VM. A satellite with another key must not attach.
"""

import contextlib
import os
import pathlib
import secrets
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network  # noqa: E402
from clusterlab.hostile import hostile  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.partial_failures import wait_alarm  # noqa: E402
from clusterlab.satellite_checks import (  # noqa: E402
    ABSENT, PAST_QUORUM, PAST_TIMEOUT, harmless, keep_power, restart_voters, wait_absent)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import (  # noqa: E402
    DEADLINE, initialize_and_wait, node_state, relays, status, wait_online, wait_vms)
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from graphical_console import INTRUDER, with_screen  # noqa: E402

VM, HOST, OTHER = "vm1", "n4", "n5"
UNLISTED = "10.99.0.250"  # on link a
UNPRIVILEGED = 65534  # a user id
KEY = "/etc/corosync/authkey"
KEY_STEP = 2.0  # seconds between two steps of a replacement; the programs read the files in 250 ms


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {VM: HOST}, workers=[HOST], vms_per_node=1,
                            hardware={VM: with_screen("socket")})
        console_opens(scenario, cluster)
        cluster.node(OTHER).configure_network([f"address add {UNLISTED}/24 dev eth0"])
        for source in (UNLISTED, cluster.node(OTHER).plan.address("a")):
            is_attacked(scenario, cluster, source)
        for link in RING_LINKS:
            link_is_blocked(scenario, cluster, link)
        probes_are_blocked(scenario, cluster)
        list_is_damaged(scenario, cluster)
        has_wrong_key(scenario, cluster)
        key_is_replaced(scenario, cluster)
        scenario.step("all voters lose power and return")
        restart_voters(cluster)
        wait_vms(cluster, "n1", {VM: HOST})
        witness.records.wait_write(VM)
    scenario.require_no_duplicates(witness)


def console_opens(scenario, cluster):
    scenario.step(f"the screen of {VM} opens from a voter")
    node = cluster.node("n1")
    write_file(node.live_path("/run/fake/remote-viewer"), INTRUDER, 0o755)
    result = node.run(["env", f"PATH=/run/fake:{node.environment()['PATH']}", "DISPLAY=:0",
                       "clusterctl", "--json", "vm", "console", "--graphical", VM])
    expect("0 b'RFB'" in result.stderr.splitlines(), f"the viewer reaches QEMU: {result}")


def is_attacked(scenario, cluster, source):
    attached = relays(cluster, "n1")
    relay = attached[HOST]
    scenario.step(f"{source} attacks the beacon of {HOST}, and its relay {relay}")
    targets = [cluster.node(name).plan.address("a") for name in (relay, HOST)]

    def is_unchanged():
        nodes = status(cluster, relay)["nodes"]
        return relays(cluster, relay) == attached and not has(nodes, "satellite_suspect")
    with harmless(cluster), hostile(cluster.node(OTHER), UNPRIVILEGED, "attack_links", source,
                                    *targets, network.SATELLITE_PORT):
        holds_for(is_unchanged, PAST_QUORUM, "no satellite is suspect or changes its relay", 0.2)
        scenario.step("    the beacon responds without the daemon, which then attaches again")
        with only_beacon(cluster, HOST):
            keep_power(cluster, PAST_TIMEOUT)
        wait_online(cluster)


@contextlib.contextmanager
def only_beacon(cluster, name):
    """Stops the daemon of a satellite within the block, so that only its beacon can respond."""
    cluster.node(name).hold_service("clusterd")
    wait_until(lambda: node_state(cluster, "n1", name) == "daemon_down", DEADLINE,
               f"the daemon of {name} is down")
    yield
    cluster.node(name).release_service("clusterd")


def link_is_blocked(scenario, cluster, link):
    scenario.step(f"link {link} is blocked between the satellites and the voters")
    with harmless(cluster):
        network.partition(cluster.topology, [cluster.satellites, cluster.voters], [link])
        keep_power(cluster, PAST_QUORUM)
        wait_online(cluster)
        cluster.heal()


def probes_are_blocked(scenario, cluster):
    scenario.step(f"a firewall drops the probes to {HOST}")

    def is_named():
        alarms = [status(cluster, name)["alarms"] for name in cluster.voters]
        return has(alarms, "alarm_satellite_probe_unanswered", node=HOST)
    wait_until(lambda: not is_named(), DEADLINE, "the alarms of the blocked links have ended", 0.5)
    with harmless(cluster):
        network.drop_probes(cluster.topology, HOST, udp_port=network.SATELLITE_PORT)
        holds_for(lambda: node_state(cluster, "n1", HOST) == "online", PAST_QUORUM,
                  f"{HOST} is online", 0.5)
        wait_until(is_named, DEADLINE, f"an alarm names {HOST}", 0.5)
        cluster.heal()
        wait_until(lambda: not is_named(), DEADLINE, "the alarm ends", 0.5)


def list_is_damaged(scenario, cluster):
    relay = cluster.node(relays(cluster, "n1")[HOST])
    scenario.step(f"corosync.conf is damaged on the relay {relay.name}")
    with harmless(cluster):
        write_file(relay.disk("/etc/corosync/corosync.conf"), "satellites {\nport: none\n}\n")
        wait_alarm(cluster, relay.name, "alarm_satellite_links_failed")
        keep_power(cluster, PAST_TIMEOUT)
        relay.write_corosync_conf(with_satellites=True)
        wait_alarm(cluster, relay.name, "alarm_satellite_links_failed", raised=False)


def has_wrong_key(scenario, cluster):
    scenario.step(f"{OTHER} boots with another key, and attaches only after it has the right one")
    node = cluster.node(OTHER)
    key = read_key(node)
    node.power_cut()
    wait_absent(cluster, "n1", OTHER)
    write_key(node, new_key())
    node.boot()
    wait_until(lambda: status(cluster, OTHER)["cluster"]["quorate"] is False, DEADLINE,
               f"the daemon of {OTHER} runs")
    holds_for(lambda: node_state(cluster, "n1", OTHER) in ABSENT
              and not status(cluster, OTHER)["cluster"]["quorate"], PAST_TIMEOUT,
              f"neither the daemon nor the beacon of {OTHER} is accepted", 0.5)
    write_key(node, key)
    wait_online(cluster)


def key_is_replaced(scenario, cluster):
    """Changes the files as `cluster replace-key` does. Corosync reads the key at its next start."""
    old, new = read_key(cluster.node("n1")), new_key()

    def switch(names):
        for name in names:
            write_key(cluster.node(name), old, ".previous")
            write_key(cluster.node(name), new)
    scenario.step(f"the key is replaced, while only the beacon of {OTHER} runs")
    with harmless(cluster), only_beacon(cluster, OTHER):
        for node in cluster.nodes.values():
            write_key(node, new, ".next")
        keep_power(cluster, KEY_STEP)
        switch(cluster.voters)
        keep_power(cluster, PAST_TIMEOUT)
        switch(cluster.satellites)
        keep_power(cluster, KEY_STEP)
        for node in cluster.nodes.values():
            for suffix in (".previous", ".next"):
                os.unlink(node.disk(KEY + suffix))
        keep_power(cluster, PAST_TIMEOUT)
        wait_online(cluster, [*cluster.voters, HOST])


def new_key():
    return secrets.token_hex(128)


def read_key(node):
    return pathlib.Path(node.disk(KEY)).read_text(encoding="ascii")


def write_key(node, key, suffix=""):
    write_file(node.disk(KEY + suffix), key, 0o400)


if __name__ == "__main__":
    run(body, node_count=5, satellites=2)
