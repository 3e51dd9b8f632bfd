"""Lists everything that a user can read from a node, and fetches it.

The lists come from the product: the help of clusterctl, the OpenAPI document and the links of the
web console. A command that is in none of the tables below is an error, so that none is forgotten.
"""

import dataclasses
import html
import json
import os
import re
import uuid

from .configs import WEB_PORT
from .scenario import expect
from .topology import REPOSITORY

# The commands that only read, with their arguments. {name} is replaced as in the API's paths.
READING = {
    "alarm list": "", "audit": "", "backup files": "{vm} {point} /", "backup list": "{vm}",
    "backup status": "", "cluster upgrade-check": "", "config diff": "",
    "config export": "--to NEW_DIRECTORY",
    "config history": "", "discover": "", "doctor": "", "explain vm": "{vm}", "failover list": "",
    "failover show": "{failover}", "get": "vms", "group list": "", "health": "",
    "history": "",
    "mirror list": "", "mirror show": "none", "node list": "", "rebalance": "--dry-run",
    "site check": "none", "site points": "none", "site status": "", "status": "",
    "storage list": "", "storage volumes": "", "task list": "", "task show": "{task}",
    "token list": "", "user list": "", "vm diagnostics": "{vm}", "vm diff": "{vm}",
    "vm export": "{vm}", "vm list": "", "vm show": "{vm}", "vm snapshot list": "{vm}",
    "wait mirror": "none --timeout 1", "wait node": "{node} --for online --timeout 1",
    "wait vm": "{vm} --for running --timeout 1", "what-if": "--down {node}",
}
# Further forms of these commands, and the dry runs of others.
VARIANTS = ("get nodes", "get config", "get vms {vm} -o yaml", "status --verbose --all",
            "backup status {vm}", "node drain {node} --dry-run")
# These need no daemon.
OFFLINE = {"config check", "config schema", "help", "import pacemaker", "plan", "version"}
# These change something, or wait for a change.
ACTING = {
    "": "apply arm delete disarm drill edit fence-test init recover support-bundle",
    "alarm": "acknowledge unacknowledge",
    "backup": "cancel check copy delete init now prune replace-password restore scan test",
    "backup-server": "prune pull quarantine",
    "cluster": "replace-certificates replace-key set-secret setup shutdown start update",
    "config": "rollback",
    "group": "start stop",
    "import": "ova proxmox",
    "mirror": "accept adopt move resync verify",
    "node": "add cancel-fence confirm-dead drain fence record-test remove test undrain",
    "node condition": "clear set",
    "site": "cancel end-test failback failover join pair replace-certificates reprotect resume "
            "switchover test unpair",
    "storage": "allocate delete",
    "task": "cancel wait",
    "token": "create revoke",
    "user": "create revoke",
    "vm": "accept-storage clone console create manage migrate migrate-cancel pause-captures "
          "release rename reset-health resize restart start stop unmanage",
    "vm snapshot": "create delete revert",
}
RUNBOOKS = "/runbooks/"  # these pages and the OpenAPI document are the same in every cluster
OPENAPI = "/api/v1/openapi.json"
STREAM = "/api/v1/events"


@dataclasses.dataclass
class Answer:
    code: int  # the exit code or the HTTP status
    text: str
    errors: str = ""

    @property
    def json(self):
        return json.loads(self.text.strip().split("\n")[-1])


def http_get(node, path):
    # The event stream has no end, so curl gives up on it.
    limit = "1" if path == STREAM else "30"
    output = node.run(["curl", "-s", "--noproxy", "*", "--max-time", limit, "-w", "%{http_code}",
                       f"http://127.0.0.1:{WEB_PORT}{path}"], check=path != STREAM).stdout
    return Answer(int(output[-3:]), output[:-3])


def run_command(node, line):
    line = line.replace("NEW_DIRECTORY", f"/run/export-{uuid.uuid4()}")
    result = node.run(["clusterctl", *line.split()], check=False, timeout=60.0)
    return Answer(result.returncode, result.stdout, result.stderr)


def _leaf_commands(node, path=""):
    text = run_command(node, f"help --all {path}").text
    inner = re.findall(r"^  ([\w-]+)", text.partition("commands:\n")[2], re.M)
    if not inner:
        return [path]
    return [leaf for name in inner for leaf in _leaf_commands(node, f"{path} {name}".strip())]


def command_lines(node, names):
    """Returns the command lines that read. `names` has an existing vm, node, task and point."""
    acting = {f"{parent} {name}".strip()
              for parent, inner in ACTING.items() for name in inner.split()}
    commands = set(_leaf_commands(node))
    unlisted = commands - READING.keys() - OFFLINE - acting
    expect(not unlisted, f"add these commands to a table in {__file__}: {sorted(unlisted)}")
    expect(READING.keys() <= commands, f"these do not exist: {READING.keys() - commands}")
    lines = [f"{command} {arguments}".strip() for command, arguments in READING.items()]
    return [line.format(**names) for line in [*lines, *VARIANTS]]


def api_paths(node, names):
    """Returns a path for each GET operation. `names` also has a storage and a failover."""
    subjects = {"vms": "vm", "nodes": "node", "storage": "storage", "restore-points": "point",
                "failovers": "failover", "tasks": "task"}
    paths = []
    for path, methods in json.loads(http_get(node, OPENAPI).text)["paths"].items():
        if "get" not in methods or path == OPENAPI:
            continue
        path = re.sub(r"([\w-]+)/\{\w+\}", lambda one: f"{one[1]}/{names[subjects[one[1]]]}", path)
        paths.append(path + (f"?down={names['node']}" if path.endswith("what-if") else ""))
    return paths


def page_paths(node, names):
    """Returns each page that can be reached from the overview, and one with a forecast."""
    found, pending = {}, ["/", f"/console/{names['vm']}"]  # only a VM with a screen has that link
    while pending:
        address = pending.pop()
        path = address.partition("?")[0]
        if path in found or path.startswith((RUNBOOKS, "/api/")):
            continue
        found[path] = address
        links = re.findall(r'<a [^>]*?href="(/[^"#]*)', http_get(node, address).text)
        pending += map(html.unescape, links)
    with open(os.path.join(REPOSITORY, "clusterd/web/page.cc"), encoding="utf-8") as source:
        routes = set(re.findall(r'(?:Path = |\{)"(/[\w/-]*)"', source.read())) - {RUNBOOKS}
    missed = {route for route in routes if not any(path.startswith(route) for path in found)}
    expect(routes and not missed, f"no link leads to these routes of the console: {missed}")
    return [*sorted(found.values()), f"/nodes?down={names['node']}"]
