#!/usr/bin/python3
# ctest: full
"""A support bundle of a broken cluster has no secret, and its recordings replay the failover.

The test injects each kind of secret, and first finds it in the original recording with the same
search that must then fail in the archive.
"""

import base64
import dataclasses
import hashlib
import json
import os
import pathlib
import re
import stat
import subprocess
import sys
import tarfile
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, generated_vms, workstation  # noqa: E402
from clusterlab.configs import SECRET_FILE  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import initialize_and_wait, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 120.0
RECORDING = "/var/lib/clusterd/recording"
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
SECRETS = {kind: f"Zq7{kind}Xw" for kind in (
    "description", "userdata", "network", "probe", "repair", "parameter", "fence", "reason")}
SECRETS["vnc"] = "Zq7vncXw"  # VNC allows eight characters
PASSWORD = "correct horse battery"


@dataclasses.dataclass(frozen=True)
class SecretGuest(Guest):
    def domain_xml(self):
        return super().domain_xml().replace(
            "</name>", f"</name><description>{SECRETS['description']}</description>", 1)


def inject_secrets(cluster):
    """Returns the secrets that the recordings contain, and those that they never should."""
    shared = cluster.topology.shared_directory
    devices = (f"<graphics type='vnc' passwd='{SECRETS['vnc']}'><listen type='socket'/></graphics>"
               "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>")
    firmware.declare(cluster, "n2", SecretGuest("secret", 7, shared, devices=devices),
                     ", placement: { prefer: [n1] }")
    firmware.wait_state(cluster, "n2", "secret", "replicated", DEADLINE)
    os.mkdir(f"{shared}/vms")
    generated_vms.require_applied(
        cluster, via="n2", storage={"vms": {"directory": f"{shared}/vms"}},
        vms={"seeded": {"memory": "64MiB", "state": "stopped",
                        "disks": {"vda": {"storage": "vms", "size": "4MiB"}},
                        "cloud_init": {
                            "user_data": f"#cloud-config\nruncmd: [{SECRETS['userdata']}]\n",
                            "network_config": f"version: 2 # {SECRETS['network']}\n"}}},
        profiles={"checked": {"health": {
            "probes": [{"name": "web", "http": {"port": 80, "path": f"/{SECRETS['probe']}"}}],
            "repair": {"command": ["/bin/repair", SECRETS["repair"]]}}}},
        resources={"dummy": {"agent": "ocf:heartbeat:Dummy",
                             "parameters": {"fake": SECRETS["parameter"]}}})
    token = cluster.ctl("n2", "token", "create", "ci", "--role", "reader").strip()
    cluster.node("n2").run(["clusterctl", "user", "create", "bob", "--role", "reader"],
                           stdin_text=PASSWORD)
    cluster.ctl("n2", "disarm", "--reason", f"token={SECRETS['reason']}, try {SECRETS['vnc']}")
    cluster.ctl("n2", "arm")
    recorded = {kind: text.encode() for kind, text in SECRETS.items()}
    recorded["token hash"] = hashlib.sha256(token.encode()).hexdigest().encode()
    bmc_password = cluster.node("n2").run(["cat", SECRET_FILE]).stdout.strip()
    return recorded, {"token": token.encode(), "password": PASSWORD.encode(),
                      "BMC password": bmc_password.encode()}


def original_recording(cluster):
    return b"".join(path.read_bytes()
                    for path in sorted(pathlib.Path(cluster.node("n2").disk(RECORDING)).iterdir()))


def password_hash(recording):
    found = re.search(rb"\$y\$[./\w]+\$[./\w]+\$[./\w]{43}", recording)
    return found and found.group()


def sealed_tpm_state(recording):
    """Returns a part of the encrypted TPM state. In a FirmwareFile, the path is followed by three
    numbers, the size of the content, and the content."""
    for path in re.finditer(rb"/var/lib/libvirt/swtpm/[-\w]+/tpm2/[-\w]+\.permall", recording):
        size_at = path.end() + 24
        if 256 <= int.from_bytes(recording[size_at:size_at + 4], "little") <= 128 << 10:
            return recording[size_at + 100:size_at + 132]
    return None


def with_decompressed(data):
    """Returns the data, followed by the content of each Zstandard frame within it."""
    frames = {data[found.start():found.start() + int.from_bytes(
        data[found.start() - 4:found.start()], "little")]
        for found in re.finditer(re.escape(ZSTD_MAGIC), data)}
    return data + b"".join(
        subprocess.run(["zstd", "-dc"], input=frame, capture_output=True, check=False).stdout
        for frame in frames)


def found_in(data, secrets):
    """Returns the kinds of the secrets that occur as they are, in hexadecimal or in Base64."""
    def forms(secret):
        yield from (secret, secret.hex().encode(), secret.hex().upper().encode())
        for skipped in range(3):
            rest = secret[skipped:]
            yield base64.b64encode(rest[:len(rest) // 3 * 3])
    data = with_decompressed(data)
    return {kind for kind, secret in secrets.items() if any(one in data for one in forms(secret))}


def unpack(archive, secrets):
    """Checks that no file has a secret, and returns the directory with the nodes."""
    expect(stat.S_IMODE(os.stat(archive).st_mode) == 0o600, "the archive is private")
    with tarfile.open(archive) as tar:
        tar.extractall(f"{archive}.d")
    top = pathlib.Path(f"{archive}.d", "clusterd-support")
    for path in top.rglob("*"):
        leaked = path.is_file() and found_in(path.read_bytes(), secrets)
        expect(not leaked, f"{path} has no secret: {leaked}")
    return top


def nodes_in(top):
    return sorted(path.name for path in top.iterdir() if path.is_dir())


def replay(cluster, folder):
    """Checks that the replay matches its recording, and returns the timeline."""
    result = subprocess.run([f"{cluster.topology.bin_directory}/clusterd-sim", "--replay", folder],
                            capture_output=True, text=True, timeout=DEADLINE, check=False)
    expect(result.returncode == 0, f"{folder} replays: {result.stdout.splitlines()[-5:]}")
    return result.stdout


def collects_all_nodes(scenario, client, secrets):
    scenario.step("n1 is off and n3 has no daemon, so the nodes come from corosync.conf")
    cluster = scenario.cluster
    cluster.node("n3").hold_service("clusterd")
    reply = client.ctl("support-bundle", "-o", "all.tar.gz", host="n3")
    expect(reply.returncode == 0 and reply.has("ctl_bundle_node_missing", node="n1")
           and reply.has("ctl_bundle_part_failed", file="status.json"), f"it lists them: {reply}")
    expect(not reply.has("ctl_bundle_replay_differs", "ctl_bundle_secret_remains"),
           f"the recordings are intact: {reply}")
    top = unpack(f"{client.folder}/all.tar.gz", secrets)
    expect(nodes_in(top) == ["n2", "n3"], f"the other nodes are collected: {nodes_in(top)}")
    expect(json.loads((top / "n2/failovers.json").read_text()), "n2 reports the failover")
    expect("n1" in (top / "problems.txt").read_text(), "the archive lists the missing node")

    scenario.step("the recordings replay the failover")
    expect("sends fence n1" in replay(cluster, top / "n2/recording"), "n2 has fenced n1")
    timeline = replay(cluster, top / "n3/recording")
    expect("STARTS vm1" in timeline, "n3 has started vm1")
    original = replay(cluster, cluster.node("n3").disk(RECORDING))
    expect(timeline == original.replace(SECRETS["vnc"], "[hidden]")
           .replace(f"{SECRETS['reason']},", "[hidden]"), "the timeline is that of the original")


def collects_one_node(scenario, secrets):
    scenario.step("--local collects one node, and only root gets its recording")
    cluster, node = scenario.cluster, scenario.cluster.node("n2")
    archive = f"{cluster.topology.directory}/local.tar.gz"
    reply = cluster.ctl_json("n2", "support-bundle", "--local", "-o", archive, timeout=DEADLINE)
    expect(reply.returncode == 0 and not reply.has("ctl_bundle_node_missing"), f"it works: {reply}")
    top = unpack(archive, secrets)
    expect(nodes_in(top) == ["n2"], f"it has only n2: {nodes_in(top)}")
    replay(cluster, top / "n2/recording")
    node.run(["install", f"{cluster.topology.bin_directory}/clusterctl", "/run/clusterctl"])
    node.run(["install", "-d", "-o", "65534", "/run/user-files"])
    result = node.run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env",
                       "TMPDIR=/run/user-files", "/run/clusterctl", "--json", "support-bundle",
                       "--local", "-o", "/run/user-files/bundle"], timeout=DEADLINE)
    listing = node.run(["tar", "-tf", "/run/user-files/bundle"]).stdout
    final = json.loads(result.stdout.splitlines()[-1])
    expect(has(final, "ctl_bundle_part_failed", file="recording/") and ".rec" not in listing
           and "status.json" in listing, f"another user gets the rest: {result} {listing}")
    expect(has(final, "ctl_bundle_secrets_unknown") and not reply.has("ctl_bundle_secrets_unknown"),
           f"only that user is warned about the logs: {final}")


def body(scenario):
    cluster = scenario.cluster
    initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n2"}, workers=["n1", "n2"], backup="n3",
                        vms_per_node=1, vm_capacity={"n1": 3, "n2": 1, "n3": 4},
                        fence_options=f", sudo_path: /usr/bin/env {SECRETS['fence']}")
    scenario.step("the recording has each kind of secret")
    recorded, others = inject_secrets(cluster)
    for kind, extract in (("password hash", password_hash), ("TPM state", sealed_tpm_state)):
        wait_until(lambda get=extract: get(original_recording(cluster)), DEADLINE,
                   f"the {kind} is recorded")
        recorded[kind] = extract(original_recording(cluster))
    wait_until(lambda: found_in(original_recording(cluster), recorded) == set(recorded), DEADLINE,
               "the search finds every secret in the original")

    scenario.step("n1 fails")
    cluster.node("n1").power_cut()
    wait_vms(cluster, "n2", {"vm1": "n3", "vm2": "n2", "secret": "n3"}, DEADLINE)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        collects_one_node(scenario, recorded | others)
        client = workstation.Workstation(cluster, folder)
        client.connect("n3", cluster.node("n3"))
        collects_all_nodes(scenario, client, recorded | others)


if __name__ == "__main__":
    run(body, node_count=3,
        programs=workstation.PROGRAMS | firmware.PROGRAMS | {"zstd": "zstd", "xorriso": "xorriso"})
