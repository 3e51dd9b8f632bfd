#!/usr/bin/python3
"""An unprivileged local user cannot impersonate the daemon, keep it from starting, starve it, lock
root out, or delay a fence. The HTTP API and clusterctl return the same replies.
"""

import contextlib
import json
import os
import re
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, hostile_client  # noqa: E402
from clusterlab.hostile import hostile  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, status, vms, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

USER, ROOT = 65534, 0
DEADLINE = 30.0
METRICS_PORT = int(configs.METRICS_ADDRESS.split(":")[1])
REJECTED_METRIC = "clusterd_rejected_messages_total"
CLUSTERCTL = "/run/clusterctl"  # a copy, because the user may be unable to enter the build folder
EXIT_REJECTED, EXIT_UNAVAILABLE = 1, 3
LOG_LINES_PER_MINUTE = 10
COROSYNC_SOCKETS = {"@cfg", "@cmap", "@cpg", "@quorum", "@votequorum"}


def as_user(node, *arguments):
    return node.run(["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups",
                     CLUSTERCTL, *arguments], check=False)


def rejected(cluster, name, reason):
    return cluster.metrics(name).value(REJECTED_METRIC, source="local_client", reason=reason) or 0


def get(node, port, path):
    return node.run(["busybox", "wget", "-q", "-O", "-", f"http://127.0.0.1:{port}{path}"]).stdout


def log_lines(node):
    with open(node.disk("/var/log/clusterd.log"), "rb") as log:
        return len(log.readlines())


def only_the_socket_is_reachable(scenario, cluster):
    scenario.step("the user can reach only the public socket, which rejects invalid messages")
    node = cluster.node("n1")
    pid = node.service_pid("clusterd")
    with hostile(node, USER, "survey") as found:
        expect(set(found["abstract"]) <= COROSYNC_SOCKETS, f"no abstract socket: {found}")
        expect(found["writable"] == [hostile_client.PUBLIC_SOCKET],
               f"only the socket is writable: {found}")
    with hostile(node, USER, "garbage", 200) as sent:
        expect(sent["rejected"] == 200, f"every invalid message is rejected: {sent}")
    expect(json.loads(as_user(node, "status", "--json").stdout)["cluster"]["synced"],
           "the user may read")
    expect(node.service_pid("clusterd") == pid, "the daemon was not restarted")
    scenario.step("clusterctl does not trust a listener that is not root")
    node.run(["install", "-d", "-o", USER, "/run/impostor"])
    with hostile(node, USER, "impersonate", "/run/impostor"):
        result = cluster.ctl_result("n1", "--run-dir", "/run/impostor", "vm", "stop", "vm1")
        expect(result.returncode == EXIT_UNAVAILABLE, f"no daemon was reached: {result}")


def sigpipe_is_ignored(scenario, cluster):
    scenario.step("the daemon and its helper programs ignore SIGPIPE")
    for service in ("clusterd", "watchdog", "heartbeat"):
        with open(f"/proc/{cluster.node('n1').service_pid(service)}/status", "rb") as file:
            mask = next(line for line in file if line.startswith(b"SigIgn:")).split()[1]
        expect(int(mask, 16) >> (signal.SIGPIPE - 1) & 1, f"{service} ignores SIGPIPE")


def user_may_not_administer(scenario, cluster):
    scenario.step("the user may not test fencing, send a dry run or change anything")
    before = rejected(cluster, "n1", "not_permitted")
    commands = (["fence-test"], ["delete", "vm", "vm1", "--dry-run"], ["vm", "stop", "vm1"])
    for command in commands:
        result = as_user(cluster.node("n1"), *command)
        expect(result.returncode == EXIT_REJECTED and not result.stdout, f"{command}: {result}")
    expect(rejected(cluster, "n1", "not_permitted") == before + len(commands), "all are counted")


def readers_cannot_starve_others(scenario, cluster):
    scenario.step("idle connections and a flood of queries do not affect root or the cluster")
    node = cluster.node("n1")
    lines, epoch = log_lines(node), status(cluster, "n1")["cluster"]["epoch"]
    since = last_event(cluster, "n1")
    with contextlib.ExitStack() as attacks:
        attacks.enter_context(
            hostile(node, USER, "flood", 60, "what-if", "status", "configuration"))
        attacks.enter_context(hostile(node, USER - 1, "idle", 500))
        expect(as_other_user_succeeds(node), "a third user is still served")
        for uid in range(USER - 10, USER - 1):  # together they exceed the limit for all users
            attacks.enter_context(hostile(node, uid, "idle", 20))
        slowest = 0.0
        for command, desired in (("unmanage", "unmanaged"), ("manage", "running")) * 5:
            begin = time.monotonic()
            cluster.ctl("n1", "vm", command, "vm1")
            expect(vms(cluster, "n1")["vm1"]["desired"] == desired, "root reads its own change")
            slowest = max(slowest, time.monotonic() - begin)
        scenario.measured("root's slowest change and query", slowest)
    expect(rejected(cluster, "n1", "too_many_clients") >= 500 - 16, "the limit was enforced")
    expect(status(cluster, "n1")["cluster"]["epoch"] == epoch, "the view did not change")
    caused = [event["kind"] for event in events(cluster, "n2", since)
              if event["kind"] != "guest_agent_up"]  # the guest may still be booting
    expect(len(set(caused)) == 1, f"the history has only root's commands: {caused}")
    expect(log_lines(node) - lines <= len(caused) + 2 * LOG_LINES_PER_MINUTE, "the log is limited")


def as_other_user_succeeds(node):
    return node.run(["setpriv", "--reuid=1", "--regid=1", "--clear-groups", CLUSTERCTL, "status"],
                    check=False).returncode == 0


def daemon_starts_despite_the_user(scenario, cluster):
    scenario.step("the user takes ports, socket names and locks while the services are down")
    node = cluster.node("n2")
    services = ("clusterd", "watchdog", "heartbeat", "corosync")
    for service in services:
        node.hold_service(service, signal.SIGTERM)
        wait_until(lambda s=service: node.service_pid(s) is None, DEADLINE, f"{service} has ended")
    with hostile(node, USER, "impersonate_corosync"):
        expect(node.run(["clusterd"], check=False).returncode == 1, "no Corosync was found")
    ports = (METRICS_PORT, configs.WEB_PORT)

    def ports_in_alarms():
        alarms = find(status(cluster, "n2")["alarms"], "http_listen_failed")
        return [port for port in ports
                if any(f":{port}" in alarm["args"]["cause"] for alarm in alarms)]
    with hostile(node, USER, "occupy", *ports) as taken:
        for service in reversed(services):
            node.release_service(service)
        wait_online(cluster, deadline=DEADLINE)
        expect(taken["opened"] == ["/run/clusterd"], f"no file can be opened or locked: {taken}")
        expect(all(node.service_pid(service) for service in services), "all services run")
        expect(ports_in_alarms() == list(ports), "status has an alarm for each port")
        pid = node.service_pid("clusterd")
    wait_until(lambda: not ports_in_alarms(), DEADLINE, "the alarms end when the ports are free")
    wait_until(lambda: cluster.metrics("n2").value("clusterd_alarms")
               == len(status(cluster, "n2")["alarms"]), DEADLINE, "the metrics are current")
    expect(json.loads(get(node, configs.WEB_PORT, "/api/v1/status")), "the API is served")
    expect(node.service_pid("clusterd") == pid, "the daemon did not need a restart")


def fence_preempts_fence_tests(scenario, cluster):
    scenario.step("n1 loses power while root floods the other nodes with fence tests")
    cluster.bmc("n3").set_delay(0.5)  # the queue must fill during one test, also on a slow disk
    with contextlib.ExitStack() as attacks:
        for name in ("n2", "n3"):
            attacks.enter_context(hostile(cluster.node(name), ROOT, "flood", 2, "fence-test"))
        # An accepted request would end with a test, which is just when the queue has room again.
        ask = ["timeout", "1", "clusterctl", "fence-test"]
        wait_until(lambda: cluster.node("n2").run(ask, check=False).returncode == EXIT_UNAVAILABLE,
                   DEADLINE, "the queue of fence tests is full")
        cluster.node("n1").power_cut()
        scenario.measured("vm1 runs on n3 after", wait_vms(cluster, "n2", {"vm1": "n3"}, DEADLINE))
    cluster.bmc("n3").set_delay(0)
    wait_until(lambda: cluster.ctl_result("n2", "fence-test", "n3").returncode == 0, DEADLINE,
               "fence tests are accepted again")


def api_equals_clusterctl(scenario, cluster):
    scenario.step("the HTTP API and clusterctl return the same reply to every query")
    node = cluster.node("n2")
    failovers = cluster.ctl("n2", "failover", "list", "--json")["failovers"]
    cluster.ctl("n2", "node", "drain", "n2", "--force")
    cluster.ctl("n2", "node", "undrain", "n2")
    task = cluster.ctl("n2", "task", "list", "--json")["tasks"][0]["id"]
    commands = {
        "/api/v1/status": ("", ["status"]),
        "/api/v1/history": ("?vm=vm1", ["history", "--vm", "vm1"]),
        "/api/v1/failovers": ("", ["failover", "list"]),
        "/api/v1/vms/{name}/explain": ("", ["explain", "vm", "vm1"]),
        "/api/v1/vms/{name}/snapshots": ("", ["vm", "snapshot", "list", "vm1"]),
        "/api/v1/what-if": ("?down=n3", ["what-if", "--down", "n3"]),
        "/api/v1/tasks": ("", ["task", "list"]),
        "/api/v1/tasks/{task}": ("", ["task", "show", task]),
    }
    number = str(failovers[0]["id"]) if failovers else "1"
    commands["/api/v1/failovers/{id}"] = ("", ["failover", "show", number])
    paths = json.loads(get(node, configs.WEB_PORT, "/api/v1/openapi.json"))["paths"]
    # automation.py compares the resources, which need storage and a repository. Only the web
    # console shows the load of the last hour.
    routes = {path for path, methods in paths.items() if "get" in methods and not re.fullmatch(
        r"/api/v1/(vms|nodes|storage|restore-points)(/\{\w+\})?(/load)?", path)}
    expect(routes - set(commands) <= {"/api/v1/events", "/api/v1/openapi.json"},
           f"every route has a command: {routes}")

    def difference(route):
        query, arguments = commands[route]
        path = route.format(name="vm1", id=number, task=task) + query
        pair = [json.loads(get(node, configs.WEB_PORT, path)),
                json.loads(cluster.ctl_result("n2", *arguments, "--json").stdout)]
        if route == "/api/v1/status":
            for reply in pair:
                del reply["cluster"]["time"]
        return pair[0] != pair[1]
    if not failovers:
        # For an unknown id, the API returns an empty list and clusterctl fails.
        del commands["/api/v1/failovers/{id}"]
    for route in commands:
        # The state can change between the two queries.
        wait_until(lambda r=route: not difference(r), 10.0, f"equal replies for {route}", 0.3)


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1"], backup="n3", vms_per_node=1)
    wait_vms(cluster, "n2", {"vm1": "n1"})
    wait_until(lambda: vms(cluster, "n2")["vm1"]["downtime_ms"], DEADLINE, "a predicted downtime")
    cluster.node("n1").run(["install", f"{cluster.topology.bin_directory}/clusterctl", CLUSTERCTL])
    for part in PARTS:
        part(scenario, cluster)


PARTS = (api_equals_clusterctl, only_the_socket_is_reachable, sigpipe_is_ignored,
         user_may_not_administer, readers_cannot_starve_others, daemon_starts_despite_the_user,
         fence_preempts_fence_tests, api_equals_clusterctl)

if __name__ == "__main__":
    run(body, node_count=3)
