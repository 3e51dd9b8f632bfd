"""Reads the arguments of all processes as fast as an unprivileged local user can."""

import contextlib
import json
import os
import select
import subprocess
import sys

UNPRIVILEGED = 65534


@contextlib.contextmanager
def watch_arguments(popen=subprocess.Popen):
    """Yields a list that receives every command line of the block, as bytes, when the block ends.
    `popen` starts the watcher, for example in a node."""
    seen = []
    with popen(["python3", "-B", "-I", __file__], stdin=subprocess.PIPE,
               stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        try:
            yield seen
        finally:
            report = process.communicate()[0]
        seen.extend(bytes.fromhex(line) for line in json.loads(report))


def main():
    os.setgroups([])
    os.setgid(UNPRIVILEGED)
    os.setuid(UNPRIVILEGED)
    earlier = set(os.listdir("/proc"))
    seen = set()
    print("ready", flush=True)
    while not select.select([sys.stdin], [], [], 0.0002)[0]:
        for pid in filter(str.isdigit, set(os.listdir("/proc")) - earlier):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                with open(f"/proc/{pid}/cmdline", "rb") as file:
                    seen.add(file.read())
    print(json.dumps([line.hex() for line in seen]))


if __name__ == "__main__":
    main()
