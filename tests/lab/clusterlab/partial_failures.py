"""The cases in which a host or a network only half fails, for the tests and for the benchmark.

Each case needs a new lab with the parameters LAB. The VM runs on n1, and n5 is the spare node.
Only a client that pings the guest decides whether the VM is back.
"""

import contextlib
import dataclasses
import functools
import os
import re
import signal
import time

from . import network
from .client import Client
from .notices import find, has, select
from .scenario import expect, run
from .topology import RING_LINKS
from .view import events, initialize_and_wait, last_event, status, wait_armed
from .wait import wait_until
from .watchdog import Watchdog

LAB = {"node_count": 5}
VM, HOST, BAD, BACKUP = "vm1", "n1", "n4", "n5"
OBSERVER = "n2"  # sound in every case
DEADLINE = 240.0
WATCHDOG_TIMEOUT = 10


@dataclasses.dataclass(frozen=True)
class Case:
    """`inject(cluster)` causes the fault of `node`. `wait_named(cluster)` waits for its alarm;
    without that function, the power fails at once. If `inject` returns a context manager, the
    fault lasts as long as its block."""

    node: str
    inject: object
    wait_named: object = None
    may_be_lost: bool = False  # whether `node` may be fenced or reset
    cuts_power: bool = True


def power_cut():
    """The baseline, without another fault."""
    return Case(HOST, lambda cluster: None)


def large_frames(links):
    def inject(cluster):
        wait_large_frames(cluster)
        for link in links:
            network.drop_large_frames(cluster.topology, BAD, link, 1000)
    return _link_case(inject, links)


def loss(links):
    def inject(cluster):
        for link in links:
            network.lose_frames(cluster.topology, BAD, link, 30)
    return _link_case(inject, links)


def backup_uplink():
    def wait_named(cluster):
        wait_alarm(cluster, OBSERVER, "alarm_uplink_down", node=BACKUP)
    return Case(BACKUP, lambda cluster: network.set_uplink(cluster.topology, BACKUP, False),
                wait_named)


def host_uplink():
    return Case(HOST, lambda cluster: network.set_uplink(cluster.topology, HOST, False),
                cuts_power=False)


def hung_libvirt():
    def inject(cluster):
        expect(cluster.node(BACKUP).kill_service("libvirtd", signal.SIGSTOP), "libvirtd is stopped")
    return Case(BACKUP, inject, may_be_lost=True)


def probe_flood():
    def wait_named(cluster):
        wait_alarm(cluster, BAD, "alarm_probe_port_flooded")
    return Case(BAD, lambda cluster: network.flooded_probes(cluster.node(BAD)), wait_named)


def probe_filter():
    return Case(BAD, lambda cluster: network.drop_probes(cluster.topology, BAD),
                lambda cluster: wait_alarm(cluster, OBSERVER, "alarm_link_unmeasured", node=BAD))


def silent_pair():
    """Two idle neighbors in the ring cannot reach each other, so the higher id leaves."""
    def wait_named(cluster):
        wait_alarm(cluster, OBSERVER, "alarm_link_severed", node="n3", peer=BAD)
        cluster.wait_formed(set(cluster.nodes) - {BAD}, DEADLINE)
    return Case(BAD, lambda cluster: network.sever(cluster.topology, "n3", BAD), wait_named,
                may_be_lost=True)


def wait_alarm(cluster, via, code, raised=True, **args):
    """Waits until `via` has an alarm with these arguments, or no longer has it. Returns the elapsed
    seconds. Raises WaitTimeout."""
    return wait_until(lambda: has(_alarms(cluster, via), code, **args) == raised, DEADLINE,
                      f"{code} {args} on {via} is {raised}", 0.5)


def _link_case(inject, links):
    return Case(BAD, inject, functools.partial(wait_links_named, links=links),
                may_be_lost=links == RING_LINKS)


def wait_links_named(cluster, links, via=OBSERVER):
    """Waits until the alarms of `via` have named these links of BAD. Raises WaitTimeout."""
    pending = {str(RING_LINKS.index(link)) for link in links}

    def named():
        alarms = find(_alarms(cluster, via), "alarm_link_degraded", node=BAD)
        pending.difference_update(str(alarm["args"]["link"]) for alarm in alarms)
        return not pending
    wait_until(named, DEADLINE, f"alarms on {via} name the links {links} of {BAD}", 0.3)


_LINK_CASES = {"frames_one": large_frames(RING_LINKS[:1]), "frames_both": large_frames(RING_LINKS),
               "loss_one": loss(RING_LINKS[:1]), "loss_both": loss(RING_LINKS)}
LINK_CASES = _LINK_CASES | {
    f"{name}_at_once": dataclasses.replace(case, wait_named=None, may_be_lost=True)
    for name, case in _LINK_CASES.items()}
CASES = {"power_cut": power_cut(), **LINK_CASES, "backup_uplink": backup_uplink(),
         "host_uplink": host_uplink(), "hung_libvirt": hung_libvirt(),
         "probe_flood": probe_flood(), "probe_filter": probe_filter(),
         "silent_pair": silent_pair()}


def wait_large_frames(cluster):
    """Waits for the path MTU discovery of knet, which sends only small frames until then. Corosync
    reports the result only in its log. Raises WaitTimeout."""
    def mtu(node):
        with open(node.disk("/var/log/corosync.log"), encoding="utf-8") as file:
            return int([0, *re.findall(r"Global data MTU changed to: (\d+)", file.read())][-1])
    wait_until(lambda: all(mtu(node) > 1000 for node in cluster.nodes.values()), DEADLINE,
               "knet uses large frames", 0.5)


def start_watchdogs(cluster, timeout=WATCHDOG_TIMEOUT, lease=20):
    """Gives every node a watchdog. Returns the YAML of `fencing.watchdog`. The times are in
    seconds, and 20 is clusterd's default lease. A node that was reset stays off."""
    for node in cluster.nodes.values():
        Watchdog(node).start(timeout)
    return f"{{ lease: {lease}s, timeout: {timeout}s }}"


def set_up(cluster, watchdogs=False):
    """Initializes the cluster and boots the VM. Migrations avoid the guests' link."""
    initialize_and_wait(cluster, {VM: HOST}, workers=[HOST], backup=BACKUP, vms_per_node=1,
                        migration="{ transport: tcp }", migration_link="b",
                        watchdog=start_watchdogs(cluster) if watchdogs else None)
    if watchdogs:
        wait_armed(cluster, OBSERVER)


def measure(scenario, case, lead=0.0, watchdogs=False):
    """Runs a Case and repairs its fault. Returns the guest's outage in seconds. If the case waits
    for an alarm, the power fails at least `lead` seconds after the fault began.

    Raises an error if the guest stays unreachable or runs twice, if a sound node is fenced or
    reset, or if the bad node is not online after the repair."""
    cluster = scenario.cluster
    with scenario.witness() as witness:
        set_up(cluster, watchdogs)
        since = last_event(cluster, OBSERVER)
        with Client(cluster, [VM]) as client, contextlib.ExitStack() as fault:
            fault.enter_context(case.inject(cluster) or contextlib.nullcontext())
            began = time.monotonic()
            if case.wait_named:
                case.wait_named(cluster)
                scenario.measured("an alarm names the fault after", time.monotonic() - began)
                time.sleep(max(0.0, began + lead - time.monotonic()))
            if case.cuts_power:
                scenario.step(f"{HOST} loses power")
                expect(cluster.node(HOST).power_cut(), f"{HOST} was not fenced or reset before")
                began = time.monotonic()
            outage = client.wait_outage(VM, began, DEADLINE)
            scenario.measured("the client could not reach the guest for", outage)
            fault.close()
            _repair(scenario, case, since)
            client.wait_outage(VM, time.monotonic(), DEADLINE)
        if not case.cuts_power:
            boots = {ack.boot for ack in witness.records.acks(VM)}
            expect(len(boots) == 1, f"the guest has moved without a restart: {boots}")
    scenario.require_no_duplicates(witness)
    return outage


def _repair(scenario, case, since):
    cluster, node = scenario.cluster, scenario.cluster.node(case.node)
    members = set(cluster.nodes) - ({HOST} if case.cuts_power else set())
    sound = members - ({case.node} if case.may_be_lost else set())

    def is_online():
        off = sorted(name for name in sound if not cluster.node(name).powered)
        expect(not off, f"sound nodes were fenced or reset: {off}")
        if case.may_be_lost and node.boot():
            scenario.step(f"    {node.name} was fenced or reset, and boots again")
        # While a fence is in progress, the node may still lose power.
        reports = [status(cluster, name) for name in members if cluster.node(name).powered]
        return len(reports) == len(members) and all(
            report["cluster"]["quorate"] and report["cluster"]["synced"]
            and not report["operations"]
            and members <= {each["name"] for each in report["nodes"] if each["state"] == "online"}
            for report in reports)
    scenario.step("the fault is repaired")
    cluster.heal()
    if case.node in members and node.powered:
        network.set_uplink(cluster.topology, node.name, True)
        node.kill_service("libvirtd", signal.SIGCONT)
    scenario.measured("the nodes are online after",
                      wait_until(is_online, DEADLINE, f"{sorted(members)} are online", 1.0))
    fences = [event for event in select(events(cluster, OBSERVER, since), "fence_started")
              if event["node"] in sound]
    expect(not fences, f"no fence of a sound node has begun: {fences}")


def run_in_new_lab(name, body, lab=None):
    """Runs a scenario for the case `name`, with the parameters `lab` (default: LAB). Returns
    whether it passed. Exits if it is skipped."""
    print(f"case {name}", flush=True)
    try:
        run(body, **lab or LAB)
    except SystemExit as end:
        if end.code not in (0, 1):
            raise
        return end.code == 0
    return False


def run_tests(cases, **options):
    """Runs `measure` for each of {name: Case} that the regular expression in the environment
    variable CASES matches. Exits after the first failure, so that its logs are kept."""
    selected = [name for name in cases if re.search(os.environ.get("CASES", ""), name)]
    if not selected:
        raise SystemExit(f"CASES matches none of {', '.join(cases)}")
    for name in selected:
        if not run_in_new_lab(name, functools.partial(measure, case=cases[name], **options)):
            raise SystemExit(f"the case {name} has failed")


def _alarms(cluster, via):
    return status(cluster, via)["alarms"]
