"""Helpers for commands, processes and files.

The kernel reuses pids. To avoid killing an unrelated process, the lab identifies a process by its
pid and start time (`ProcessId`), and sends signals through a pidfd.
"""

import contextlib
import dataclasses
import fcntl
import json
import os
import select
import signal
import subprocess
import tempfile


TICKS = os.sysconf("SC_CLK_TCK")
ADMIN_PATH = "/usr/local/sbin:/usr/sbin:/sbin"


def complete_path():
    """Adds the sbin directories to PATH, because sudo and cron often omit them."""
    os.environ["PATH"] = f"{os.environ.get('PATH', '/usr/bin:/bin')}:{ADMIN_PATH}"


class LabError(Exception):
    """A lab operation has failed."""


class CommandFailed(LabError):
    """A command has exited with a non-zero code. `result` is its CompletedProcess."""

    def __init__(self, argv, result):
        self.argv = list(argv)
        self.result = result
        output = (result.stderr or result.stdout or "").strip()
        super().__init__(f"{' '.join(self.argv)}: exit code {result.returncode}: {output}")


def run(argv, *, check=True, timeout=30.0, stdin_text=None, env=None):
    """Runs `argv` and returns a CompletedProcess with text output.

    With `check`, raises CommandFailed for a non-zero exit code. After `timeout` seconds, kills the
    command, but not its children, and raises LabError.
    """
    argv = [str(argument) for argument in argv]
    feed = {"input": stdin_text} if stdin_text is not None else {"stdin": subprocess.DEVNULL}
    try:
        result = subprocess.run(
            argv, text=True, capture_output=True, timeout=timeout, env=env, errors="replace", **feed
        )
    except subprocess.TimeoutExpired:
        raise LabError(f"{' '.join(argv)}: timed out after {timeout:g} s") from None
    except FileNotFoundError:
        raise LabError(f"{argv[0]}: not installed") from None
    if check and result.returncode != 0:
        raise CommandFailed(argv, result)
    return result


@dataclasses.dataclass(frozen=True)
class ProcessId:
    """Identifies a process despite pid reuse. `start_time` is in clock ticks since boot."""

    pid: int
    start_time: int

    @staticmethod
    def of(pid):
        """Returns the identity of a process, or None if it does not exist or is a zombie."""
        stat = read_stat(pid)
        return ProcessId(pid, stat.start_time) if stat and stat.state != "Z" else None

    def alive(self):
        return ProcessId.of(self.pid) == self

    def signal(self, number):
        """Sends a signal. Returns False if the process has already exited."""
        with self._pidfd() as fd:
            if fd is None:
                return False
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(fd, number)
                return True
        return False

    def wait_gone(self, timeout):
        """Waits up to `timeout` seconds for the process to exit. Returns whether it did."""
        with self._pidfd() as fd:
            if fd is None:
                return True
            poller = select.poll()
            poller.register(fd, select.POLLIN)
            return bool(poller.poll(timeout * 1000))

    def kill(self, timeout=10.0):
        """Sends SIGKILL and waits for the exit. Raises LabError after `timeout` seconds."""
        self.signal(signal.SIGKILL)
        if not self.wait_gone(timeout):
            raise LabError(f"process {self.pid} is still running {timeout:g} s after SIGKILL")

    @contextlib.contextmanager
    def _pidfd(self):
        fd = None
        try:
            with contextlib.suppress(OSError):
                fd = os.pidfd_open(self.pid)
            if fd is not None and not self.alive():
                os.close(fd)
                fd = None
            yield fd
        finally:
            if fd is not None:
                os.close(fd)


@dataclasses.dataclass(frozen=True)
class Stat:
    """The fields of /proc/PID/stat that the lab uses."""

    state: str
    parent: int
    session: int
    start_time: int
    cpu: float  # seconds
    reaped: float  # CPU seconds of children that have exited


def read_stat(pid, proc="/proc"):
    """Parses /proc/PID/stat. Returns None if the process does not exist."""
    try:
        with open(f"{proc}/{pid}/stat", encoding="ascii", errors="replace") as file:
            fields = file.read().rpartition(")")[2].split()
    except OSError:
        return None
    ticks = [int(field) for field in fields[11:15]]
    return Stat(fields[0], int(fields[1]), int(fields[3]), int(fields[19]),
                cpu=sum(ticks[:2]) / TICKS, reaped=sum(ticks[2:]) / TICKS)


def save_process(path, identity):
    write_json(path, dataclasses.asdict(identity))


def load_process(path):
    """Returns the ProcessId saved at `path`, or None unless that process is running."""
    saved = read_json(path)
    if saved is None:
        return None
    identity = ProcessId(**saved)
    return identity if identity.alive() else None


def spawn_detached(argv, *, log, before_exec=None, env=None):
    """Starts a process in a new session, appends its output to `log`, and returns its ProcessId.

    The process inherits no descriptors. ipmi_sim reads the output of its power script until
    end-of-file, so it would hang if a booted node kept that pipe open.
    """
    with open(log, "ab") as output:
        child = subprocess.Popen(
            [str(word) for word in argv], stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            start_new_session=True, close_fds=True, preexec_fn=before_exec, env=env, cwd="/",
        )
    identity = ProcessId.of(child.pid)
    if identity is None:
        child.wait()
        raise LabError(f"{argv[0]} exited immediately; see {log}")
    return identity


def namespace_inode(pid, kind):
    """Returns the inode of a process's namespace ("net", "pid", ...), or None after its exit."""
    try:
        return os.stat(f"/proc/{pid}/ns/{kind}").st_ino
    except OSError:
        return None


def all_pids():
    return [int(entry) for entry in os.listdir("/proc") if entry.isdigit()]


def write_file(path, text, mode=0o644):
    """Replaces `path` atomically, and creates missing directories."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    fd, temporary = tempfile.mkstemp(dir=os.path.dirname(path), prefix=".new-")
    with os.fdopen(fd, "w", encoding="utf-8") as file:
        file.write(text)
    os.chmod(temporary, mode)
    os.replace(temporary, path)


def write_json(path, value):
    write_file(path, json.dumps(value, indent=1) + "\n")


def read_json(path):
    """Returns the value stored at `path`, or None if the file does not exist."""
    try:
        with open(path, encoding="utf-8") as file:
            return json.load(file)
    except FileNotFoundError:
        return None


@contextlib.contextmanager
def file_lock(path):
    """Holds an exclusive lock on `path` against other processes of the lab."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
