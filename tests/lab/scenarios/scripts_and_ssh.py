#!/usr/bin/python3
# ctest: full
"""clusterctl in scripts: exit codes, JSON errors, `health`, `--host`, and the examples.

The client runs outside the nodes, and its files are in /dev/shm, which the nodes do not share. It
reaches an ssh server in n2 with the real ssh client.
"""

import json
import os
import pty
import re
import shlex
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, workstation  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import node_state, status, vms, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
EXAMPLES = os.path.join(REPOSITORY, "etc/automation")
PROGRAMS = workstation.PROGRAMS | {"ansible-playbook": "ansible-core"}


def body(scenario):
    cluster = scenario.cluster
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        client = workstation.Workstation(cluster, folder)
        examples_are_idempotent(scenario, cluster, client)
        commands_run_on_the_host(scenario, cluster, client)
        audit_reads_all_nodes(scenario, cluster, client)
        failures_of_ssh(scenario, cluster, client)
        errors_are_json(scenario, cluster)
        reached_states_succeed(scenario, cluster)
        several_nodes_are_drained(scenario, cluster)
        health_follows_failures(scenario, cluster)


def wait_health(cluster, via, code, *causes):
    seen = []

    def reached():
        seen[:] = [cluster.ctl_json(via, "health")]
        return seen[0].returncode == code and (not causes or seen[0].has(*causes))
    try:
        wait_until(reached, DEADLINE, f"`health` exits with {code}", 0.3)
    except Exception:
        print(seen, file=sys.stderr)
        raise


def examples_are_idempotent(scenario, cluster, client):
    scenario.step("the playbook creates the cluster from local files, and then changes nothing")
    wait_health(cluster, "n1", 2, "monitor_not_initialized")
    files = declarations.write(cluster.topology, f"{client.folder}/my files", workers=["n1"],
                               vms_per_node=1, vm_capacity=dict.fromkeys(cluster.nodes, 4))
    expect(cluster.node("n2").run(["test", "-e", files], check=False).returncode == 1,
           "the host cannot read the files")
    variables = json.dumps({"node": "root@n2", "cluster_name": cluster.topology.prefix,
                            "files": files})

    def play(changed, *options):
        played = client.run("ansible-playbook", f"{EXAMPLES}/playbook.yml", "-e", variables,
                            *options)
        expect(played.returncode == 0 and f" changed={changed} " in played.stdout,
               f"the playbook makes {changed} changes: {played}")
    play(2)
    play(0)
    play(0, "--check")
    with open(files, "a", encoding="utf-8") as file:
        file.write("profiles: { spare: {} }\n")
    play(1, "--check")
    expect(client.run(f"{EXAMPLES}/ci-job", "drift", "n2", files).returncode == 5,
           "the CI job finds the drift, which --check has left")
    for job in ("review", "deploy", "drift"):
        result = client.run(f"{EXAMPLES}/ci-job", job, "n2", files)
        expect(result.returncode == 0, f"the CI job {job} passes: {result}")
    write_file(f"{client.folder}/bad.yaml", "vms: { vm2: { no_such_key: 1 } }\n")
    for job in ("review", "deploy", "drift"):
        expect(client.run(f"{EXAMPLES}/ci-job", job, "n2", "bad.yaml").returncode == 1,
               f"the CI job {job} fails for an invalid file")
    wait_online(cluster)
    wait_health(cluster, "n1", 0)
    line = client.run("clusterctl", "health", "--host", "n2").stdout
    expect(re.fullmatch(r"CLUSTERD OK - [^|\n]+ \|( \w+=\d+)+\n", line), f"plugin output: {line}")


def commands_run_on_the_host(scenario, cluster, client):
    scenario.step("arguments arrive unchanged, files are local, and doctor examines the host")
    for reason in ("it's $(touch /run/owned) `id`; \"a\" \\ * %h", "--host"):
        expect(client.ctl("disarm", f"--reason={reason}").returncode == 0, "disarm succeeds")
        expect(has(status(cluster, "n2")["alarms"], "cluster_disarmed", reason=reason),
               f"the reason {reason} is stored")
        expect(client.ctl("health").returncode == 1, "a disarmed cluster is a warning")
        expect(client.ctl("arm").returncode == 0, "arm succeeds")
    expect(client.ctl("vm", "start", "nosuch").rejected("unknown_vm"), "exit codes are passed on")
    expect(client.ctl("config", "export", "--to", "saved").returncode == 0
           and os.path.exists(f"{client.folder}/saved/cluster.yaml"), "the export is local")
    doctor = client.ctl("doctor")
    expect(not doctor.has("doctor_corosync_unavailable", "doctor_status_unavailable"),
           f"doctor finds the services of n2: {doctor}")
    result = client.run("sh", "-c", "clusterctl --host n2 status >/dev/null; cat", stdin_text="x")
    expect(result.stdout == "x", "the input of a script is not consumed")

    outer, inner = pty.openpty()
    with subprocess.Popen(["clusterctl", "--host", "n2", "node", "confirm-dead", "n3"],
                          env=client.environment, stdin=inner, stdout=inner, stderr=inner) as ask:
        os.close(inner)
        expect(b"n3" in os.read(outer, 4096), "a terminal shows the prompt")
        expect(ask.poll() is None, "the command waits for the confirmation")
        os.write(outer, b"no\r")
        expect(ask.wait(30) == 1, "a wrong confirmation is rejected")
    os.close(outer)


def audit_reads_all_nodes(scenario, cluster, client):
    scenario.step("audit hides reads, merges the nodes by time, and fails if one is missing")
    for node, command in (("n1", "disarm"), ("n2", "arm"), ("n1", "disarm"), ("n2", "arm")):
        cluster.ctl(node, command)
    cluster.ctl("n2", "config", "history")

    def audit(*words):
        reply = client.ctl("audit", *words)
        return reply, [(one["node"], one["action"]) for one in reply.final["records"]]

    reply, found = audit("--newest=1")
    expect(found == [("n2", "arm")] and reply.final["more"], f"reads displace nothing: {reply}")
    expect(("n2", "config history") in audit("--reads")[1], "--reads shows them")
    expect(audit("--action=config history")[1], "so does their action")

    client.connect("n1", cluster.node("n1"))
    reply, found = audit("--all-nodes", "--newest=4")
    expect(found == [("n1", "disarm"), ("n2", "arm")] * 2, f"the records are merged: {reply}")
    expect(reply.returncode == 3 and has(reply.final["notices"], "audit_node_unread", node="n3"),
           f"the unreachable node is named: {reply}")
    client.connect("n3", cluster.node("n1"))
    reply, _ = audit("--all-nodes")
    expect(reply.returncode == 3 and has(reply.final["notices"], "audit_other_node_replied"),
           f"the records of n1 do not count for n3: {reply}")
    client.connect("n3", cluster.node("n3"))
    reply, _ = audit("--all-nodes")
    expect(reply.returncode == 0, f"all nodes are read: {reply}")


def failures_of_ssh(scenario, cluster, client):
    scenario.step("a failure of ssh is reported as unavailable, or as unknown after the start")
    marker = f"{client.folder}/injected"
    for host in ("down", f"-oProxyCommand=touch {marker}", "-V", "n2;id", "a@-V", "$(id)"):
        for words in (["arm"], ["apply", "-f", "saved"], ["health"]):
            reply = client.ctl(*words, host=host)
            expect(reply.returncode in ((3,) if host == "down" else (2, 3)) and reply.final,
                   f"{words} fails for {host}: {reply}")
    expect(not os.path.exists(marker), "a host is never an option of ssh")
    expect(client.run("clusterctl", "--host", "", "arm").returncode == 2, "a host is not empty")
    path = f"PATH={client.bin}:/usr/bin"
    for script, code in (("PATH=/nonexistent", "remote_program_failed"),
                         (f"{path}; echo welcome", "remote_shell_prints")):
        client.login_script(script)
        for words in (["disarm"], ["apply", "-f", "saved"]):
            reply = client.ctl(*words)
            expect(reply.returncode == 3 and reply.has(code), f"{words} reports {code}: {reply}")
    expect(status(cluster, "n2")["cluster"]["armed"], "nothing was changed")
    client.login_script(f"{path}\n"
                        "case $BASH_EXECUTION_STRING in *disarm*) kill -9 $PPID; exit; esac")
    reply = client.ctl("disarm")
    expect(reply.returncode == 4 and reply.final["result"] == "unknown", f"a lost session: {reply}")


def errors_are_json(scenario, cluster):
    scenario.step("unknown names, invalid command lines and missing files fail with JSON")
    unknown = [f"vm {verb} nosuch" for verb in (
        "start", "stop", "restart", "manage", "unmanage", "migrate", "migrate-cancel", "release",
        "export", "diff", "diagnostics")]
    unknown += [f"node {verb} nosuch" for verb in ("drain", "undrain", "fence", "cancel-fence")]
    unknown += [f"backup {verb} nosuch" for verb in (
        "status", "list", "now", "test", "copy", "cancel", "check", "prune", "init")]
    unknown += [f"site {verb} nosuch" for verb in (
        "status", "points", "check", "test", "end-test", "cancel", "failover", "unpair", "join")]
    unknown += [
        "status --name nosuch", "status --node nosuch", "get vms --name nosuch",
        "history --vm nosuch", "history --node nosuch", "explain vm nosuch", "failover show 999",
        "group start nosuch", "group stop nosuch", "fence-test nosuch", "delete vm nosuch",
        "cluster upgrade-check nosuch", "what-if --down nosuch", "what-if --down rack=nosuch",
        "what-if --drain nosuch", "what-if --site nosuch", "recover --accept-state nosuch",
        "vm migrate vm1 --to nosuch", "vm start vm1 --not-on nosuch", "discover --adopt nosuch",
        "node confirm-dead nosuch --confirm nosuch", "init nosuch", "apply -f /nosuch",
        "plan -f /nosuch", "config export --to /proc/nosuch", "node drain nosuch --dry-run"]
    usage = ["", "nosuch", "vm", "vm start", "status --nosuch", "--timeout x status",
             "history --since nosuch", "node drain ''", "history --vm ''", "what-if --down ''",
             "node undrain", "node drain", "node drain --dry-run", "node drain n1 --this-node"]
    wrong = []
    for line in unknown + usage:
        reply = cluster.ctl_json("n1", *shlex.split(line))
        result = {1: "rejected", 2: "usage"}.get(reply.returncode)
        if not (result and reply.documents and reply.final.get("result") == result
                and (line not in usage or result == "usage")):
            wrong.append((line, reply))
    expect(not wrong, f"every command fails with a JSON result: {wrong}")
    expect(cluster.ctl_json("n1", "health", "--nosuch").returncode == 3, "a plugin exits with 3")
    for line in ("history --vm vm1 --node n3", "status --name vm --node n3", "backup status vm1"):
        cluster.ctl("n1", *line.split())


def reached_states_succeed(scenario, cluster):
    scenario.step("every command succeeds again when its goal is reached")
    home = vms(cluster, "n1")["vm1"]["node"]
    for line in (f"init {cluster.topology.prefix}", "recover --accept-state n1", "disarm", "arm",
                 f"vm migrate vm1 --to {home}", "vm migrate-cancel vm1", "vm release vm1",
                 "backup cancel vm1", "node cancel-fence n3", "node drain n3", "node undrain n3",
                 "vm unmanage vm1", "vm manage vm1", "cluster shutdown", "cluster start",
                 "vm stop vm1", "vm start vm1"):
        for _ in range(2):
            reply = cluster.ctl_json("n1", *line.split(), timeout=120.0)
            expect(reply.returncode == 0 and reply.final["result"] == "done", f"{line}: {reply}")
    expect(cluster.ctl_json("n1", "node", "fence", "n3").returncode == 1, "n3 is not fenced")


def several_nodes_are_drained(scenario, cluster):
    scenario.step("several nodes are drained only if all exist and quorum remains, or with --force")
    empty = sorted(set(cluster.nodes) - {vms(cluster, "n1")["vm1"]["node"]})

    def drained():
        return [name for name in empty if node_state(cluster, "n1", name) == "maintenance"]
    for words, code in (([empty[0], "nosuch"], "unknown_node"), (empty, "ctl_batch_not_sent"),
                        (["-l", "nosuch!=a"], "ctl_selector_unknown_label")):
        reply = cluster.ctl_json("n1", "node", "drain", *words)
        expect(reply.rejected(code) and not drained(), f"{words} drains no node: {reply}")
    cluster.ctl("n1", "node", "drain", *empty, "--force")
    expect(drained() == empty, "both nodes are drained")
    cluster.ctl("n1", "node", "undrain", *cluster.nodes)
    expect(not drained(), "no node is drained")


def health_follows_failures(scenario, cluster):
    scenario.step("health reports a lost node, a dead node, a loss of quorum and a missing daemon")
    cluster.bmc("n3").stop()
    cluster.node("n3").power_cut()
    wait_health(cluster, "n1", 2, "alarm_node_lost", "alarm_node_fencing")
    cluster.ctl("n1", "node", "confirm-dead", "n3", "--confirm", "n3", "--force")
    wait_until(lambda: node_state(cluster, "n1", "n3") == "dead", DEADLINE, "n3 is dead")
    wait_health(cluster, "n1", 2, "alarm_node_dead")
    cluster.ctl("n1", "node", "fence", "n3")
    cluster.ctl("n1", "node", "confirm-dead", "n3", "--confirm", "n3")
    expect(cluster.ctl_json("n1", "node", "cancel-fence", "n3").returncode == 1,
           "a completed fence cannot be cancelled")
    cluster.node("n2").power_cut()
    wait_health(cluster, "n1", 2, "monitor_no_quorum")
    expect(cluster.ctl_json("n1", "arm").returncode == 3, "a goal is not assumed without quorum")
    expect(cluster.ctl_json("n1", "--run-dir", "/nosuch", "health").returncode == 3, "no daemon")


if __name__ == "__main__":
    run(body, node_count=3, programs=PROGRAMS)
