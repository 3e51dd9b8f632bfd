"""Runs clusterd-mover without a cluster, on disk images that qemu-nbd exports.

    store = Store(bin_directory, folder, "vault")
    store.require("initialize")
    disk = Image.create(folder, "vda", 8 << 20)
    reply = store.back_up("p1", [disk])
"""

import contextlib
import json
import os
import socket
import subprocess
import time

from .system import LabError, run, write_file
from .wait import wait_until

VM = "11111111-1111-1111-1111-111111111111"
CONNECTIONS = 4
TIMEOUT = 300.0


class Image:
    """A disk image. A qcow2 image has a bitmap for the last point that track() was given."""

    def __init__(self, path, target="vda", image_format="qcow2"):
        self.path = path
        self.target = target
        self.format = image_format
        self.since = None
        self.server = None  # the qemu-nbd, while the image is exported

    @classmethod
    def create(cls, folder, target, size):
        image = cls(os.path.join(folder, f"{target}.qcow2"), target)
        run(["qemu-img", "create", "-f", "qcow2", image.path, str(size)])
        return image

    def io(self, *commands):
        """Runs commands of qemu-io."""
        run(["qemu-io", "-f", self.format, self.path], timeout=TIMEOUT,
            stdin_text="\n".join(commands) + "\n")

    def write(self, offset, data):
        with open(self.path + ".data", "wb") as file:
            file.write(data)
        self.io(f"write -s {self.path}.data {offset} {len(data)}")

    def content(self):
        run(["qemu-img", "convert", "-f", self.format, "-O", "raw", self.path, self.path + ".raw"])
        with open(self.path + ".raw", "rb") as file:
            return file.read()

    def track(self, point):
        """Replaces the bitmap with an empty one that records the changes since `point`."""
        if self.since:
            run(["qemu-img", "bitmap", "--remove", self.path, self.since])
        run(["qemu-img", "bitmap", "--add", self.path, point])
        self.since = point

    @contextlib.contextmanager
    def exported(self, *options):
        """Serves the image, and yields the path of the socket."""
        path = self.path + ".sock"
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)
        self.server = subprocess.Popen(["qemu-nbd", "--persistent", "--shared=0", "-f", self.format,
                                        "--socket", path, *options, self.path],
                                       stderr=subprocess.DEVNULL)
        try:
            wait_until(lambda: _accepts(path), 30.0, "qemu-nbd listens", 0.005)
            yield path
        finally:
            self.server.kill() if "--read-only" in options else self.server.terminate()
            self.server.wait()


def _accepts(path):
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(path) == 0


def connect(stack, path, count=CONNECTIONS):
    """Returns the descriptors of new connections to a Unix socket, which `stack` closes."""
    clients = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(count)]
    for client in clients:
        client.connect(path)
    return [client.fileno() for client in clients]


class Job:
    """A running mover."""

    def __init__(self, command, request, descriptors=()):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        pass_fds=descriptors, text=True)
        self.earlier_lines = []  # that reply() has skipped
        with self.process.stdin:
            json.dump(request, self.process.stdin)

    def wait_reading(self):
        """Waits until the mover has read data."""
        for line in self.process.stdout:
            if json.loads(line).get("done"):
                return
        raise LabError("the mover has ended before it read data")

    def wait_serving(self):
        """Waits until the sockets of a `serve` request are ready. Raises LabError if it fails."""
        messages = map(json.loads, self.process.stdout)
        reply = next((one for one in messages if one["kind"] != "progress"), None)
        if not reply or reply["kind"] != "point_content":
            raise LabError(f"the mover does not serve the point: {reply}")

    def children(self):
        """Returns the process ids of the mover's programs."""
        pid = self.process.pid
        with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
            return [int(word) for word in file.read().split()]

    def reply(self):
        """Waits for the end, and returns the last message."""
        with self.process.stdout:
            lines = self.process.stdout.readlines()
        self.process.wait()
        self.earlier_lines = lines[:-1]
        return json.loads(lines[-1])


class Store:
    """A repository in `folder`, unless `settings` has another location. The mover's command begins
    with `prefix`."""

    def __init__(self, bin_directory, folder, name, prefix=(), **settings):
        self.command = [*prefix, os.path.join(bin_directory, "clusterd-mover")]
        password = os.path.join(folder, f"{name}.password")
        write_file(password, f"password of {name}\n", mode=0o600)
        self.settings = {"location": os.path.join(folder, name), "password_file": password,
                         "cache_dir": os.path.join(folder, "cache"), **settings}
        self.location = self.settings["location"]
        self.password_file = self.settings["password_file"]

    def start(self, kind, settings=None, descriptors=(), **members):
        """Starts a request. `settings` overrides those of the repository."""
        request = {"kind": kind, "repository": {**self.settings, **(settings or {})}, **members}
        return Job(self.command, request, descriptors)

    def run(self, kind, settings=None, **members):
        return self.start(kind, settings, **members).reply()

    def require(self, kind, settings=None, **members):
        """Like run(), but raises LabError if the request fails."""
        return succeeded(self.run(kind, settings, **members))

    def ids(self):
        """Returns the ids of the points, oldest first."""
        return [point["id"] for point in self.require("list")["points"]]

    @contextlib.contextmanager
    def backing_up(self, point, images, settings=None, *, vm=VM, vm_name="web", name="",
                   order=0, cluster="", time_ms=None, **members):
        """Exports the images, and yields the Job that stores them."""
        with contextlib.ExitStack() as stack:
            disks = []
            for image in images:
                bitmap = ["--bitmap", image.since] if image.since else []
                path = stack.enter_context(image.exported("--read-only", *bitmap))
                disks.append({"target": image.target, "sockets": connect(stack, path),
                              "bitmaps": {image.since: image.since} if image.since else {}})
            description = {"id": point, "vm": vm, "vm_name": vm_name, "name": name,
                           "time_ms": time_ms or int(time.time() * 1000), "order": order,
                           "cluster": cluster}
            job = self.start("backup", settings, [fd for disk in disks for fd in disk["sockets"]],
                             point=description, disks=disks, **members)
            try:
                yield job
            finally:
                job.process.kill()
                job.process.wait()

    def try_backup(self, point, images, settings=None, **members):
        """Returns the reply to a backup, which may be a failure."""
        with self.backing_up(point, images, settings, **members) as job:
            return job.reply()

    def back_up(self, point, images, settings=None, **members):
        """Stores a point, and makes the images track their changes since it."""
        reply = succeeded(self.try_backup(point, images, settings, **members))
        for image in images:
            image.track(point)
        return reply

    def restore(self, point, image, vm=VM, settings=None, snapshot="", **disk):
        """Writes the point's disk with the image's target to the image. Returns the reply."""
        with contextlib.ExitStack() as stack:
            path = stack.enter_context(image.exported("--discard=unmap"))
            sockets = connect(stack, path, CONNECTIONS + 1)
            return self.start("restore", settings, sockets, vm=vm, point=point, snapshot=snapshot,
                              disks=[{"target": image.target, "sockets": sockets, **disk}]).reply()


def succeeded(reply):
    """Returns the reply, or raises LabError if it is a failure."""
    if reply["kind"] == "failure":
        raise LabError(f"the mover has failed: {reply}")
    return reply
