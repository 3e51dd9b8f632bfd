#!/usr/bin/python3
# ctest: full
"""The seed disks of a template and its clone have the declared data, and no address is given
twice."""

import os
import pathlib
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import generated_vms, network, system, view  # noqa: E402
from clusterlab.generated_vms import DEADLINE  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

USER_DATA = "#cloud-config\nusers: [{name: anna}]\n"
NETWORK_CONFIG = "version: 2\nethernets: {uplink: {match: {driver: virtio_net}, dhcp4: true}}\n"
TEMPLATE = f"""vms:
  template:
    state: stopped
    memory: 128MiB
    disks: {{ vda: {{ image: ../disk.raw }} }}
    networks: {{ eth0: {{ bridge: {network.GUEST_BRIDGE} }} }}
    cloud_init: {{ user_data_file: a.yaml, network_config_file: b.yaml }}
"""


class Steps:
    def __init__(self, cluster):
        self.cluster = cluster
        self.home = pathlib.Path(cluster.topology.directory)
        self.files = self.home / "vms"
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")

    def ctl(self, *words, code=0):
        done = self.cluster.ctl_result("n1", *map(str, words), timeout=DEADLINE)
        output = done.stdout + done.stderr
        expect(code in (None, done.returncode), f"{words} exits with {code}: {output}")
        return done.returncode, output

    def seed(self, vm):
        volume, = self.storage.glob(f"{vm}-seed-*")
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, "iso").write_bytes(generated_vms.read_image(volume))
            system.run(["xorriso", "-osirrox", "on", "-indev", f"{folder}/iso",
                        "-extract", "/", f"{folder}/files"])
            return {one.name: one.read_bytes().decode()
                    for one in pathlib.Path(folder, "files").iterdir()}

    def require_declared_data(self, vm):
        seed = self.seed(vm)
        expect((seed["user-data"], seed["network-config"]) == (USER_DATA, NETWORK_CONFIG)
               and "qemu-guest-agent" in seed["vendor-data"], f"{vm} has the data: {seed}")

    def declare(self):
        """a template gets its data from files that Windows has saved, and its export is exact"""
        self.storage.mkdir()
        self.files.mkdir()
        generated_vms.write_sector_image(self.home / "disk.raw")
        generated_vms.require_applied(self.cluster,
                                      storage={"vms": {"directory": str(self.storage)}})
        for name, text in (("a", USER_DATA), ("b", NETWORK_CONFIG), ("template", TEMPLATE)):
            (self.files / f"{name}.yaml").write_text(text, encoding="utf-8-sig", newline="\r\n")
        self.ctl("apply", "-f", self.files)
        self.require_declared_data("template")
        self.ctl("config", "export", "--to", self.home / "export")
        for path in (self.files, self.home / "export"):
            self.ctl("apply", "-f", path, "--dry-run", "--exit-code")

    def clone(self):
        """a clone gets that data only until the template has run"""
        self.ctl("vm", "clone", "template", "early", "--to", self.files)
        self.require_declared_data("early")
        self.ctl("vm", "start", "template")
        self.ctl("vm", "stop", "template", "--force")
        _, output = self.ctl("vm", "clone", "template", "late", "--to", self.files)
        expect("anna" not in self.seed("late")["user-data"], "the user data does not run again")
        expect("user_data" in output and "network_config" in output, f"it is named: {output}")

    def race(self):
        """of parallel commands that declare one address, one succeeds"""
        def create(name):
            return self.ctl("vm", "create", name, "--disk=4MiB", "--memory=128MiB", "--stopped",
                            "--network", f"{network.GUEST_BRIDGE},address=192.0.2.10/24",
                            "--to", self.files, code=None)
        with ThreadPoolExecutor() as pool:
            results = sorted(pool.map(create, ("one", "two", "three")))
        expect(results[0][0] == 0 and
               all(code != 0 and "is also the address" in text for code, text in results[1:]),
               f"only one has the address: {results}")


def body(scenario):
    scenario.cluster.initialize(workers=[], vm_capacity={"n1": 4})
    view.wait_online(scenario.cluster)
    steps = Steps(scenario.cluster)
    for step in (steps.declare, steps.clone, steps.race):
        scenario.step(step.__doc__)
        step()


if __name__ == "__main__":
    run(body, node_count=1, shared_files=True, programs={"xorriso": "xorriso", "bindfs": "bindfs"})
