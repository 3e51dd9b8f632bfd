"""Emulates an APC MasterSwitch PDU with snmpsim, for fence_apc_snmp. Outlet N feeds node N.

snmpsim runs without privileges, and only records commands (snmp_outlet.py). A thread of the test
acts as the relays.
"""

import contextlib
import os
import shutil
import tempfile
import threading

from . import configs, network
from .system import run, spawn_detached, write_file
from .wait import wait_until

ON, OFF, UNKNOWN = 1, 2, 4  # sPDUOutletCtl in APC's PowerNet MIB
OUTLET_TABLE = "1.3.6.1.4.1.318.1.1.4.4.2.1"
PORT = 1161


class SnmpPdu:
    """The PDU runs while this context manager is entered."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._topology = cluster.topology
        self._address = self._topology.nodes[0].pdu_address
        self._faulty = set()
        self._executed = {name: 0 for name in cluster.nodes}
        self._lock = threading.Lock()
        self._stack = contextlib.ExitStack()
        self._folder = ""

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self._folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="snmp-pdu-"))
            self._write_files()
            network.set_switch_address(self._topology, self._address, present=True)
            stack.callback(self._start_snmpsim().kill)
            wait_until(self._responds, 60.0, "the PDU responds")
            stopped = threading.Event()
            relays = threading.Thread(target=self._run_relays, args=[stopped])
            relays.start()
            stack.callback(relays.join)
            stack.callback(stopped.set)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_error):
        self._stack.close()

    def device(self, name):
        """Returns the declaration of the fence device for a node's outlet."""
        return {"agent": "fence_apc_snmp", "secrets": {"community": configs.SECRET_FILE},
                "options": {"ip": self._address, "ipport": PORT, "snmp_version": "2c",
                            "plug": self._topology.plan(name).index, "power_timeout": 3}}

    def set_fault(self, name, state):
        """Makes an outlet ignore commands, and report `state`. With None, it does not exist."""
        with self._lock:
            self._faulty.add(name)
            self._report(name, state)

    def repair(self, name):
        with self._lock:
            self._executed[name] = len(self.commands(name))
            self._faulty.discard(name)
            self._report(name, ON)

    def switch(self, name, state):
        """Switches an outlet. Its node boots when the power returns."""
        node = self._cluster.node(name)
        if state == OFF:
            node.power_cut()
        elif not node.powered:
            node.boot()
        self._report(name, state)

    def commands(self, name):
        """Returns the states that were requested for an outlet, oldest first."""
        with open(self._file(name) + ".commands", encoding="ascii") as file:
            return [int(line) for line in file]

    def _file(self, name):
        return os.path.join(self._folder, name)

    def _report(self, name, state):
        if state is None:
            os.unlink(self._file(name))
        else:
            write_file(self._file(name), str(state), mode=0o644)

    def _write_files(self):
        for folder in ("data", "cache", "modules"):
            os.mkdir(self._file(folder))
        shutil.copy(os.path.join(os.path.dirname(__file__), "snmp_outlet.py"),
                    self._file("modules/outlet.py"))
        plans = self._topology.nodes
        records = ["1.3.6.1.2.1.1.2.0|6|1.3.6.1.4.1.318.1.3.4.2"]
        records += [f"{OUTLET_TABLE}.3.{one.index}|2:outlet|{self._file(one.name)}"
                    for one in plans]
        records += [f"{OUTLET_TABLE}.4.{one.index}|4|{one.name}" for one in plans]
        records.append("1.3.6.1.6.3.1.1.6.1.0|2|0")  # ends a walk of the table
        # snmpsim selects the file by the community.
        write_file(self._file(f"data/{self._topology.bmc_password}.snmprec"),
                   "\n".join(records) + "\n")
        for one in plans:
            self._report(one.name, ON)
            write_file(self._file(one.name) + ".commands", "")
        run(["chown", "-R", "daemon:daemon", self._folder])

    def _start_snmpsim(self):
        log = os.path.join(self._topology.bmc_directory(self._topology.nodes[0].name), "pdu.log")
        return spawn_detached(
            [*network.enter(self._topology.switch_namespace), "snmpsimd", "--v2c-arch",
             "--process-user=daemon", "--process-group=daemon",
             f"--data-dir={self._file('data')}", f"--cache-dir={self._file('cache')}",
             f"--variation-modules-dir={self._file('modules')}",
             f"--agent-udpv4-endpoint={self._address}:{PORT}"], log=log)

    def _responds(self):
        write_file(self._file("snmp.conf"), f"defCommunity {self._topology.bmc_password}\n",
                   mode=0o600)
        return run([*network.enter(self._topology.switch_namespace), "snmpget", "-m", "", "-v2c",
                    "-r0", f"{self._address}:{PORT}", f"{OUTLET_TABLE}.3.1"], check=False,
                   env={**os.environ, "SNMPCONFPATH": self._folder}).returncode == 0

    def _run_relays(self, stopped):
        while not stopped.wait(0.05):
            with self._lock:
                for name, executed in self._executed.items():
                    for state in self.commands(name)[executed:]:
                        self._executed[name] += 1
                        if name not in self._faulty:
                            self.switch(name, state)
