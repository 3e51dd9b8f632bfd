#!/usr/bin/python3
# ctest: full
"""Actions over HTTP, with a token and in a real browser.

n1 requires TLS and basic authentication. In its page an operator logs in, migrates a VM and drains
a node, while the VM's screen stays usable in a second window, and is then revoked. An administrator
confirms the death of a node that cannot be fenced.
The graphs on n1 show the load of the VM on the other nodes, also after it has left them.
The audit trail must show each step. n2 has no TLS and n3 the default settings, so neither acts.
"""

import datetime
import itertools
import json
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint, restart_with, tls_files  # noqa: E402
from clusterlab import capabilities, network, system  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import GUEST_NETWORK  # noqa: E402
from clusterlab.view import initialize_and_wait, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from graphical_console import start_painter, with_screen  # noqa: E402
from web_page import browser  # noqa: E402

PASSWORD = "correct horse battery"  # also in tests/web/actions.mjs
PASSWORD_HASH = "$2b$04$abcdefghijklmnopqrstuuqREtd3VJD2QVZbuFskFSLk6eRIrQoOS"
STEPS = {"token ci": ["vm start", "vm console"],
         "user alice": ["login", "vm console", "vm migrate", "vm console", "node drain",
                        "vm console", "node undrain", "logout", "login", "vm console"],
         "user ada": ["login", "node confirm-dead", "logout"]}
HOST_LOAD = ["cpus", "memory_bytes", "network_sent_bytes_per_second"]
GUEST_LOAD = [*HOST_LOAD, "disk_written_bytes_per_second"]
# Opens a WebSocket, and prints the first TLS record after the HTTP response.
FIRST_RECORD = r"""
import socket, ssl, sys
tls = ssl._create_unverified_context().wrap_socket(socket.create_connection(sys.argv[1].split(":")))
tls.sendall(f"GET /api/v1/console?ticket={input()} HTTP/1.1\r\nHost: n1\r\nUpgrade: websocket\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n\r\n".encode())
tls.recv()
print(tls.recv())
"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, {"vm1": "n1"}, workers=["n1"], vms_per_node=1,
                            migration="{ transport: tcp }", hardware={"vm1": with_screen("socket")})
        start_painter(cluster)
        files = tls_files(cluster, ["n1"])
        files["web.yml"] += f"basic_auth_users: {{ viewer: '{PASSWORD_HASH}' }}\n"
        restart_with(cluster, "n1", "web_actions: true\nweb_config: /etc/clusterd/web.yml\n", files)
        restart_with(cluster, "n2", "web_actions: true\n", {})
        with_token(scenario, cluster)
        in_browser(scenario, cluster)
    scenario.require_no_duplicates(witness)


def with_token(scenario, cluster):
    scenario.step("a token acts only where actions are enabled, with TLS, and until it is revoked")
    token = cluster.ctl("n3", "token", "create", "ci", "--role", "operator").strip()

    def check(expected, node, path, *options):
        url = f"{'https' if node == 'n1' else 'http'}://{endpoint(cluster, node)}/api/v1/{path}"
        output = system.run([*network.enter(cluster.topology.switch_namespace), "curl", "-sk",
                             "--noproxy", "*", "-H", "@-", "-w", "%{http_code}", *options, url],
                            stdin_text=f"Authorization: Bearer {token}").stdout
        expect(output.endswith(str(expected)), f"{url} returns {expected}: {output}")
        return output[:-3]

    check(405, "n3", "vms/vm1/start", "-XPOST")
    check(403, "n2", "vms/vm1/start", "-XPOST")
    check(202, "n1", "vms/vm1/start", "-XPOST")
    check(409, "n1", "vms/vm1/migrate", "-d", '{"to": "n1"}')
    check(403, "n1", "nodes/n2/confirm-dead", "-d", '{"confirm": "n2"}')
    replies = [check(expected, "n1", "vms/vm1/console", "-XPOST")
               for expected in [202] * 8 + [503]]  # the limit of one user
    record = cluster.node("n2").run(["python3", "-c", FIRST_RECORD, endpoint(cluster, "n1")],
                                    stdin_text=json.loads(replies[0])["ticket"]).stdout
    expect("RFB 003.008" in record, f"a message is not split into tiny records: {record}")
    check(200, "n1", "tasks")
    cluster.ctl("n3", "token", "revoke", "ci")
    for reply in (check(401, "n1", "vms/vm1/start", "-XPOST"), check(401, "n1", "tasks")):
        expect(json.loads(reply)["code"] == "api_token_invalid", f"the body is an Error: {reply}")


def read_load(cluster, subject):
    """Returns n1's response for the load of `subject`, and the start of each of its steps."""
    load = json.loads(system.run(
        [*network.enter(cluster.topology.switch_namespace), "curl", "-skf", "--noproxy", "*", "-K-",
         f"https://{endpoint(cluster, 'n1')}/api/v1/{subject}/load"],
        stdin_text=f'user = "viewer:{PASSWORD}"').stdout)
    start = datetime.datetime.fromisoformat(load["start"]).timestamp()
    return load, [start + step * load["step_ms"] / 1000 for step in range(len(load["cpus"]))]


def busy_steps(cluster, subject, keys):
    """Returns the starts of the steps in which all `keys` are above zero."""
    load, starts = read_load(cluster, subject)
    return {start for step, start in enumerate(starts) if all(load[key][step] for key in keys)}


def measure_on_n3(scenario, cluster):
    """Returns a step in which vm1 was busy on n3. Its heartbeat writes to the disk."""
    scenario.step("n1 shows the load of n3, and that of vm1 since it has arrived there")
    arrived = time.time()
    in_guest(cluster, "vm1", f"setsid ping -q {GUEST_NETWORK}.254 >/dev/null 2>&1 &")
    wait_until(lambda: max(busy_steps(cluster, "vms/vm1", GUEST_LOAD), default=0) > arrived,
               120.0, "the load of vm1 on n3", 2.0)
    expect(busy_steps(cluster, "nodes/n3", HOST_LOAD), "the load of n3 is above zero")
    return max(busy_steps(cluster, "vms/vm1", GUEST_LOAD))


def check_load_without_n2(cluster, step):
    expect(step in busy_steps(cluster, "vms/vm1", GUEST_LOAD), "vm1 has kept its earlier load")
    load, _ = read_load(cluster, "nodes/n2")
    expect(set(load["cpus"]) == {None} and [one["node"] for one in load["missing"]] == ["n2"],
           f"the load of the dead node is missing: {load}")
    url = f"https://{endpoint(cluster, 'n1')}/api/v1/vms/unknown/load"
    flood = system.run([*network.enter(cluster.topology.switch_namespace), "curl", "-sk",
                        "--noproxy", "*", "-K-", "-w", "\\n", *[url] * 100],
                       stdin_text=f'user = "viewer:{PASSWORD}"').stdout
    codes = {json.loads(line)["code"] for line in flood.splitlines()}
    expect(codes == {"unknown_vm", "api_load_busy"}, f"a flood of requests is limited: {codes}")


def in_browser(scenario, cluster):
    cluster.ctl("n3", "vm", "migrate", "vm1", "--to", "n3")
    busy_step = measure_on_n3(scenario, cluster)
    scenario.step("an operator opens the screen of vm1 on n3, migrates it to n2, and drains n2")
    for user, role in (("alice", "operator"), ("ada", "administrator")):
        cluster.node("n3").run(["clusterctl", "user", "create", user, "--role", role],
                               stdin_text=PASSWORD + "\n")
    with browser(cluster, "actions.mjs", f"https://{endpoint(cluster, 'n1')}") as next_report:
        wait_vms(cluster, "n1", {"vm1": next_report()["forecast"]})
        scenario.step("the operator is revoked, and an administrator confirms that n2 is dead")
        cluster.ctl("n3", "user", "revoke", "alice")
        cluster.bmc("n2").stop()
        cluster.node("n2").power_cut()
        expect(next_report()["done"], "the administrator has logged out")
    check_load_without_n2(cluster, busy_step)
    scenario.step(cluster.ctl("n1", "audit"))
    records = cluster.ctl("n1", "audit", "--json")["records"]
    expect(PASSWORD not in json.dumps(records), "the audit trail has no password")
    done = [(record["user"], record["action"]) for record in records
            if record["interface"] == "http" and record["outcome"] == "done"]
    steps = [(user, action) for user, actions in STEPS.items() for action in actions]
    expect([step for step, _ in itertools.groupby(done)] == steps,
           f"the audit trail has each step: {done}")
    denied = {record["action"] for record in records if record["outcome"] == "denied"}
    expect({"authenticate", "login", "node confirm-dead"} <= denied,
           f"the audit trail has the denials: {denied}")


if __name__ == "__main__":
    run(body, node_count=3, programs=capabilities.WEB_PROGRAMS | {"curl": "curl"})
