"""Runs hostile_client.py inside a node."""

import contextlib
import json
import subprocess

from . import hostile_client
from .scenario import expect


@contextlib.contextmanager
def hostile(node, uid, *arguments):
    """Runs an action of hostile_client.py during the `with` block, and yields its report."""
    argv = ["python3", "-B", hostile_client.__file__, *map(str, (uid, *arguments))]
    with node.popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield json.loads(process.stdout.readline())
        expect(process.poll() is None, f"{arguments} was still running at the end")
