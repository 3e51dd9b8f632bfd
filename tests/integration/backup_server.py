#!/usr/bin/python3
"""Tests an append-only repository on rclone's REST server, and `clusterctl backup-server` against
a client that has all secrets. Needs root.

  backup_server.py BIN_DIRECTORY [TEST...]
"""

import base64
import calendar
import contextlib
import glob
import hashlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.realpath(__file__)), "..", "lab"))

from clusterlab import backups  # noqa: E402
from clusterlab.mover import VM, Image, Store, succeeded  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.system import run, write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
DAY = 86400
LOGIN = "p@ss/w:rd %41"


class Server:
    """A repository as its server sees it (`local`), and as a node does (`node`)."""

    def __init__(self, binaries, folder):
        self.folder, self.uid = folder, 1_000_000 + os.getpid()
        self.clusterctl = os.path.join(binaries, "clusterctl")
        self.local = Store(binaries, folder, "vault")
        self.local.require("initialize")
        backups.weaken_key(self.local.location, self.local.password_file)
        write_file(f"{folder}/login", LOGIN + "\n", mode=0o600)
        write_file(f"{folder}/htpasswd",
                   "prod:" + run(["openssl", "passwd", "-apr1", LOGIN]).stdout)
        run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=backup",
             "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{folder}/key", "-out",
             f"{folder}/cert"])
        os.chmod(folder, 0o755)
        run(["chown", "-R", str(self.uid), self.local.location, f"{folder}/key",
             f"{folder}/htpasswd"])
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.node = Store(binaries, folder, "vault", ca_file=f"{folder}/cert",
                          location=f"rest:https://prod@127.0.0.1:{self.port}/",
                          secret_files={"RESTIC_REST_PASSWORD": f"{folder}/login"})
        self.disk = Image.create(folder, "vda", MIB)

    @contextlib.contextmanager
    def serving(self, mode="--append-only"):
        def listens():
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", self.port)) == 0
        with subprocess.Popen(
                ["rclone", "serve", "restic", self.local.location, mode, "--config=/dev/null",
                 f"--addr=127.0.0.1:{self.port}", "--htpasswd=htpasswd", "--cert=cert",
                 "--key=key"],
                cwd=self.folder, user=self.uid, stderr=subprocess.DEVNULL) as process:
            try:
                wait_until(listens, 60.0, "rclone listens")
                yield
            finally:
                process.kill()

    def files(self, folder="*"):
        return {path for path in glob.glob(f"{self.local.location}/{folder}/**", recursive=True)
                if os.path.isfile(path) and "/quarantine-" not in path}

    def add_point(self, point, claimed=None, arrived=None):
        """Stores new data, with these times in seconds. Returns the reply and the data."""
        before = self.files()
        self.disk.write(0, os.urandom(MIB))
        reply = self.node.back_up(point, [self.disk], time_ms=claimed and int(claimed * 1000))
        for path in self.files() - before if arrived else ():
            os.utime(path, (arrived, arrived))
        return reply["point"], self.disk.content()

    def upload(self, folder, data, name=None):
        """Adds a file through the server, and returns its name."""
        name = name or hashlib.sha256(data).hexdigest()
        request = urllib.request.Request(f"https://127.0.0.1:{self.port}/{folder}/{name}", data, {
            "Authorization": "Basic " + base64.b64encode(f"prod:{LOGIN}".encode()).decode()})
        context = ssl.create_default_context(cafile=f"{self.folder}/cert")
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        urllib.request.build_opener(*handlers).open(request).close()
        return name

    def cat(self, *words):
        return json.loads(run(["restic", "--no-cache", "--no-lock", "-r", self.local.location, "-p",
                               self.local.password_file, "cat", *words], timeout=60.0).stdout)

    def forge(self, folder, document):
        """Encrypts and uploads a document as restic does."""
        master = self.cat("masterkey")
        key = b"".join(map(base64.b64decode,
                           (master["encrypt"], master["mac"]["k"], master["mac"]["r"])))
        self.upload(folder, backups.seal(key, json.dumps(document).encode()))

    def command(self, name, *words, store=None):
        """Runs `clusterctl backup-server`, and returns its result with the codes of its notices."""
        store = store or self.local
        result = json.loads(run([self.clusterctl, "--json", "backup-server", name, store.location,
                                 "--password-file", store.password_file, *words],
                                check=False, timeout=300.0).stdout)
        for notice in result["notices"]:
            print(f"    {notice['message']}", flush=True)
        return {**result, "codes": {notice["code"] for notice in result["notices"]}}

    def prune(self, *words):
        return self.command("prune", "--min-age-days=7", "--keep-monthly=3", *words)

    def require_content(self, store, point, content):
        image = Image.create(self.folder, "restored", MIB)
        image.target = "vda"
        succeeded(store.restore(point, image))
        expect(image.content() == content, f"{point} differs")


def test_access(server):
    """A node can do everything but remove, and the probe detects a server that lets it remove."""
    node = server.node
    with server.serving():
        server.add_point("p1")
        _, content = server.add_point("p2")
        for _ in range(2):
            expect(node.require("probe_append_only")["allowed"] == [], "the probe has succeeded")
        server.forge("locks", {"time": "2020-01-01T00:00:00Z", "exclusive": True,
                               "hostname": "dead", "pid": 1})
        node.require("check")
        expect(not server.files("locks"), "the stale lock remains")
        server.require_content(node, "p2", content)

        copy = Store(os.path.dirname(server.clusterctl), server.folder, "copy")
        copy.require("initialize")
        backups.weaken_key(copy.location, copy.password_file)
        for expected in (["p1", "p2"], []):
            pulled = server.command(
                "pull", "--from", node.location, "--from-password-file", node.password_file,
                f"--secret=RESTIC_REST_PASSWORD={server.folder}/login",
                f"--ca-file={server.folder}/cert", store=copy)
            expect(pulled.get("points") == expected, pulled)
        server.require_content(copy, "p2", content)

        expect("ctl_repository_failed" in server.prune()["codes"], "pruned beside the server")
        write_file(f"{server.folder}/wrong", "guess\n", mode=0o600)
        for settings in ({"secret_files": {"RESTIC_REST_PASSWORD": f"{server.folder}/wrong"}},
                         {"ca_file": ""}):
            for kind in ("list", "probe_append_only"):
                reply = node.run(kind, settings)
                expect(reply.get("code") == "repository_unreachable", reply)
                expect("guess" not in reply["message"] and "p%40" not in reply["message"], reply)
    with server.serving("--append-only=false"):
        expect(len(node.require("probe_append_only")["allowed"]) == 5, "the probe has failed")
        node.require("check")


def test_retention(server):
    """Forged points displace neither a young point nor the first one of a month."""
    now = time.time()
    month = calendar.timegm(time.gmtime(now - 45 * DAY)[:2] + (1, 12, 0, 0))
    contents = {}
    with server.serving():
        for point, when in (("monthly", month), ("expired", month + DAY), ("young", now - 6 * DAY),
                            ("younger", now - 5 * DAY)):
            contents[point] = server.add_point(point, when, when)[1]
        for point in ("f1", "f2"):
            server.add_point(point)
        server.add_point("f3", month - 3600)
        server.add_point("f4", now + 400 * DAY)
    before = server.files()
    expect({"server_point_backdated", "server_point_postdated"} < server.prune()["codes"]
           and server.files() == before, "the prune has not stopped")
    for words in (["--accept", "--dry-run"], ["--accept"]):
        expect(server.files() == before, "a dry run has changed files")
        pruned = server.prune(*words)
        expect([point["id"] for point in pruned["points"]] == ["expired"], pruned)
    expect(server.prune()["points"] == [], "the accepted points stop the next prune")
    del contents["expired"]
    with server.serving():
        for point, content in contents.items():
            server.require_content(server.node, point, content)
        server.add_point("later")


def test_pull(server):
    """A forged point does not displace a real one of the same pull, and later pulls expire."""
    copy = Store(os.path.dirname(server.clusterctl), server.folder, "copy")
    copy.require("initialize")
    backups.weaken_key(copy.location, copy.password_file)
    month = calendar.timegm(time.gmtime(time.time() - 45 * DAY)[:2] + (1, 12, 0, 0))

    def pull(arrived, **claims):
        with server.serving():
            for point, claimed in claims.items():
                server.add_point(point, claimed)
        before = set(glob.glob(f"{copy.location}/snapshots/*"))
        pulled = server.command("pull", "--from", server.local.location, "--from-password-file",
                                server.local.password_file, store=copy)
        expect(pulled.get("points") == sorted(claims), pulled)
        shift = arrived - time.time()
        for path in set(glob.glob(f"{copy.location}/snapshots/*")) - before:
            os.utime(path, (os.path.getmtime(path) + shift,) * 2)

    pull(month, real=month - 3600, forged1=month - 7200, forged2=month - 1800)
    pull(month + DAY, second=month + DAY - 7200, third=month + DAY - 3600)
    pull(month + 2 * DAY, newest=month + 2 * DAY - 3600)
    run(["chown", "-R", str(server.uid), copy.location])
    server.command("prune", "--min-age-days=7", "--keep-monthly=3", store=copy)
    expect(sorted(copy.ids()) == ["forged1", "forged2", "newest", "real"], copy.ids())


def test_forgeries(server):
    """Each forged file stops the prune, and the real point is intact after the quarantine."""
    with server.serving():
        real, content = server.add_point("real")
    pack = max(server.files("data"), key=os.path.getsize)
    with open(pack, "rb") as file:
        data = file.read()
    entry, = (each for path in server.files("index")
              for each in server.cat("index", os.path.basename(path))["packs"]
              if each["id"] == os.path.basename(pack))
    expect("server_pruned" in server.prune()["codes"], "the first prune has failed")

    def shadow_blobs():
        false_pack = server.upload("data", bytes(MIB // 2) + data[MIB // 2:])
        server.forge("index", {"packs": [{**entry, "id": false_pack}]})

    def seal_again():
        expect(not server.node.require("list")["unreadable"], "a sound repository fails a scan")
        server.node.require("seal", point={**real, "time_ms": 1})
        expect(server.node.require("list")["unreadable"], "a point with two seals passes a scan")
        expect(server.node.run("read_point", vm=VM, point="real")["kind"] == "failure",
               "a point with two seals can be restored")

    def add_empty_point():
        for path in server.files("snapshots"):
            snapshot = server.cat("snapshot", os.path.basename(path))
            tags = [tag.replace("point=real", "point=empty") for tag in snapshot["tags"]]
            server.forge("snapshots",
                         {**snapshot, "tags": tags, "original": os.path.basename(path)})

    def block():
        server.upload("snapshots", b"unreadable" * 10)
        server.forge("locks", {"time": "2999-01-01T00:00:00Z", "exclusive": True,
                               "hostname": "n1", "pid": 1})

    for code, attacks in (
            ("server_index_false", [shadow_blobs]),
            ("server_point_duplicated", [seal_again]),
            ("server_file_misplaced",
             [lambda: server.upload("data", data, os.path.basename(pack).upper())]),
            ("server_point_empty", [add_empty_point]),
            # After this key, restic may no longer open the repository, which a forgery needs.
            ("server_key_added", [block, lambda: server.upload("keys", b"{}", "0" * 64)])):
        print(f"  {code}", flush=True)
        since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        for path in server.files():
            os.utime(path, (time.time() - 60,) * 2)
        with server.serving():
            for attack in attacks:
                attack()
        before = server.files()
        overridable = code in ("server_point_empty", "server_key_added")
        result = server.prune(*([] if overridable else ["--accept"]))
        expect(code in result["codes"] and server.files() == before, result)
        expect(server.command("quarantine", "--since", since).get("files"), "nothing was moved")
        expect("server_pruned" in server.prune()["codes"], "the prune still fails")
    shutil.rmtree(server.node.settings["cache_dir"])
    with server.serving():
        expect(server.node.ids() == ["real"], "wrong points")
        server.require_content(server.node, "real", content)
        server.node.require("check")


def test_hostile_entries(server):
    """No path, type or size stops the quarantine, and it reports what it cannot move."""
    with server.serving():
        _, content = server.add_point("real")
        for path in server.files():
            os.utime(path, (time.time() - 60,) * 2)
        since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        # restic quotes this id in its error, which then resembles that of a full disk.
        server.forge("index", {"packs": [{"id": "no space left"}]})
    root = server.local.location
    directory = os.open(f"{root}/snapshots", os.O_RDONLY)
    for _ in range(30):  # more than PATH_MAX in all
        os.mkdir("d" * 200, dir_fd=directory)
        parent, directory = directory, os.open("d" * 200, os.O_RDONLY, dir_fd=directory)
        os.close(parent)
    os.close(os.open("a" * 64, os.O_CREAT, dir_fd=directory))
    os.close(directory)
    os.mkdir(os.fsencode(root) + b"/keys/\xff\n\x1b[2J")
    os.mkfifo(f"{root}/index/{'1' * 64}")
    os.symlink("2" * 64, f"{root}/locks/{'2' * 64}")
    with open(f"{root}/index/{'3' * 64}", "wb") as file:
        file.truncate(1 << 40)
    write_file(f"{root}/index/{'4' * 64}", "junk")
    expect("server_file_misplaced" in server.prune()["codes"], "the prune has not stopped")

    # A mount point cannot be renamed.
    os.mkdir(f"{root}/data/busy")
    result = json.loads(run(
        ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none "$0/data/busy" && exec "$@"', root,
         server.clusterctl, "--json", "backup-server", "quarantine", root, "--password-file",
         server.local.password_file, "--since", since], check=False, timeout=300.0).stdout)
    unhandled = [notice["args"]["file"] for notice in result["notices"]
                 if notice["code"] == "server_file_unhandled"]
    expect(result["result"] == "rejected" and unhandled == ["data/busy"], result)
    expect(len(result["files"]) == 7, result)
    expect(server.command("quarantine", "--since", since)["files"] == ["data/busy"], "not moved")
    expect("server_pruned" in server.prune()["codes"], "the prune still fails")
    with server.serving():
        server.require_content(server.node, "real", content)


def test_pull_past_forgeries(server):
    """Snapshots without data make a pull fail, but only after it has copied the real point."""
    copy = Store(os.path.dirname(server.clusterctl), server.folder, "copy")
    copy.require("initialize")
    backups.weaken_key(copy.location, copy.password_file)
    with server.serving():
        _, content = server.add_point("real")
        for path in server.files("snapshots"):
            snapshot = server.cat("snapshot", os.path.basename(path))
            tags = [tag.replace("point=real", "point=forged") for tag in snapshot["tags"]]
            server.forge("snapshots", {**snapshot, "tags": tags, "tree": "5" * 64,
                                       "original": os.path.basename(path)})
    pulled = server.command("pull", "--from", server.local.location, "--from-password-file",
                            server.local.password_file, store=copy)
    expect(pulled["result"] == "rejected", pulled)
    server.require_content(copy, "real", content)


TESTS = {name[5:]: test for name, test in globals().items() if name.startswith("test_")}


def main(binaries, *names):
    for name in names or TESTS:
        print(f"{name}: {TESTS[name].__doc__}", flush=True)
        with tempfile.TemporaryDirectory() as folder:
            TESTS[name](Server(binaries, folder))
    print("passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
