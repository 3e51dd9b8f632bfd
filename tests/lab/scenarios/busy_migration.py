#!/usr/bin/python3
# ctest: full timeout=1200
"""The end of a TLS migration on KVM: a source that exits slowly, a stalled network, and a guest
that never converges. CASES=REGEX selects some of these."""

import contextlib
import ctypes
import datetime
import os
import pathlib
import re
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import busy_guest, kvm, network  # noqa: E402
from clusterlab.busy_guest import DEADLINE, MIB  # noqa: E402
from clusterlab.migrations import start_migration  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, status, wait_vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

LIBC = ctypes.CDLL(None, use_errno=True)
PR_SET_THP_DISABLE = 41
PTRACE_SEIZE = 0x4206
WAIT_FOR_THREADS = 0x40000000  # __WALL
MEMORY_MIB = 8192
USED_MIB = 16


def body(scenario):
    cluster = scenario.cluster
    busy_guest.prepare(cluster)
    guest = busy_guest.BusyGuest(cluster, "vm1", MEMORY_MIB, USED_MIB)
    since = last_event(cluster, "n1")
    for case in (touched_memory, held_exit, stalled_network, outpaced_copy):
        if re.search(os.environ.get("CASES", ""), case.__name__):
            case(scenario, guest, "n2" if guest.process().node == "n1" else "n1")
            guest.check()
    history = events(cluster, "n1", since)
    expect(not select(history, "vm_starting", "vm_failed"), f"vm1 was not restarted: {history}")


def touched_memory(scenario, guest, target):
    scenario.step("the source has 7 GiB of small pages to free")
    with open(f"/proc/{guest.process().pid}/mem", "r+b", buffering=0) as memory:
        memory.seek(guest.memory_address() + 512 * MIB)
        for _ in range(7 * 1024):
            memory.write(bytes(MIB))
    listen = ["virsh", "event", "--loop", "--timestamp", "--event", "lifecycle", "--timeout", "600"]
    nodes = (guest.node(), scenario.cluster.node(target))
    listeners = [node.popen(listen, stdout=subprocess.PIPE, text=True) for node in nodes]
    migrate(scenario.cluster, target)
    paused = event_time(listeners[0], "Suspended Migrated")
    resumed = event_time(listeners[1], "Resumed")
    scenario.measured("the guest's pause", (resumed - paused).total_seconds())
    wait_until(lambda: len(scenario.cluster.qemu_processes()) == 1, DEADLINE, "the source exits")


def event_time(listener, text):
    """Returns when `virsh event` received the event with this text."""
    line = next(line for line in listener.stdout if text in line)
    return datetime.datetime.fromisoformat(line.split(": event")[0])


def migrate(cluster, target):
    cluster.ctl("n1", "vm", "migrate", "vm1", "--to", target, timeout=DEADLINE)


@contextlib.contextmanager
def unreaped(pid):
    """Keeps a process from disappearing after its exit, as much memory would. A traced thread
    remains until its tracer waits for it. The first helper thread of QEMU blocks all signals."""
    thread = sorted(map(int, os.listdir(f"/proc/{pid}/task")))[1]
    expect(LIBC.ptrace(PTRACE_SEIZE, thread, None, None) == 0, os.strerror(ctypes.get_errno()))
    yield
    os.waitpid(thread, WAIT_FOR_THREADS)


def held_exit(scenario, guest, target):
    scenario.step("the guest resumes while libvirt still waits for the source's process")
    cluster, old = scenario.cluster, guest.process()
    saved = pathlib.Path(guest.node().live_path("/run/libvirt/qemu/vm1.xml"))
    with unreaped(old.pid):
        migrate(cluster, target)
        state = cluster.node(target).run(["virsh", "domstate", "vm1"]).stdout
        expect("running" in state, f"the guest runs on the target: {state}")
        expect(saved.exists(), "libvirt on the source has not finished")
        holds_for(lambda: not has(status(cluster, "n1")["alarms"], "alarm_vm_duplicate"), 5,
                  "the exiting process is no second copy")
    scenario.step("the guest returns at once")
    migrate(cluster, old.node)


def stalled_network(scenario, guest, target):
    scenario.step("the network drops the guest's memory, and the migration is cancelled")
    cluster, source = scenario.cluster, guest.node()
    busy_guest.set_migration(cluster, bandwidth=4)
    since = last_event(cluster, "n1")
    start_migration(cluster, "vm1", target, via="n1")
    wait_until(lambda: busy_guest.job_of(source, "vm1").get("memory_processed", 0) > 32 * MIB,
               DEADLINE, "the copy is in progress")
    network.stall_migrations(cluster.topology, target, "c")
    scenario.measured("the cancellation", wait_until(
        lambda: has(events(cluster, "n1", since), "migration_abort_stalled"), 300,
        "the migration has stalled", 2))
    cluster.heal()
    wait_vms(cluster, "n1", {"vm1": source.name})
    scenario.step("the next migration works")
    busy_guest.set_migration(cluster)
    migrate(cluster, target)


def outpaced_copy(scenario, guest, _target):
    scenario.step("the guest outpaces the copy at the full throttle, and the drain gives up")
    cluster, source = scenario.cluster, guest.node().name
    busy_guest.set_migration(cluster, bandwidth=4)
    since = last_event(cluster, "n1")
    # The progress keeps the command waiting for longer than its timeout.
    reply = cluster.ctl_json("n1", "--timeout", "60", "node", "drain", source, "--force",
                             timeout=600)
    expect(reply.returncode == 1 and reply.has("migration_abort_outpaced", throttle=99),
           f"the drain names the cause: {reply}")
    holds_for(lambda: len(select(events(cluster, "n1", since), "migration_started")) == 1, 45,
              "the migration is not repeated")


if __name__ == "__main__":
    kvm.require()
    LIBC.prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0)  # which every process of the lab inherits
    run(body, node_count=2, token_ms=10000, shared_files=True, programs=kvm.PROGRAMS)
