"""Emulates a Redfish BMC for each node, beside its IPMI BMC. redfish_server.py serves them."""

import json
import os
import sys

from . import configs, network
from .system import run, spawn_detached, write_file
from .wait import wait_until

HOST_SYSTEM = "/redfish/v1/Systems/Host"
OTHER_SYSTEM = "/redfish/v1/Systems/Witness"


class RedfishBmcs:
    """The BMCs run while this context manager is entered."""

    def __init__(self, cluster):
        self._topology = cluster.topology
        self._folder = self._topology.bmc_directory("redfish")
        self._process = None

    def __enter__(self):
        os.makedirs(self._folder, exist_ok=True)
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
             "-nodes", "-subj", "/CN=bmc", "-keyout", self._file("key.pem"),
             "-out", self._file("certificate.pem")])
        for plan in self._topology.nodes:
            self.configure(plan.name)
            write_file(self._file(f"{plan.name}.resets"), "")
        self._process = spawn_detached(
            [*network.enter(self._topology.switch_namespace), sys.executable, "-B", "-m",
             "clusterlab.redfish_server", self._topology.directory, self._folder],
            log=self._file("redfish.log"),
            env={**os.environ, "PYTHONPATH": os.path.dirname(os.path.dirname(__file__))})
        wait_until(lambda: os.path.exists(self._file("ready")), 30.0, "the Redfish BMCs listen")
        return self

    def __exit__(self, *_error):
        self._process.kill()

    def configure(self, name, *, second_system=False, has_uuid=True, role="Operator"):
        """Describes the BMC of a node. A second system is listed last, and has its own power."""
        write_file(self._file(f"{name}.json"), json.dumps(
            {"second_system": second_system, "has_uuid": has_uuid, "role": role}))

    def device(self, name, **options):
        """Returns the declaration of a fence device for the BMC of a node."""
        return {"agent": "fence_redfish", "secrets": {"password": configs.SECRET_FILE},
                "options": {"ip": self._topology.plan(name).bmc_address,
                            "username": configs.BMC_USER, "ssl_insecure": 1, **options}}

    def resets(self, name):
        """Returns [(system URI, reset type)] for the commands that a node's BMC has received."""
        with open(self._file(f"{name}.resets"), encoding="ascii") as file:
            return [tuple(line.split()) for line in file]

    def _file(self, name):
        return os.path.join(self._folder, name)
