#!/usr/bin/python3
"""A VM that reuses a name gets nothing of its predecessor, and a cluster that is rebuilt from files
without UUIDs keeps its VMs: one that runs, one that is stopped, and one that only a backup has.

The guests are boot sectors that leave a mark on their disks.
"""

import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, firmware, generated_vms, view  # noqa: E402
from clusterlab.generated_vms import (  # noqa: E402
    DEADLINE, after_boot, apply, read_image, require_applied, write_sector_image,
)
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

OLD_VARIABLE = b"a variable of the first shop"


class Lab:
    def __init__(self, scenario):
        self.step, self.cluster = scenario.step, scenario.cluster
        self.storage = pathlib.Path(self.cluster.topology.shared_directory, "vms")
        self.storage.mkdir()
        self.image = os.path.join(self.cluster.topology.directory, "system.raw")
        self.vault = backups.Repository(self.cluster)
        self.vault.create()
        self.saved = {"backup": {"repository": self.vault.name, "every": "0s", "quiesce": "never",
                                 "keep": {"last": 1}}}

    def initialize(self):
        self.cluster.initialize(workers=[])
        view.wait_online(self.cluster)

    def files(self, **vms):
        """Returns the sections with these VMs, each of which has a disk from `image`."""
        return {"storage": {"shared": {"directory": str(self.storage)}},
                "repositories": {self.vault.name: self.vault.declaration()},
                "vms": {name: {"memory": "64MiB", "disks": {"vda": {"image": self.image}}, **keys}
                        for name, keys in vms.items()}}

    def ctl(self, *words):
        return self.cluster.ctl("n1", *words, timeout=DEADLINE)

    def apply_at_terminal(self, files, answer):
        """Returns the exit code."""
        keyboard, terminal = os.openpty()
        with open(keyboard, "wb", 0) as keys, open(terminal, "wb", 0) as screen:
            keys.write(f"{answer}\n".encode())
            path = generated_vms.write_declarations(self.cluster, **files)
            process = self.cluster.node("n1").popen(["clusterctl", "apply", "-f", path],
                                                    stdin=screen, stdout=screen,
                                                    stderr=subprocess.PIPE, text=True)
            print(process.communicate(timeout=DEADLINE)[1], flush=True)
        return process.returncode

    def uuids(self):
        return {name: vm["uuid"] for name, vm in view.vms(self.cluster, "n1").items()}

    def disk(self, vm):
        return self.storage / f"{vm}-vda-{self.uuids()[vm][:8]}.qcow2"

    def wait_running(self, vm):
        wait_until(lambda: view.vms(self.cluster, "n1")[vm]["state"] == "running", DEADLINE,
                   f"{vm} runs", 0.5)

    def reuse_name(self):
        self.step("shop is backed up and deleted, and its volume is kept")
        files = self.files(shop={"memory": "128MiB", "firmware": "uefi", "tpm": True,
                                 "placement": {"prefer": ["n1"]}, **self.saved})
        variables = pathlib.Path(
            self.cluster.node("n1").disk("/var/lib/libvirt/qemu/nvram/shop_VARS.fd"))
        old_content = write_sector_image(self.image)
        require_applied(self.cluster, **files)
        self.wait_running("shop")
        old, old_disk = self.uuids()["shop"], self.disk("shop")
        self.ctl("backup", "now", "shop")
        self.ctl("vm", "stop", "shop", "--force")
        self.ctl("delete", "vm", "shop")
        variables.write_bytes(variables.read_bytes()[:-len(OLD_VARIABLE)] + OLD_VARIABLE)

        self.step("the next shop has its own UUID, disk, UEFI variables and restore points")
        content = write_sector_image(self.image)
        reply = require_applied(self.cluster, **files)
        expect(reply.has("identity_has_predecessor"), f"the kept volume is named: {reply}")
        self.wait_running("shop")
        expect(self.uuids()["shop"] != old and read_image(self.disk("shop")) == content
               and OLD_VARIABLE not in variables.read_bytes(), "it has nothing of the first one")
        self.ctl("vm", "stop", "shop", "--force")
        reply = self.cluster.ctl_json("n1", "backup", "restore", "shop", "--overwrite")
        expect(reply.rejected("points_of_namesake", uuid=old), f"{reply}")
        for _ in range(2):
            self.ctl("backup", "now", "shop")
        self.ctl("backup", "prune", self.vault.name, "--yes")
        expect(len(self.vault.points(old)) == 1, "the prune spares the first shop")
        expect(old in self.cluster.ctl_result("n1", "backup", "list", "shop").stdout,
               "its point is listed under its UUID")

        self.step("the first shop returns on request")
        generated_vms.delete_vm(self.cluster, "shop")
        files["vms"]["shop"]["state"] = "stopped"
        require_applied(self.cluster, "--adopt", "shop", **files)
        expect(self.uuids()["shop"] == old and read_image(old_disk) == old_content,
               "it has its UUID and its disk")
        generated_vms.delete_vm(self.cluster, "shop")

    def rebuild(self):
        self.step("the cluster loses its state while web runs, and the disk of db is lost")
        files = self.files(web={}, cold={"state": "stopped"}, db={"state": "stopped", **self.saved})
        content = write_sector_image(self.image)
        require_applied(self.cluster, **files)
        wait_until(lambda: read_image(self.disk("web")) == after_boot(content), DEADLINE,
                   "web has booted", 0.5)
        self.ctl("backup", "now", "db")
        uuids, pids = self.uuids(), self.cluster.qemu_pids()
        disks = set(self.storage.glob("*.qcow2"))
        self.disk("db").unlink()
        self.cluster.lose_state()
        self.initialize()
        write_sector_image(self.image)

        self.step("the files are rejected until each VM is adopted, also with --yes")
        for options, asked in ((["--yes"], uuids), (["--adopt", "web"], ["cold", "db"])):
            reply = apply(self.cluster, *options, **files)
            expect(all(reply.rejected("identity_adopt_or_new", vm=vm) for vm in asked), f"{reply}")
            expect(not self.uuids() and set(self.storage.glob("*.qcow2")) < disks,
                   "nothing is created")
        cold = self.files(cold=files["vms"]["cold"])
        expect(self.apply_at_terminal(cold, "y") == 1 and not self.uuids(), "`y` is no answer")
        expect(self.apply_at_terminal(cold, "adopt") == 0, "a user adopts cold at a terminal")
        require_applied(self.cluster, "--reuse-volumes", **files)
        self.wait_running("web")
        expect(self.uuids() == uuids and set(self.storage.glob("*.qcow2")) == disks,
               "the VMs have their UUIDs and their volumes")
        expect(self.cluster.qemu_pids() == pids, "web has its process, and no second one")
        self.ctl("backup", "restore", "db", "--overwrite")
        for vm, expected in (("web", after_boot(content)), ("cold", content), ("db", content)):
            expect(read_image(self.disk(vm)) == expected, f"{vm} has its data")
        self.ctl("vm", "stop", "web", "--force")
        self.ctl("vm", "start", "web")
        expect(read_image(self.disk("web")) == after_boot(content), "web restarts with its data")


def body(scenario):
    lab = Lab(scenario)
    lab.initialize()
    with scenario.witness(data=False) as witness:
        lab.reuse_name()
        lab.rebuild()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True,
        programs={**firmware.PROGRAMS, "bindfs": "bindfs", "restic": "restic"})
