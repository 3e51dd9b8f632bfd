#!/usr/bin/python3
# ctest: full
"""The dry run asks the nodes, of which n4 is a satellite, and reports drift on every run."""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import generated_vms, network, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DRIFT = 5


class Steps:
    def __init__(self, scenario):
        self.step = scenario.step
        self.cluster = scenario.cluster
        self.storage = pathlib.Path(self.cluster.topology.shared_directory, "vms")
        self.storage.mkdir()
        self.image = os.path.join(self.cluster.topology.shared_directory, "system.raw")
        generated_vms.write_sector_image(self.image)

    def apply(self, *options, image=None, eth0=None, **keys):
        web = {"memory": "64MiB", "disks": {"vda": {"image": image or self.image}},
               "networks": {"eth0": eth0 or {"bridge": network.GUEST_BRIDGE}}, **keys}
        return generated_vms.apply(self.cluster, *options, vms={"web": web},
                                   storage={"shared": {"directory": str(self.storage)}})

    def reject_what_no_node_has(self):
        self.step("what no node provides is an error, and nothing is changed")
        for code, keys in (("image_missing", {"image": self.image + ".absent"}),
                           ("need_missing", {"eth0": {"bridge": "absent0"}}),
                           ("need_missing", {"isos": ["/absent.iso"]}),
                           ("need_unsuitable",
                            {"eth0": {"bridge": network.GUEST_BRIDGE, "vlan": 20}}),
                           ("need_rejected", {"cpu": "NoSuchModel"})):
            reply = self.apply(**keys)
            expect(reply.returncode == 1 and reply.has(code), f"{keys} has {code}: {reply}")
        expect(not list(self.storage.iterdir()), "the storage is still empty")
        expect(not view.vms(self.cluster, "n1"), "no VM is declared")

    def warn_about_some_nodes(self):
        self.step("a bridge that only the satellite has decides the node and the reserve")
        self.cluster.node("n4").run(["ip", "link", "add", "rare0", "up", "type", "bridge"])
        reply = self.apply("--dry-run", eth0={"bridge": "rare0"})
        expect(reply.returncode == 0 and reply.has("plan_nodes_lack", nodes=["n1", "n2", "n3"]),
               f"the other nodes are named: {reply}")
        expect([one["node"] for one in reply.final["consequences"]] == ["n4"], f"on n4: {reply}")
        expect(not reply.final["reserve"]["capacity"]["ok"], f"it has no reserve: {reply}")

    def leave_unchecked(self):
        self.step("a node whose checks hang is not counted as ready")
        node = self.cluster.node("n3")
        checker = node.run(["pgrep", "-x", "clusterd-check"]).stdout.split()
        node.run(["kill", "-STOP", *checker])
        try:
            reply = self.apply("--dry-run")
        finally:
            node.run(["kill", "-CONT", *checker])
        expect(reply.returncode == 0 and reply.has("plan_needs_unchecked", nodes=["n3"])
               and not reply.final["reserve"]["ok"], f"n3 is unchecked: {reply}")
        # libvirt may have dropped the stopped checker, which then pauses its validations.
        wait_until(lambda: not self.apply("--dry-run").has("plan_needs_unchecked"), 120.0,
                   "n3 answers again", 1.0)

    def expect_drift(self, code, **keys):
        reply = self.apply("--dry-run", "--exit-code", **keys)
        expect(reply.returncode == (DRIFT if code else 0) and (not code or reply.has(code)),
               f"the drift is {code}: {reply}")

    def report_drift(self):
        self.step("a VM that was stopped by hand, and a changed image, are drift until they end")
        reply = self.apply()
        expect(reply.returncode == 0 and not reply.has("plan_needs_unchecked"), f"{reply}")
        wait_until(lambda: view.vms(self.cluster, "n1")["web"]["state"] == "running", 60.0,
                   "web runs", 0.2)
        self.expect_drift(None)
        self.cluster.ctl("n1", "vm", "stop", "web", "--force")
        self.expect_drift("drift_state")
        changed = {"state": "stopped", "image": self.image + ".newer"}
        for _ in range(2):
            expect(self.apply(**changed).returncode == 0, "the change is applied")
            self.expect_drift("drift_first_boot_data", **changed)
        expect(self.apply("--accept-drift", "web", **changed).returncode == 0, "it is accepted")
        self.expect_drift(None, **changed)


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 4))
    view.wait_online(cluster, deadline=120)
    steps = Steps(scenario)
    steps.reject_what_no_node_has()
    steps.warn_about_some_nodes()
    steps.leave_unchecked()
    steps.report_drift()


if __name__ == "__main__":
    run(body, node_count=4, satellites=1, token_ms=5000, shared_files=True,
        programs={"bindfs": "bindfs"})
