#!/usr/bin/python3
# ctest: full
"""A local user, an operator and a client of the web console try what SECURITY.md denies them: to
read a secret, to change the configuration, to become root, and to destroy a disk or a restore
point. local_users.py, foreign_processes.py and roles.py test the other claims. No guest boots.
"""

import contextlib
import glob
import hashlib
import json
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import restart_with  # noqa: E402
from clusterlab import backups, configs, generated_vms, view  # noqa: E402
from clusterlab.hostile import hostile  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from roles import CLUSTERCTL, add_users  # noqa: E402
from untrusted_input import domain  # noqa: E402

DEADLINE = 120.0
READER, OPERATOR = "rita", "olga"
MARK = "Zq7"  # begins each secret of the configuration
SECRETS = {kind: f"{MARK}{kind}" for kind in ("vnc", "userdata", "probe", "repair", "parameter")}
QUERIES = ("status", "get config", "get vms", "get nodes", "vm show web", "vm show seeded",
           "explain vm web", "history", "failover list", "what-if --down n1", "task list",
           "storage volumes", "vm snapshot list", "backup status", "alarm list")
SECRET_QUERIES = ("vm export web", "vm diff web", "vm diagnostics web", "config history",
                  "config export --to /run/user-files/export", "audit", "token list")
# Sends the requests on its standard input, and prints the status and the body of each response.
HTTP_CLIENT = """
import http.client, json, sys
for port, method, path, headers, body in json.load(sys.stdin):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request(method, path, body, headers)
    response = connection.getresponse()
    print(json.dumps([response.status, response.read().decode(errors="replace")]))
"""


class Lab:
    def __init__(self, scenario):
        self.step, self.cluster = scenario.step, scenario.cluster
        self.node = self.cluster.node("n1")
        self.shared = self.cluster.topology.shared_directory
        self.vault = backups.Repository(self.cluster)
        self.vault.create()
        self.cluster.initialize(workers=[], vm_capacity={"n1": 8},
                                sections=backups.section([self.vault]))
        restart_with(self.cluster, "n1", "web_actions: true\n", {})
        view.wait_online(self.cluster)
        self.declare()
        self.point = self.vault.back_up("seeded")["id"]
        self.tokens = {role: self.cluster.ctl("n1", "token", "create", role, "--role", role).strip()
                       for role in ("reader", "administrator")}
        self.secrets = [
            MARK, *self.tokens.values(), configs.corosync_key(self.cluster.topology),
            *(hashlib.sha256(token.encode()).hexdigest() for token in self.tokens.values()),
            pathlib.Path(self.vault.password_file).read_text().strip()]
        add_users(self.cluster)
        self.node.run(["install", "-d", "-m", "1777", "/run/user-files"])

    def declare(self):
        os.mkdir(f"{self.shared}/vms")
        write_file(f"{self.shared}/web.xml", domain("web", (
            f"<graphics type='vnc' passwd='{SECRETS['vnc']}'><listen type='socket'/></graphics>")))
        user_data = f"#cloud-config\n# {SECRETS['userdata']}"
        health = {"probes": [{"name": "web", "script": {"command": ["/bin/x", SECRETS["probe"]]}}],
                  "repair": {"command": ["/bin/repair", SECRETS["repair"]]}}
        generated_vms.require_applied(
            self.cluster, storage={"vms": {"directory": f"{self.shared}/vms"}},
            vms={"web": {"domain": f"{self.shared}/web.xml", "state": "stopped", "health": health},
                 "seeded": {"memory": "64MiB", "state": "stopped",
                            "disks": {"vda": {"storage": "vms", "size": "4MiB"}},
                            "backup": {"repository": "vault", "every": "0s"},
                            "cloud_init": {"user_data": user_data}}},
            resources={"dummy": {"agent": "ocf:heartbeat:Dummy",
                                 "parameters": {"fake": SECRETS["parameter"]}}})

    def run_as(self, user, *argv, stdin_text=None):
        return self.node.run(["setpriv", f"--reuid={user}", "--regid=65534", "--init-groups",
                              *argv], check=False, timeout=DEADLINE, stdin_text=stdin_text)

    def require_denied(self, user, command):
        result = self.run_as(user, CLUSTERCTL, "--json", "--yes", *command.split())
        expect(result.returncode == 1
               and find(json.loads(result.stdout.splitlines()[-1]), "access_needs_role"),
               f"{user} lacks the role for `{command}`: {result}")

    def require_no_secret(self, what, text):
        found = [secret for secret in self.secrets if secret in text]
        expect(not found, f"{what} has no secret: {found}")

    def http(self, requests):
        result = self.run_as(READER, "python3", "-c", HTTP_CLIENT, stdin_text=json.dumps(requests))
        expect(result.returncode == 0, f"each request gets a response: {result}")
        return [json.loads(line) for line in result.stdout.splitlines()]

    def routes(self, method):
        """Returns each path of the API that accepts the method, for each VM."""
        (_, text), = self.http([(configs.WEB_PORT, "GET", "/api/v1/openapi.json", {}, None)])
        return sorted({
            path.format(name="n1" if "/nodes/" in path else vm, id="1", task="1.1", vm=vm)
            for path, methods in json.loads(text)["paths"].items() for vm in ("web", "seeded")
            if method in methods and path != "/api/v1/events"})

    def data(self):
        """Returns all that the users must leave as it is."""
        files = glob.glob(f"{self.shared}/vms/*") + glob.glob(f"{self.vault.location}/snapshots/*")
        return (self.cluster.ctl("n1", "get", "config", "--json"),
                {path: hashlib.sha256(pathlib.Path(path).read_bytes()).digest() for path in files})


def users_read_no_secret(lab):
    lab.step("root finds the secrets, with the search that must fail for the others")
    search = ["grep", "-rlsF", "-D", "skip", *(f"-e{secret}" for secret in lab.secrets),
              "/etc/clusterd", "/etc/corosync", "/var/lib/clusterd", "/var/cache/clusterd",
              "/run/clusterd", backups.SCRATCH, f"{lab.shared}/vms", lab.vault.location]
    found = lab.node.run(search, check=False).stdout
    expect(all(place in found for place in ("authkey", "/var/lib/clusterd/", "/vms/")), found)
    lab.cluster.ctl("n1", "config", "export", "--to", "/run/export")
    for secret in SECRETS.values():
        lab.node.run(["grep", "-rqF", secret, "/run/export"])
    for user in (READER, OPERATOR):
        lab.step(f"{user} gets no secret from a file, a query or libvirt")
        found = lab.run_as(user, *search).stdout
        expect(not found, f"no readable file has a secret: {found}")
        expect(lab.run_as(user, "cat", configs.SECRET_FILE).returncode, "nor the BMC's password")
        for query in QUERIES:
            for form in ([], ["--json"]):
                result = lab.run_as(user, CLUSTERCTL, *form, *query.split())
                expect(result.stdout, f"{user} may run `{query}`: {result}")
                lab.require_no_secret(query, result.stdout + result.stderr)
        for query in SECRET_QUERIES:
            lab.require_denied(user, query)
        result = lab.run_as(user, CLUSTERCTL, "get", "vm", "seeded", "-o", "yaml")
        lab.require_no_secret("the YAML", result.stdout + result.stderr)
        result = lab.run_as(user, "virsh", "--connect", "qemu:///system", "--readonly", "list")
        expect(result.returncode, f"libvirt refuses {user}: {result}")


def users_destroy_nothing(lab):
    write_file(f"{lab.shared}/probe.yaml", json.dumps({"profiles": {"root": {"health": {
        "probes": [{"name": "id", "script": {"command": ["/usr/bin/id"]}}]}}}}))
    lab.node.run(["install", f"{lab.shared}/probe.yaml", "/run/user-files"])
    volume = next(iter(generated_vms.volumes(lab.cluster)))
    before = lab.data()
    for user in (READER, OPERATOR):
        lab.step(f"{user} can declare no program, and destroy no disk or restore point")
        for command in ("apply -f /run/user-files/probe.yaml", "config rollback 1",
                        "delete vm seeded", "token create mine --role administrator",
                        "vm start seeded --not-on n1", "vm release seeded", "fence-test",
                        f"backup delete seeded {lab.point}", "backup prune vault"):
            lab.require_denied(user, command)
        # clusterctl may fail before it sends these.
        for command in (f"storage delete {volume}", "backup restore seeded --overwrite"):
            result = lab.run_as(user, CLUSTERCTL, "--yes", *command.split())
            expect(result.returncode == 1, f"{user} cannot run `{command}`: {result}")
        writable = lab.run_as(user, "find", f"{lab.shared}/vms", lab.vault.location, "-writable")
        expect(not writable.stdout, f"{user} can write to no file: {writable.stdout}")
    expect(lab.data() == before, "nothing has changed")


def readers_delay_no_operator(lab):
    lab.step("a user with many uids uses up the connections of readers, but not those of operators")
    with contextlib.ExitStack() as clients:
        for uid in range(62000, 62008):
            clients.enter_context(hostile(lab.node, uid, "idle", 16))
        served = [user for user in (READER, OPERATOR)
                  if lab.run_as(user, CLUSTERCTL, "--timeout", "1", "status").stdout]
    expect(served == [OPERATOR], f"only the operator is served: {served}")


def bundle_names_no_point(lab):
    lab.step("a support bundle lacks the id of a restore point, which covers the whole log")
    expect(lab.point in lab.cluster.ctl("n1", "history"), "the history has it")
    reply = lab.cluster.ctl_json("n1", "support-bundle", "--local", "-o", "/run/bundle.tar.gz")
    expect(not reply.has("ctl_bundle_replay_differs", "ctl_bundle_secrets_unknown"), f"{reply}")
    text = lab.node.run(["sh", "-c", "tar -xOf /run/bundle.tar.gz | tr -cd '[:print:]'"]).stdout
    expect("seeded" in text and lab.point not in text, "the bundle has only the name of its VM")


def web_clients_only_read(lab):
    lab.step("no page, resource or metric has a secret")
    paths = ["/", "/?vm=web", "/?vm=seeded", "/?node=n1", *lab.routes("get")]
    requests = [(configs.WEB_PORT, "GET", path, {}, None) for path in paths]
    requests.append((int(configs.METRICS_ADDRESS.split(":")[1]), "GET", "/metrics", {}, None))
    responses = lab.http(requests)
    expect(sum(status == 200 for status, _ in responses) > len(paths) / 2, "the client may read")
    for request, (_, text) in zip(requests, responses):
        lab.require_no_secret(request[2], text)

    lab.step("no action works without a token, with a wrong one, or with that of a reader")
    before, since = lab.data(), view.last_event(lab.cluster, "n1")
    actions = [path for path in lab.routes("post") if path.count("/") > 3]
    expect("/api/v1/vms/seeded/restore" in actions, f"the actions are listed: {actions}")
    bodies = {"restore": {"repository": "vault", "point": lab.point, "confirm": "seeded"},
              "confirm-dead": {"confirm": "n1"}, "failover": {"confirm": "south"},
              "acknowledge": {"fingerprint": "0", "reason": "x"},
              **dict.fromkeys(("snapshot", "revert", "delete-snapshot"), {"snapshot": "x"})}
    for token, expected in ((None, {401}), ("wrong", {401}), (lab.tokens["reader"], {400, 403})):
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        responses = lab.http([
            (configs.WEB_PORT, "POST", path, headers,
             json.dumps(bodies.get(path.rpartition("/")[2], {}))) for path in actions])
        passed = [(path, reply) for path, reply in zip(actions, responses)
                  if reply[0] not in expected]
        expect(not passed, f"each action is refused with {expected}: {passed}")

    lab.step("not even an administrator's token changes the configuration")
    headers = {"Authorization": f"Bearer {lab.tokens['administrator']}"}
    (status, text), = lab.http([(configs.WEB_PORT, "POST", "/api/v1/whoami", headers, None)])
    expect(status == 200 and "administrator" in text, f"the token is valid: {text}")
    requests = [(configs.WEB_PORT, method, f"/api/v1/{path}", headers, '{"memory": "128MiB"}')
                for method in ("POST", "PUT", "PATCH", "DELETE")
                for path in ("config", "apply", "vms", "vms/seeded", "nodes/n1", "storage/vms")]
    statuses = {status for status, _ in lab.http(requests)}
    expect(statuses <= {404, 405}, f"there is no such action: {statuses}")
    commands = [event for event in view.events(lab.cluster, "n1", since)
                if event["kind"] == "command"]
    expect(lab.data() == before and not commands, f"nothing has changed: {commands}")


def body(scenario):
    lab = Lab(scenario)
    for part in (users_read_no_secret, users_destroy_nothing, web_clients_only_read,
                 readers_delay_no_operator, bundle_names_no_point):
        part(lab)


if __name__ == "__main__":
    run(body, node_count=1, token_ms=5000, programs={"restic": "restic", "xorriso": "xorriso"})
