#!/usr/bin/python3
# ctest: full timeout=1200
"""With the guide "Recover from ransomware", a node that has all secrets destroys neither the
backups nor the replica's history. The data returns at the recovery site and in a new cluster.

The commands are extracted from the page and from the example units. The backup server has the
network of the node that uses it, but none of its processes.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, document, view  # noqa: E402
from clusterlab.cluster import Cluster  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, Payload  # noqa: E402
from clusterlab.system import run as run_program, write_file  # noqa: E402
from clusterlab.topology import PREFIX_LENGTH, REPOSITORY  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

VM = "vm1"
TIMEOUT = 240.0
POLICY = "backup: { repository: vault, every: 0s, quiesce: never }"
EXAMPLE_TIME = "2026-12-17T03:00:00Z"


class Reader:
    """Runs the commands of the guide, with the lab's values in place of the examples."""

    def __init__(self, scenario):
        self._scenario = scenario
        topology = scenario.cluster.topology
        self.folder = os.path.join(topology.directory, "backup")
        os.makedirs(f"{self.folder}/secrets")
        self._uid = 1_000_000 + 2 * os.getpid()
        self.values = {
            "/etc/backup-server": f"{self.folder}/etc", "/srv/vault": f"{self.folder}/vault",
            "/srv/copy": f"{self.folder}/copy", "/etc/clusterd/secrets": f"{self.folder}/secrets",
            "backup.yaml": f"{self.folder}/backup.yaml", "backup.example.com": "localhost",
            "restic-server": str(self._uid), "restic-copy": str(self._uid + 1),
            "/usr/bin/clusterctl": "clusterctl", "restic -r": "restic --no-cache -r",
            "clusterctl ": f"{topology.bin_directory}/clusterctl "}
        self.node = scenario.cluster.node("n1")  # whose network the server has
        self._server = None

    def for_lab(self, text):
        for example, value in self.values.items():
            text = text.replace(example, value)
        return text

    def unit_commands(self, unit):
        with open(f"{REPOSITORY}/etc/examples/backup-server/{unit}", encoding="utf-8") as file:
            text = file.read().replace("\\\n", "")
        return [self.for_lab(line).split() for line in re.findall("^ExecStart=(.*)", text, re.M)]

    def _in_network(self):
        return ["nsenter", f"--net=/proc/{self.node.init.pid}/ns/net"]

    def start_server(self, *options):
        command, = self.unit_commands("backup-server.service")
        self._server = subprocess.Popen([*self._in_network(), f"--setuid={self._uid}",
                                         f"--setgid={self._uid}", *command, *options])
        wait_until(lambda: self.node.run(["ss", "-Hltn", "sport", "8000"]).stdout, TIMEOUT,
                   "the server listens", 0.2)

    def stop_server(self):
        if self._server:
            self._server.terminate()
            self._server.wait()

    def run_unit(self, unit):
        """Returns the notices of the unit's commands."""
        results = [run_program([*self._in_network(), *command, "--json"], check=False,
                               timeout=TIMEOUT) for command in self.unit_commands(unit)]
        return [notice for result in results for notice in json.loads(result.stdout)["notices"]]

    def prune(self):
        self.stop_server()
        notices = self.run_unit("backup-prune.service")
        self.start_server()
        self._scenario.step(f"    {[notice['message'] for notice in notices]}")
        return notices

    def type_in(self, block, node=None):
        """Runs a block on a node, or on the server. That has no systemd, and its users no names."""
        self._scenario.step(block.text.strip())
        if re.search("systemctl disable.*backup-server", block.text):
            self.stop_server()
        script = self.for_lab(re.sub("(?m)^(systemctl|useradd|cp /usr/share).*", "", block.text))
        print((node.run if node else run_program)(["sh", "-ec", script], timeout=TIMEOUT).stdout)
        if re.search("systemctl (enable|start).*backup-server", block.text):
            self.start_server()

    def copy_secrets(self):
        for name in ("vault", "login", "cert.pem"):
            shutil.copy(f"{self.folder}/etc/{name}", f"{self.folder}/secrets")


def require_doctor(cluster, result, code):
    found = [notice for each, _, notice in view.doctor(cluster, "n1")[1] if each == result]
    expect(has(found, code), f"doctor reports {code}: {found}")


def attack(scenario, reader, declaration):
    sites, home = scenario.sites, scenario.cluster
    node, secrets = home.node("n1"), f"{reader.folder}/secrets"

    def apply(text):
        write_file(f"{reader.folder}/attack.yaml", text)
        reply = home.ctl_json("n1", "apply", "-f", f"{reader.folder}/attack.yaml", confirm=True)
        expect(reply.returncode == 0, f"{reply}")
        return json.dumps(reply.final["findings"])

    def restic(words):
        login = f"$(sed 's,/,%2F,g' {secrets}/login)"
        return node.run(["sh", "-c", f"RESTIC_REPOSITORY=rest:https://prod:{login}@localhost:8000/"
                         f" timeout 10 restic --no-cache --cacert {secrets}/cert.pem"
                         f" -p {secrets}/vault {words} 2>&1"], check=False).stdout

    scenario.step("the attacker encrypts the disk, and tries to delete the backups")
    real, = backups.require(home, "n1", "list", VM).final["points"]
    Payload.write(sites, VM)
    expect(backups.command(home, "n1", "delete", VM, real["id"], "--confirm", VM).rejected(
        "repository_append_only"), "the cluster has accepted a deletion")
    expect("403" in restic(f"forget {real['snapshot']}"), "the server has not refused")
    restic("unlock --remove-all")

    scenario.step("plausible points do not make the server remove the real one")
    for _ in range(2):
        backups.require(home, "n1", "now", VM)
    expect(has(reader.prune(), "server_pruned", points=0), "the prune has failed or removed one")

    scenario.step("a second seal for the real point stops the prune")
    restic(f"backup --stdin --host {real['uuid']} --tag clusterd-seal,point={real['id']},"
           f"data={real['snapshot']},time=1 <{secrets}/cert.pem")
    expect(has(reader.prune(), "server_point_duplicated", point=real["id"]), "the prune has run")

    scenario.step("the attacker shortens the replica's history, and deletes the plan")
    warnings = apply(declaration.replace("append_only: true", "append_only: false")
                     + sites.plan_section(history="0s", rpo="1s"))
    expect("point_history_shortened" in warnings and "repository_no_longer_append_only" in warnings,
           f"apply has not warned: {warnings}")
    # Without a minimum age, the journal drops the points that have expired for ten seconds.
    end = time.monotonic() + 25.0
    while time.monotonic() < end:
        Payload.write(sites, VM)
        sites.wait_protected(sites.recovery)
    home.ctl("n1", "delete", "recovery-plan", PLAN)
    sites.wait_plan(sites.recovery, lambda plan: has(plan["problems"], "plan_points_guarded"),
                    "the deletion of the plan is refused")


def body(scenario):
    reader = Reader(scenario)
    with contextlib.ExitStack() as stack:
        stack.callback(reader.stop_server)
        follow_guide(scenario, reader, stack)


def follow_guide(scenario, reader, stack):
    sites, home = scenario.sites, scenario.cluster
    (create, serve, repository, connect, second_copy, quarantine, new_login, fail_over,
     restore) = blocks = document.blocks("guide/backups.md", "Recover from ransomware")
    reader.type_in(create)
    backups.weaken_key(f"{reader.folder}/vault", f"{reader.folder}/etc/vault")
    reader.type_in(serve)
    reader.copy_secrets()
    declaration = reader.for_lab(repository.text)
    write_file(reader.for_lab("backup.yaml"), declaration)
    age = re.search(r"`min_point_age: (\w+)`", " ".join(block.prose for block in blocks))[1]
    sites.protect({VM: "n1"}, home={"sections": declaration, "keys": {VM: POLICY}},
                  recovery={"sections": sites.site_section(sites.recovery, min_point_age=age)})
    reader.type_in(connect, home.node("n1"))

    scenario.step("doctor detects whether the server is append-only")
    require_doctor(home, "ok", "doctor_append_only_ok")
    reader.stop_server()
    reader.start_server("--append-only=false")
    require_doctor(home, "problem", "doctor_append_only_violated")
    reader.stop_server()
    reader.start_server()

    scenario.step("the guest's data is backed up, copied and replicated")
    payload = Payload.write(sites, VM)
    backups.require(home, "n1", "now", VM)
    reader.type_in(second_copy)
    backups.weaken_key(f"{reader.folder}/copy", f"{reader.folder}/etc/copy")
    pulled = reader.run_unit("backup-pull.service")
    expect(has(pulled, "server_pulled", points=1) and has(pulled, "server_pruned"), f"{pulled}")
    reader.values[EXAMPLE_TIME] = sites.wait_protected(sites.recovery)

    attack(scenario, reader, declaration)

    reader.stop_server()
    sites.power_cut(home)
    new = Cluster.up(home.topology.prefix[:PREFIX_LENGTH - 4] + "-new", 1,
                     bin_directory=home.topology.bin_directory, platform=home.topology.platform)
    stack.callback(new.down)
    stack.callback(reader.stop_server)
    reader.node = new.node("n1")
    reader.type_in(quarantine)
    reader.type_in(new_login)

    reader.values["down prod"] = f"down {sites.name(home)}"
    reader.type_in(fail_over, sites.recovery.node("n1"))
    sites.wait_owner(sites.recovery)
    expect(payload.is_in(sites, VM), "the recovery site has lost the data")
    sites.power_cut(sites.recovery)

    new.wait_formed()
    new.initialize(workers=[], vm_capacity={"n1": 3})
    reader.copy_secrets()
    guest, files = Guest(VM, 0, new.topology.shared_directory), f"{reader.folder}/vms"
    write_file(f"{files}/vm.xml", guest.domain_xml())
    write_file(f"{files}/vm.yaml",
               f"vms: {{ {VM}: {{ domain: vm.xml, state: stopped, {POLICY} }} }}")
    reader.values |= {"-f vms": f"-f {files}", "/srv/vms/web.qcow2": guest.disk, " web": f" {VM}"}
    reader.type_in(restore, reader.node)
    view.wait_agents(new, {VM: "n1"})
    expect(payload.is_in(new, VM), "the restored guest has lost the data")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, programs={"restic": "restic", "rclone": "rclone"})
