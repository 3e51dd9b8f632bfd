"""Writes a cluster as a configuration and a saved status, and parses `clusterctl plan`."""

import json

from peers.clusters import OVERCOMMIT, Plan
from peers.measure import PeerError

MIB = 2**20


def write_files(cluster, declarations, status):
    with open(declarations, "w", encoding="ascii") as file:
        for line in yaml(cluster):
            file.write(line + "\n")
    with open(status, "w", encoding="ascii") as file:
        json.dump(status_of(cluster), file)


def yaml(cluster):
    yield "cluster:"
    yield "  name: bench"
    yield "  reserve: { host_failures: 1 }"
    yield f"  overcommit: {{ memory: 1.0, vcpus: {OVERCOMMIT}.0 }}"
    yield "nodes:"
    for node in cluster.nodes:
        yield (f"  {node.name}: {{ capacity: {{ memory: {node.memory}MiB,"
               f" vcpus: {node.vcpus} }} }}")
    yield "vms:"
    for vm in cluster.vms:
        apart = ""
        if vm.anti_affinity:
            apart = f", placement: {{ anti_affinity: [{', '.join(vm.anti_affinity)}] }}"
        yield (f"  {vm.name}: {{ memory: {vm.memory}MiB, vcpus: {vm.vcpus},"
               f" priority: {vm.priority}{apart} }}")


def status_of(cluster):
    return {"cluster": {"name": "bench", "quorate": True, "epoch": 1, "coordinator": "n1",
                        "members": [node.name for node in cluster.nodes], "armed": True},
            "nodes": [{"name": node.name, "id": number, "state": "online", "role": "worker",
                       "declared": True,
                       "capacity": {"memory": node.memory * MIB, "vcpus": node.vcpus}}
                      for number, node in enumerate(cluster.nodes, 1)],
            "vms": [{"name": vm.name, "desired": "running", "state": "running", "node": vm.node,
                     "memory": vm.memory * MIB, "vcpus": vm.vcpus, "priority": vm.priority}
                    for vm in cluster.vms],
            "operations": []}


def command(bin_directory, files, down=()):
    return [f"{bin_directory}/clusterctl", "plan", "-f", files.declarations,
            "--state", files.status, *(word for node in down for word in ("--down", node)),
            "--json"]


ACCEPTED = (0, 1)  # 1 means that the plan is infeasible


def plan(output):
    actions = parse(output)["actions"]
    return Plan({action["vm"]: action["to"] for action in actions if action["action"] == "start"},
                {action["vm"] for action in actions if action["action"] != "start"})


def reserve_result(output):
    return describe_reserve(parse(output)["reserve"])


def describe_reserve(reserve):
    """Returns whether the capacity tolerates one node failure: "yes", "no" or "unknown"."""
    if reserve is None:
        raise PeerError("clusterctl plan reported no reserve")
    return _describe(reserve["proof"], reserve["capacity"]["tolerated"])


def _describe(proof, tolerated):
    if proof != "exact":
        return "unknown"
    return "yes" if tolerated >= 1 else "no"


def parse(output):
    try:
        return json.loads(output)
    except ValueError as error:
        raise PeerError(f"cannot parse the output of clusterctl plan: {error}") from error


def bench_command(bin_directory, files, down):
    return [f"{bin_directory}/plan_file_bench", files.declarations, files.status, down]


def plan_seconds(output):
    return parse(output)["plan_ms"] / 1000


def proof_seconds(output):
    return parse(output)["proof_ms"] / 1000


def bench_reserve_result(output):
    result = parse(output)
    return _describe(result["proof"], result["tolerated"])


def bench_plan(output):
    result = parse(output)
    return f"{result['placed']} of {result['demands']} placed"
