#!/usr/bin/python3
# ctest: full
"""Unsafe configurations against real daemons.

A power target that serves two nodes is rejected, whether it comes in one apply or in several. A
state that no daemon could load is rejected, and one just below the limit survives a restart. An
unprivileged user reads no secret, and a script that any user can edit is not run.
"""

import os
import secrets
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

SECRET = "hunter2hunter2"
SCRIPT = "/run/check-vm1"
UNPRIVILEGED = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]


class Files:
    """Writes declarations next to those of the lab and applies them on n1."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.folder = os.path.join(cluster.topology.directory, "declarations")

    def write(self, name, text):
        path = os.path.join(self.folder, name)
        write_file(path, text)
        return path

    def apply(self, name, text):
        return self.cluster.ctl_json("n1", "apply", "-f", self.write(name, text), confirm=True)

    def accepted(self, name, text):
        result = self.apply(name, text)
        expect(result.returncode == 0, f"{name} is accepted: {result.stderr}")

    def rejected(self, name, text, code, *mentioned):
        before = status(self.cluster, "n1")["cluster"]["config_version"]
        result = self.apply(name, text)
        expect(result.rejected(code), f"{name} is rejected with {code}: {result}")
        for part in mentioned:
            expect(part in result.stderr, f"the error names {part}: {result.stderr}")
        expect(status(self.cluster, "n1")["cluster"]["config_version"] == before,
               f"{name} changed nothing")


def body(scenario):
    cluster = scenario.cluster
    files = Files(cluster)
    declarations.write(cluster.topology, files.folder, workers=["n1"], backup="n2", vms_per_node=1)
    cluster.init()
    wait_online(cluster)
    lab = os.path.join(files.folder, "lab.yaml")
    cluster.ctl("n1", "apply", "-f", lab)
    shared_targets(scenario, files)
    resolved_targets(scenario, files)
    cluster.ctl("n1", "apply", "-f", lab)
    wait_vms(cluster, "n1", {"vm1": "n1"})
    writable_script(scenario, files)
    state_size(scenario, files)


def device(name, options):
    return f"  {name}: {{ agent: fence_ipmilan, timeout: 3s, options: {{ {options} }} }}\n"


def shared_targets(scenario, files):
    scenario.step("a power target that would serve two nodes is rejected")
    files.rejected("both.yaml", "nodes:\n  n1: { fencing: [[bmc-n1]] }\n"
                                "  n2: { fencing: [[bmc-n1]] }\n",
                   "config_fence_device_shared", "both.yaml:2", "both.yaml:3")
    files.rejected("later.yaml", "nodes:\n  n2: { fencing: [[bmc-n2], [bmc-n1]] }\n",
                   "config_fence_device_shared",
                   "later.yaml:2", "nodes.n1.fencing", "nodes.n2.fencing")
    address = files.cluster.topology.nodes[0].bmc_address
    files.rejected("edited.yaml",
                   "fence_devices:\n" + device("bmc-n2", f"ipaddr: {address}, ipport: 623"),
                   "config_power_target_shared",
                   "edited.yaml:2", "fence_devices.bmc-n1", "fence_devices.bmc-n2")
    files.rejected("community.yaml", "fence_devices:\n  pdu:\n    agent: fence_apc_snmp\n"
                   f"    options: {{ ip: 127.0.0.1, plug: 1, community: {SECRET} }}\n",
                   "config_secret_in_options", "community.yaml:4", "options.community")


def resolved_targets(scenario, files):
    scenario.step("doctor and fence-test report two names for one address")
    cluster = files.cluster
    files.accepted("names.yaml", "fence_devices:\n" + device("bmc-n1", "ip: localhost") +
                   device("bmc-n2", "ip: 127.0.0.1"))
    expect(has(problems(cluster, "fencing"), "config_power_target_shared"),
           "doctor reports the shared target")
    problem = cluster.ctl_json("n1", "fence-test", "n1").final["nodes"][0]["devices"][0]["problem"]
    expect(has(problem, "config_power_target_shared") and "bmc-n2" in problem["args"].values(),
           f"fence-test names the other device: {problem}")


def problems(cluster, wanted_category):
    return [notice for result, category, notice in doctor(cluster, "n1")[1]
            if (result, category) == ("problem", wanted_category)]


def writable_script(scenario, files):
    scenario.step("a world-writable script probe is not run, and the check is unknown")
    cluster = files.cluster
    node = cluster.node("n1")
    text = f'#!/bin/sh\ntouch {SCRIPT}.ran\necho "cannot log in with $1"\nexit 1\n'
    node.run(["sh", "-c", f'printf %s "$1" > {SCRIPT}; chmod 777 {SCRIPT}', "sh", text])
    files.accepted("probe.yaml",
                   "vms:\n  vm1:\n    domain: domains/vm1.xml\n"
                   "    health: { preset: fast, boot_grace: 1s, on_unhealthy: alert, probes: [\n"
                   "      { name: app, required: true,"
                   f" script: {{ command: [{SCRIPT}, {SECRET}] }} }} ] }}\n")
    wait_until(lambda: vms(cluster, "n2")["vm1"]["health"] == "unknown", 20.0, "vm1 is unknown")
    node.run(["test", "!", "-e", SCRIPT + ".ran"])
    untrusted = find(problems(cluster, "programs"), "doctor_probe_untrusted", probe="app")
    expect(any(SCRIPT in notice["args"]["cause"] for notice in untrusted),
           f"doctor names the script: {untrusted}")

    scenario.step("the repaired script runs, and no reply to a local user contains its argument")
    node.run(["chmod", "755", SCRIPT])
    # The guest uses its disk, so it is not `unhealthy`.
    wait_until(lambda: vms(cluster, "n1")["vm1"]["health"] == "boot_overdue", 30.0,
               "the probe fails")
    expect(not problems(cluster, "programs"), "doctor reports no untrusted program")
    # The directory of the lab's binaries may be closed to other users.
    node.run(["sh", "-c", 'install -m 755 "$(command -v clusterctl)" /run/clusterctl'])
    replies = "".join(node.run([*UNPRIVILEGED, "/run/clusterctl", *request, "--json"]).stdout
                      for request in (["get", "config"], ["status"], ["explain", "vm", "vm1"],
                                      ["history"]))
    expect("cannot log in with" in replies, "the output of the probe is shown")
    expect(not any(secret in replies for secret in (SECRET, "<domain", "xml_digest")),
           "no secret and no domain XML is shown")
    readable = node.run(["find", "/var/lib/clusterd", "-perm", "/077"]).stdout
    expect(not readable, f"the daemon's files are closed to other users: {readable}")


def large_vms(files, numbers):
    """Returns declarations of stopped VMs with 250 KiB of domain XML each, which is random and
    therefore still takes 190 KiB when it is compressed."""
    text = "vms:\n"
    for number in numbers:
        name = f"large{number}"
        files.write(f"domains/{name}.xml",
                    f"<domain type='qemu'><name>{name}</name>"
                    f"<uuid>00000000-0000-4000-8000-{number:012d}</uuid>"
                    "<memory unit='MiB'>64</memory><vcpu>1</vcpu><os><type>hvm</type></os>"
                    f"<description>{secrets.token_urlsafe(192000)}</description></domain>\n")
        text += f"  {name}: {{ domain: domains/{name}.xml, state: stopped }}\n"
    return text


def state_size(scenario, files):
    scenario.step("a state that no daemon could load is rejected, at once and in steps")
    cluster = files.cluster
    files.rejected("all.yaml", large_vms(files, range(560)), "state_size_limit", "all.yaml:")
    for first in range(0, 500, 125):
        files.accepted("part.yaml", large_vms(files, range(first, first + 125)))
    files.rejected("rest.yaml", large_vms(files, range(500, 560)), "state_size_limit", "rest.yaml:")

    scenario.step("the largest accepted state is loaded by a restarted daemon")
    node = cluster.node("n2")
    before = node.service_pid("clusterd")
    node.kill_service("clusterd")
    wait_until(lambda: node.services()["clusterd"]["state"] == "running" and
               node.service_pid("clusterd") != before, 30.0, "the daemon is restarted")
    wait_online(cluster)
    expect(len(vms(cluster, "n2")) == 501, "n2 has all VMs")
    cluster.ctl("n2", "delete", "vm", "large0")


if __name__ == "__main__":
    run(body, node_count=2)
