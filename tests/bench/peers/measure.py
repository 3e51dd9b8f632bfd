"""Runs a program and measures its elapsed time, processor time and peak memory.

The peak that wait4 reports is at least the size of the forking process. This process must therefore
stay small, so it generates clusters in a child (`in_child`).
"""

import dataclasses
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import traceback

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))


@dataclasses.dataclass
class Run:
    output: str
    wall: float  # seconds
    cpu: float  # seconds, user and system
    peak: int  # bytes
    finished: bool  # False if it was killed at the time limit


class PeerError(RuntimeError):
    """A compared program could not be run, or its output could not be parsed."""


def install_peers():
    """Installs the missing packages of tests/bench/packages. Does nothing unless run as root."""
    packages = os.path.join(ROOT, "tests", "bench", "packages")
    install = [os.path.join(ROOT, "tests", "run"), f"--packages={packages}"]
    if os.geteuid() == 0 and subprocess.run(install, check=False).returncode != 0:
        raise PeerError("cannot install the packages in tests/bench/packages")


def run(command, limit, accept=(0,)):
    """Runs a command for at most `limit` seconds. Raises PeerError unless `accept` has its code."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        begin = time.monotonic()
        try:
            child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output,
                                     stderr=errors)
        except OSError as error:
            raise PeerError(f"{command[0]} cannot be run: {error}") from error
        timer = threading.Timer(limit, child.kill)
        timer.start()
        _, status, usage = os.wait4(child.pid, 0)
        wall = time.monotonic() - begin
        timer.cancel()
        child.returncode = os.waitstatus_to_exitcode(status)
        finished = child.returncode >= 0 or wall < limit
        if finished and child.returncode not in accept:
            raise PeerError(f"{' '.join(command)} exited with {child.returncode}: {text(errors)}")
        return Run(text(output), wall, usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024,
                   finished)


def text(file):
    file.seek(0)
    return file.read().decode("utf-8", "replace")


def in_child(work, *arguments):
    """Calls `work` in a child process and returns its result, which must be JSON-compatible."""
    sys.stdout.flush()
    with tempfile.TemporaryFile("w+", encoding="utf-8") as result:
        child = os.fork()
        if child == 0:
            code = 1
            try:
                json.dump(work(*arguments), result)
                result.flush()
                code = 0
            except BaseException:  # pylint: disable=broad-except
                traceback.print_exc()
            finally:
                sys.stderr.flush()
                os._exit(code)
        if os.waitpid(child, 0)[1] != 0:
            raise PeerError(f"{work.__qualname__} failed")
        result.seek(0)
        return json.load(result)
