"""The witness: an observer outside the cluster that checks that no VM runs twice (invariant S1).

It does not rely on clusterd. It scans the machine's /proc for QEMU processes 20 times a second, and
reads the heartbeats on the guests' disks 5 times a second. It writes one JSON line for each event,
with `t` in seconds of CLOCK_BOOTTIME, which is also the clock of process start times:

    start        The witness has started: lab, interval.
    appeared     A new QEMU process exists: node, pid, uuid, name, boot, incoming, started.
    vanished     That process has exited.
    duplicate    A VM is running in two processes, which violates S1: detected_by, processes.
    migrating    A VM has two processes, but at most one is running.
    undecided    A migrating VM has two processes, and libvirt does not respond.
    writer       A new boot of a guest has written to its disk.
    two_writers  Two guests have written to one disk, which violates S1: detail.
    locked_out   QEMU's image lock prevented a second start, which violates S1: node, name.
    active       A node's libvirt lists a domain as active (optional; see activity.py).
    inactive     That libvirt no longer lists the domain.
    gap          No scan took place for more than MAX_GAP seconds.
    end          The summary: scans, longest_gap, result, reasons (the violations).

The secondary of a fault-tolerant VM counts as running from the first frame that it sends (F3).

The result is "failed" after a violation. Otherwise it is "inconclusive" after a gap, because a
violation could have been missed, or else "ok". A process that the image lock rejects can be too
short-lived for the scans, so the witness also reads QEMU's logs. The holder of such a lock is
always alive, because the kernel releases the lock when a lab node loses power.
"""

import contextlib
import glob
import json
import os
import queue
import re
import signal
import threading
import time

from . import heartbeat, qemu
from .activity import ActivityWatch
from .migration_state import MigrationStateQuery
from .system import ProcessId, load_process, save_process

INTERVAL = 0.05
MAX_GAP = 1.0
DISK_EVERY = 4  # scans
UNDECIDED_LIMIT = 3.0  # seconds after which the vCPUs decide the unknown state of a migration
# The vCPU thread of a migration's paused target runs for about 1 ms, to be created and to load its
# registers. That of an idle lab guest runs for about 100 ms in UNDECIDED_LIMIT.
RUNNING_VCPU = 10_000_000  # nanoseconds
QEMU_LOGS = "/var/log/libvirt/qemu/*.log"
LOCK_REFUSED = re.compile(rb'Failed to get (shared )?"[a-z ]+" lock')


def now():
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Witness:
    """Observes a Cluster or two Sites, and calls `report(event, **fields)` for each event.
    `locked` names the VMs whose image the test itself has locked."""

    def __init__(self, cluster, report, locked=()):
        self._locked = locked
        self._report = report
        self._shared = cluster.shared_directories
        self._nodes = cluster.node_map()
        self._migrations = MigrationStateQuery(cluster)
        self._alive = {}  # identity -> QemuProcess
        self._reported = set()  # frozensets of the identities of duplicates
        self._undecided = {}  # uuid -> (start time, {identity: time of its vCPUs by then})
        self._disks = {}  # uuid -> DiskHistory
        self._cluster = cluster
        self._log_offsets = {path: os.path.getsize(path) for _, path in self._qemu_logs()}
        self._last_scan = now()
        self._violations = []
        self.scans = 0
        self.longest_gap = 0.0

    def scan(self):
        """Checks the processes once, and the disks on every DISK_EVERY-th call."""
        begin = now()
        gap = begin - self._last_scan
        self.longest_gap = max(self.longest_gap, gap)
        if gap > MAX_GAP:
            self._report("gap", t=begin, seconds=round(gap, 3))
        self._last_scan = begin
        processes = self._processes()
        self._compare(begin, processes)
        self._find_duplicates(processes)
        if self.scans % DISK_EVERY == 0:
            self._check_disks()
            self.check_logs()
        self.scans += 1

    def check_logs(self):
        """Reports each start that the image lock has rejected since the last call."""
        for node, path in self._qemu_logs():
            offset = self._log_offsets.get(path, 0)
            with open(path, "rb") as file:
                file.seek(offset)
                text = file.read()
            text = text[:text.rfind(b"\n") + 1]
            self._log_offsets[path] = offset + len(text)
            name = os.path.basename(path).removesuffix(".log")
            if LOCK_REFUSED.search(text) and name not in self._locked:
                self._report("locked_out", node=node, name=name)
                self._fail(f"{name}: only the image lock prevented a second copy on {node}")

    def summary(self):
        """Returns the fields of the event `end`."""
        paused = self.longest_gap > MAX_GAP
        return {"scans": self.scans, "longest_gap": round(self.longest_gap, 3),
                "result": "failed" if self._violations else "inconclusive" if paused else "ok",
                "reasons": list(self._violations)}

    def _qemu_logs(self):
        return [(name, path) for name, node in self._cluster.nodes.items()
                for path in glob.glob(node.disk(QEMU_LOGS))]

    def _processes(self):
        return {p.identity: p for p in qemu.scan(self._nodes)}

    def _compare(self, seen_at, processes):
        for identity, process in processes.items():
            if identity not in self._alive:
                self._report("appeared", t=seen_at, started=process.started, **_fields(process))
        for identity, process in self._alive.items():
            if identity not in processes:
                self._report("vanished", t=seen_at, **_fields(process))
        self._alive = processes

    def _find_duplicates(self, processes):
        processes = {i: p for i, p in processes.items() if not p.secondary or p.has_sent()}
        duplicates = _duplicates(processes)
        if duplicates:
            # A scan is not atomic. Only processes that a second scan still finds have certainly
            # existed at the same time.
            again = self._processes()
            duplicates = _duplicates({i: p for i, p in processes.items() if i in again})
        for uuid in set(self._undecided) - set(duplicates):
            del self._undecided[uuid]
        for uuid, copies in duplicates.items():
            key = frozenset(process.identity for process in copies)
            if key in self._reported:
                continue
            if sum(process.secondary or not process.incoming for process in copies) >= 2:
                self._report_duplicate(key, uuid, copies, "processes")
            else:
                self._check_migration(key, uuid, copies)

    def _check_migration(self, key, uuid, copies):
        states = self._migrations.states(uuid, copies)
        if states is None:
            return
        running = sum(state == "running" for state in states.values())
        by_node = {process.node: states[process.identity] for process in copies}
        if running >= 2:
            self._report_duplicate(key, uuid, copies, "libvirt")
        elif running + list(states.values()).count("unknown") >= 2:
            self._report("undecided", uuid=uuid, states=by_node)
            self._check_vcpus(uuid, copies)
        else:
            self._undecided.pop(uuid, None)
            self._report("migrating", uuid=uuid, states=by_node)

    def _check_vcpus(self, uuid, copies):
        """Fails if two copies have executed their guest while libvirt did not respond."""
        times = {process.identity: process.guest_time() for process in copies}
        since, before = self._undecided.setdefault(uuid, (now(), times))
        if now() - since > UNDECIDED_LIMIT:
            spent = sorted(total - before.get(identity, 0) for identity, total in times.items())
            if spent[-2] >= RUNNING_VCPU:
                self._fail(f"{uuid}: two copies ran during a migration, for {spent} ns")
            self._undecided[uuid] = (now(), times)

    def _report_duplicate(self, key, uuid, copies, detected_by):
        self._reported.add(key)
        self._report("duplicate", uuid=uuid, detected_by=detected_by,
                     processes=[_fields(p) for p in copies])
        self._fail(f"{uuid}: ran twice, on {' and '.join(sorted(p.node for p in copies))}")

    def _check_disks(self):
        if len(self._shared) > 1:
            return  # replication rewrites the heartbeats, and each site has its own disks
        for entry in os.listdir(self._shared[0]):
            uuid, extension = os.path.splitext(entry)
            if extension != ".raw":
                continue
            history = self._disks.setdefault(uuid, heartbeat.DiskHistory())
            records = heartbeat.read_disk(os.path.join(self._shared[0], entry))
            new, conflicts = history.update(records)
            for boot in new:
                self._report("writer", uuid=uuid, boot=boot, counter=records[boot][-1].counter)
            for conflict in conflicts:
                self._report("two_writers", uuid=uuid, detail=conflict)
                self._fail(f"{uuid}: two guests wrote to its disk")

    def _fail(self, reason):
        if reason not in self._violations:
            self._violations.append(reason)


def watch_until_stopped(cluster, path, *, activity=False, locked=()):
    """Logs events to `path` until SIGTERM or SIGINT. Returns 0 if the result is ok, else 1."""
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    # Real-time priority prevents gaps on a busy machine. On hosts with systemd, Corosync has the
    # highest one, and can keep a processor busy for seconds when it restarts.
    with contextlib.suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK,
                              os.sched_param(os.sched_get_priority_max(os.SCHED_RR)))
    # `down` uses this file to find the witness.
    identity = ProcessId.of(os.getpid())
    save_process(os.path.join(witness_directory(cluster.topology), str(identity.pid)), identity)
    with open(path, "w", encoding="utf-8") as file:
        report = _Reporter(file)
        witness = Witness(cluster, report, locked)
        watch = ActivityWatch(cluster, report) if activity else contextlib.nullcontext()
        report("start", lab=cluster.topology.prefix, interval=INTERVAL)
        with watch:
            due = now()
            while not stop.is_set():
                witness.scan()
                due = max(due + INTERVAL, now())
                stop.wait(max(0.0, due - now()))
            witness.scan()  # detects a gap that has lasted until the signal
        witness.check_logs()
        report("end", **witness.summary())
        report.close()
    return 0 if witness.summary()["result"] == "ok" else 1


def witness_directory(topology):
    return os.path.join(topology.directory, "witnesses")


def end_all(topology):
    """Stops the lab's witnesses, which write their summaries before they exit."""
    with contextlib.suppress(FileNotFoundError):
        for entry in os.listdir(witness_directory(topology)):
            process = load_process(os.path.join(witness_directory(topology), entry))
            if process:
                process.signal(signal.SIGTERM)
                process.wait_gone(5.0)


class _Reporter:
    """Writes JSON lines on its own thread, so that a slow disk cannot delay scans. Thread-safe."""

    def __init__(self, file):
        self._file = file
        self._lines = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._write_all, daemon=True)
        self._thread.start()

    def __call__(self, event, t=None, **fields):
        line = {"t": round(now() if t is None else t, 3), "event": event, **fields}
        self._lines.put(json.dumps(line) + "\n")

    def close(self):
        """Waits until all events are written."""
        self._lines.put(None)
        self._thread.join()

    def _write_all(self):
        for line in iter(self._lines.get, None):
            self._file.write(line)
            self._file.flush()


def _duplicates(processes):
    """Returns {UUID: processes} for each UUID that has more than one process."""
    by_uuid = {}
    for process in processes.values():
        by_uuid.setdefault(process.uuid, []).append(process)
    return {uuid: found for uuid, found in by_uuid.items() if len(found) > 1}


def _fields(process):
    return {"node": process.node, "pid": process.pid, "uuid": process.uuid, "name": process.name,
            "boot": process.boot, "incoming": process.incoming}
