"""Queries libvirt, for the witness, to find which QEMU process of a migrating VM is running.

During a live migration, two processes have the same UUID and at least one of them is paused. /proc
does not show which one. The queries run on threads, so that a hung libvirt cannot delay the scans.
"""

import concurrent.futures

from .system import LabError, run

TIMEOUT = 1.0


class MigrationStateQuery:
    """Runs at most one query for each UUID at a time."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._pool = concurrent.futures.ThreadPoolExecutor(max_workers=4)
        self._pending = {}  # uuid -> (identities, future)

    def states(self, uuid, processes):
        """Returns {identity: "running", "paused", "off" or "unknown"}, or None while the query is
        in progress. If two processes appear to be running, both are queried again to confirm it."""
        identities = frozenset(process.identity for process in processes)
        queried, future = self._pending.get(uuid, (None, None))
        if queried != identities:
            self._pending[uuid] = (identities, self._pool.submit(self._query_all, uuid, processes))
            return None
        if not future.done():
            return None
        del self._pending[uuid]
        return future.result()

    def _query_all(self, uuid, processes):
        # Query the target first. The source never resumes once the target is running, so a normal
        # handover between the two queries cannot appear as two running copies.
        order = sorted(processes, key=lambda process: not process.incoming)
        states = {process.identity: self._query(process.node, uuid) for process in order}
        for process in order:
            if list(states.values()).count("running") > 1:
                states[process.identity] = self._query(process.node, uuid)
        return states

    def _query(self, node, uuid):
        try:
            uri = self._cluster.node(node).libvirt_uri
            result = run(["virsh", "-q", "-r", "-k", "1", "-K", "1", "-c", uri, "domstate", uuid],
                         check=False, timeout=TIMEOUT)
        except LabError:
            return "unknown"
        if result.returncode != 0:
            gone = "failed to get domain" in result.stderr or "Domain not found" in result.stderr
            return "off" if gone else "unknown"
        state = result.stdout.strip()
        if state in ("running", "paused"):
            return state
        return "off" if state in ("shut off", "crashed") else "unknown"
