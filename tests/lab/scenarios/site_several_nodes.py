#!/usr/bin/python3
# ctest: full timeout=1200
"""A recovery site of three nodes spreads two plans, and fails over although the daemon of the
receiving node is dead. The VM keeps its node selector, and is backed up wherever it runs."""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, view  # noqa: E402
from clusterlab.guests import disk_element, make_image  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, TIMEOUT  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def declare(site, replacements, **declaration):
    """Like Cluster.declare, but first replaces each key of `replacements` in the YAML."""
    path = declarations.write(site.topology, os.path.join(site.topology.directory, "declarations"),
                              **declaration)
    with open(path, encoding="utf-8") as file:
        text = file.read()
    for old, new in replacements.items():
        expect(old in text, f"the declarations lack {old!r}")
        text = text.replace(old, new)
    write_file(path, text)
    site.ctl("n1", "apply", "-f", path)


def labelled(node, labels):
    return {f"\n  {node}:\n": f"\n  {node}:\n    labels: {json.dumps(labels)}\n"}


def backup_of(site, via):
    return next(vm["backup"] for vm in view.status(site, via)["backups"]["vms"]
                if vm["name"] == "vm1")


def require_payloads(vault, payloads, via):
    content = vault.read_disks(vault.back_up("vm1", via=via))["vda"]
    for offset, data in payloads.items():
        expect(backups.payload_of(content, len(data), offset) == data,
               f"the point in {vault.name} differs at {offset} MiB")


def protect(sites, vault, far_vault):
    """Declares vm1 in the plan PLAN, and the stopped vm2 in another one."""
    home, recovery = sites.home, sites.recovery
    image = make_image(os.path.join(home.topology.shared_directory, "vm1.qcow2"))
    disk = disk_element(image, image_format="qcow2")
    at_home = sites.home_declaration(
        {"vm1": "n1", "vm2": "n1"}, {"vm1": {"disk_xml": disk}},
        keys={"vm1": vault.policy(every="1h", quiesce="never"), "vm2": "state: stopped"})
    sections = backups.section([vault]) + "\n" + sites.site_section(home)
    home.initialize(sections=sections, **at_home)
    at_recovery = {"workers": [], "sections": backups.section([far_vault]) + "\n"
                   + sites.site_section(recovery, allow_repositories=[far_vault.name])}
    recovery.initialize(**at_recovery)
    view.wait_online(recovery)
    view.wait_agents(home, {"vm1": "n1"})
    sites.pair()
    sites.vms = ["vm1"]
    plans = json.loads(sites.plan_section(
        placement={"labels": {"disk": "tier", "disk=ssd": "fast"}},
        repositories={vault.name: far_vault.name}).partition(": ")[2])
    plans["mail"] = {key: plans[PLAN][key] for key in ("site", "disks", "bridges")}
    plans["mail"]["vms"] = ["vm2"]
    rules = "vm1.xml\n    placement: {"
    selector = {rules: rules + " node_selector: { disk: ssd },"}
    declare(home, labelled("n1", {"disk": "ssd"}) | selector,
            sections=f"{sections}recovery_plans: {json.dumps(plans)}\n", **at_home)
    sites.wait_protected(recovery)
    return at_recovery


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    vault, far_vault = backups.Repository(home), backups.Repository(recovery, "far-vault")
    vault.create()
    far_vault.create()
    with scenario.witness(data=False) as witness:
        scenario.step("a rule that the recovery site cannot meet is reported at both sites")
        at_recovery = protect(sites, vault, far_vault)
        sites.wait_plan(home, lambda plan: find(plan["problems"], "plan_vm_unplaced", vm="vm1"),
                        "the status reports the rule")
        reply = sites.command(recovery, "check", PLAN)
        expect(reply.returncode != 0 and reply.has("plan_vm_unplaced"), f"the check: {reply}")
        declare(recovery, labelled("n3", {"tier": "fast"}), **at_recovery)
        sites.wait_plan(home, lambda plan: not plan["problems"], "the rule can be met")

        scenario.step("two nodes receive the two plans, and the replica is not backed up")
        nodes = {plan["name"]: plan["receiving_node"]
                 for plan in sites.require(recovery, "status").final["plans"]}
        expect(set(nodes.values()) == {"n1", "n2"}, f"the receiving nodes: {nodes}")
        payloads = {1: backups.write_payload(sites, "vm1", 64, offset_mib=1)}
        require_payloads(vault, payloads, "n1")
        sites.wait_protected(recovery)
        expect(backup_of(recovery, "n3")["state"] == "off" and not far_vault.points("vm1"),
               "the replica has backups")

        scenario.step("the receiving daemon dies, and a failover needs no operator for it")
        recovery.node(nodes[PLAN]).hold_service("clusterd")
        sites.power_cut(home)
        recovery.ctl("n3", "site", "failover", PLAN, "--confirm-down", sites.name(home),
                     timeout=TIMEOUT)
        expect(not recovery.node(nodes[PLAN]).powered, "the former receiving node may still write")
        view.wait_agents(recovery, {"vm1": "n3"}, TIMEOUT)

        scenario.step("the recovery site backs the VM up")
        wait_until(lambda: backup_of(recovery, "n3")["state"] == "ok", TIMEOUT,
                   "the scheduled backup has run", 1.0)
        payloads[2] = backups.write_payload(sites, "vm1", 64, offset_mib=2)
        require_payloads(far_vault, payloads, "n3")

        scenario.step("after a failback, a backup at home has what the guest wrote elsewhere")
        sites.power_on(home)
        sites.wait_plan(home, lambda plan: plan["role"] == "standby", "it becomes the standby")
        expect(backup_of(home, "n1")["state"] == "off", "the home site expects a backup")
        recovery.node(nodes[PLAN]).release_service("clusterd")
        recovery.node(nodes[PLAN]).boot()
        view.wait_online(recovery)
        sites.require(home, "failback", PLAN, "--yes")
        sites.wait_owner(home)
        require_payloads(vault, payloads, "n1")
        expect(backup_of(recovery, "n3")["state"] == "off" and len(far_vault.points("vm1")) == 2,
               "the recovery site has not kept its points")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=3, token_ms=5000, programs={"restic": "restic"})
