"""A cluster for `clusterctl drill`, with one production VM that no drill may disturb."""

import json
import pathlib
import subprocess

from . import backups, declarations, generated_vms, network, view
from .cluster import Reply
from .scenario import expect
from .watchdog import Watchdog

VM = "web1"
DEADLINE = 300.0
LEASE, TIMEOUT = 12, 3
PROGRAMS = {"bindfs": "bindfs", "restic": "restic"}


class DrillLab:
    """Needs a lab with `shared_files`. The VM prefers `home`. The watchdogs of the nodes in
    `broken` accept their keepalives, but never fire. Without `armed`, they are default
    watchdogs that stay off, because no storage has a heartbeat."""

    def __init__(self, scenario, home, broken=(), armed=True):
        self.cluster = cluster = scenario.cluster
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.repository = backups.Repository(cluster)
        self.watchdogs = {name: Watchdog(node) for name, node in cluster.nodes.items()}
        for name, watchdog in self.watchdogs.items():
            watchdog.start(3600 if name in broken else TIMEOUT)
            if not armed:
                watchdog.arm_by_default()
        self.storage.mkdir()
        self.repository.create()
        cluster.initialize(
            workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 2), bmcs=True,
            migration=declarations.MIGRATION, sections=backups.section([self.repository]),
            watchdog=f"{{ lease: {LEASE}s, timeout: {TIMEOUT}s }}",
            **({} if armed else {"on_quorum_loss": "auto",
                                 "settings": "automatic_heartbeats: false"}))
        view.wait_online(cluster)
        image = f"{cluster.topology.shared_directory}/web1.img"
        self._content = generated_vms.write_sector_image(image)
        generated_vms.require_applied(
            cluster, storage={"shared": {"directory": str(self.storage)}},
            vms={VM: {"memory": "64MiB", "placement": {"prefer": [home]}, "backup": {},
                      "disks": {"vda": {"image": image}},
                      "networks": {"eth0": {"bridge": network.GUEST_BRIDGE}}}})
        view.wait_vms(cluster, "n1", {VM: home})
        if armed:
            view.wait_armed(cluster, "n1")
        self._since = view.last_event(cluster, "n1")

    def drill(self, *words):
        """Runs a drill on n1 to its end, and returns the Reply."""
        return self.finish(self.begin(*words))

    def begin(self, *words):
        """Starts a drill on n1, and returns its Popen."""
        return self.cluster.node("n1").popen(
            ["timeout", str(DEADLINE), "clusterctl", "--json", "drill", *words], text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def read(self, process, until=None, others=None):
        """Returns the documents of a drill up to the result of the step `until`, or to its end.
        Adds its other lines to `others`."""
        documents = []
        for line in process.stdout:
            if not line.startswith("{"):
                print(f"    {line.rstrip()}", flush=True)
                if others is not None:
                    others.append(line)
                continue
            documents.append(json.loads(line))
            if documents[-1]["result"] == "in_progress":
                notice, = documents[-1]["notices"]
                print(f"    {notice['message']}", flush=True)
                if until and notice["args"].get("step") == until:
                    break
        return documents

    def finish(self, process):
        others = []
        documents = self.read(process, others=others)
        return Reply(process.wait(), documents, "".join(others))

    def status(self):
        return view.status(self.cluster, "n1")

    def node(self, name):
        return next(node for node in self.status()["nodes"] if node["name"] == name)

    def alarms(self):
        return {alarm["code"] for alarm in self.status()["alarms"]}

    def boots(self):
        return {name: node.init for name, node in self.cluster.nodes.items()}

    def require_clean(self):
        """Fails if a drill has left anything, or has restarted the VM or changed its disk."""
        status = self.status()
        expect(status["drill"]["run"] is None, f"no drill remains: {status['drill']}")
        expect([vm["name"] for vm in status["vms"]] == [VM], f"only {VM} is declared")
        expect(all(node["state"] == "online" for node in status["nodes"]), "no node is drained")
        disks = [path for path in self.storage.iterdir() if not path.name.startswith(".clusterd")]
        expect(len(disks) == len(generated_vms.volumes(self.cluster)) == 1, f"one disk: {disks}")
        expect(generated_vms.read_image(disks[0]) == generated_vms.after_boot(self._content),
               f"{VM} has its data")
        starts = [event for event in view.events(self.cluster, "n1", self._since)
                  if event["kind"] == "vm_starting" and event["vm"] == VM]
        expect(not starts, f"{VM} has never restarted: {starts}")


def results(reply):
    """Returns {(step, subject): result} of a drill that has begun."""
    return {(one["step"], one["subject"]): one["result"] for one in reply.final["steps"]}


def require_passed(reply, steps):
    """Fails unless the drill has passed, and so has each (step, subject) in `steps`."""
    expect(reply.returncode == 0, f"the drill passes: {reply.final['notices']}")
    passed = {key for key, result in results(reply).items() if result == "passed"}
    expect(steps <= passed, f"these steps pass too: {steps - passed}")


def failures(reply):
    """Returns the (step, subject) of each step that has failed."""
    return {key for key, result in results(reply).items() if result == "failed"}
