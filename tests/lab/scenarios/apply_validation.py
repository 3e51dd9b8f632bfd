#!/usr/bin/python3
# ctest: full
"""`apply` reports all errors of an invalid configuration at once, changes nothing, and exits with
1.

Unit tests cover the individual errors. This test covers the whole path, including the checks that
need the daemon (the nodes in corosync.conf and the stored configuration). Valid files must be
accepted afterwards, and must have the predicted consequences.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

LOCATED_ERROR = re.compile(r"^\S+\.(?:yaml|xml):\d+:\d+: .+")


def body(scenario):
    cluster = scenario.cluster
    folder = os.path.join(cluster.topology.directory, "declarations")
    declarations.write(cluster.topology, folder, workers=["n1"], backup="n2", vms_per_node=1)
    valid = os.path.join(folder, "lab.yaml")
    wait_until(lambda: has(doctor(cluster, "n1")[1], "waiting_for_init"), 30.0, "n1 awaits `init`")
    early = cluster.ctl_json("n1", "apply", "-f", valid)
    expect(early.rejected("config_cluster_not_initialized", "waiting_for_init"),
           f"apply is rejected before init: {early}")
    cluster.init()
    wait_online(cluster)
    again = cluster.ctl_json("n2", "init", "other")
    expect(again.rejected("init_already_member"), f"a second init is rejected: {again}")
    invalid_files_are_rejected(scenario, cluster, folder)
    dry_run_changes_nothing(scenario, cluster, valid)
    valid_files_are_applied(scenario, cluster, folder, valid)


def invalid_files_are_rejected(scenario, cluster, folder):
    scenario.step("invalid files are rejected with all their errors")
    many = os.path.join(folder, "many.yaml")
    write_file(many, "nodes:\n  n1: { role: boss }\n  n9: {}\nvms:\n  vm1:\n"
                     "    domain: domains/gone.xml\n    rto: 60\n    start_after: [db]\n")
    expect_errors(scenario, cluster, many, 5)
    xml = os.path.join(folder, "domains", "odd.xml")
    write_file(xml, "<domain type='qemu'>\n  <name>odd</name>\n  <memory>lots</memory>\n"
                    "</domain>\n")
    odd = os.path.join(folder, "odd.yaml")
    write_file(odd, "nodes: { n1: {} }\nvms:\n  odd: { domain: domains/odd.xml }\n")
    errors = expect_errors(scenario, cluster, odd, 3)
    expect(all("odd.xml" in line for line in errors), "the errors are located in the XML file")
    huge = os.path.join(folder, "huge.yaml")
    write_file(huge, "#" * 10_000_000)
    expect_errors(scenario, cluster, huge, 1)
    bomb = os.path.join(folder, "bomb.yaml")
    write_file(bomb, "x-0: &a0 x\n" +
               "".join(f"x-{i + 1}: &a{i + 1} [*a{i}, *a{i}]\n" for i in range(40)))
    expect_errors(scenario, cluster, bomb, 1)
    agent = os.path.join(folder, "agent.yaml")
    write_file(agent, "fence_devices:\n  bmc:\n    agent: fence_ipmilan\n"
                      "    options: { ipp: x, lanplus: maybe, password: s3cret }\n")
    errors = expect_errors(scenario, cluster, agent, 3)
    expect("s3cret" not in "".join(errors), "the errors do not contain the secret")
    expect(cluster.ctl("n1", "status", "--json")["cluster"]["config_version"] == 0,
           "the configuration is unchanged")


def expect_errors(scenario, cluster, path, count):
    result = cluster.ctl_json("n1", "apply", "-f", path)
    lines = result.stderr.splitlines()
    errors = [line for line in lines if LOCATED_ERROR.match(line) and "warning:" not in line]
    expect(result.rejected("ctl_apply_invalid"), f"{path} is rejected: {result}")
    expect(len(errors) == count, f"{path} has {count} errors: {lines}")
    scenario.step(f"    {os.path.basename(errors[0])}" +
                  (f" and {count - 1} more" if count > 1 else ""))
    return errors


def steps(review):
    """Returns the consequences of a change as a set of (vm, step, node)."""
    return {(step["vm"], step["step"], step["node"]) for step in review["consequences"]}


def dry_run_changes_nothing(scenario, cluster, valid):
    scenario.step("a dry run shows the consequences and changes nothing")
    review = cluster.ctl("n1", "apply", "-f", valid, "--dry-run", "--json")
    changes = {(change["op"], change["path"]) for change in review["changes"]}
    expect(("add", "vms.vm1") in changes and ("vm1", "start", "n1") in steps(review),
           f"vm1 would be added and started: {review}")
    expect(not status(cluster, "n1")["vms"], "no VM is declared")


def valid_files_are_applied(scenario, cluster, folder, valid):
    scenario.step("valid files are applied, and applying them again changes nothing")
    cluster.ctl("n1", "apply", "-f", valid)
    wait_vms(cluster, "n2", {"vm1": "n1"})
    review = cluster.ctl("n2", "apply", "-f", valid, "--json")
    expect(not review["changes"] and not has(review, "ctl_apply_done"), f"no change: {review}")
    change = os.path.join(folder, "change.yaml")
    write_file(change, "vms:\n  vm1: { domain: domains/vm1.xml, state: stopped }\n")
    review = cluster.ctl("n2", "apply", "-f", change, "--json")
    expect(("vm1", "stop", "n1") in steps(review), f"the stop of vm1 is predicted: {review}")
    scenario.step("a fence device that is in use cannot be deleted")
    reply = cluster.ctl_json("n1", "delete", "fence-device", "bmc-n1")
    expect(reply.rejected("config_unknown_fence_device", device="bmc-n1")
           and "nodes.n1.fencing" in reply.stderr, f"the error names its user: {reply}")
    cluster.ctl("n1", "vm", "stop", "vm1")
    cluster.ctl("n1", "delete", "vm", "vm1")
    expect("vm1" not in vms(cluster, "n1"), "a stopped VM is deleted")


if __name__ == "__main__":
    run(body, node_count=2)
