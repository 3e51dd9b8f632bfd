"""Repositories, backup commands and checks of restore points.

    vault = Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       keys={"vm1": vault.policy(quiesce="never")})
    with Records.of(cluster) as records:
        records.wait_write("vm1")
        acks = records.acks("vm1")
        point = vault.back_up("vm1")
        backups.require_records(vault.read_disks(point), acks)
    backups.wait_clean(cluster)

`via` is the node on which clusterctl runs.
"""

import base64
import glob
import hashlib
import json
import os
import secrets
import subprocess
import tempfile

from . import view
from .guest_exec import in_guest, virsh_of
from .records import CHUNK, RECORD_BYTES, require_none
from .system import LabError, run, write_file
from .wait import WaitTimeout, wait_until

JOB_TIMEOUT = 180.0
SCRATCH = "/var/lib/clusterd-scratch"
BITMAP_PREFIX = "clusterd-backup-"
HELPER_PREFIX = "clusterd-"  # of the names of domains that jobs create
PAYLOAD_MIB = 1  # the guests do not write beyond this offset


class Repository:
    """A restic repository in the lab's directory, which every node reaches at the same path.
    `settings` are further YAML keys. Scheduled prunes, checks and scans are off by default.

    restic spends half a second of each call on the password, which a weak key saves. `slow_key`
    keeps the real key, for benchmarks and for tests that must catch restic while it runs."""

    def __init__(self, cluster, name="vault", location=None, slow_key=False, **settings):
        self._slow_key = slow_key or location is not None
        self.cluster = cluster
        self.name = name
        folder = os.path.join(cluster.topology.directory, "repositories")
        self.location = location or os.path.join(folder, name)
        self.password_file = os.path.join(folder, f"{name}.password")
        self.settings = {"prune_every": "0s", "check_every": "0s", "scan_every": "0s", **settings}
        if not os.path.exists(self.password_file):
            write_file(self.password_file, secrets.token_hex(16) + "\n", mode=0o600)

    def declaration(self):
        """Returns the value of this repository in the section `repositories`."""
        return {"location": self.location, "secrets": {"password": self.password_file},
                **self.settings}

    def policy(self, **keys):
        """Returns the line `backup: ...` of a VM. Backups run on request unless `every` is set."""
        return "backup: " + json.dumps({"repository": self.name, "every": "0s", **keys})

    @property
    def arguments(self):
        """The options with which clusterctl reads the repository without a declaration."""
        return ["--repository", self.location, "--password-file", self.password_file]

    def create(self, via="n1"):
        """Creates the repository unless it exists. This needs no cluster."""
        self.cluster.ctl(via, "backup", "init", self.location,
                         "--password-file", self.password_file, timeout=JOB_TIMEOUT)
        if not self._slow_key:
            self.weaken_key()

    def weaken_key(self):
        """Replaces the key file with one that saves each call of restic half a second of scrypt."""
        weaken_key(self.location, self.password_file)

    def restic(self, *words):
        """Runs restic outside the nodes, and returns its output."""
        return run(["restic", "--no-cache", "--repo", self.location, "--password-file",
                    self.password_file, *words], timeout=JOB_TIMEOUT).stdout

    def points(self, vm, via="n1"):
        """Returns the points of `backup list --json`, oldest first."""
        return self.cluster.ctl(via, "backup", "list", vm, *self.arguments, "--json",
                                timeout=JOB_TIMEOUT)["points"]

    def back_up(self, vm, *words, via="n1"):
        """Runs `backup now` with further arguments, and returns the new entry of points()."""
        require(self.cluster, via, "now", vm, *words)
        return self.points(vm, via)[-1]

    def read_disks(self, point):
        """Restores an entry of points() with restic alone. Returns {target: bytes}."""
        with tempfile.TemporaryDirectory(dir=self.cluster.topology.directory) as folder:
            self.restic("--no-lock", "restore", point["snapshot"], "--target", folder)
            with open(os.path.join(folder, "manifest.json"), encoding="utf-8") as file:
                disks = json.load(file)["disks"]
            return {disk["target"]: _join_segments(folder, disk) for disk in disks}

    def read_newest(self):
        """Like read_disks(), for the point that was stored last. Needs no cluster."""
        snapshots = json.loads(self.restic("--no-lock", "snapshots", "--json"))
        return self.read_disks({"snapshot": [each["id"] for each in snapshots
                                             if each["paths"][0].endswith("/point")][-1]})


def weaken_key(location, password_file):
    """Like Repository.weaken_key, for the repository in any directory."""
    master = run(["restic", "--no-cache", "--no-lock", "--repo", location, "--password-file",
                  password_file, "cat", "masterkey"], timeout=JOB_TIMEOUT).stdout
    with open(password_file, "rb") as file:
        password = file.read().strip()
    salt = secrets.token_bytes(64)
    data = seal(hashlib.scrypt(password, salt=salt, n=2, r=1, p=1, dklen=64),
                master.encode())
    key = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1,
                      "salt": base64.b64encode(salt).decode(),
                      "data": base64.b64encode(data).decode()})
    for path in glob.glob(os.path.join(location, "keys", "*")):
        os.unlink(path)
    name = hashlib.sha256(key.encode()).hexdigest()
    write_file(os.path.join(location, "keys", name), key)


def seal(key, text):
    """Encrypts as restic does, with AES-256-CTR and Poly1305-AES."""
    def openssl(data, *words):
        return subprocess.run(["openssl", *words], input=data, capture_output=True,
                              check=True).stdout
    nonce = secrets.token_bytes(16)
    data = openssl(text, "enc", "-aes-256-ctr", "-K", key[:32].hex(), "-iv", nonce.hex())
    mask = openssl(nonce, "enc", "-aes-128-ecb", "-nopad", "-K", key[32:48].hex())
    return nonce + data + openssl(data, "mac", "-binary", "-macopt",
                                  "hexkey:" + (key[48:] + mask).hex(), "Poly1305")


def _join_segments(folder, disk):
    content = bytearray()
    stamps = [stamp for count, stamp in disk["stamps"] for _ in range(count)]
    for number, stamp in enumerate(stamps):
        if stamp == 0:
            content += bytes(min(disk["segment_size"], disk["size"] - len(content)))
            continue
        name = f"{number // 256:04}/{number:06}"
        with open(os.path.join(folder, "disks", disk["target"], name), "rb") as file:
            content += file.read()
    if len(content) != disk["size"]:
        raise LabError(f"{disk['target']} has {len(content)} bytes instead of {disk['size']}")
    return bytes(content)


def section(repositories):
    """Returns the argument `sections` of declarations.write that declares these repositories."""
    return "repositories: " + json.dumps({each.name: each.declaration() for each in repositories})


def initialize(cluster, homes, repositories, **declaration):
    """Creates and declares the repositories; otherwise like view.initialize_and_wait."""
    for repository in repositories:
        repository.create()
    view.initialize_and_wait(cluster, homes, sections=section(repositories), **declaration)


def command(cluster, via, *words):
    """Runs `clusterctl backup WORDS` to its end, and returns the Reply, whatever its exit code."""
    return cluster.ctl_json(via, "backup", *words, timeout=JOB_TIMEOUT)


def require(cluster, via, *words):
    """Like command(), but raises LabError unless the command succeeds."""
    reply = command(cluster, via, *words)
    if reply.returncode != 0:
        raise LabError(f"`clusterctl backup {' '.join(words)}` failed: {reply}")
    return reply


def write_payload(cluster, vm, kibibytes=256, *, disk="vda", offset_mib=PAYLOAD_MIB):
    """Makes the guest write random data behind its records. Returns the data."""
    blocks = f"bs=4096 count={kibibytes // 4}"
    return bytes.fromhex(in_guest(
        cluster, vm, f"dd if=/dev/urandom of=/run/payload {blocks} && dd if=/run/payload"
        f" of=/dev/{disk} {blocks} seek={offset_mib * 256} conv=notrunc,fsync &&"
        " xxd -p /run/payload"))


def payload_of(content, length, offset_mib=PAYLOAD_MIB):
    """Returns the part of a disk's bytes to which write_payload has written."""
    return content[offset_mib << 20:][:length]


def require_records(disks, acks):
    """Raises DataLoss unless {target: bytes} has the record of each of these Acks."""
    require_none([ack for ack in acks if not disks.get(ack.disk, b"").startswith(
        ack.record, CHUNK + ack.number * RECORD_BYTES)])


def is_frozen(cluster, vm):
    """Returns whether the guest agent reports frozen file systems."""
    reply = virsh_of(cluster)(vm, "qemu-agent-command", vm, '{"execute":"guest-fsfreeze-status"}')
    return json.loads(reply)["return"] == "frozen"


def bitmaps(cluster, vm):
    """Returns the sorted names of the backup bitmaps of a running VM, once for each disk.
    An anchor is listed only if it has outlived its bitmap."""
    reply = virsh_of(cluster)(vm, "qemu-monitor-command", vm,
                              '{"execute":"query-named-block-nodes","arguments":{"flat":true}}')
    names = [bitmap["name"] for node in json.loads(reply)["return"]
             for bitmap in node.get("dirty-bitmaps", ())
             if bitmap.get("name", "").startswith(BITMAP_PREFIX)]
    return sorted(name for name in names if name.rpartition("#")[0] not in names)


def remaining_objects(cluster):
    """Returns a description of everything that jobs have left on the nodes that are powered on."""
    found = [f"{process.node}: domain {process.name}" for process in cluster.qemu_processes()
             if process.name.startswith(HELPER_PREFIX)]
    for name, node in cluster.nodes.items():
        if not node.powered:
            continue
        programs = node.run(["pgrep", "--list-name", "--runstates", "R,S,D,T", "--exact",
                             "clusterd-mover|restic|nbdkit|nbdfuse|qemu-nbd|dnsmasq"], check=False)
        found += [f"{name}: process {line}" for line in programs.stdout.splitlines()]
        found += [f"{name}: {path}" for path in glob.glob(node.live_path(SCRATCH) + "/job-*")]
    return found


def wait_clean(cluster, deadline=30.0):
    """Waits until remaining_objects() is empty. Raises WaitTimeout with the remaining ones."""
    found = []

    def clean():
        found[:] = remaining_objects(cluster)
        return not found
    try:
        wait_until(clean, deadline, "the backup jobs have left nothing behind", 0.5)
    except WaitTimeout as error:
        raise WaitTimeout(f"{error}: {found}") from None
