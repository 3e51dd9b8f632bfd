"""The process of redfish.py: the part of Redfish (DSP0266) that fencing uses.

    python3 -m clusterlab.redfish_server LAB-DIRECTORY FOLDER
"""

import base64
import http.server
import json
import os
import socketserver
import ssl
import sys
import threading

from . import configs
from .hosts import node_of
from .redfish import HOST_SYSTEM, OTHER_SYSTEM
from .system import write_file
from .topology import Topology

ROOT = "/redfish/v1"
ACCOUNTS = ROOT + "/AccountService/Accounts"
RESET = "/Actions/ComputerSystem.Reset"
OTHER_UUID = "5e1f0000-1111-4222-8333-944445555666"


def link(uri):
    return {"@odata.id": uri}


class Bmc(socketserver.ThreadingTCPServer):
    """The BMC of the node `plan`."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, topology, plan, folder):
        super().__init__((plan.bmc_address, 443), Handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{folder}/certificate.pem", f"{folder}/key.pem")
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        login = f"{configs.BMC_USER}:{topology.bmc_password}".encode()
        self.authorization = "Basic " + base64.b64encode(login).decode()
        self._plan = plan
        self._node = node_of(topology, plan.name)
        self._files = os.path.join(folder, plan.name)
        self._other_is_on = True

    def settings(self):
        with open(self._files + ".json", encoding="ascii") as file:
            return json.load(file)

    def documents(self):
        """Returns {URI: resource}."""
        settings = self.settings()
        systems = {HOST_SYSTEM: (str(configs.system_uuid(self._plan)), self._node.powered)}
        if settings["second_system"]:
            systems[OTHER_SYSTEM] = (OTHER_UUID, self._other_is_on)
        return {
            ROOT: {"Systems": link(ROOT + "/Systems"),
                   "AccountService": link(ROOT + "/AccountService")},
            ROOT + "/Systems": {"Members": [link(uri) for uri in systems]},
            ROOT + "/AccountService": {"Accounts": link(ACCOUNTS)},
            # The first account cannot be read, like that of another user.
            ACCOUNTS: {"Members": [link(ACCOUNTS + "/1"), link(ACCOUNTS + "/2")]},
            ACCOUNTS + "/2": {"UserName": configs.BMC_USER, "RoleId": settings["role"]},
            **{uri: {"UUID": uuid if settings["has_uuid"] else None,
                     "PowerState": "On" if is_on else "Off",
                     "Actions": {"#ComputerSystem.Reset": {"target": uri + RESET}}}
               for uri, (uuid, is_on) in systems.items()},
        }

    def reset(self, system, kind):
        """Executes a command, and returns the HTTP status."""
        with open(self._files + ".resets", "a", encoding="ascii") as file:
            file.write(f"{system} {kind}\n")
        if self.settings()["role"] == "ReadOnly":
            return 403
        if kind not in ("On", "ForceOff") or system not in (HOST_SYSTEM, OTHER_SYSTEM):
            return 400
        if system == OTHER_SYSTEM:
            self._other_is_on = kind == "On"
        elif kind == "On":
            self._node.boot()
        else:
            self._node.power_cut()
        return 200


class Handler(http.server.BaseHTTPRequestHandler):
    """One request."""

    def do_GET(self):  # noqa: N802
        document = self.server.documents().get(self.path)
        if self.path == ROOT or self._admit():
            self._reply(200 if document else 404, document or {})

    def do_POST(self):  # noqa: N802
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self._admit():
            self._reply(self.server.reset(self.path.removesuffix(RESET), request["ResetType"]), {})

    def _admit(self):
        is_known = self.headers["Authorization"] == self.server.authorization
        if not is_known:
            self._reply(401, {})
        return is_known

    def _reply(self, status, document):
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main():
    directory, folder = sys.argv[1:]
    topology = Topology.load_from(directory)
    for plan in topology.nodes:
        threading.Thread(target=Bmc(topology, plan, folder).serve_forever).start()
    write_file(os.path.join(folder, "ready"), "")


if __name__ == "__main__":
    main()
