#!/usr/bin/python3
# ctest: full
"""Every command, page and API reply of a node without quorum, compared with the majority's.

A partition cuts off n4 and n5, and then the satellite n6. The majority fences n4, recovers its VM,
starts another VM, and goes on with the backups. n5 has no VMs and is not fenced, the fence of n6
fails, and n4 boots again while it is still cut off. These three must mark all that they report as
outdated, and must not contradict the majority. n5 must not report anything new when the deadline
of the last backup that it knows of has passed.
"""

import dataclasses
import datetime
import os
import re
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import actions, backups, queries, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MAJORITY = ["n1", "n2", "n3"]
MINORITY = ["n4", "n5", "n6"]
HOMES = {"vm1": "n4", "vm2": "n1"}
DEADLINE = 60.0
ATTEMPTS = 5

# The keys whose values are conclusions about the present, and the lists of records that have them
# too. A job that was running remains so, as a last known value.
CONCLUSIONS = {"state", "health", "ok", "feasible", "fits", "tolerated", "test_state"}
RECORDS = {"tasks", "jobs", "finished", "success", "failure", "events", "history", "failovers",
           "points"}
# What an outdated node could only have concluded from its outdated state.
CLAIMS = re.compile(r"overdue|not be recovered|INSUFFICIENT|Insufficient|Reserve: OK|No alarms|"
                    r"backed up on schedule|cluster is healthy|vm2: stopped|"
                    r"VMs? (is|are) not running")
# These report what the node measures or does itself, which goes on without quorum.
OWN_ACTIVITY = re.compile(r"audit|doctor|config export|backup list|restore-points|/load")


@dataclasses.dataclass
class Answers:
    text: dict  # by command line
    json: dict  # by command line, or by path of the API
    pages: dict
    stream: str


def fetch(node, path):
    """Repeats a request that a stall of the machine has spoiled. curl waits only a second for the
    event stream, and the web server only two for the daemon's main loop."""
    for _ in range(ATTEMPTS - 1):
        answer = queries.http_get(node, path)
        if answer.text and "the daemon on this node does not respond" not in answer.text:
            return answer
        time.sleep(1.0)
    return queries.http_get(node, path)


def ask(node, lines, paths, pages):
    documents = {line: queries.run_command(node, f"--json {line}") for line in lines}
    documents |= {path: fetch(node, path) for path in paths}
    stream = documents.pop(queries.STREAM).text
    return Answers({line: queries.run_command(node, line) for line in lines}, documents,
                   {page: fetch(node, page) for page in pages}, stream)


def leaves(value, path=()):
    """Yields (path, value). An element of a list is identified by its name, if it has one."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from leaves(inner, (*path, key))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            name = (inner.get("name") or inner.get("node")) if isinstance(inner, dict) else None
            yield from leaves(inner, (*path, name or index))
    else:
        yield path, value


def missing_marks(answers, cause):
    for line, answer in answers.text.items():
        if answer.errors.count("Outdated: ") != 1:
            yield f"`{line}` is not marked exactly once: {answer}"
    for query, answer in answers.json.items():
        if isinstance(answer.json, list):  # it has no place for a key
            if "Outdated: " not in answer.errors:
                yield f"`--json {query}` is not marked: {answer}"
        elif answer.json.get("outdated", {}).get("args", {}).get("cause", {}).get("code") != cause:
            yield f"the JSON of {query} is not marked with {cause}: {answer.text[:300]}"
    for page, answer in answers.pages.items():
        if 'id="outdated"' not in answer.text or "<title>Outdated" not in answer.text:
            yield f"{page} is not marked"
    if "event: outdated" not in answers.stream:
        yield "the event stream is not marked"


def unwanted_marks(answers):
    for query, answer in [*answers.text.items(), *answers.json.items(), *answers.pages.items()]:
        if re.search(r'Outdated|"outdated"', answer.text + answer.errors):
            yield f"{query} is marked on a current node"
    if "event: outdated" in answers.stream:
        yield "the event stream is marked on a current node"


def contradictions(minority, majority):
    for query, answer in minority.json.items():
        truth = dict(leaves(majority.json[query].json))
        for path, value in leaves(answer.json):
            if RECORDS.intersection(path) or "args" in path or value == truth.get(path):
                continue
            # A node knows which daemons it reaches.
            is_neighbor = value == "online" and path[-2] in MINORITY
            if path[-1] in CONCLUSIONS and value not in (None, "unknown") and not is_neighbor:
                yield f"{query}: {path} is {value}, but {truth.get(path)} in the majority"
            if path[-1] == "code" and is_cluster_alarm(value):
                yield f"{query} has the alarm {value}"
    for query, answer in [*minority.text.items(), *minority.pages.items()]:
        for claim in CLAIMS.finditer(answer.text + answer.errors):
            yield f"{query} claims: {claim[0]}"
    for page, answer in minority.pages.items():
        # A task that has succeeded remains so.
        if page != "/tasks" and re.search(r'class="(shape )?ok"', answer.text):
            yield f"{page} shows something as healthy"
        for code in filter(is_cluster_alarm, re.findall(r'data-code="(\w+)"', answer.text)):
            yield f"{page} has the alarm {code}"


def is_cluster_alarm(code):
    return code.startswith("alarm_") and code != "alarm_satellite_without_relay"


def changes(earlier, later):
    for query, answer in later.json.items():
        if OWN_ACTIVITY.search(query):
            continue
        before, after = dict(leaves(earlier.json[query].json)), dict(leaves(answer.json))
        for path in before.keys() | after.keys():
            if path != ("cluster", "time") and before.get(path) != after.get(path):
                yield f"{query}: {path} has changed from {before.get(path)} to {after.get(path)}"


def require_none(problems):
    problems = list(problems)
    expect(not problems, "\n".join(problems))


def backup_of_vm1(cluster, via):
    return view.status(cluster, via)["backups"]["vms"][0]["backup"]


def check_refusals_and_metrics(cluster, name, answers):
    for line in ("what-if --down n1", "node drain n1 --dry-run", "rebalance --dry-run"):
        expect(answers.text[line].code == 3, f"`{line}` is unavailable: {answers.text[line]}")
    expect(answers.json["/api/v1/what-if?down=n1"].code == 503, "the API has no forecast")
    expect(answers.text["wait vm vm1 --for running --timeout 1"].code != 0, "vm1 is not awaited")
    expect(" yes" not in answers.text["cluster upgrade-check"].text, "no restart is called safe")
    expect(answers.text["health"].code != 0, "`health` is not OK")
    metrics = cluster.metrics(name)
    expect(metrics.value("clusterd_synced") == 0, "the metrics report that the node is not synced")
    expect(metrics.value("clusterd_vm_state", state="unknown") == len(HOMES), "no VM has a state")
    expect(not metrics.all("clusterd_alarm", scope="cluster"), "no alarm is about the cluster")
    expect(metrics.value("clusterd_reserve_tolerated_failures") is None, "there is no reserve")


def prepare(cluster):
    vault = backups.Repository(cluster)
    declaration = {"workers": ["n4", "n1"], "backup": "n2", "vms_per_node": 1}
    backups.initialize(cluster, HOMES, [vault], **declaration)
    storage = os.path.join(cluster.topology.shared_directory, "pool")
    os.mkdir(storage)
    cluster.declare(**declaration, keys={"vm1": vault.policy(every="15s")},
                    sections=backups.section([vault]) +
                    f"\nstorage: {{ pool: {{ directory: {storage} }} }}")
    cluster.ctl("n1", "vm", "stop", "vm2")
    wait_until(lambda: backup_of_vm1(cluster, "n5")["state"] == "ok", backups.JOB_TIMEOUT,
               "vm1 is backed up", 0.5)
    return {"vm": "vm1", "node": "n1", "storage": "pool", "failover": 1,
            "point": vault.points("vm1")[0]["id"],
            "task": cluster.ctl("n5", "task", "list", "--json")["tasks"][-1]["id"]}


def split(cluster):
    """Returns the time at which the last backup that the minority knows of is overdue."""
    # The fence of n4 would wait for that of a satellite that is lost at the same time.
    cluster.partition([*MAJORITY, "n6"], ["n4", "n5"])
    deadline = None

    def has_deadline():  # n1 reports none while its view changes
        nonlocal deadline
        deadline = backup_of_vm1(cluster, "n1")["deadline"]
        return deadline
    wait_until(has_deadline, DEADLINE, "n1 reports the deadline of the next backup")
    view.wait_vms(cluster, "n1", {"vm1": "n2"}, DEADLINE)
    view.wait_online(cluster, [*MAJORITY, "n6"])
    cluster.bmc("n6").stop()
    cluster.partition(MAJORITY, MINORITY)
    cluster.ctl("n1", "vm", "start", "vm2")
    expect(not cluster.node("n4").powered, "n4 was fenced")
    cluster.node("n4").boot()
    for name in MINORITY:
        wait_until(lambda n=name: "outdated" in view.status(cluster, n), DEADLINE,
                   f"{name} is outdated")
    return datetime.datetime.fromisoformat(deadline).timestamp()


def body(scenario):
    cluster = scenario.cluster
    for name in cluster.nodes:
        actions.configure(cluster.node(name))
        cluster.node(name).kill_service("clusterd")
    cluster.wait_ready()
    with scenario.witness() as witness:
        scenario.step("vm1 runs on n4 and is backed up every 15 s; vm2 is stopped")
        names = prepare(cluster)
        scenario.step("the majority recovers vm1 and starts vm2")
        overdue_at = split(cluster)

        n1 = cluster.node("n1")
        lists = (queries.command_lines(n1, names), queries.api_paths(n1, names),
                 queries.page_paths(n1, names))
        scenario.step("{} commands, {} API paths and {} pages".format(*map(len, lists)))
        majority = ask(n1, *lists)
        require_none(unwanted_marks(majority))
        first = {}
        for name in MINORITY:
            scenario.step(f"{name} marks all of them, and contradicts none")
            first[name] = answers = ask(cluster.node(name), *lists)
            cause = "outdated_no_relay" if name in cluster.satellites else "outdated_no_quorum"
            require_none([*missing_marks(answers, cause), *contradictions(answers, majority)])
            check_refusals_and_metrics(cluster, name, answers)

        scenario.step("n5 reports the same when its last backup would be overdue")
        wait_until(lambda: time.time() > overdue_at + 2, 300.0, "the deadline has passed", 1.0)
        wait_until(lambda: backup_of_vm1(cluster, "n1")["state"] == "ok", DEADLINE,
                   "the majority has a current backup", 0.5)
        late = ask(cluster.node("n5"), *lists)
        require_none([*contradictions(late, majority), *changes(first["n5"], late)])
        check_refusals_and_metrics(cluster, "n5", late)

        scenario.step("after the partition, the marks are gone")
        cluster.heal()
        view.wait_online(cluster, deadline=DEADLINE)
        for name in MINORITY:
            view.wait_vms(cluster, name, {"vm1": "n2", "vm2": "n1"})
            result = queries.run_command(cluster.node(name), "status")
            expect("Outdated" not in result.text + result.errors, f"{name} is current: {result}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=6, satellites=1, programs={"restic": "restic", "nbdkit": "nbdkit"})
