#!/usr/bin/python3
# ctest: full timeout=600
"""A new disk has exactly the image that the user meant, and parallel clones all succeed.

The guests are boot sectors. The unit tests of resource-agents/volumes have more kinds of image.
"""

import concurrent.futures
import gzip
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import system, view  # noqa: E402
from clusterlab.generated_vms import (  # noqa: E402
    DEADLINE, after_boot, apply, read_image, require_applied, volumes, write_sector_image,
)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

SNAPSHOTS_PER_VM = 16


def vm_from(image, state="stopped"):
    return {"memory": "64MiB", "state": state, "disks": {"vda": {"image": str(image)}}}


class Cases:
    def __init__(self, cluster):
        self.cluster = cluster
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.home = pathlib.Path(cluster.topology.directory, "home")
        self.storage.mkdir()
        self.home.mkdir()
        self.image = self.home / "system.raw"
        self.content = write_sector_image(self.image)
        require_applied(cluster, storage={"shared": {"directory": str(self.storage)}})

    def vm(self, *words):
        return self.cluster.ctl_json("n1", "vm", *map(str, words), f"--to={self.home}/vms",
                                     timeout=DEADLINE)

    def create(self, name, *options):
        return self.vm("create", name, "--network=none", "--memory=64MiB", "--stopped", *options)

    def disk_of(self, vm):
        path, = self.storage.glob(f"{vm}-vda-*.qcow2")
        return read_image(path)

    def broken_images(self):
        """the dry run names what is wrong with an image, unless that is declared as raw"""
        packed = self.home / "packed.qcow2"
        system.run(["qemu-img", "convert", "-c", "-fraw", "-Oqcow2", self.image, packed])
        broken = self.home / "broken.img"
        for cause, content in {"incomplete": packed.read_bytes()[:-512],
                               "HTML": b"<html><h1>404 Not Found</h1></html>\n",
                               "gzip": gzip.compress(self.content, 1),
                               "format: raw": self.content[512:]}.items():
            broken.write_bytes(content)
            reply = apply(self.cluster, "--dry-run", vms={"bad": vm_from(broken)})
            expect(reply.rejected("image_rejected") and cause in str(reply), f"{cause}: {reply}")
        reply = self.create("data", "--image", broken, "--format=raw")
        expect(reply.returncode == 0 and self.disk_of("data") == self.content[512:], f"{reply}")
        self.cluster.ctl("n1", "vm", "resize", "data", "--disk", "vda=+1MiB")

        system.run(["qemu-img", "convert", "-Ovmdk", packed, self.storage / "export.vmdk"])
        reply = self.create("export", "--volume=export.vmdk")
        expect(reply.rejected("volume_job_failed") and "VMDK" in str(reply), f"{reply}")

    def namesakes(self):
        """each node has another file under one path, and all VMs get that of the command's node"""
        path = "/var/log/namesake.raw"
        contents = {name: write_sector_image(self.cluster.node(name).disk(path))
                    for name in ("n1", "n2")}
        reply = apply(self.cluster, via="n3", vms={"bad": vm_from(path)})
        expect(reply.rejected("image_ambiguous"), f"n3 has no such file: {reply}")
        names = [f"web{number}" for number in range(10)]  # more than one node copies at once
        require_applied(self.cluster, via="n2", vms=dict.fromkeys(names, vm_from(path)))
        wrong = [name for name in names if self.disk_of(name) != contents["n2"]]
        expect(not wrong, f"{wrong} have the image of n2")

    def parallel_clones(self):
        """parallel clones of a template, of its snapshot and of a running VM"""
        require_applied(self.cluster, vms={"template": vm_from(self.image),
                                           "live": vm_from(self.image, "running")})
        # The other clones must wait for the last two places.
        kept = [f"v{number}" for number in range(SNAPSHOTS_PER_VM - 2)]
        for name in kept:
            self.cluster.ctl("n1", "vm", "snapshot", "create", "template", name)
        booted = after_boot(self.content)
        wait_until(lambda: self.disk_of("live") == booted, DEADLINE, "live has booted", 0.5)
        kinds = [("template", [], self.content), ("template", ["--snapshot=v0"], self.content),
                 ("live", [], booted)]
        clones = {f"copy{number}": kinds[number % 3] for number in range(15)}
        with concurrent.futures.ThreadPoolExecutor(len(clones)) as pool:
            replies = {name: pool.submit(self.vm, "clone", source, name, *options)
                       for name, (source, options, _) in clones.items()}
        for name, reply in replies.items():
            expect(reply.result().returncode == 0, f"{name} is created: {reply.result()}")
            expect(self.disk_of(name) == clones[name][2], f"{name} has the data of its source")
        for vm, expected in (("template", kept), ("live", [])):
            listed = self.cluster.ctl("n1", "vm", "snapshot", "list", vm, "--json")["snapshots"]
            expect([one["name"] for one in listed] == expected, f"{vm} has no other: {listed}")
        expect(not volumes(self.cluster, "--unused"), "no volume is left over")


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[])
    view.wait_online(cluster)
    cases = Cases(cluster)
    for case in (Cases.broken_images, Cases.namesakes, Cases.parallel_clones):
        scenario.step(f"{case.__name__}: {case.__doc__}")
        case(cases)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True, programs={"bindfs": "bindfs"})
