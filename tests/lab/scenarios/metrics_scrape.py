#!/usr/bin/python3
"""A real Prometheus scrapes real daemons, and the stored metrics match the cluster's state.

No VM is declared. Invalid messages on the control socket and in the Corosync process group must be
counted and must have no other effect.
"""

import json
import os
import sys
import urllib.parse
from contextlib import contextmanager

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities, configs, system  # noqa: E402
from clusterlab.cluster import METRICS_URL  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import LabError, write_file  # noqa: E402
from clusterlab.view import kinds  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

ALL = ("n1", "n2", "n3")
DEADLINE = 30.0
API = "http://127.0.0.1:9090/api/v1/query?query="
SCRAPE_INTERVAL = 1.0
FRAMES = 30
RANDOM, BROKEN, FLIPPED, SEED = 600, 600, 300, 7
REJECTED = "clusterd_rejected_messages_total"

PASSWORD = "hunter2"
WEB_CONFIG = """tls_server_config: { cert_file: web.pem, key_file: web.key }
basic_auth_users: { prometheus: $2b$10$abcdefghijklmnopqrstuu7gIUFBKrYXdzQy8HrouzMJyZ4cijAb2 }
"""

CONFIGURATION = f"""global:
  scrape_interval: {SCRAPE_INTERVAL:g}s
scrape_configs:
  - job_name: clusterd
    static_configs:
      - targets: ["127.0.0.1:9465"]
"""

# One job has the password, and the other does not.
PROTECTED = """global: { scrape_interval: 1s }
scrape_configs:
  - job_name: authorized
    scheme: https
    tls_config: { ca_file: %s }
    basic_auth: { username: prometheus, password: %s }
    static_configs: [{ targets: ["127.0.0.1:9465"] }]
  - job_name: anonymous
    scheme: https
    tls_config: { ca_file: %s }
    static_configs: [{ targets: ["127.0.0.1:9465"] }]
"""


def body(scenario):
    cluster = scenario.cluster
    before_init(scenario, cluster)
    wait_until(lambda: cluster.ctl_result("n1", "init", "lab").returncode == 0, DEADLINE, "init")
    with prometheus(cluster) as query:
        initialized_and_scraped(scenario, cluster, query)
        pages_pass_promtool(scenario, cluster)
        garbage_on_the_control_socket(scenario, cluster)
        garbage_in_the_group(scenario, cluster)
        pages_pass_promtool(scenario, cluster)
        lost_node_is_reported(scenario, cluster, query)
    protected_page(scenario, cluster)


def before_init(scenario, cluster):
    scenario.step("before `init`, the metrics show quorum but no nodes")
    wait_until(lambda: value(cluster, "n1", "clusterd_quorate") == 1, DEADLINE, "n1 is quorate")
    expect(value(cluster, "n1", "clusterd_synced") == 0, "n1 is not synced")
    expect(value(cluster, "n1", "clusterd_node_state") is None, "no node is known")


def initialized_and_scraped(scenario, cluster, query):
    scenario.step("Prometheus on n1 scrapes n1's daemon")
    wait_until(lambda: query("up") == 1, DEADLINE, "up == 1")
    wait_until(lambda: query("clusterd_quorate") == 1, DEADLINE, "clusterd_quorate == 1")
    wait_until(lambda: query("clusterd_synced") == 1, DEADLINE, "clusterd_synced == 1")
    for name in ALL:
        wait_until(lambda n=name: query(state_of(n, "online")) == 1, DEADLINE, f"{name} is online")
        expect(query(state_of(name, "lost")) == 0, f"{name} is not lost, and the series exists")
    expect(query("clusterd_build_info") == 1, "the version is exported")
    expect(query('clusterd_vms{state="running"}') == 0, "the series of running VMs exists and is 0")
    for call in ("virConnectOpen", "virConnectListAllDomains"):
        expect(query(f'clusterd_libvirt_calls_total{{call="{call}"}}') >= 1, f"{call} is counted")
    for name in ALL:
        expect(value(cluster, name, REJECTED) is None, f"{name} has rejected no message")
    scenario.step("between its samples of the load, an idle daemon does not call libvirt")
    counts = []

    def quiet():
        counts.append(value(cluster, "n1", "clusterd_libvirt_calls_total"))
        return counts[-7:] == [counts[-1]] * 7
    wait_until(quiet, 20.0, "no further calls for 3 s", 0.5)


def pages_pass_promtool(scenario, cluster):
    scenario.step("promtool reports no problem in any metrics page")
    for name in ALL:
        result = cluster.node(name).run(["promtool", "check", "metrics"], check=False,
                                        stdin_text=page(cluster, name))
        output = (result.stdout + result.stderr).strip()
        expect(result.returncode == 0 and not output, f"promtool on {name}: {output}")


def garbage_on_the_control_socket(scenario, cluster):
    scenario.step(f"{FRAMES} invalid messages on n1's control socket")
    script = os.path.join(os.path.dirname(capabilities.__file__), "hostile_client.py")
    before = pids(cluster)
    result = cluster.node("n1").run(["python3", "-B", script, "0", "garbage", FRAMES], timeout=60)
    expect(json.loads(result.stdout)["rejected"] == FRAMES, f"all are rejected: {result.stdout}")
    counted = value(cluster, "n1", REJECTED, source="local_client", reason="malformed")
    expect(counted == FRAMES, f"exactly these are counted: {counted}")
    expect(pids(cluster) == before, "no daemon died")
    expect(cluster.ctl_result("n1", "status").returncode == 0, "other clients are still served")


def garbage_in_the_group(scenario, cluster):
    scenario.step(f"{RANDOM} random, {BROKEN} broken, {FLIPPED} flipped messages in the group")
    before = pids(cluster)
    epoch = value(cluster, "n1", "clusterd_epoch")
    result = cluster.node("n1").run(
        ["cpg-garbage", str(RANDOM), str(BROKEN), str(FLIPPED), str(SEED)], timeout=90)
    scenario.step(f"    {result.stdout.strip()}")
    for name in ALL:
        # The sender joined and left, which caused two views. The second one follows all messages.
        wait_until(lambda n=name: (value(cluster, n, "clusterd_epoch") or 0) >= epoch + 2,
                   DEADLINE, f"{name} has installed two views")
        wait_until(lambda n=name: online_nodes(cluster, n) == set(ALL), DEADLINE,
                   f"{name} sees all nodes online")
    counts = {name: rejected_count(cluster, name) for name in ALL}
    scenario.step(f"    rejected: {counts}")
    expect(len(set(counts.values())) == 1, f"every daemon rejects the same number: {counts}")
    expect(RANDOM + BROKEN - 2 <= counts["n1"] <= RANDOM + BROKEN + FLIPPED,
           "every undecodable message is rejected")
    expect(pids(cluster) == before, "no daemon died")


def lost_node_is_reported(scenario, cluster, query):
    scenario.step("n3 loses power and has no fence device, so it stays lost")
    cluster.node("n3").power_cut()
    took = wait_until(lambda: query(state_of("n3", "lost")) == 1, DEADLINE, "n3 is lost")
    scenario.measured("Prometheus reports the loss after", took)
    expect(query(state_of("n3", "online")) == 0, "n3 is no longer online")
    expect(query(state_of("n2", "online")) == 1 and query("clusterd_quorate") == 1,
           "the other nodes stay online and quorate")
    expect(query("clusterd_alarms") >= 1, "an alarm is active")
    scenario.step("n3 boots and is online again")
    cluster.node("n3").boot()
    wait_until(lambda: query(state_of("n3", "online")) == 1, DEADLINE, "n3 is online")
    wait_until(lambda: online_nodes(cluster, "n3") == set(ALL), DEADLINE,
               "n3 reports all nodes as online")
    expect("node_dead" in kinds(cluster, "n1"), "the new boot has confirmed the old one as dead")
    wait_until(lambda: kinds(cluster, "n3") == kinds(cluster, "n1"), DEADLINE,
               "n3 has the same history as n1")


def protected_page(scenario, cluster):
    scenario.step("with a web-config file, n2 requires TLS and a password")
    node = cluster.node("n2")
    node.hold_service("clusterd")
    certificate = node.disk("/etc/clusterd/web.pem")
    system.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj", "/CN=n2", "-addext",
                "subjectAltName=IP:127.0.0.1", "-keyout", node.disk("/etc/clusterd/web.key"),
                "-out", certificate])
    write_file(node.disk("/etc/clusterd/web-config.yml"), WEB_CONFIG)
    write_file(node.disk("/etc/clusterd/clusterd.yaml"),
               configs.CLUSTERD_YAML + "web_config: /etc/clusterd/web-config.yml\n")
    node.release_service("clusterd")
    with prometheus(cluster, "n2", PROTECTED % (certificate, PASSWORD, certificate)) as query:
        wait_until(lambda: query('up{job="authorized"}') == 1, DEADLINE, "the password is accepted")
        wait_until(lambda: query('clusterd_synced{job="authorized"}') == 1, DEADLINE,
                   "the authorized job receives metrics")
        wait_until(lambda: query('up{job="anonymous"}') == 0, DEADLINE, "the anonymous job fails")
        expect(query('clusterd_synced{job="anonymous"}') is None, "it receives no metrics")


@contextmanager
def prometheus(cluster, name="n1", configuration=CONFIGURATION):
    """Runs Prometheus on a node, and yields a function that calls `run_query` there."""
    node = cluster.node(name)
    folder = os.path.join(cluster.topology.directory, f"prometheus-{name}")
    write_file(f"{folder}/prometheus.yml", configuration)
    with open(f"{folder}/log", "wb") as log:
        server = node.popen(
            ["prometheus", f"--config.file={folder}/prometheus.yml",
             f"--storage.tsdb.path={folder}/data", "--web.listen-address=127.0.0.1:9090"],
            stdout=log, stderr=log)
    try:
        yield lambda expression: run_query(node, expression)
    finally:
        node.run(["pkill", "-KILL", "-x", "prometheus"], check=False)
        server.wait()


def run_query(node, expression):
    """Returns the value of a single-series expression, or None without a series or a response."""
    try:
        result = node.run(["busybox", "wget", "-q", "-O", "-",
                           API + urllib.parse.quote(expression)],
                          timeout=5)
    except LabError:
        return None
    found = json.loads(result.stdout)["data"]["result"]
    expect(len(found) <= 1, f"{expression} has one series: {found}")
    return float(found[0]["value"][1]) if found else None


def state_of(name, state):
    return f'clusterd_node_state{{node="{name}",state="{state}"}}'


def page(cluster, name):
    return cluster.node(name).run(["busybox", "wget", "-q", "-O", "-", METRICS_URL],
                                  timeout=5).stdout


def value(cluster, name, metric, **labels):
    """Returns the sum of a metric on a node, or None without a page or a matching series."""
    try:
        return cluster.metrics(name).value(metric, **labels)
    except LabError:
        return None


def rejected_count(cluster, name):
    """Returns how many messages from n1 the daemon on this node has rejected."""
    return value(cluster, name, REJECTED, source="n1") or 0


def online_nodes(cluster, name):
    """Returns the nodes that are online according to this node's metrics."""
    try:
        states = cluster.metrics(name).all("clusterd_node_state", state="online")
    except LabError:
        return set()
    return {labels["node"] for labels, number in states if number == 1}


def pids(cluster):
    return {name: cluster.node(name).service_pid("clusterd") for name in ALL}


if __name__ == "__main__":
    run(body, node_count=3, guests=False, programs=capabilities.METRICS_PROGRAMS)
