"""Reads the cluster's state with clusterctl, and waits for changes.

`via` is always the name of the node on which clusterctl runs. Deadlines are in seconds, and the
wait functions raise WaitTimeout.
"""

import json

from .notices import event_kinds
from .wait import wait_until

DEADLINE = 60.0
BLANK = {"cluster": {"name": "", "initialized": None, "coordinator": None, "quorate": None,
                     "epoch": None, "members": [], "synced": False},
         "nodes": [], "vms": [], "operations": [], "alarms": []}
DISRUPTIONS = ("node_lost", "node_dead", "fence_started", "vm_starting", "vm_stopping", "vm_failed")


def status(cluster, via, timeout=DEADLINE):
    """Returns the output of `status --json`, or BLANK while the daemon does not respond."""
    result = cluster.ctl_result(via, "status", "--json", timeout=timeout)
    return json.loads(result.stdout) if result.returncode == 0 else BLANK


def node_state(cluster, via, name):
    states = {node["name"]: node["state"] for node in status(cluster, via)["nodes"]}
    return states.get(name)


def relays(cluster, via):
    """Returns {satellite: the name of its relay, or None}."""
    return {node["name"]: node["relay"] for node in status(cluster, via)["nodes"]
            if node["kind"] == "satellite"}


def network_conditions(cluster, via):
    """Returns {node: phase} for the nodes that have a condition of the kind guest_network."""
    return {node["name"]: condition["phase"] for node in status(cluster, via)["nodes"]
            for condition in node["conditions"] if condition["kind"] == "guest_network"}


def wait_reserve(cluster, via, tolerated, limit, deadline=30.0):
    """Waits until `via` reports this number of recoverable failures and this limit code."""
    def reported():
        reserve = status(cluster, via)["cluster"].get("reserve")
        return reserve and (reserve["tolerated"], reserve["limit"]["code"]) == (tolerated, limit)
    return wait_until(reported, deadline, f"{via} tolerates {tolerated}, limited by {limit}")


def vms(cluster, via):
    """Returns {name: status of the VM}."""
    return {vm["name"]: vm for vm in status(cluster, via)["vms"]}


def vms_on(cluster, via, node):
    """Returns the names of the VMs that are running on `node`."""
    return {name for name, vm in vms(cluster, via).items()
            if vm["node"] == node and vm["state"] == "running"}


def events(cluster, via, after=0):
    """Returns the history events after the sequence number `after`, oldest first."""
    return cluster.ctl(via, "history", "--after", str(after), "--json")["events"]


def last_event(cluster, via):
    """Returns the sequence number of the newest history event, or 0."""
    history = events(cluster, via)
    return history[-1]["sequence"] if history else 0


def kinds(cluster, via, after=0):
    return [event["kind"] for event in events(cluster, via, after)]


def disruptions(cluster, via, after):
    """Returns the kinds of events in DISRUPTIONS that occurred after a sequence number."""
    return event_kinds(*DISRUPTIONS) & set(kinds(cluster, via, after))


def is_settled(cluster, via, homes):
    """Returns whether all nodes are online and exactly the VMs in {vm: node} run there."""
    report = status(cluster, via)
    summary = report["cluster"]
    running = {vm["name"]: vm["node"] for vm in report["vms"] if vm["state"] == "running"}
    return (summary["quorate"] and summary["synced"]
            and set(summary["members"]) == set(cluster.nodes)
            and {node["state"] for node in report["nodes"]} == {"online"} and running == homes)


def wait_online(cluster, names=None, deadline=DEADLINE):
    """Waits until each of these nodes (default: all) reports all of them as online.

    A node must also be quorate and synced, because it otherwise reports its last known state.
    """
    names = set(names or cluster.nodes)

    def online(via):
        report = status(cluster, via)
        summary = report["cluster"]
        return (summary["quorate"] and summary["synced"] and names <= set(summary["members"]) and
                names <= {node["name"] for node in report["nodes"] if node["state"] == "online"})
    for name in sorted(names):
        wait_until(lambda n=name: online(n), deadline, f"{name} reports {sorted(names)} as online")


def wait_armed(cluster, via, deadline=DEADLINE):
    """Waits until the watchdog of each voting host is armed and trusted. Returns their status."""
    def armed():
        watchdogs = [node["watchdog"] for node in status(cluster, via)["nodes"]
                     if node["role"] != "quorum" and node["name"] not in cluster.satellites]
        return all(watchdog and watchdog["trusted"] for watchdog in watchdogs) and watchdogs
    wait_until(armed, deadline, "all watchdogs are armed")
    return armed()


def wait_vms(cluster, via, expected, deadline=DEADLINE):
    """Waits until the VMs in {vm: node} are running there. Returns the elapsed seconds."""
    def running():
        reported = vms(cluster, via)
        return all(reported.get(name, {}).get("state") == "running"
                   and reported[name]["node"] == node for name, node in expected.items())
    return wait_until(running, deadline, f"{via} reports {expected} as running", 0.1)


def wait_agents(cluster, expected, deadline=2 * DEADLINE, interval=0.2):
    """Waits until the guest agents of the VMs in {vm: node} respond. Returns elapsed seconds."""
    pending = dict(expected)

    def responded():
        for name, node in list(pending.items()):
            if cluster.agent_ping(node, name):
                del pending[name]
        return not pending
    return wait_until(responded, deadline, f"the guest agents of {sorted(pending)} respond",
                      interval)


def initialize_and_wait(cluster, homes, **declaration):
    """Calls Cluster.initialize, then waits for the VMs in {vm: node} and their guest agents."""
    cluster.initialize(**declaration)
    wait_online(cluster)
    wait_vms(cluster, min(cluster.nodes), homes, 3 * DEADLINE)  # a VM may wait for others to boot
    wait_agents(cluster, homes, interval=1.0)  # frequent calls of virsh would slow the boot


def doctor(cluster, via):
    """Runs `clusterctl doctor`. Returns its exit code and [(result, category, notice)]."""
    reply = cluster.ctl_json(via, "doctor")
    return reply.returncode, [(check["result"], check["category"], check)
                              for check in reply.final["checks"]]


def fence_agents_running(cluster):
    """Returns whether a fence agent is running on any node."""
    search = ["pgrep", "-f", "[f]ence_ipmilan"]
    return any(cluster.node(name).run(search, check=False).returncode == 0
               for name in cluster.nodes if cluster.node(name).powered)
