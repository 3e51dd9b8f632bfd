"""The time and the memory of jobs in a repository with a million blobs, against an empty one.

The target is that no job takes more memory than the engine estimates. Storing a terabyte would take
hours, so the index and the trees are written directly, and the packs of data are sparse files. No
job reads those: the check reads no data, and the prune finds all of it in use.
"""

import base64
import hashlib
import json
import os
import re
import sys
import tempfile
import time

from clusterlab import backups
from clusterlab.mover import Image, Store, succeeded
from clusterlab.system import LabError, run
from clusterlab.topology import REPOSITORY

from . import Ratio
from .backup_holes import enter_platform

MIB = 1 << 20
BLOBS = 1_000_000
BLOBS_PER_PACK = 16  # restic's packs have 16 MiB
BLOBS_PER_TREE = 10_000
BLOBS_PER_INDEX = 50_000  # restic's limit
SEAL_BYTES = 32  # the nonce and the MAC
TIME = "2026-01-01T00:00:00Z"


class Writer:
    """Writes files in the format of restic's design document."""

    def __init__(self, store):
        self.location = store.location
        key = json.loads(run(["restic", "--no-cache", "--repo", store.location, "--password-file",
                              store.password_file, "cat", "masterkey"]).stdout)
        self.key = b"".join(map(base64.b64decode,
                                (key["encrypt"], key["mac"]["k"], key["mac"]["r"])))

    def path(self, folder, name):
        return os.path.join(self.location, folder, name[:2] if folder == "data" else "", name)

    def write(self, folder, content):
        name = hashlib.sha256(content).hexdigest()
        with open(self.path(folder, name), "wb") as file:
            file.write(content)
        return name

    def write_json(self, folder, value):
        self.write(folder, backups.seal(self.key, json.dumps(value).encode()))

    def data_pack(self):
        """Returns the index entry of a new sparse pack."""
        name = os.urandom(32).hex()
        with open(self.path("data", name), "wb") as file:
            file.truncate(BLOBS_PER_PACK * (MIB + 37) + SEAL_BYTES + 4)  # with the header
        return {"id": name, "blobs": [
            {"id": os.urandom(32).hex(), "type": "data", "offset": number * MIB, "length": MIB}
            for number in range(BLOBS_PER_PACK)]}

    def tree_pack(self, nodes):
        """Returns the index entry of a new pack with one tree."""
        text = json.dumps({"nodes": nodes}).encode()
        blob, digest = backups.seal(self.key, text), hashlib.sha256(text)
        header = backups.seal(self.key, b"\1" + len(blob).to_bytes(4, "little") + digest.digest())
        return {"id": self.write("data", blob + header + len(header).to_bytes(4, "little")),
                "blobs": [{"id": digest.hexdigest(), "type": "tree", "offset": 0,
                           "length": len(blob)}]}


def fill(store):
    """Adds a snapshot with BLOBS blobs. Returns the number of all new blobs."""
    writer, folders, packs = Writer(store), [], []
    for number in range(BLOBS // BLOBS_PER_TREE):
        data = [writer.data_pack() for _ in range(BLOBS_PER_TREE // BLOBS_PER_PACK)]
        tree = writer.tree_pack([{"name": "file", "type": "file", "content": [
            blob["id"] for pack in data for blob in pack["blobs"]]}])
        folders.append({"name": f"{number:04}", "type": "dir", "subtree": tree["blobs"][0]["id"]})
        packs += [*data, tree]
        if len(folders) * BLOBS_PER_TREE % BLOBS_PER_INDEX == 0:
            writer.write_json("index", {"packs": packs})
            packs = []
    root = writer.tree_pack(folders)
    writer.write_json("index", {"packs": [*packs, root]})
    writer.write_json("snapshots", {"time": TIME, "tree": root["blobs"][0]["id"], "paths": ["/"]})
    return BLOBS + len(folders) + 1


def cost(job):
    """Waits for a mover. Returns its reply, its processor seconds and its largest process in MiB,
    both including its programs."""
    reply = json.loads(job.process.stdout.readlines()[-1])
    usage = os.wait4(job.process.pid, 0)[2]
    return succeeded(reply), usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def measure_jobs(binaries, folder, point):
    """Returns {job: [seconds, MiB]}, and the number of blobs under "blobs"."""
    store = Store(binaries, folder, "vault")
    disk = Image(os.path.join(folder, "vda.qcow2"))
    disk.since = "first"
    with store.backing_up(point, [disk], order=int(time.time() * 1000)) as job:
        reply, *backup = cost(job)
    if reply["full_reads"]:
        raise LabError(f"the backup was not incremental: {reply}")
    reply, *count = cost(store.start("count_blobs"))
    return {"empty incremental": backup, "scan": cost(store.start("list"))[1:],
            "count of blobs": count, "check": cost(store.start("check", parts=0))[1:],
            "prune": cost(store.start("prune"))[1:], "blobs": reply["blobs"]}


def estimates():
    """Returns the engine's estimate for each job in MiB."""
    path = os.path.join(REPOSITORY, "clusterd/engine/data/backup/job_memory.cc")
    with open(path, encoding="utf-8") as file:
        base, per_blob, pruning = map(int, re.findall(r"k\w*Memory\w* =\s+(\d+)", file.read()))
    loaded = base + per_blob * BLOBS / MIB
    return {"empty incremental": loaded, "scan": base, "count of blobs": loaded, "check": loaded,
            "prune": base + pruning * BLOBS / MIB}


def measure(options):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        # A new process also keeps the memory of fill() out of the figures.
        command = [*enter_platform(options, folder), "env", "PYTHONPATH=" + ":".join(sys.path[:2]),
                   "python3", "-B", "-m", __name__, options.bin, folder]
        store = Store(options.bin, folder, "vault")
        store.require("initialize")
        disk = Image.create(folder, "vda", 16 * MIB)
        disk.write(0, os.urandom(4 * MIB))
        store.back_up("first", [disk])
        small = json.loads(run([*command, "small"], timeout=900.0).stdout)
        added = fill(store)
        large = json.loads(run([*command, "large"], timeout=900.0).stdout)
        restored = Image.create(tempfile.mkdtemp(dir=folder), "vda", 16 * MIB)
        succeeded(store.restore("large", restored))
        run(["qemu-img", "compare", disk.path, restored.path])
    if not 0 <= large["blobs"] - small["blobs"] - added < 100:  # the second backup adds a few
        raise LabError(f"{large['blobs']} blobs were counted after {added} were added")
    for job in estimates():
        print(f"{job}: {large[job][0]:.1f} CPU s and {large[job][1]:.0f} MiB with a million blobs,"
              f" {small[job][0]:.1f} CPU s and {small[job][1]:.0f} MiB without")
    return [Ratio(f"{job}, a million blobs: memory against estimate", large[job][1], estimate,
                  "MiB", 1.0) for job, estimate in estimates().items()]


if __name__ == "__main__":
    print(json.dumps(measure_jobs(*sys.argv[1:])))
