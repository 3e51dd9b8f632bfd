"""How each command, API path and page is run. The order of RECIPES is that of a run.

A recipe must leave the cluster usable for the later ones, and must not rely on another one, because
--only may omit that. Commands run on n1, in a directory that lab.py and sample_files.py fill.
"""

import dataclasses
from collections.abc import Iterable

from .steps import Command, Recipe, Request, Step

# Why a step does not reach its end.
SSH = "needs SSH"
SITE = "needs a second site"
DRBD = "needs DRBD"
GUEST = "needs a real guest"
DISARMED = "disarmed, so that the VMs keep running"
SERVER_USER = "needs the user of a REST server"
STATE = "needs another state of the cluster"

DONE, REJECTED, EITHER = (0,), (1,), (0, 1)
SESSION = ("Clusterd-Session", "{session}")
SERVER = "{location} --password-file {password_file}"


def read(text: str, expect: tuple[int, ...] = DONE, files: str = "") -> Command:
    return Command(text, reads=True, files=files, expect=expect)


def do(text: str, expect: tuple[int, ...] = DONE, files: str = "", stdin: str = "",
       note: str = "") -> Command:
    return Command(text, files=files, stdin=stdin, expect=expect, note=note)


def attempt(limit: str, text: str, expect: tuple[int, ...] = REJECTED, stdin: str = "") -> Command:
    return Command(text, stdin=stdin, limit=limit, expect=expect)


def page(address: str, limit: str = "", status: int = 200) -> Request:
    return Request("GET", address, limit=limit, expect=(status,))


def get(path: str) -> Request:
    return page(f"/api/v1/{path}")


def post(path: str, limit: str = "", status: int = 202, **body: str) -> Request:
    return Request("POST", f"/api/v1/{path}", body, limit=limit, expect=(status,))


def in_session(path: str, **body: str) -> Request:
    return Request("POST", f"/api/v1/{path}", body, SESSION, expect=(200,))


def each(*steps: Step) -> Iterable[Recipe]:
    return [(step,) for step in steps]


# The steps to which targets.py refers.
GET_YAML = read("get vm {vm} -o yaml")
RESIZE = read("vm resize generated --memory 128MiB --dry-run")
UNCHANGED_APPLY = do("apply -f config", files="config", note="unchanged")
EXPORT = do("config export --to exported", files="exported")
SUPPORT_BUNDLE = do("support-bundle --local --output bundle.tar.gz", files="bundle.tar.gz")
ROLLBACK = do("config rollback {previous_version} --yes", files="config", note="of all VMs")

# These come first, because peak memory depends on what the daemon has done before.
WHOLE_CONFIGURATION: list[Recipe] = [
    *each(UNCHANGED_APPLY, EXPORT, SUPPORT_BUNDLE),
    (do("apply -f changed", files="changed", note="changes all VMs"), ROLLBACK,
     read("config diff {previous_version}")),
]

QUERIES = each(
    read("status"), read("status --all"), read("status --json"), read("status --problems"),
    read("health", (0, 1, 2)), read("alarm list"), read("get vms"), read("get vm {vm}"), GET_YAML,
    read("get nodes"), read("get config"), read("vm list"), read("vm list -l team=t1"),
    read("vm show {vm}"), read("vm export {vm}"), read("vm diff {vm}"), read("explain vm {vm}"),
    RESIZE, read("vm snapshot list"), read("node list"), read("group list"), read("history"),
    read("history --newest 20"), read("history --vm {vm}"), read("audit"), read("config history"),
    read("config schema"), read("config check -f config", files="config"),
    read("plan -f config --down n2", files="config"), read("what-if --down n2"),
    read("node drain n2 --dry-run"), read("rebalance --dry-run"), read("discover"),
    read("wait vm {vm}"), read("wait node n2"), read("storage list"), read("storage volumes"),
    read("mirror list"), read("backup status"), read("site status"), read("task list"),
    read("token list"), read("user list"), read("cluster upgrade-check"), read("version"),
    read("help"),
    get("status"), get("vms"), get("vms?selector=team=t1"), get("vms/{vm}"),
    get("vms/{vm}/explain"), get("vms/{vm}/snapshots"), get("vms/{vm}/load"), get("nodes"),
    get("nodes/n2"), get("nodes/n2/load"), get("storage"), get("storage/pool"), get("history"),
    get("history?vm={vm}"), get("tasks"), get("what-if?down=n2"), get("events"),
    get("openapi.json"),
)

PAGES = each(
    page("/"), page("/vms"), page("/vms?selector=team=t1&sort=node"), page("/vms/{vm}"),
    page("/nodes"), page("/nodes?down=n2"), page("/nodes/n2"), page("/storage"), page("/backups"),
    page("/sites"), page("/tasks"), page("/events"), page("/runbooks/README"),
    page("/console/{vm}"), page("/confirm/vms?action=migrate&vm={vm}&vm={other_vm}"),
    *(page(f"/confirm/vms/{{vm}}/{action}") for action in (
        "stop", "power-off", "restart", "migrate", "snapshot")),
    *(page(f"/confirm/nodes/n2/{action}") for action in ("drain", "confirm-dead")),
    page("/confirm/plans/none/failover", SITE, 404),
)

IMPORTS = each(
    do("import pacemaker cib.xml --to imported --capacity 1024GiB,20000", files="imported"),
    read("import proxmox 100.conf --source virtio0=vm-100-disk-0.raw --dry-run"),
    read("import ova erp.ovf --bridge 'VM Network=vmbr0' --dry-run"),
)

RUNNING_VMS: list[Recipe] = [
    (do("vm stop {vm}"), do("vm start {vm}")),
    (do("vm stop {vm} --force"), post("vms/{vm}/start"), read("task show {task}"),
     read("task wait {task}"), get("tasks/{task}"), page("/confirm/tasks/{task}/cancel"),
     attempt(STATE, "task cancel {task}", EITHER), post("tasks/{task}/cancel", STATE, 409)),
    (post("vms/{vm}/stop"), do("group start few")),
    (post("vms/{vm}/power-off"), do("vm start {vm}", note="after a power-off")),
    (do("group stop few"), do("vm start -l group=few")),
    (do("vm unmanage {vm}"), do("vm manage {vm}")),
    *each(do("vm restart {vm}"), post("vms/{other_vm}/restart"), do("vm reset-health {vm}"),
          do("edit vm {vm} --yes"), post("vms/{vm}/yaml"), do("vm pause-captures {vm} -- true"),
          attempt(GUEST, "vm migrate {vm} --to n2"), post("vms/{other_vm}/migrate", GUEST, to="n2"),
          attempt(STATE, "vm migrate-cancel {vm}", EITHER),
          attempt(STATE, "vm release {vm}", EITHER),
          attempt(STATE, "vm accept-storage {vm} --node n1 --yes", EITHER),
          attempt(GUEST, "vm diagnostics {vm}", EITHER),
          attempt("needs a terminal", "vm console {vm}", (2,)),
          post("vms/{vm}/console", GUEST, 409)),
]

# The test driver has no disks, but the jobs of a stopped VM work on its files.
STOPPED_VM: Recipe = (
    do("vm create spare --disk 4MiB --memory 64MiB --network none --profile saved --stopped"),
    do("vm resize spare --memory 128MiB"),
    do("vm snapshot create spare first"),
    page("/confirm/vms/spare/revert?snapshot=first"),
    page("/confirm/vms/spare/delete-snapshot?snapshot=first"),
    do("vm snapshot revert spare first --yes"),
    do("vm clone spare twin --snapshot first"),
    do("vm snapshot delete spare first --yes"),
    post("vms/spare/snapshot", snapshot="second"),
    post("vms/spare/revert", snapshot="second"),
    post("vms/spare/delete-snapshot", snapshot="second"),
    post("vms/spare/backup"),
    do("backup now spare"),
    read("backup list"), get("restore-points"), get("restore-points/{point}"),
    page("/confirm/vms/spare/restore?repository=vault&point={point}"),
    attempt("needs a file system", "backup files spare {point} /"),
    attempt(GUEST, "backup test spare"), post("vms/spare/test-backup", GUEST),
    do("backup restore spare {point} --overwrite --yes"),
    post("vms/spare/restore", repository="vault", point="{point}", confirm="spare"),
    attempt(STATE, "backup copy spare"), attempt(STATE, "backup cancel spare", EITHER),
    do("backup delete spare {point} --yes"),
    do("vm rename twin retired"),
    do("delete vm retired --yes"),
    do("storage delete {unused_volume} --yes"),
)

REPOSITORIES: list[Recipe] = [
    *each(do("backup scan vault"), do("backup check vault"), do("backup prune vault")),
    (do("backup init {work}/offsite --password-file {password_file}"),
     do("backup-server pull {work}/offsite --password-file {password_file} --from {location}"
        " --from-password-file {password_file}")),
    *each(attempt(SERVER_USER, f"backup-server prune {SERVER} --min-age-days 7 --keep-last 1"),
          attempt(SERVER_USER, f"backup-server quarantine {SERVER} --since 2100-01-01T00:00:00Z")),
]

ACCESS: list[Recipe] = [
    (do("token create brief --role reader"), do("token revoke brief")),
    (do("user create bench --role operator", stdin="{password}\n"),
     Request("POST", "/api/v1/login", {"user": "bench", "password": "{password}"}, expect=(200,)),
     in_session("whoami"), in_session("renew"),
     in_session("password", password="{password}", new_password="{password} too"),
     dataclasses.replace(in_session("logout"), credential=("Clusterd-Session", "{new_session}")),
     do("user revoke bench")),
]

NODES: list[Recipe] = [
    (do("node drain n3"), do("node undrain n3")),
    (post("nodes/n3/drain"), post("nodes/n3/undrain")),
    (do("disarm"), attempt(DISARMED, "cluster shutdown --no-wait", DONE),
     attempt(DISARMED, "cluster start", DONE), do("arm")),
    (do("node condition set n3 warm"),
     page("/confirm/alarms/{alarm}/acknowledge"),
     do("alarm acknowledge {alarm} --reason known"),
     do("alarm unacknowledge {alarm}"),
     post("alarms/{alarm}/acknowledge", fingerprint="{fingerprint}", reason="known"),
     post("alarms/{alarm}/unacknowledge"),
     do("node condition clear n3 warm")),
    (Request("POST", "/api/v1/alerts",
             {"version": "4", "alerts": [{"status": "firing",
                                          "labels": {"node": "n3", "alertname": "Hot"}}]},
             ("Authorization", "Bearer {alert_token}"), expect=(200,)),
     do("node condition clear n3 Hot")),
    *each(do("fence-test"), do("node record-test n3 passed")),
]

INCOMPLETE: list[Recipe] = [
    *each(*(attempt(SSH, text) for text in (
        "cluster setup other n1 n2 n3 --dry-run", "cluster replace-key --dry-run",
        "cluster replace-certificates --dry-run", "cluster update --dry-run",
        "node add n3 --dry-run", "node remove n3 --dry-run", "backup replace-password vault"))),
    *each(attempt(SSH, "cluster set-secret bench", stdin="{password}\n")),
    *each(*(attempt(DRBD, text) for text in (
        "mirror show none", "mirror adopt none none", "mirror move none n1 n2",
        "mirror verify none", "mirror accept none n1", "mirror resync none n1",
        "wait mirror none"))),
    *each(*(attempt(SITE, f"site {verb} none") for verb in (
        "check", "points", "test", "end-test", "switchover", "failover", "resume", "reprotect",
        "failback", "cancel"))),
    *each(post("plans/none/test", SITE, 409),
          post("plans/none/failover", SITE, 409, confirm="far")),
    # Nothing listens at this port of the lab's own node.
    (do("site pair far --output far.pairing --address n3:7444"),
     attempt(SITE, "site join far.pairing --address n3:7444"),
     attempt(SSH, "site replace-certificates far --peer-host n3", (3,)),
     do("site unpair far --yes")),
    *each(attempt("needs LVM", "storage allocate pool/new 4MiB"),
          attempt(STATE, "init interfaces", DONE),
          attempt(STATE, "recover --accept-state n1", DONE),
          attempt(STATE, "node cancel-fence n3", EITHER),
          attempt(GUEST, "drill --clean-up", EITHER)),
]

# `doctor` starts checks that continue after it, and the fence leaves n3 off.
LAST: list[Recipe] = [
    *each(attempt(GUEST, "node test", DONE), do("doctor", EITHER)),
    (do("apply -f ../declarations/new.yaml", note="adds one VM"), do("wait vm {new_vm}"),
     do("node fence n3 --force --yes"), get("failovers/{failover}"), get("failovers"),
     read("failover list"), read("failover show {failover}"),
     attempt(STATE, "node confirm-dead n3 --confirm n3", EITHER),
     post("nodes/n3/confirm-dead", STATE, 409, confirm="n3")),
]

RECIPES: list[Recipe] = [*WHOLE_CONFIGURATION, *QUERIES, *PAGES, *IMPORTS, *RUNNING_VMS, STOPPED_VM,
                         *REPOSITORIES, *ACCESS, *NODES, *INCOMPLETE, *LAST]
STEPS = [step for recipe in RECIPES for step in recipe]
