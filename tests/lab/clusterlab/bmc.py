"""Emulates the BMC and the PDU outlet of a node, each with an ipmi_sim process on the switch.

ipmi_sim runs power_switch.py to control the node's power. A BMC keeps running while its node is
off. A stopped BMC loses its address, so requests time out as if it had no power.
"""

import contextlib
import os
import signal
import sys

from . import bmc_sensors, configs, network
from .system import LabError, load_process, run, save_process, spawn_detached, write_file
from .wait import wait_until

START_TIMEOUT = 30.0  # several start at once, possibly on a busy machine


class Bmc:
    """The BMC of the node `plan`."""

    def __init__(self, topology, plan):
        self._topology = topology
        self._plan = plan
        self._address = plan.bmc_address
        self.directory = topology.bmc_directory(plan.name)

    @property
    def running(self):
        return load_process(self._pid_file) is not None

    def start(self):
        """Clears all faults, starts the BMC if necessary, and waits until it responds."""
        self.set_lying(False)
        self.set_delay(0)
        for sensor in bmc_sensors.SENSORS:
            self.set_sensor_failed(sensor, False)
        if self.running:
            return
        script = os.path.join(os.path.dirname(__file__), "power_switch.py")
        command = (f"{sys.executable} -B -E -s {script} {self._topology.directory}"
                   f" {self._plan.name} {self.directory}")
        lan, commands = os.path.join(self.directory, "lan.conf"), self._file("emu.cmds")
        settings = configs.ipmi_lan(self._topology, self._plan, self._address, command)
        write_file(lan, settings, mode=0o600)
        write_file(commands, configs.IPMI_COMMANDS + bmc_sensors.emulator_commands(self.directory))
        state = self._file("state")
        os.makedirs(state, exist_ok=True)
        network.set_switch_address(self._topology, self._address, present=True)
        process = spawn_detached(
            [*network.enter(self._topology.switch_namespace), "ipmi_sim", "-c", lan, "-f", commands,
             "-s", state, "-n"],
            log=self._file("ipmi_sim.log"),
        )
        save_process(self._pid_file, process)
        wait_until(self._responds, START_TIMEOUT, f"the BMC of {self._plan.name} responds")

    def replace_with_pyghmi(self):
        """Runs pyghmi instead of ipmi_sim until stop(). Its only fault is that of set_lossy()."""
        self.stop()
        network.set_switch_address(self._topology, self._address, present=True)
        script = os.path.join(os.path.dirname(__file__), "pyghmi_bmc.py")
        save_process(self._pid_file, spawn_detached(
            [*network.enter(self._topology.switch_namespace), sys.executable, "-B", script,
             self._topology.directory, self._plan.name, self._address, self._file("lossy")],
            log=self._file("pyghmi.log")))
        wait_until(self._responds, START_TIMEOUT, f"the BMC of {self._plan.name} responds")

    def set_lossy(self, lossy):
        """While `lossy`, pyghmi ignores the first two packets of each run of ipmitool. With the
        timeouts of fence_ipmilan, that delays the run by 5 s."""
        self._set_flag("lossy", "1" if lossy else None)

    def stop(self):
        """Stops the BMC. Commands that it has not yet carried out are lost."""
        network.set_switch_address(self._topology, self._address, present=False)
        process = load_process(self._pid_file)
        if process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # also kills a delayed power_switch.py
            process.kill()

    def set_lying(self, lying):
        """While `lying`, the BMC always reports "off" and ignores power commands."""
        self._set_flag("lie", "1" if lying else None)

    def set_delay(self, seconds):
        """Delays every query and command."""
        self._set_flag("delay", f"{seconds:g}" if seconds else None)

    def set_sensor_failed(self, sensor, failed):
        """Fails or repairs one of bmc_sensors.SENSORS. The BMC reports it within a second."""
        bmc_sensors.set_failed(self.directory, sensor, failed)

    def command(self, *words, timeout=30.0):
        """Runs ipmitool and returns its output, as in command("chassis", "power", "off")."""
        return run(
            [*network.enter(self._topology.switch_namespace), "ipmitool", "-I", "lanplus", "-C",
             "3", "-H", self._address, "-U", configs.BMC_USER, "-E", *words],
            timeout=timeout, env={**os.environ, "IPMI_PASSWORD": self._topology.bmc_password},
        ).stdout.strip()

    def status(self):
        """Returns "stopped", the injected faults, or "ok"."""
        if not self.running:
            return "stopped"
        faults = [name for name in ("lie", "delay") if os.path.exists(self._file(name))]
        return ", ".join(faults) or "ok"

    def _responds(self):
        with contextlib.suppress(LabError):
            return "Chassis Power is" in self.command("chassis", "power", "status", timeout=5.0)
        return False

    def _set_flag(self, name, value):
        if value is not None:
            write_file(self._file(name), value)
        else:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._file(name))

    def _file(self, name):
        return os.path.join(self.directory, name)

    @property
    def _pid_file(self):
        return self._file("ipmi_sim.pid")


class Pdu(Bmc):
    """A second fence device for the node `plan`, with its own address and faults."""

    def __init__(self, topology, plan):
        super().__init__(topology, plan)
        self._address = plan.pdu_address
        self.directory = topology.bmc_directory(f"{plan.name}-pdu")
