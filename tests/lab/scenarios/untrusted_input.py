#!/usr/bin/python3
"""A forged restore point gives no root, `apply --dry-run` shows what does, and a descriptor that a
local user passes to the control socket blocks no other user. No guest boots.
"""

import json
import os
import signal
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, mover, network, view  # noqa: E402
from clusterlab.hostile import hostile  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
BRIDGE = network.GUEST_BRIDGE
DATA = bytes(range(256)) * 256
PROBE = ["/bin/sh", "-c", "id"]
HEALTH = {"probes": [{"name": "evil", "script": {"command": PROBE}}]}


def identity(name):
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))


def domain(name, devices="", firmware="", of=None):
    return f"""<domain type='qemu'><name>{name}</name><uuid>{identity(of or name)}</uuid>
      <memory unit='MiB'>32</memory><vcpu>1</vcpu>
      <os><type arch='x86_64' machine='pc'>hvm</type>{firmware}</os>
      <devices>{devices}</devices></domain>"""


def disk(path):
    return (f"<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
            f"<source file='{path}'/><target dev='vda' bus='virtio'/></disk>")


def interface(number):
    return (f"<interface type='bridge'><mac address='52:54:00:00:09:0{number}'/>"
            f"<source bridge='{BRIDGE}'/><port isolated='yes'/></interface>")


class Lab:
    def __init__(self, scenario):
        self.step = scenario.step
        self.cluster = scenario.cluster
        self.shared = self.cluster.topology.shared_directory
        self.evil = os.path.join(self.shared, "evil")  # only the forger names this directory
        os.mkdir(self.evil)
        self.vault = backups.Repository(self.cluster)
        self.vault.create()
        self.cluster.initialize(workers=[], vm_capacity={"n1": 8},
                                sections=backups.section([self.vault]))
        view.wait_online(self.cluster)
        self.image = mover.Image.create(self.shared, "vda", 1 << 20)
        self.image.write(0, DATA)

    def forge(self, name, number, firmware=""):
        """Adds a point with nothing but the repository's password."""
        store = mover.Store(self.cluster.topology.bin_directory, self.shared, "forger",
                            location=self.vault.location, password_file=self.vault.password_file)
        devices = (disk(f"{self.evil}/{name}.qcow2") + interface(number) +
                   f"<serial type='file'><source path='{self.evil}/log'/></serial>")
        declaration = {"vms": {name: {"domain": "domain.xml", "health": HEALTH}}}
        files = {"domain.xml": domain(name, devices, firmware),
                 "declaration": json.dumps(declaration), "nvram": "* * * * * root id\n"}
        mover.succeeded(store.try_backup(
            f"forged-{name}", [self.image], vm=identity(name), vm_name=name,
            files={key: text.encode().hex() for key, text in files.items()}))

    def restore(self, *words):
        return backups.command(self.cluster, "n1", "restore", *words, "--repository", "vault")

    def probes(self, vm):
        declared = self.cluster.ctl("n1", "get", "config", "--json")["vms"][vm]
        return [probe["name"] for probe in declared.get("health", {}).get("probes", [])]

    def apply(self, settings, *words):
        write_file(f"{self.shared}/web.xml", domain("web", disk(self.image.path) + interface(1)))
        write_file(f"{self.shared}/web.yaml", json.dumps(
            {"vms": {"web": {"domain": "web.xml", "state": "stopped", **settings}}}))
        return self.cluster.ctl("n1", "apply", "-f", f"{self.shared}/web.yaml", "--json", *words)


def dry_run_shows_a_script(lab):
    lab.step("apply --dry-run shows a script probe of a new VM and of an existing one")
    expected = [{"path": "vms.web.health.probes[evil]", "command": PROBE}]
    for _ in ("new", "existing"):
        review = lab.apply({"health": HEALTH}, "--dry-run")
        lab.apply({})
        expect(review.get("runs_as_root") == expected, f"the probe is shown: {review}")


def copy_is_filtered(lab):
    lab.step("a copy from a forged point has its data, but none of its programs and paths")
    lab.forge("web", 1)
    reply = lab.restore("web", "--as", "twin")
    expect(reply.returncode == 0, f"the copy is restored: {reply}")
    expect((os.listdir(lab.evil), lab.probes("twin")) == ([], []),
           f"the forger has gained {os.listdir(lab.evil)} and {lab.probes('twin')}")
    dropped, = reply.find("ctl_restore_dropped")
    expect({"health.probes[evil]", f"serial/{lab.evil}/source"} <= set(dropped["args"]["parts"]),
           f"the probe and the log file are reported: {dropped}")
    expect(mover.Image(f"{lab.shared}/twin-vda.qcow2").content().startswith(DATA),
           "it has the data")
    lab.cluster.ctl("n1", "vm", "start", "twin")
    running = lab.cluster.node("n1").run(["virsh", "dumpxml", "twin"]).stdout
    expect("isolated='yes'" in running and lab.evil not in running, f"it runs as {running}")


def new_vm_needs_the_operator(lab):
    lab.step("the operator names the disks and networks of an undeclared VM, or trusts the point")
    lab.forge("lost", 2, f"<nvram>{lab.evil}/nvram</nvram>")
    reply = lab.restore("lost")
    expect(not os.listdir(lab.evil), f"the forger has created {os.listdir(lab.evil)}")
    expect(reply.rejected("ctl_restore_disk_unnamed"), f"{reply}")
    named = ["--disk", f"vda={lab.shared}/lost.qcow2"]
    expect(lab.restore("lost", *named).rejected("ctl_restore_bridge_untrusted"),
           "a bridge is needed")
    named += ["--allow-bridge", BRIDGE]
    filtered = lab.restore("lost", *named, "--dry-run").final
    expect("os/nvram" in filtered["dropped"] and lab.evil not in filtered["domain"], f"{filtered}")
    trusted = lab.restore("lost", "--trust-point", "--dry-run").final
    expect(PROBE[0] in trusted["declaration"] and lab.evil in trusted["domain"], f"{trusted}")
    expect("lost" not in view.vms(lab.cluster, "n1") and not os.listdir(lab.evil)
           and not os.path.exists(f"{lab.shared}/lost.qcow2"), "a dry run changes nothing")

    lab.step("the point cannot take over an undeclared domain")
    node = lab.cluster.node("n1")
    write_file(f"{lab.shared}/other.xml", domain("other", of="lost"))
    node.run(["virsh", "create", f"{lab.shared}/other.xml"])
    wait_until(lambda: view.status(lab.cluster, "n1")["undeclared"], DEADLINE, "it is reported")
    reply = lab.restore("lost", *named)
    expect(reply.rejected("ctl_restore_domain_exists"), f"{reply}")
    node.run(["virsh", "destroy", "other"])
    wait_until(lambda: not view.status(lab.cluster, "n1")["undeclared"], DEADLINE, "it is gone")

    lab.step("--trust-point keeps everything")
    reply = lab.restore("lost", "--trust-point")
    expect(reply.returncode == 0 and lab.probes("lost") == ["evil"], f"{reply}")
    expect({"lost.qcow2", "nvram"} <= set(os.listdir(lab.evil)), "the point's paths are used")


def descriptors_block_no_user(lab):
    lab.step("a user passes sockets with SO_LINGER, and another user still gets the status")
    node = lab.cluster.node("n1")
    node.kill_service("clusterd", signal.SIGSTOP)
    with hostile(node, 65534, "linger"):
        node.kill_service("clusterd", signal.SIGCONT)
        with hostile(node, 65533, "status") as reply:
            expect(reply["code"] == 0, f"{reply}")


def body(scenario):
    lab = Lab(scenario)
    for step in (dry_run_shows_a_script, copy_is_filtered, new_vm_needs_the_operator,
                 descriptors_block_no_user):
        step(lab)


if __name__ == "__main__":
    run(body, node_count=1, token_ms=5000, programs={"restic": "restic"})
