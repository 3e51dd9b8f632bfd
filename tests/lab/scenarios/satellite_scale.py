#!/usr/bin/python3
# ctest: full alone timeout=1800
"""Three voters and 48 satellites in racks, with two VMs of libvirt's test driver on each satellite.

Short stalls, a silent rack and the loss of voters must fence no sound host and move no VM. The VMs
of a rack that loses power must restart, although more satellites are lost than may be fenced (R41).
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import synthetic  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.satellite_checks import (  # noqa: E402
    PAST_QUORUM, PAST_TIMEOUT, deaths_since, harmless, keep_power, restart_voters, wait_absent,
    wait_fenceable)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import MAX_NODES  # noqa: E402
from clusterlab.view import events, last_event, relays, status, vms, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VOTERS = 3
MIN_SATELLITES = 10  # two racks
VMS_PER_SATELLITE = 2
STALLS, STALL_SECONDS, STALLS_AT_ONCE = 100, 2.0, 4
DEADLINE = 300.0


def body(scenario):
    cluster = scenario.cluster
    satellites = cluster.satellites
    rack_size = max(3, len(satellites) // 10) + 2  # more than may be fenced
    scenario.step(f"{len(satellites)} satellites join, and their VMs start")
    synthetic.initialize(cluster, DEADLINE)
    wait_online(cluster, deadline=DEADLINE)
    homes = dict(enumerate(satellites * VMS_PER_SATELLITE))
    start_at_homes(cluster, homes)
    wait_running(cluster, len(homes), satellites)
    wait_fenceable(cluster, "n1", DEADLINE)
    with vms_stay(cluster):
        hosts_stall(scenario, cluster)
    with vms_stay(cluster):
        rack_is_silent(scenario, cluster, satellites[:rack_size])
    with vms_stay(cluster):
        voter_loses_power(scenario, cluster)
    with vms_stay(cluster):
        scenario.step("all voters lose power and return")
        restart_voters(cluster, DEADLINE)
    rack_loses_power(scenario, cluster, satellites[-rack_size:], len(homes))


def start_at_homes(cluster, homes):
    """A first start waits only 3 s for the checks of its preferred node, which is too little when
    all nodes share one machine. The VMs therefore start only after every node has checked them."""
    def apply(keys):
        cluster.ctl("n1", "apply", "-f", synthetic.write_vms(cluster.topology, "vms", homes, keys),
                    timeout=DEADLINE)

    def all_ready():
        return all(len(cluster.nodes) == (vm["readiness"] or {}).get("ready_count")
                   for vm in vms(cluster, "n1").values())
    apply("state: stopped")
    wait_until(all_ready, DEADLINE, "every node is ready for every VM", 1.0)
    apply("state: running")


def domains(cluster):
    """Returns a sorted list of (VM, node), according to the libvirt of each node with power."""
    return sorted((vm, name) for name, node in cluster.nodes.items() if node.powered
                  for vm in synthetic.running(node))


def wait_running(cluster, count, hosts):
    """Waits until `count` VMs run on `hosts`, and requires that libvirt has each one only there.
    Returns the seconds of the wait."""
    def reported():
        return sorted((name, vm["node"]) for name, vm in vms(cluster, "n1").items()
                      if vm["state"] == "running" and vm["node"] in hosts)
    took = wait_until(lambda: len(reported()) == count, DEADLINE, f"{count} VMs run", 1.0)
    found = domains(cluster)
    expect(found == reported(), f"each VM runs once, on the reported node: {found}")
    return took


@contextlib.contextmanager
def vms_stay(cluster):
    before = domains(cluster)
    yield
    changed = set(before) ^ set(domains(cluster))
    expect(not changed, f"every VM stays on its node: {sorted(changed)}")


def hosts_stall(scenario, cluster):
    scenario.step(f"{STALLS} stalls of {STALL_SECONDS:g} s")
    names = itertools.islice(itertools.cycle(cluster.satellites), STALLS)
    with harmless(cluster, deadline=DEADLINE):
        with concurrent.futures.ThreadPoolExecutor(STALLS_AT_ONCE) as pool:
            list(pool.map(lambda name: cluster.node(name).stall(STALL_SECONDS), names))
        keep_power(cluster, PAST_TIMEOUT)


def rack_is_silent(scenario, cluster, rack):
    scenario.step(f"the switch of the rack {rack} fails: too many are lost for a fence")
    since = last_event(cluster, "n1")

    def is_spared():
        nodes = [node for node in status(cluster, "n1")["nodes"] if node["name"] in rack]
        return nodes and all(node["state"] == "lost" and has(node, "fence_too_many_satellites_lost")
                             for node in nodes)
    cluster.partition(rack, [name for name in cluster.nodes if name not in rack])
    wait_until(is_spared, DEADLINE, "the rack is lost, and its fences are blocked", 0.5)
    keep_power(cluster, PAST_QUORUM)
    fences = select(events(cluster, "n1", since), "fence_started")
    expect(not fences, f"no fence has begun: {fences}")
    cluster.heal()
    keep_power(cluster, PAST_TIMEOUT)
    wait_online(cluster, deadline=DEADLINE)
    require_only_dead(cluster, "n1", since, [])


def voter_loses_power(scenario, cluster):
    attached = list(relays(cluster, "n1").values())
    lost = max(cluster.voters, key=attached.count)
    via = next(name for name in cluster.voters if name != lost)
    scenario.step(f"power cut of {lost}, the relay of {attached.count(lost)} satellites")
    since, others = last_event(cluster, via), set(cluster.voters) - {lost}
    cluster.node(lost).power_cut()
    scenario.measured("all satellites have another relay after", wait_until(
        lambda: (now := set(relays(cluster, via).values())) and now <= others, DEADLINE,
        f"all satellites are attached to {sorted(others)}", 0.5))
    wait_absent(cluster, via, lost, DEADLINE)
    cluster.node(lost).boot()
    wait_online(cluster, deadline=DEADLINE)
    require_only_dead(cluster, via, since, [lost])


def rack_loses_power(scenario, cluster, rack, vm_count):
    wait_fenceable(cluster, "n1", DEADLINE)
    scenario.step(f"power cut of the rack {rack}")
    since, others = last_event(cluster, "n1"), [name for name in cluster.nodes if name not in rack]
    untouched = {(vm, name) for vm, name in domains(cluster) if name in others}
    with concurrent.futures.ThreadPoolExecutor(len(rack)) as pool:
        list(pool.map(lambda name: cluster.node(name).power_cut(), rack))
    scenario.measured("its VMs run on other nodes after", wait_running(cluster, vm_count, others))
    expect(untouched <= set(domains(cluster)), "no other VM has moved")
    keep_power(cluster, PAST_TIMEOUT, others)
    scenario.step("the rack is powered on and rejoins")
    for name in rack:
        cluster.node(name).boot()
    wait_online(cluster, deadline=DEADLINE)
    wait_running(cluster, vm_count, others)
    require_only_dead(cluster, "n1", since, rack)


def require_only_dead(cluster, via, since, names):
    others = {event["node"] for event in deaths_since(cluster, via, since)} - set(names)
    expect(not others, f"no sound node was confirmed dead: {sorted(others)}")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="The options of every scenario also apply: --bin, --name and --keep.")
    parser.add_argument("--satellites", type=int, default=48, metavar="COUNT",
                        choices=range(MIN_SATELLITES, MAX_NODES - VOTERS + 1),
                        help="number of satellites (default: 48)")
    options, sys.argv[1:] = parser.parse_known_args()
    run(body, node_count=VOTERS + options.satellites, satellites=options.satellites, guests=False,
        hold_clusterd=True, services=[synthetic.CONNECTION])


if __name__ == "__main__":
    main()
