"""Controls the power and the services of one lab node.

A node is powered on exactly while its init process exists. The methods can be called from any
process, including the BMC's power script. A lock file serializes power changes.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import time
import uuid

from . import configs, network, platforms
from .freezer import Freezer, pids_in_namespace
from .system import (
    LabError, ProcessId, file_lock, load_process, read_json, run, spawn_detached, write_file,
    write_json,
)
from .wait import wait_until

# The node's disk: these paths are private and survive reboots. Others are shared with the machine.
OWN_FOLDERS = (
    "/etc/corosync", "/etc/libvirt", "/etc/clusterd", "/etc/pki", "/var/lib/corosync",
    "/var/lib/libvirt", "/var/lib/clusterd", "/var/cache/libvirt", "/var/log",
    "/var/lib/clusterd-scratch", "/var/cache/clusterd",
)
OWN_FILES = ("/etc/machine-id", "/etc/hosts")
# libvirt 12.1 encrypts stored secrets with a key that systemd passes to it in such a directory.
CREDENTIALS = "/var/lib/libvirt/credentials"
BOOT_TIMEOUT = 10.0
SHUTDOWN_TIMEOUT = 60.0
HOOK = "clusterd-qemu-hook"
BEACON = "clusterd-beacon"


class Node:
    """The node `name` of a lab."""

    def __init__(self, topology, name):
        self.topology = topology
        self.plan = topology.plan(name)
        self.name = name
        self.is_satellite = self.plan in topology.satellites
        self.directory = topology.node_directory(name)
        self._freezer = Freezer(topology.namespace(name))

    # --- Paths ---

    def disk(self, path):
        """Returns the machine's path for a node's `path` in OWN_FOLDERS or OWN_FILES."""
        return os.path.join(self.directory, "disk", path.lstrip("/"))

    def control(self, kind, service=""):
        return os.path.join(self.directory, "control", kind, service)

    def live_path(self, path):
        """Returns the machine's path for any `path` of the running node, such as /run."""
        return f"/proc/{self._require_init().pid}/root{path}"

    @property
    def libvirt_uri(self):
        """The URI of this node's libvirt, for clients outside the node."""
        return f"qemu:///system?socket={self.live_path('/run/libvirt/libvirt-sock')}"

    # --- Installation ---

    def install(self):
        """Writes the node's disk: configuration, machine id, secrets."""
        for folder in self._own_folders:
            os.makedirs(self.disk(folder), exist_ok=True)
        for kind in ("held", "crash", "clock", "state"):
            os.makedirs(self.control(kind), exist_ok=True)
        machine_id = uuid.uuid4()
        write_file(self.disk("/etc/machine-id"), machine_id.hex + "\n")
        write_file(self.disk("/etc/hosts"), configs.hosts(self.topology))
        self.write_corosync_conf(with_satellites=self.is_satellite)
        if self.is_satellite:
            write_file(self.disk(configs.SATELLITE_ID_FILE), f"{self.plan.index}\n")
        write_file(self.disk("/etc/corosync/authkey"), configs.corosync_key(self.topology), 0o400)
        write_file(self.disk("/etc/libvirt/libvirtd.conf"), configs.libvirtd_conf(self.plan))
        write_file(self.disk("/etc/libvirt/qemu.conf"), configs.QEMU_CONF)
        write_file(self.disk(f"{CREDENTIALS}/secrets-encryption-key"), uuid.uuid4().hex, 0o400)
        write_file(self.disk("/etc/clusterd/clusterd.yaml"), configs.CLUSTERD_YAML)
        write_file(self.disk(configs.SECRET_FILE), self.topology.bmc_password + "\n", mode=0o600)
        os.chmod(os.path.dirname(self.disk(configs.SECRET_FILE)), 0o700)

    def write_corosync_conf(self, with_satellites):
        write_file(self.disk("/etc/corosync/corosync.conf"),
                   configs.corosync_conf(self.topology, with_satellites))

    def _install_hook(self):
        source = os.path.join(self.topology.bin_directory, HOOK)
        target = self.disk("/etc/libvirt/hooks/qemu.d/clusterd")
        if os.path.exists(source):
            os.makedirs(os.path.dirname(target), exist_ok=True)
            shutil.copyfile(source, target)
            os.chmod(target, 0o755)

    # --- Power ---

    @property
    def init(self):
        """The ProcessId of the node's init, or None if the node is off."""
        return load_process(self._init_file)

    @property
    def powered(self):
        return self.init is not None

    def boot(self):
        """Powers the node on, without waiting for its services. Returns False if it was on."""
        with self._power_lock():
            if self.powered:
                return False
            shutil.rmtree(self.control("state"), ignore_errors=True)
            os.makedirs(self.control("state"))
            self._install_hook()
            write_json(self._init_plan_file, self._init_plan())
            network.plug(self.topology, self.plan)
            script = os.path.join(os.path.dirname(__file__), "node_init.py")
            launcher = spawn_detached(
                [*network.enter(self.topology.namespace(self.name)), "unshare", "--pid", "--fork",
                 "--kill-child=KILL", "--mount", "--uts", "--ipc",
                 *platforms.enter(self.topology, self.name),
                 "/usr/bin/python3", "-B", "-E", "-s", script, self._init_plan_file],
                log=self.init_log, before_exec=self._freezer.adopt_self,
            )
            wait_until(lambda: self.powered or not launcher.alive(), BOOT_TIMEOUT, "boot", 0.005)
            if not self.powered:
                raise LabError(f"{self.name} failed to boot; see {self.init_log}")
            return True

    def power_cut(self):
        """Unplugs the node's network, then kills all its processes. Returns False if it was off.

        All processes have exited when this returns, so the BMC may then report "off".
        """
        with self._power_lock():
            init = self.init
            if init is None:
                return False
            network.unplug(self.topology, self.plan)
            if self.frozen:
                # Frozen processes cannot exit. With SIGKILL pending, they exit as soon as they are
                # thawed.
                for pid in pids_in_namespace(init.pid):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                init.signal(signal.SIGKILL)
                self._freezer.thaw(init.pid)
            init.kill()
            return True

    def shutdown(self):
        """Stops the services in reverse order, and then powers the node off."""
        init = self.init
        if init is None:
            return
        init.signal(signal.SIGTERM)
        if not init.wait_gone(SHUTDOWN_TIMEOUT):
            raise LabError(f"{self.name} did not shut down within {SHUTDOWN_TIMEOUT:g} s")
        with self._power_lock():
            if not self.powered:
                network.unplug(self.topology, self.plan)

    # --- Freezing ---

    def freeze(self):
        """Suspends all processes of the node, including guests. Its network links stay up."""
        with self._power_lock():
            self._freezer.freeze(self._require_init().pid)

    def thaw(self):
        with self._power_lock():
            self._freezer.thaw(self._require_init().pid)

    def stall(self, seconds):
        """Freezes the node, and thaws it after `seconds`."""
        self.freeze()
        time.sleep(seconds)
        self.thaw()

    @property
    def frozen(self):
        init = self.init
        return init is not None and self._freezer.frozen(init.pid)

    # --- Commands ---

    def enter(self):
        """Returns the prefix that makes a command line run inside the node."""
        return ["nsenter", "-t", str(self._require_init().pid), "-n", "-m", "-p", "-u", "-i", "--"]

    def environment(self):
        path = f"{self.topology.bin_directory}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
        return {"PATH": f"{path}:/sbin:/bin", "HOME": "/root", "LC_ALL": "C",
                "TERM": os.environ.get("TERM", "dumb")}

    def run(self, argv, *, check=True, timeout=30.0, stdin_text=None):
        """Runs a command in the node; see system.run."""
        limited = [*self.enter(), "timeout", "-s", "KILL", f"{timeout:g}", *map(str, argv)]
        return run(limited, check=check, timeout=timeout + 3.0, stdin_text=stdin_text,
                   env=self.environment())

    def popen(self, argv, **options):
        """Starts a command in the node and returns its Popen. A power cut kills the command."""
        return subprocess.Popen([*self.enter(), *argv], env=self.environment(), **options)

    def configure_network(self, lines):
        """Runs commands of `ip` on the node's interfaces. Raises CommandFailed if one fails."""
        network.batch(self.topology.namespace(self.name), lines)

    # --- Services ---

    @property
    def membership_service(self):
        """The service by which the other nodes detect that this host is alive."""
        return "beacon" if self.is_satellite else "corosync"

    def services(self):
        """Returns {name: {state, pid in the node, starts, last_exit}}, or {} while powered off."""
        if not self.powered:
            return {}
        plan = read_json(self._init_plan_file)
        return {service["name"]: read_json(self.control("state", service["name"]))
                or {"state": "waiting", "pid": None, "starts": 0, "last_exit": ""}
                for service in plan["services"]}

    def service_pid(self, service):
        """Returns a service's pid in the machine's namespace, or None if it is not running."""
        inner = self.services().get(service, {}).get("pid")
        return None if inner is None else self._host_pid(inner)

    def kill_service(self, service, number=signal.SIGKILL):
        """Signals a service, which init then restarts. Returns False if it was not running."""
        pid = self.service_pid(service)
        identity = pid and ProcessId.of(pid)
        return bool(identity) and identity.signal(number)

    def hold_service(self, service, number=signal.SIGKILL):
        """Signals a service and keeps it stopped, even across reboots, until release_service."""
        write_file(self.control("held", service), "")
        self._reload_init()
        self.kill_service(service, number)

    def crash_service(self, service, life_seconds):
        """Makes init kill the service `life_seconds` after each start."""
        write_file(self.control("crash", service), f"{life_seconds:g}")
        self._reload_init()

    def release_service(self, service):
        """Undoes hold_service and crash_service. The service starts immediately."""
        for kind in ("held", "crash"):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self.control(kind, service))
        self._reload_init()

    # --- Clock and files ---

    def set_wall_clock(self, ahead_seconds):
        """Offsets the wall clock of clusterd's programs that were started after the first call."""
        write_file(self.control("clock", "wall"), f"{ahead_seconds:+d}\n")

    @property
    def boot_id(self):
        with open(self.live_path(configs.BOOT_ID_FILE), encoding="ascii") as file:
            return file.read().strip()

    @property
    def init_log(self):
        return os.path.join(self.directory, "init.log")

    @property
    def _init_file(self):
        return os.path.join(self.directory, "init.pid")

    @property
    def _init_plan_file(self):
        return os.path.join(self.directory, "init.json")

    @property
    def _own_folders(self):
        return (*OWN_FOLDERS, *self.topology.own_folders)

    def _power_lock(self):
        return file_lock(os.path.join(self.directory, "power.lock"))

    def _require_init(self):
        init = self.init
        if init is None:
            raise LabError(f"{self.name} is powered off")
        return init

    def _host_pid(self, inner):
        for pid in pids_in_namespace(self._require_init().pid):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/status", encoding="ascii",
                                                    errors="replace") as file:
                for line in file:
                    if line.startswith("NSpid:") and line.split()[-1] == str(inner):
                        return pid
        return None

    def _reload_init(self):
        init = self.init
        if init is not None:
            init.signal(signal.SIGHUP)

    def _init_plan(self):
        binds = [[self.disk(path), path] for path in (*self._own_folders, *OWN_FILES)]
        return {
            "name": self.name, "binds": binds, "boot_id_file": configs.BOOT_ID_FILE,
            "init_file": self._init_file, "control": self.control("").rstrip("/"),
            "environment": self.environment(), "services": self._service_plans(),
        }

    def _service_plans(self):
        """Returns the fields of each supervisor.Service, in start order."""
        if self.is_satellite:
            services = [{
                "name": "beacon", "argv": [os.path.join(self.topology.bin_directory, BEACON)],
                "notifies": False, "first_delay": 0.1, "max_delay": 0.1,
                "log": "/var/log/beacon.log", "priority": 40,  # as in clusterd-beacon.service
            }]
        else:
            services = [{
                # Debian's unit does not restart Corosync either.
                "name": "corosync", "argv": ["corosync", "-f"], "restarts": False,
                "log": "/var/log/corosync.out",
            }]
        if self.topology.qdevice:
            services.append({
                "name": "qdevice", "argv": ["corosync-qdevice", "-f"], "after": ["corosync"],
                "log": "/var/log/qdevice.log",
            })
        services.append({
            "name": "libvirtd", "first_delay": 0.1, "log": "/var/log/libvirtd.log",
            "argv": ["env", f"CREDENTIALS_DIRECTORY={CREDENTIALS}", "libvirtd", "-l"],
        })
        watchdog = os.path.join(self.topology.bin_directory, "clusterd-watchdog")
        if os.access(watchdog, os.X_OK) and not self.is_satellite:
            services.append({
                "name": "watchdog", "argv": [watchdog], "notifies": False, "first_delay": 0.1,
                "log": "/var/log/watchdog.log",
            })
        heartbeat = os.path.join(self.topology.bin_directory, "clusterd-heartbeat")
        if os.access(heartbeat, os.X_OK):
            services.append({
                "name": "heartbeat", "argv": [heartbeat], "notifies": False, "first_delay": 0.1,
                "log": "/var/log/heartbeat.log",
            })
        clusterd = os.path.join(self.topology.bin_directory, "clusterd")
        if os.access(clusterd, os.X_OK):
            services.append({
                "name": "clusterd", "argv": [clusterd],
                "after": [self.membership_service, "libvirtd"],
                "notifies": False, "owns_session": True, "log": "/var/log/clusterd.log",
                "watchdog": 8.0,  # WatchdogSec in clusterd.service
            })
        return [*services, *self.topology.services]
