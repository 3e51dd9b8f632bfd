"""The service manager of a lab node: a minimal replacement for systemd.

It waits in one select() for SIGCHLD, sd_notify messages, its next deadline, and SIGHUP, which
reloads the control directory. The lab controls the services through these files in that directory:

    held/NAME     While this file exists, the service is not started.
    crash/NAME    The service is killed this many seconds after each start.
    clock/wall    The wall clock offset in seconds, for services started while this file exists.
    state/NAME    The state of the service as JSON, written by the supervisor.
"""

import contextlib
import dataclasses
import errno
import os
import select
import shutil
import signal
import socket
import struct
import subprocess
import time

from clusterlab.system import read_stat, write_json

STOP_TIMEOUT = 20.0
BACKOFF_RESET_AFTER = 60.0  # seconds of uptime that reset the restart delay
CREDENTIALS = struct.Struct("3i")


@dataclasses.dataclass
class Service:
    """The definition of a service, followed by its runtime state."""

    name: str
    argv: list
    log: str
    after: list = dataclasses.field(default_factory=list)  # started once these have settled
    notifies: bool = True  # ready when it sends READY=1, instead of immediately
    restarts: bool = True
    first_delay: float = 1.0  # before the first restart, doubling up to max_delay
    max_delay: float = 10.0
    owns_session: bool = False  # its descendants are killed when it exits (KillMode=control-group)
    watchdog: float = None  # maximum seconds between WATCHDOG=1 messages (WatchdogSec)
    priority: int = None  # for round-robin real-time scheduling (CPUSchedulingPriority)

    process: object = None
    state: str = "waiting"  # waiting, starting, running, backoff, held, ended
    started: float = 0.0
    alive: float = None  # time of its last WATCHDOG=1, if any
    due: float = 0.0
    failures: int = 0
    starts: int = 0
    last_exit: str = ""
    crash_after: float = None

    def settled(self):
        return self.state in ("running", "held", "ended", "backoff")


class Supervisor:
    """Runs `services` until SIGTERM, then stops them in reverse order."""

    def __init__(self, services, control, environment, notify_path):
        self._services = services
        self._control = control
        self._notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notify.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._notify.setblocking(False)
        self._notify.bind(notify_path)
        self._environment = {**environment, "NOTIFY_SOCKET": notify_path}
        self._reload = self._terminate = False
        self._wake_reader = _install_signals()

    def run(self):
        self._read_control()
        while not self._terminate:
            if self._reload:
                self._reload = False
                self._read_control()
            now = time.monotonic()
            for service in self._services:
                self._advance(service, now)
            self._sleep(min((d for d in map(_deadline, self._services) if d), default=None))
        self._stop_all()

    def _advance(self, service, now):
        """Starts the service if it is due, or kills it if a crash or watchdog timer expired."""
        if service.process:
            limit = _deadline(service)
            if limit is not None and now >= limit:
                _signal(service, signal.SIGKILL)
            return
        if service.state in ("held", "ended") or now < service.due:
            return
        if all(other.settled() for other in self._services if other.name in service.after):
            self._start(service, now)

    def _start(self, service, now):
        service.starts += 1
        service.started, service.alive = now, None
        with open(service.log, "ab") as log:
            try:
                service.process = subprocess.Popen(
                    service.argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/",
                    env=self._environment | _watchdog_variables(service) | self._clock(service),
                    start_new_session=True, preexec_fn=_scheduler_setter(service),
                )
            except OSError as error:
                log.write(f"init: {service.argv[0]}: {error}\n".encode())
                self._plan_restart(service, now, str(error))
                return
        self._set_state(service, "starting" if service.notifies else "running")

    def _clock(self, service):
        """Returns the environment for libfaketime. Namespaces cannot offset the wall clock. Only
        clusterd's programs get it, because libvirtd would pass it on to every QEMU."""
        own = os.path.basename(service.argv[0]).startswith("clusterd")
        if not own or self._flag("clock", "wall") is None:
            return {}
        timers = shutil.which("libtrue-timerfd.so", path=self._environment["PATH"])
        return {"LD_PRELOAD": f"{timers} /usr/$LIB/faketime/libfaketime.so.1",
                "FAKETIME_TIMESTAMP_FILE": os.path.join(self._control, "clock", "wall"),
                "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}

    def _plan_restart(self, service, now, reason):
        if now - service.started > BACKOFF_RESET_AFTER:
            service.failures = 0
        service.process = None
        service.last_exit = reason
        service.due = now + min(service.first_delay * 2**service.failures, service.max_delay)
        service.failures += 1
        held = self._flag("held", service.name) is not None
        self._set_state(service, "held" if held else "backoff" if service.restarts else "ended")

    def _sleep(self, deadline):
        timeout = None if deadline is None else max(0.0, deadline - time.monotonic())
        ready = select.select([self._wake_reader, self._notify], [], [], timeout)[0]
        if self._wake_reader in ready:
            for number in os.read(self._wake_reader, 4096):
                self._reload = self._reload or number == signal.SIGHUP
                self._terminate = self._terminate or number == signal.SIGTERM
            self._reap()
        if self._notify in ready:
            self._read_notifications()

    def _reap(self):
        with contextlib.suppress(ChildProcessError):
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if pid == 0:
                    return
                for service in self._services:
                    if service.process and service.process.pid == pid:
                        self._on_exit(service, pid, status)

    def _on_exit(self, service, pid, status):
        code = os.waitstatus_to_exitcode(status)
        service.process.returncode = code  # prevents Popen from waiting for the pid again
        if service.owns_session:
            _kill_session(pid)
        reason = f"exit code {code}" if code >= 0 else signal.Signals(-code).name
        self._plan_restart(service, time.monotonic(), reason)

    def _read_notifications(self):
        while True:
            try:
                message, ancillary, _, _ = self._notify.recvmsg(
                    4096, socket.CMSG_SPACE(CREDENTIALS.size)
                )
            except OSError as error:
                if error.errno == errno.EAGAIN:
                    return
                raise
            senders = [CREDENTIALS.unpack(data)[0] for _, kind, data in ancillary
                       if kind == socket.SCM_CREDENTIALS]
            for service in self._services:
                if service.process and service.process.pid in senders:
                    lines = message.split(b"\n")
                    if b"READY=1" in lines:
                        self._set_state(service, "running")
                    if b"WATCHDOG=1" in lines:
                        service.alive = time.monotonic()

    def _read_control(self):
        for service in self._services:
            life = self._flag("crash", service.name)
            service.crash_after = float(life) if life else None
            held = self._flag("held", service.name) is not None
            if held and not service.process:
                self._set_state(service, "held")
            if not held and service.state in ("held", "backoff", "ended"):
                service.failures, service.due = 0, 0.0
                self._set_state(service, "waiting")

    def _flag(self, kind, name):
        try:
            with open(os.path.join(self._control, kind, name), encoding="ascii") as file:
                return file.read()
        except FileNotFoundError:
            return None

    def _set_state(self, service, state):
        service.state = state
        write_json(os.path.join(self._control, "state", service.name), {
            "state": state, "pid": service.process.pid if service.process else None,
            "starts": service.starts, "last_exit": service.last_exit,
        })

    def _stop_all(self):
        for service in reversed(self._services):
            service.restarts = False
            for number, timeout in ((signal.SIGTERM, STOP_TIMEOUT), (signal.SIGKILL, 5.0)):
                deadline = time.monotonic() + timeout
                if service.process:
                    _signal(service, number)
                while service.process and time.monotonic() < deadline:
                    self._sleep(deadline)


def _signal(service, number):
    """Signals a service. Popen.send_signal could reap the child, and _reap would miss its exit."""
    os.kill(service.process.pid, number)


def _scheduler_setter(service):
    """Returns the function that gives the service's new process its priority, or None."""
    def set_scheduler():
        try:
            os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(service.priority))
        except PermissionError as error:
            os.write(2, f"init: {service.name} has no real-time priority: {error}\n".encode())
    return None if service.priority is None else set_scheduler


def _watchdog_variables(service):
    if service.watchdog is None:
        return {}
    return {"WATCHDOG_USEC": str(round(service.watchdog * 1_000_000))}


def _deadline(service):
    """Returns the time of the service's next timer, or None."""
    if service.process:
        limits = [(service.started, service.crash_after), (service.alive, service.watchdog)]
        return min((since + limit for since, limit in limits if None not in (since, limit)),
                   default=None)
    return service.due if service.state == "backoff" else None


def _install_signals():
    """Makes SIGCHLD, SIGHUP and SIGTERM readable from the returned descriptor."""
    reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(writer)
    for number in (signal.SIGCHLD, signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return reader


def _kill_session(session):
    for pid in (int(entry) for entry in os.listdir("/proc") if entry.isdigit()):
        stat = read_stat(pid)
        if stat and stat.session == session:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
