#!/usr/bin/python3
# ctest: full
"""Logins in a real browser: several tabs, a new password, and single sign-on.

n1 runs Apache as docs/guide/access.md describes, with a simulated OpenID Connect provider.
A local user forges its headers. On n2 a reader changes the password, which n3 must follow.
"""

import json
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint, restart_with  # noqa: E402
from clusterlab import capabilities, configs, document, system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import QNETD_ADDRESS  # noqa: E402
from clusterlab.view import wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from graphical_console import with_screen  # noqa: E402
from web_page import browser  # noqa: E402

OLD, NEW = "correct horse battery", "another long password"  # also in tests/web/login.mjs
FORGED = ["Clusterd-User: root", "Clusterd-Groups: platform"]


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1"], vms_per_node=1, hardware={"vm1": with_screen("socket")},
                       keys={"vm1": "labels: { team: shop }"})
    wait_online(cluster)
    wait_vms(cluster, "n1", {"vm1": "n1"})
    proxy, other = (cluster.node(name).plan.address("c") for name in ("n1", "n2"))
    provider = QNETD_ADDRESS  # that of the switch, where the browser runs
    pem, key = make_certificate(cluster, [proxy, other, provider])
    restart_with(cluster, "n2", "web_actions: true\nweb_config: /etc/clusterd/web.yml\n",
                 {"web.yml": "tls_server_config: { cert_file: web.pem, key_file: web.key }\n",
                  "web.pem": pem.read_text(), "web.key": key.read_text()})
    restart_with(cluster, "n3", "web_actions: true\n", {})
    scenario.step("n1 follows the guide")
    follow_guide(cluster, {"ha.example.org": proxy, "id.example.org": f"{provider}:8443"}, pem, key)
    forge_headers(scenario, cluster)

    cluster.node("n3").run(["clusterctl", "user", "create", "bob", "--role", "reader"],
                           stdin_text=OLD + "\n")
    session = json.loads(log_in(cluster, OLD)[1])["session"]
    with browser(cluster, "login.mjs", f"https://{endpoint(cluster, 'n2')}", f"https://{proxy}",
                 f"https://{provider}:8443", str(pem), str(key)) as next_report:
        scenario.step(f"the browser has finished {next_report()['done']}")
        expect(post(cluster.node("n3"), "whoami", [f"Clusterd-Session: {session}"])[0] == 403,
               "the new password has ended the session on another node")
        expect([log_in(cluster, password)[0] for password in (NEW, OLD)] == [200, 403],
               "another node accepts only the new password")
        for _ in range(3):
            scenario.step(f"the browser has finished {next_report()['done']}")
    check_audit(scenario, cluster)


def make_certificate(cluster, addresses):
    pem, key = (pathlib.Path(cluster.topology.directory, name) for name in ("web.pem", "web.key"))
    system.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                "-nodes", "-subj", "/CN=lab", "-keyout", str(key), "-out", str(pem), "-addext",
                "subjectAltName=" + ",".join(f"IP:{address}" for address in addresses)])
    return pem, key


def follow_guide(cluster, hosts, pem, key):
    """Runs the guide on n1, in a copy of Debian's configuration of Apache."""
    node = cluster.node("n1")
    secrets, settings, site, enable = document.blocks("guide/access.md", "Single sign-on")
    text = site.text
    for name, address in hosts.items():
        text = text.replace(name, address)
    node.run(["sh", "-ec", f"""
        cp -a /etc/apache2 /run/apache2-etc
        mount --bind /run/apache2-etc /etc/apache2
        mount -t tmpfs tmpfs /var/lib/apache2
        mkdir -p /var/log/apache2 /run/lock
        install -m 644 {pem} /etc/apache2/clusterd.pem
        install -m 600 {key} /etc/apache2/clusterd.key
        echo 'OIDCCABundlePath /etc/apache2/clusterd.pem' > /etc/apache2/conf-enabled/lab.conf
        cat > /etc/apache2/sites-available/clusterd.conf"""], stdin_text=text)
    for command in secrets.commands + enable.commands:
        if not command.startswith("systemctl "):
            node.run(["sh", "-ec", command])
    others = [line for line in configs.CLUSTERD_YAML.splitlines(True) if "web_listen" not in line]
    system.write_file(node.disk("/etc/clusterd/clusterd.yaml"), "".join(others) + settings.text)
    node.kill_service("clusterd")
    node.run(["apache2ctl", "start"])
    wait_online(cluster)


def post(node, path, headers, data="{}", port=configs.WEB_PORT, host="127.0.0.1"):
    """Returns the status and the body of a request that an ordinary user sends without TLS."""
    options = [f"header = {json.dumps(one)}" for one in headers]
    output = node.run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "curl",
                       "-qsS", "--noproxy", "*", "-K", "-", "-H", "Content-Type: application/json",
                       "-w", "%{http_code}", f"http://{host}:{port}/api/v1/{path}"],
                      stdin_text="\n".join([*options, f"data = {json.dumps(data)}"])).stdout
    return int(output[-3:]), output[:-3]


def log_in(cluster, password):
    return post(cluster.node("n3"), "login", [], json.dumps({"user": "bob", "password": password}))


def forge_headers(scenario, cluster):
    scenario.step("a local user cannot act as the proxy")
    node = cluster.node("n1")
    secret = node.run(["cat", "/etc/clusterd/proxy-secret"]).stdout.strip()
    proof = f"Clusterd-Proxy-Secret: {secret}"
    for headers in (FORGED, [*FORGED, f"Clusterd-Proxy-Secret: {'0' * 64}"],
                    [*FORGED, proof, "Clusterd-User: ann"]):
        expect(post(node, "login", headers, port=946)[0] == 403, "the headers are rejected")
    expect(post(node, "login", FORGED, host=cluster.node("n3").plan.address("c"))[0] == 403,
           "n3 rejects the headers from another host")
    wait_until(lambda: any(one["action"] == "authenticate" and one["outcome"] == "denied"
                           for one in cluster.ctl("n3", "audit", "--json")["records"]),
               10, "n3 has recorded the headers, although they came without TLS")
    expect(post(cluster.node("n3"), "login", [*FORGED, proof])[0] == 403, "n3 trusts no proxy")
    expect(post(node, "login", ["Clusterd-User: control", FORGED[1], proof], port=946)[0] == 200,
           "the same request succeeds with the secret")


def check_audit(scenario, cluster):
    expected = {
        "n1": {("sso ann@example.org", action, "done")
               for action in ("login", "vm start", "vm console", "logout")}
        | {("sso ann@example.org", "node drain", "denied"), ("sso eve", "authenticate", "denied"),
           ("", "authenticate", "denied")},
        "n2": {("user bob", "password change", outcome) for outcome in ("denied", "done")}}
    secret = cluster.node("n1").run(["cat", "/etc/clusterd/proxy-secret"]).stdout.strip()
    for name, wanted in expected.items():
        def records():
            return cluster.ctl(name, "audit", "--json")["records"]

        scenario.step(cluster.ctl(name, "audit"))
        wait_until(lambda: wanted <= {(one["user"] or "", one["action"], one["outcome"])
                                      for one in records()}, 10, f"{name} has recorded {wanted}")
        text = json.dumps(records())
        expect(not any(word in text for word in (OLD, NEW, secret, "$y$", "sso root")),
               f"the audit trail has no secret and no forged name: {text}")


if __name__ == "__main__":
    run(body, node_count=3,
        programs=capabilities.WEB_PROGRAMS | {"curl": "curl", "apache2ctl": "apache2"})
