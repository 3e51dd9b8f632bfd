"""Changes a running VM with virsh, and follows what the cluster records about it."""

import os
import time

from .guest_exec import virsh_of
from .system import write_file
from .view import vms
from .wait import wait_until


class Definition:
    """One VM of a lab, as the node `via` reports it."""

    def __init__(self, scenario, name, via):
        self._scenario = scenario
        self._cluster = scenario.cluster
        self._name = name
        self._via = via
        self._directory = os.path.join(self._cluster.topology.directory, "declarations")
        self._xml = os.path.join(self._directory, "domains", f"{name}.xml")

    def virsh(self, command, *words):
        """Runs a virsh command for the VM on its node, and returns the output."""
        return virsh_of(self._cluster)(self._name, command, self._name, *words)

    def report(self):
        return vms(self._cluster, self._via)[self._name]["definition"]

    def drift(self):
        """Returns {device: its running source, or None if it is detached}."""
        return {one["device"]: one["running"] for one in self.report()["drift"]}

    def wait_changes(self, deadline=180.0):
        """Waits until no live change remains. Returns {device: why it waits for a restart}."""
        def done():
            pending = self.report()["pending"]
            tasks = self._cluster.ctl(self._via, "task", "list", "--json")["tasks"]
            return all(one["needs_restart"] for one in pending) and all(
                task["state"] == "ended" for task in tasks if task["kind"] == "reconfigure")
        wait_until(done, deadline, f"the live changes of {self._name} have ended", 0.3)
        return {one["device"]: one["reason"] for one in self.report()["pending"]}

    def wait_drift(self, expected):
        wait_until(lambda: self.drift() == expected, 30.0, f"the drift is {expected}", 0.1)

    def change(self, device, source, *command):
        """Runs a virsh command, and waits until the drift has the new source."""
        self.virsh(*command)
        done = time.monotonic()
        wait_until(lambda: self.drift().get(device, False) == source, 30.0,
                   f"{device} has the source {source}")
        elapsed = time.monotonic() - done
        self._scenario.measured(f"{command[0]} is in the log after", elapsed)

    def snapshot(self, name, wait=True):
        """Switches vda to a new overlay, and returns its path. See `change` for `wait`."""
        path = os.path.join(self._cluster.topology.shared_directory, f"{name}.qcow2")
        command = ("snapshot-create-as", name, "--disk-only", "--atomic", "--no-metadata",
                   "--diskspec", f"vda,file={path}")
        if wait:
            self.change("disk/vda", path, *command)
        else:
            self.virsh(*command)
        return path

    def declared(self):
        """Returns the content of the VM's XML file."""
        with open(self._xml, encoding="utf-8") as file:
            return file.read()

    def apply(self, xml, *options):
        """Replaces the VM's XML file and applies the lab's files. Returns the Reply."""
        write_file(self._xml, xml)
        return self._cluster.ctl_json(self._via, "apply", "-f",
                                      os.path.join(self._directory, "lab.yaml"), *options,
                                      confirm=True)
