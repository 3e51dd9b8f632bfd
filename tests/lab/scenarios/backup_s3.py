#!/usr/bin/python3
# ctest: full
"""The mover backs up, copies, prunes, checks and restores with a repository on Ceph's S3 server.
A wrong key, a hung server and an absent server each give their failure code."""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, system  # noqa: E402
from clusterlab.mover import TIMEOUT, VM, Image, Store, succeeded  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, S3_URL, Ceph  # noqa: E402
from clusterlab.system import write_file  # noqa: E402

KEYS = {"AWS_ACCESS_KEY_ID": "LABACCESSKEY", "AWS_SECRET_ACCESS_KEY": "lab-secret-key"}
MIB = 1 << 20


def expect_failure(scenario, reply, code):
    expect(reply.get("code") == code, f"expected {code}: {reply}")
    expect(not any(key in reply["message"] for key in KEYS.values()), f"a key is shown: {reply}")
    scenario.step(f"    {reply['message']}")


def body(scenario):
    topology = scenario.cluster.topology
    folder = topology.directory
    server = Ceph(scenario.cluster).start_s3(*KEYS.values())
    files = {name: os.path.join(folder, name) for name in KEYS}
    for name, path in files.items():
        write_file(path, KEYS[name], mode=0o600)
    switch = network.enter(topology.switch_namespace)
    local = Store(topology.bin_directory, folder, "local", switch)
    s3 = Store(topology.bin_directory, folder, "s3", switch, location=f"s3:{S3_URL}/vault",
               secret_files=files)

    scenario.step("a copied point is the parent of a backup, which restores after a prune")
    expect_failure(scenario, s3.run("list"), "repository_missing")
    credentials = [f"--secret={name}={path}" for name, path in files.items()]
    system.run([*switch, os.path.join(topology.bin_directory, "clusterctl"), "backup", "init",
                s3.location, "--password-file", s3.password_file, *credentials], timeout=TIMEOUT)
    local.require("initialize")
    disk = Image.create(folder, "vda", 4 * MIB)
    disk.write(0, os.urandom(4 * MIB))
    local.back_up("p1", [disk])
    local.require("copy", to=s3.settings)
    disk.write(MIB, b"changed")
    reply = s3.back_up("p2", [disk])
    # The last segment of a disk is always read.
    expect(reply["parent"] == "p1" and reply["point"]["bytes_read"] == 2 * MIB, f"{reply}")
    expect(s3.require("prune", keep={VM: {"last": 1}})["points"] == ["p1"], "p1 was kept")
    s3.require("check")
    restored = Image.create(folder, "restored", 4 * MIB)
    restored.target = disk.target
    succeeded(s3.restore("p2", restored))
    expect(restored.content() == disk.content(), "the restored disk differs")

    scenario.step("the server rejects the key, hangs, and is absent")
    write_file(files["AWS_SECRET_ACCESS_KEY"], "wrong-key", mode=0o600)
    expect_failure(scenario, s3.run("initialize"), "repository_unreachable")
    impatient = {"stall_timeout_ms": 3000}
    server.signal(signal.SIGSTOP)
    expect_failure(scenario, s3.try_backup("p3", [disk], impatient), "repository_stalled")
    server.signal(signal.SIGKILL)
    expect_failure(scenario, s3.run("list"), "repository_unreachable")


if __name__ == "__main__":
    run(body, node_count=1, guests=False, hold_clusterd=True,
        programs=CEPH_PROGRAMS | {"radosgw": "radosgw", "restic": "restic"})
