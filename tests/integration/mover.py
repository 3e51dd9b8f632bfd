#!/usr/bin/python3
"""Tests clusterd-mover with the real restic, qemu-nbd and an SFTP server. Needs root.

  mover.py BIN_DIRECTORY [TEST...]
"""

import contextlib
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
ROOT = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", ".."))
sys.path.insert(0, os.path.join(ROOT, "tests", "lab"))

from clusterlab.backups import weaken_key  # noqa: E402
from clusterlab.mover import VM, Image, Store  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.system import run, write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
SLOW = {"bandwidth": 128 * 1024}
SFTP_SERVER = "/usr/lib/openssh/sftp-server"


def expect_failure(reply, code):
    expect(reply.get("code") == code, f"expected {code}: {reply}")
    print(f"    {code}: {reply['message']}")


def restic(store, *words):
    return run(["restic", "--no-cache", "--no-lock", "-r", store.location, "-p",
                store.password_file, *words], timeout=120.0).stdout


def restored_by_hand(store, point, folder):
    """Follows the guide for restic alone. Returns the directory with its results."""
    with open(os.path.join(ROOT, "docs/guide/backups.md"), encoding="utf-8") as file:
        section = file.read().split("\n## Restore with restic alone\n")[1]
    script = re.search(r"```sh\n(set -e.*?)```", section, re.DOTALL)[1]
    target = tempfile.mkdtemp(dir=folder)
    restic(store, "restore", "latest", "--tag", f"clusterd-data,point={point}", "--target",
           os.path.join(target, "point"))
    subprocess.run(["sh", "-c", script], cwd=target, check=True)
    return target


def read(*parts):
    with open(os.path.join(*parts), "rb") as file:
        return file.read()


def locks(store):
    return glob.glob(os.path.join(store.location, "locks", "?" * 64))


def random_image(folder, mebibytes):
    image = Image.create(folder, "vda", mebibytes * MIB)
    image.write(0, os.urandom(mebibytes * MIB))
    return image


def test_points(binaries, folder):
    """Incremental points restore bit for bit, also after a prune and from a copy."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", 300 * MIB + 512)
    other = Image.create(folder, "vdb", MIB)
    disk.write(0, os.urandom(3 * MIB))
    disk.write(300 * MIB, b"end" * 100)
    first = store.back_up("p1", [disk, other])
    expect(first["full_reads"] == {"vda": "no_bitmap", "vdb": "no_bitmap"}, first)
    expect(first["point"]["bytes_read"] == 3 * MIB + 512, f"holes were read: {first}")

    disk.write(257 * MIB - 4, b"across two folders"[:8])
    disk.io(f"write -z -u {MIB} {MIB}")
    second = store.back_up("p2", [disk, other], name="before patch, 100 %",
                           files={"nvram": "00ff0a"})
    expect(second["parent"] == "p1" and not second["full_reads"], second)
    expect(second["point"]["bytes_read"] == 2 * MIB + 512, second)
    named = disk.content()

    # Another host has no cache, and finds the parent in the repository.
    disk.write(0, b"third")
    run(["qemu-img", "resize", other.path, "2M"])
    other_cache = {"cache_dir": os.path.join(folder, "other")}
    third = store.back_up("p3", [disk, other], other_cache)
    expect(third["full_reads"] == {"vdb": "resized"}, third)
    expect(third["point"]["bytes_read"] == MIB + 512, third)

    expect(store.try_backup("torn", [disk], seal=False)["kind"] == "backed_up", "no backup")
    expect(store.require("prune", keep={VM: {"last": 1}})["points"] == ["p1"], "wrong retention")
    expect(len(os.listdir(os.path.join(store.location, "snapshots"))) == 4, "a snapshot remains")

    copy = Store(binaries, folder, "copy")
    expect_failure(store.run("copy", to=copy.settings), "repository_missing")
    copy.require("initialize")
    job = store.start("copy", to=copy.settings, reports_snapshots=True)
    expect(job.reply().get("points") == ["p2", "p3"], "wrong copy")
    expect(json.loads(job.earlier_lines[-1]) == {"kind": "progress", "done": 4, "total": 4},
           job.earlier_lines)
    expect(store.require("copy", to=copy.settings)["points"] == [], "points were copied twice")
    content = copy.require("read_point", vm="web", point="before patch, 100 %")
    expect(content["manifest"]["files"] == {"nvram": "00ff0a"}, content)
    result = restored_by_hand(copy, "p2", folder)
    expect(read(result, "vda.raw") == named, "p2 differs")
    expect(read(result, "point/files/nvram") == b"\0\xff\n", "the firmware differs")
    expect(read(restored_by_hand(store, "p3", folder), "vda.raw") == disk.content(), "p3 differs")

    # The cached parent has been deleted. restic 0.18 still uses it while its data exists, so the
    # backup must read everything only after a prune.
    store.require("delete", vm=VM, point="p3")
    store.back_up("p4", [disk], other_cache)
    expect(read(restored_by_hand(store, "p4", folder), "vda.raw") == disk.content(), "p4 differs")
    store.require("delete", vm=VM, point="p4")
    store.require("prune", keep={VM: {"last": 1}})
    fifth = store.back_up("p5", [disk], other_cache)
    expect(fifth["full_reads"] == {"vda": "no_parent"}, fifth)
    expect(read(restored_by_hand(store, "p5", folder), "vda.raw") == disk.content(), "p5 differs")
    expect(store.ids() == ["p2", "p5"], "wrong points")


def damage_data(store):
    """Damages one block of a disk, and not the manifest, which can precede or follow any block."""
    with open(max(glob.glob(store.location + "/data/*/*"), key=os.path.getsize), "r+b") as pack:
        pack.seek(os.fstat(pack.fileno()).st_size // 3)
        pack.write(b"damaged")


def snapshot_of(store, point):
    return store.require("read_point", vm=VM, point=point)["point"]["snapshot"]


def test_known_snapshot(binaries, folder):
    """A restore uses the snapshot that its job has found, but only if that has the point."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    weaken_key(store.location, store.password_file)
    disk = random_image(folder, 2)
    content = disk.content()
    store.back_up("p1", [disk])
    seal = max(glob.glob(store.location + "/snapshots/*"), key=os.path.getmtime)
    disk.write(MIB, b"before p2")
    store.back_up("p2", [disk])
    known = snapshot_of(store, "p1")

    def expect_restored(snapshot):
        disk.write(MIB, b"to be replaced")
        reply = store.restore("p1", disk, snapshot=snapshot)
        expect(reply["kind"] == "restored" and disk.content() == content, f"{snapshot}: {reply}")

    for wrong in (snapshot_of(store, "p2"), "0" * 64, "../ids/" + known):
        expect_restored(wrong)
    # The catalog lacks a point without a seal, so these requests succeed only without the catalog.
    os.unlink(seal)
    expect_restored(known)
    verify = {"vm": VM, "point": "p1", "targets": ["vda"]}
    store.require("verify", snapshot=known, **verify)
    for wrong in ("", "0" * 64, "../ids/" + known):
        expect_failure(store.run("verify", snapshot=wrong, **verify), "point_missing")
    damage_data(store)
    expect_failure(store.run("verify", snapshot=known, **verify), "repository_damaged")
    expect_failure(store.restore("p1", disk, snapshot=known), "repository_damaged")


def test_restore(binaries, folder):
    """A restore is exact on any previous content, and a rollback writes only changed blocks."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", 8 * MIB + 512)
    disk.write(0, os.urandom(4 * MIB))
    disk.write(8 * MIB, b"end" * 100)
    first = disk.content()
    store.back_up("p1", [disk])
    disk.write(2 * MIB, b"before p2")
    store.back_up("p2", [disk])
    disk.write(6 * MIB, b"after p2")

    reply = store.restore("p1", disk, snapshot=snapshot_of(store, "p1"), compare=True,
                          changes={"p2": [[6 * MIB, 7 * MIB]]})
    expect(disk.content() == first, f"the rollback differs: {reply}")
    # The first block is always written.
    expect((reply["bytes_read"], reply["bytes_written"]) == (3 * MIB + 512, 3 * 65536), reply)
    disk.write(3 * MIB, b"unknown")
    reply = store.restore("p1", disk, compare=True, changes={"pruned": []})
    expect(disk.content() == first and reply["bytes_written"] == 2 * 65536, reply)

    other = Image(os.path.join(folder, "other"), "vda", "raw")
    for size, kind in ((len(first) - 512, "failure"), (len(first), "restored")):
        noise = os.urandom(size)
        with open(other.path, "wb") as file:
            file.write(noise)
        expect(store.restore("p1", other)["kind"] == kind, f"{size} bytes do not give {kind}")
        expect(read(other.path) == (first if kind == "restored" else noise), "wrong content")

    damage_data(store)
    expect_failure(store.restore("p1", other), "repository_damaged")
    expect(read(other.path)[:4096] == bytes(4096), "the partly restored disk has a boot sector")


def test_serve(binaries, folder):
    """A served point equals its disk, damage gives an error, and the server ends with its lease."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", 4 * MIB + 512)
    disk.write(MIB - 512, os.urandom(2 * MIB))
    disk.write(4 * MIB, b"end")
    store.back_up("p1", [disk])
    lease, copy = os.path.join(folder, "lease"), os.path.join(folder, "copy")

    def copy_served():
        write_file(lease, "")
        job = store.start("serve", vm=VM, point="p1", directory=folder, owner=1, lease_file=lease)
        try:
            job.wait_serving()
            status = os.stat(f"{folder}/vda.sock")
            expect((status.st_uid, status.st_mode & 0o777) == (1, 0o600), "others can connect")
            return run(["nbdcopy", "--request-size=2097152",
                        f"nbd+unix:///?socket={folder}/vda.sock", copy],
                       check=False, timeout=120.0).returncode == 0
        finally:
            os.unlink(lease)
            job.process.wait(30.0)

    write_file(lease, "")
    job = store.start("serve", vm=VM, point="p1", directory=folder, lease_file=lease,
                      exclusive=True)
    job.wait_serving()
    uri = f"nbd+unix:///?socket={folder}/vda.sock"
    # qemu-io prompts when it is connected, and stays so until its input ends.
    with subprocess.Popen(["qemu-io", "-r", "-f", "raw", uri], text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as first:
        expect(first.stdout.read(1), "the first client was refused")
        second = run(["nbdinfo", "--size", uri], check=False)
    os.unlink(lease)
    job.process.wait(30.0)
    expect(second.returncode != 0, "an exclusive socket has admitted a second client")

    expect(copy_served() and read(copy) == disk.content(), "the served disk differs")
    damage_data(store)
    expect(not copy_served(), "damaged data was served")


def test_holes(binaries, folder):
    """Holes are neither stored nor restored, and a segment that has vanished is not a hole."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    size, far = 1 << 40, (700 << 30) + 8 * MIB
    disk = Image.create(folder, "vda", size)
    for offset in (0, far):
        disk.write(offset, os.urandom(MIB))
    point = store.back_up("p1", [disk])["point"]
    files = re.findall(r"/disks/vda/\d+/\d+", restic(store, "ls", point["snapshot"]))
    expect(len(files) == 2, f"the point has {len(files)} segment files")

    def is_equal(path, image_format):
        return run(["qemu-img", "compare", "-f", "qcow2", "-F", image_format, disk.path, path],
                   check=False, timeout=120.0).returncode == 0

    other = Image.create(tempfile.mkdtemp(dir=folder), "vda", size)
    for compare in (False, True):
        other.write(300 << 30, b"in a hole of the point")
        reply = store.restore("p1", other, compare=compare)
        expect(is_equal(other.path, "qcow2"), f"the restored disk differs: {reply}")
        expect(reply["bytes_read"] == 12 * MIB, f"only three segments have data: {reply}")
    by_hand = restored_by_hand(store, "p1", folder)
    expect(is_equal(f"{by_hand}/vda.raw", "raw"), "restic alone gives another disk")

    # This point has the manifest of p1, but lacks a segment.
    os.unlink(f"{by_hand}/point{files[1]}")
    write_file(f"{by_hand}/point/manifest.json",
               json.dumps({**json.loads(read(by_hand, "point/manifest.json")), "point": "p2"}))
    summary = subprocess.run(
        ["restic", "--no-cache", "-r", store.location, "-p", store.password_file, "backup",
         "--json", "--quiet", "--host", VM, "--tag", "clusterd-data,point=p2", "."],
        cwd=f"{by_hand}/point", check=True, capture_output=True).stdout.splitlines()[-1]
    lacking = {**point, "id": "p2", "snapshot": json.loads(summary)["snapshot_id"]}
    expect_failure(store.run("seal", point=lacking), "repository_damaged")
    store.require("seal", point=lacking, stamp=1)  # as if it had inherited all segments
    expect_failure(store.restore("p2", other), "repository_damaged")
    expect_failure(store.run("verify", vm=VM, point="p2", targets=["vda"]), "repository_damaged")
    with contextlib.suppress(subprocess.CalledProcessError):
        restored_by_hand(store, "p2", folder)
        expect(False, "the script has taken a missing segment for zeros")

    job = store.start("serve", vm=VM, point="p2", directory=folder)
    try:
        job.wait_serving()
        uri = f"nbd+unix:///?socket={folder}/vda.sock"
        extents = json.loads(run(["nbdinfo", "--map", "--json", uri]).stdout)
        expect([each["offset"] for each in extents if each["type"] == 0] == [0, far], extents)
        for offset, code in ((far - 512, 0), (far, 1)):
            done = run(["qemu-io", "-r", "-f", "raw", "-c", f"read {offset} 512", uri], check=False)
            expect(done.returncode == code, f"the read at {offset} gives {done}")
    finally:
        job.process.terminate()
        job.process.wait(30.0)


def test_comparison(binaries, folder):
    """Changes that no bitmap has recorded are found within one rotation, and are repaired."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", 33 * MIB)
    disk.write(0, os.urandom(16 * MIB))
    times = [0]

    def back_up(time_ms, recorded=True):
        """Uses another cache each time, like a VM that moves. Unless `recorded`, the result is
        lost."""
        reply = store.back_up(f"p{time_ms}", [disk], {"cache_dir": f"{folder}/cache{time_ms}"},
                              order=time_ms, rotation_ms=1000, previous_ms=times[-1])
        if recorded:
            times.append(time_ms)
        return reply

    back_up(1000)
    disk.write(5 * MIB, b"recorded")
    replies = [back_up(time_ms) for time_ms in (1250, 2000)]
    expect(not any("difference" in reply for reply in replies), f"a false difference: {replies}")
    shares = [reply["bytes_compared"] // MIB for reply in replies]
    expect(2 <= shares[0] <= 6 and sum(shares) in (15, 16), f"the shares are {shares} MiB")

    disk.write(3 * MIB + 4096, b"in data")
    disk.io(f"write -z -u {7 * MIB} {MIB}")
    disk.write(20 * MIB, b"in a hole")
    disk.track("p2000")  # the bitmap forgets these writes
    expected = {"disk": "vda", "offset": 3 * MIB, "bytes": 3 * MIB}
    found = back_up(2900, recorded=False)
    expect(found.get("difference") == expected and not found["full_reads"], found)
    expect(read(restored_by_hand(store, "p2900", folder), "vda.raw") == disk.content(),
           "the point was not repaired")
    repeated = back_up(2901)
    expect(repeated.get("difference") == expected, f"a lost result is not repeated: {repeated}")
    clean = back_up(2902)
    expect("difference" not in clean and clean["bytes_compared"] == 16 * MIB, clean)

    disk.write(25 * MIB, b"only in a hole")
    disk.track("p2902")
    expect(back_up(3902).get("difference", {}).get("offset") == 25 * MIB, "the hole was trusted")


def test_access(binaries, folder):
    """Only `initialize` creates a repository, and each way of being locked out has its code."""
    store = Store(binaries, folder, "vault")
    disk = random_image(folder, 1)
    os.mkdir(store.location)
    expect_failure(store.try_backup("p1", [disk]), "repository_missing")
    expect(not os.listdir(store.location), "a backup has created a repository")
    expect_failure(store.run("initialize", {"location": folder}), "repository_missing")
    write_file(os.path.join(folder, "fstab"), f"server:/vault {store.location} nfs defaults 0 0\n")
    unmounted = Store(binaries, folder, "vault", prefix=[
        "unshare", "--mount", "sh", "-c", f'mount --bind {folder}/fstab /etc/fstab && exec "$0"'])
    expect_failure(unmounted.run("initialize"), "repository_missing")
    expect(store.require("initialize")["created"], "not created")
    expect(not store.require("initialize")["created"], "created twice")

    wrong = os.path.join(folder, "wrong")
    write_file(wrong, "guess\n", mode=0o600)
    expect_failure(store.run("initialize", {"password_file": wrong}), "wrong_password")
    expect_failure(store.try_backup("p1", [disk], {"password_file": wrong}), "wrong_password")
    os.chmod(wrong, 0o644)
    expect_failure(store.run("list", {"password_file": wrong}), "secret_unreadable")
    reply = store.run("list", {"location": "rest:http://user:hunter2@127.0.0.1:1/"})
    expect_failure(reply, "repository_unreachable")
    expect("hunter2" not in reply["message"], "the message contains a password")
    for change in ({"password_file": wrong}, {"location": "rest:http://127.0.0.1:1/"}):
        reply = store.run("prune", change, keep={VM: {"last": 1}})
        expect(reply["removed_nothing"], f"this prune would explain a loss of points: {reply}")


def test_damage(binaries, folder):
    """A full or damaged repository gives its code, and loses no earlier point."""
    store = Store(binaries, folder, "vault", stall_timeout_ms=4000)
    os.mkdir(store.location)
    run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", store.location])
    try:
        store.require("initialize")
        disk = random_image(folder, 2)
        store.back_up("p1", [disk])
        disk.write(0, os.urandom(2 * MIB))
        expect_failure(store.try_backup("p2", [disk]), "repository_full")
        expect(store.ids() == ["p1"], "wrong points")
        store.require("check")
        damage_data(store)
        expect_failure(store.run("check"), "repository_damaged")

        # If a seal cannot be read, its data must not count as unsealed.
        snapshots = sorted(glob.glob(store.location + "/snapshots/*"), key=os.path.getmtime)
        with open(snapshots[-1], "r+b") as file:
            file.write(b"damaged")
        shutil.rmtree(store.settings["cache_dir"])
        expect_failure(store.run("prune", keep={VM: {"last": 1}}), "repository_damaged")
        expect(os.path.exists(snapshots[0]), "the data was forgotten")
    finally:
        run(["umount", "--lazy", store.location])


def test_read_back(binaries, folder):
    """A point is sealed only if its new data is intact in the repository, whatever is cached."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = random_image(folder, 6)
    store.back_up("p1", [disk])

    def files():
        return {*glob.glob(store.location + "/data/*/*"), *glob.glob(store.location + "/index/*")}

    def flip_byte(path, share):
        with open(path, "r+b") as file:
            offset = int(os.path.getsize(path) * share)
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)

    def seal(stored):
        return store.run("seal", point=stored["point"], stamp=stored["stamp"])

    # The index and the packs of folders are also in restic's cache. The largest file has the data.
    for number, pick in enumerate((lambda new: [path for path in new if "/index/" in path][0],
                                   lambda new: sorted(new, key=os.path.getsize)[-2],
                                   lambda new: max(new, key=os.path.getsize))):
        disk.write(MIB, os.urandom(MIB))
        before = files()
        stored = store.try_backup(f"bad{number}", [disk], seal=False)
        expect((stored["new_bytes"], stored["data_bytes"]) == (2 * MIB, 6 * MIB), stored)
        damaged = pick(files() - before)
        flip_byte(damaged, 0.3)
        expect_failure(seal(stored), "repository_damaged")
        if number < 2:
            flip_byte(damaged, 0.3)
    # restic does not store the same data again until a prune has removed the unsealed snapshots.
    expect_failure(store.try_backup("again", [disk]), "repository_damaged")
    expect(store.ids() == ["p1"], "a damaged point was sealed")
    store.require("prune", keep={VM: {"last": 1}})
    expect(store.back_up("p2", [disk])["parent"] == "p1", "the parent is not the sound point")
    expect(read(restored_by_hand(store, "p2", folder), "vda.raw") == disk.content(), "p2 differs")

    # A backup reads no inherited data, which is left to the tests.
    whole = store.require("read_data", vm=VM)
    expect((whole["point"], whole["bytes"], whole["total"]) == ("p2", 6 * MIB, 6 * MIB), whole)
    expect(0 < store.require("read_data", vm=VM, limit_ms=1)["bytes"] < 6 * MIB, "no time limit")
    damage_data(store)
    store.back_up("p3", [disk])
    expect_failure(store.run("read_data", vm=VM, start=3), "repository_damaged")


def test_lost_parent(binaries, folder):
    """After the packs of its parent were removed, a backup reads everything and is complete."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = random_image(folder, 2)
    store.back_up("p1", [disk])
    for pack in glob.glob(store.location + "/data/*/*"):
        os.unlink(pack)
    restic(store, "rebuild-index")
    reply = store.back_up("p2", [disk])
    expect(reply["full_reads"] == {"vda": "no_parent"}, reply)
    expect(read(restored_by_hand(store, "p2", folder), "vda.raw") == disk.content(), "p2 differs")


def test_newest(binaries, folder):
    """Neither a wrong clock nor an unreadable seal makes an older point pass for the newest one."""
    store, copy = Store(binaries, folder, "vault"), Store(binaries, folder, "copy")
    store.require("initialize")
    copy.require("initialize")
    disk = random_image(folder, 1)
    first = store.back_up("p1", [disk], order=2000)["point"]
    store.back_up("p2", [disk], order=1000)
    expect(store.require("read_point", vm=VM)["point"]["id"] == "p2",
           "the point of an earlier cluster passes for the newest one")
    seal = max(glob.glob(store.location + "/snapshots/*"), key=os.path.getmtime)
    pruned = store.require("prune", keep={VM: {"last": 1}}, now_ms=first["time_ms"])
    expect(pruned["points"] == [], "a point from the future has displaced the newest one")

    with open(seal, "r+b") as file:
        file.write(b"damaged")
    shutil.rmtree(store.settings["cache_dir"])
    expect(store.require("list")["unreadable"], "the list appears to be complete")
    expect_failure(store.run("read_point", vm=VM), "repository_damaged")
    expect_failure(store.restore("", disk), "repository_damaged")
    store.require("read_point", vm=VM, point="p1")
    expect_failure(store.run("copy", to=copy.settings), "repository_damaged")
    expect(copy.ids() == ["p1"], "the readable point was not copied")


def test_two_clusters(binaries, folder):
    """A prune removes only the snapshots of its own cluster, and counts only its own points."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = random_image(folder, 1)
    for point in ("a1", "b1", "b2", "a2"):
        store.back_up(point, [disk], cluster=point[0])
    unsealed = store.back_up("a3", [disk], cluster="a", seal=False)["point"]
    pruned = store.require("prune", keep={VM: {"last": 1}}, cluster="b")
    expect(pruned["points"] == ["b1"], f"the prune has removed {pruned['points']}")
    store.require("seal", point=unsealed)
    expect(sorted(store.ids()) == ["a1", "a2", "a3", "b2"], f"the points are {store.ids()}")


def test_deaths(binaries, folder):
    """An interrupted backup leaves no point, no process and no lasting lock."""
    store = Store(binaries, folder, "vault")
    store.require("initialize")
    disk = random_image(folder, 128)
    with store.backing_up("cancelled", [disk], SLOW) as job:
        job.wait_reading()
        job.process.terminate()
        expect_failure(job.reply(), "cancelled")
    with store.backing_up("source-dies", [disk], {"bandwidth": 32 * MIB}) as job:
        job.wait_reading()
        disk.server.kill()
        expect_failure(job.reply(), "source_failed")
    with store.backing_up("source-hangs", [disk], {"stall_timeout_ms": 3000}) as job:
        job.wait_reading()
        disk.server.send_signal(signal.SIGSTOP)
        expect_failure(job.reply(), "source_failed")
    with store.backing_up("caller-dies", [disk], SLOW) as job:
        job.wait_reading()
        job.process.stdout.close()
        job.process.wait(30.0)

    def kill_backup(source):
        with source.backing_up("killed", [disk], SLOW) as killed:
            killed.wait_reading()
            (child,) = killed.children()
            killed.process.kill()
        wait_until(lambda: not os.path.exists(f"/proc/{child}/fd/1"), 30.0, "restic has ended")
        expect(locks(store), "the killed restic has left no lock")

    kill_backup(store)
    store.require("prune", keep={VM: {}})
    expect(not locks(store) and not os.listdir(store.location + "/snapshots"), "files remain")
    kill_backup(Store(binaries, folder, "vault", prefix=[
        "unshare", "--uts", "sh", "-c", 'hostname n9 && exec "$0"']))
    expect_failure(store.run("check", {"off_hosts": ["n8"]}), "repository_locked")
    store.require("check", {"off_hosts": ["n9"]})
    expect(store.ids() == [], "a partial point is listed")
    # A lock that is listed but cannot be opened is like one that its owner has just removed.
    os.symlink("absent", os.path.join(store.location, "locks", "a" * 64))
    job = store.start("unlock")
    job.process.wait(20.0)  # expires if the mover waits for that lock
    expect((reply := job.reply())["kind"] != "failure", f"the unlock has failed: {reply}")


def test_sftp(binaries, folder):
    """SFTP works within the bandwidth, and a server that hangs or is absent gives its code."""
    store = Store(binaries, folder, "vault", location=f"sftp:server:{folder}/remote",
                  options={"sftp.command": SFTP_SERVER})
    expect_failure(store.run("list"), "repository_missing")
    store.require("initialize")
    disk = random_image(folder, 4)
    begin = time.monotonic()
    # The upload takes longer than the timeout, but is no stall.
    store.back_up("p1", [disk], {"bandwidth": MIB // 2, "stall_timeout_ms": 4000})
    expect(time.monotonic() - begin > 7.0, "the bandwidth was exceeded")
    disk.write(0, os.urandom(MIB))
    with store.backing_up("p2", [disk], {**SLOW, "stall_timeout_ms": 3000}) as job:
        job.wait_reading()
        server = int(run(["pgrep", "--parent", str(job.children()[0])]).stdout)
        os.kill(server, signal.SIGSTOP)
        expect_failure(job.reply(), "repository_stalled")
    wait_until(lambda: not os.path.exists(f"/proc/{server}/fd/1"), 30.0, "the server has ended")
    expect(store.ids() == ["p1"], "wrong points")
    expect_failure(store.run("list", {"options": {"sftp.command": "/bin/false"}}),
                   "repository_unreachable")


TESTS = {name[5:]: test for name, test in globals().items() if name.startswith("test_")}


def main(binaries, *names):
    for name in names or TESTS:
        print(f"{name}: {TESTS[name].__doc__}", flush=True)
        with contextlib.ExitStack() as stack:
            TESTS[name](binaries, stack.enter_context(tempfile.TemporaryDirectory()))
    print("passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
