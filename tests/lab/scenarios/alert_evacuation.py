#!/usr/bin/python3
# ctest: full
"""Alertmanager reports a fault of a node while a client keeps a TCP connection to the node's guest.

Alertmanager has the configuration of etc/prometheus, and connects with TLS. Bad requests change
nothing. By default an alert only raises an alarm. With `external: evacuate` it empties the node,
and the connection survives. The resolution ends the condition, and the VM stays on its new node.
"""

import json
import os
import pathlib
import re
import secrets
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, system  # noqa: E402
from clusterlab.connection_watch import ConnectionWatch  # noqa: E402
from clusterlab.monitoring import Alertmanager  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, wait_online  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from sensor_evacuation import (  # noqa: E402
    CLIENT, DEADLINE, HOMES, declaration, expect_no_move, start_echo_server, wait_conditions)

TOKEN = secrets.token_hex(32)
RECEIVERS = ("n1", "n2")  # as in the example
LABELS = {"alertname": "UpsOnBattery", "node": "n1", "cluster": "prod", "clusterd": "condition"}
QUIET_SECONDS = 5.0
POST = """import http.client, ssl, sys
scheme, address, token = sys.argv[1:]
client = (http.client.HTTPSConnection(address, context=ssl._create_unverified_context())
          if scheme == "https" else http.client.HTTPConnection(address))
client.request("POST", "/api/v1/alerts", sys.stdin.buffer.read(),
               {"Authorization": "Bearer " + token})
print(client.getresponse().status)
"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, **declaration())
        files = {"clusterd.token": TOKEN, "ca.pem": enable_webhook(cluster)}
        bad_requests(scenario, cluster)
        address = start_echo_server(cluster)
        with (Alertmanager(cluster, example_configuration(cluster), files) as alertmanager,
              ConnectionWatch(cluster.node(CLIENT), address) as watch):
            only_alarm(scenario, cluster, alertmanager)
            evacuation(scenario, cluster, alertmanager)
            resolution(scenario, cluster, alertmanager)
        expect(watch.longest_wait is not None, "the client's connection has survived")
        scenario.step(f"    the client waited at most {watch.longest_wait:.2f} s for a reply")
        operator_commands(scenario, cluster)
    scenario.require_no_duplicates(witness)


def endpoint(cluster, name):
    return f"{cluster.node(name).plan.address('c')}:{configs.WEB_PORT}"


def tls_files(cluster, names):
    """Returns {name: text} of web.yml and its files, with one certificate for these nodes."""
    pem, key = (pathlib.Path(cluster.topology.directory, name) for name in ("web.pem", "web.key"))
    addresses = ",".join(f"IP:{cluster.node(name).plan.address('c')}" for name in names)
    system.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                "ec_paramgen_curve:P-256", "-nodes", "-days", "365", "-subj", "/CN=lab", "-addext",
                f"subjectAltName={addresses}", "-keyout", str(key), "-out", str(pem)])
    return {"web.pem": pem.read_text(), "web.key": key.read_text(),
            "web.yml": "tls_server_config: { cert_file: web.pem, key_file: web.key }\n"}


def restart_with(cluster, name, settings, files):
    """Restarts a daemon with additional settings, and with {name: text} in /etc/clusterd."""
    node = cluster.node(name)
    for file, text in {**files, "clusterd.yaml": configs.CLUSTERD_YAML + settings}.items():
        system.write_file(node.disk(f"/etc/clusterd/{file}"), text, 0o600)
    node.kill_service("clusterd")
    wait_online(cluster)


def enable_webhook(cluster):
    """Gives all nodes the token, and RECEIVERS a certificate, which is returned."""
    files = {"alert-token": TOKEN, **tls_files(cluster, RECEIVERS)}
    for name in (*RECEIVERS, CLIENT):
        settings = "alert_token_file: /etc/clusterd/alert-token\n"
        settings += "web_config: /etc/clusterd/web.yml\n" if name in RECEIVERS else ""
        restart_with(cluster, name, settings, files)
    return files["web.pem"]


def example_configuration(cluster):
    text = pathlib.Path(REPOSITORY, "etc/prometheus/alertmanager.yml").read_text()
    for name in RECEIVERS:
        text = text.replace(f"{name}:9466", endpoint(cluster, name))
    return re.sub(r"(group_wait|group_interval): \w+", r"\1: 1s", text)


def bad_requests(scenario, cluster):
    scenario.step("bad requests are rejected and change nothing")

    def payload(*nodes):
        return json.dumps({"version": "4", "alerts": [
            {"status": "firing", "labels": LABELS | {"node": node}} for node in nodes]})

    since = last_event(cluster, CLIENT)
    for expected, scheme, to, token, text in (
            (401, "https", "n2", TOKEN[::-1], payload("n1")),
            (403, "http", CLIENT, TOKEN, payload("n1")),
            (400, "https", "n2", TOKEN, payload("n1")[:-1]),
            (404, "https", "n2", TOKEN, payload("n1", "n9"))):
        command = [sys.executable, "-c", POST, scheme, endpoint(cluster, to), token]
        status = int(cluster.node("n1").run(command, stdin_text=text).stdout)
        expect(status == expected, f"the status is {expected}: {status}")
    holds_for(lambda: not has(events(cluster, CLIENT, since), "command_set_condition"),
              QUIET_SECONDS, "no condition is set")


def only_alarm(scenario, cluster, alertmanager):
    scenario.step("by default, an alert only raises an alarm")
    since = last_event(cluster, CLIENT)
    alertmanager.send(LABELS)
    wait_conditions(cluster, 1)
    alertmanager.send(LABELS, resolved=True)
    wait_conditions(cluster, 0)
    expect_no_move(cluster, since, "n1")


def evacuation(scenario, cluster, alertmanager):
    scenario.step("with `external: evacuate`, an alert empties n1")
    cluster.declare(**declaration(", external: evacuate"))
    since = last_event(cluster, CLIENT)
    alertmanager.send(LABELS)
    wait_until(lambda: select(events(cluster, CLIENT, since), "migration_completed", vm="vm1"),
               DEADLINE, "vm1 has migrated")


def resolution(scenario, cluster, alertmanager):
    scenario.step("the resolution ends the condition, and vm1 does not return")
    since = last_event(cluster, CLIENT)
    alertmanager.send(LABELS, resolved=True)
    wait_conditions(cluster, 0)
    holds_for(lambda: not select(events(cluster, CLIENT, since), "migration_started"),
              QUIET_SECONDS, "no migration begins")
    expect_no_move(cluster, since, "n2")


def operator_commands(scenario, cluster):
    scenario.step("an operator sets and clears a condition")
    cluster.ctl(CLIENT, "node", "condition", "set", "n1", "FanNoise", "--reason", "ticket 4711")
    wait_conditions(cluster, 1)
    cluster.ctl(CLIENT, "node", "condition", "clear", "n1", "FanNoise")
    wait_conditions(cluster, 0)


if __name__ == "__main__":
    run(body, node_count=3, programs={"prometheus-alertmanager": "prometheus-alertmanager",
                                      "amtool": "prometheus-alertmanager", "openssl": "openssl"})
