"""The release of a dead boot's NFS locks (R43), as cases for any server with `root_squash`.

The VM is a sector_guest, whose records are checked after each case. CASES=REGEX selects cases.
"""

import contextlib
import dataclasses
import re

from . import nfs, scenario
from .lean_lab import DEADLINE, VM
from .notices import find, has
from .scenario import expect
from .view import events, last_event

LEASE = 90  # seconds; several times as long as a failover
HELPER = "/usr/sbin/clusterd-nfs"
HOLD = "/etc/hold-releases"
HOLD_RELEASES = f"""touch {HOLD}; [ -e {HELPER}.real ] || cp {HELPER} {HELPER}.real; rm {HELPER}
printf '%s\\n' '#!/bin/sh' 'while [ -e {HOLD} ]; do sleep 1; done' 'exec {HELPER}.real "$@"' \\
  >{HELPER}
chmod 755 {HELPER}; sync"""
OWNER_SCRIPT = "/usr/share/clusterd/nfs-owner"  # gives each boot its own owner


def quiet(lab):
    """The storage has a heartbeat, and nothing is wrong."""
    home, other = lab.pair
    lab.boot(other)
    _wait_forecast(lab, "nfs_locks_released", "nfs_locks_released_untried")
    owners = home.shell(f"stat -c %U {nfs.DIRECTORY}/.clusterd-heartbeat-*").split()
    expect(set(owners) == {"libvirt-qemu"}, f"QEMU's user owns the heartbeats: {owners}")
    doctor = lab.cluster.ctl_json(other.name, "doctor")
    expect(doctor.has("doctor_heartbeats_ok") and doctor.has("locks_nfs_released"),
           f"{other.name} sees the heartbeats, and expects a release: {doctor}")
    if not lab.server.ganesha:
        clients = lab.server_node.shell("cat /proc/fs/nfsd/clients/*/info")
        expect(f'"Linux NFSv4.2 {home.boot_id}/{home.name}"' in clients,
               f"the owner of {home.name} contains its boot id: {clients}")
    print(lab.ctl("status"), flush=True)
    lab.wait(lambda: not lab.status()["alarms"], "there is no alarm", 60)


def fenced(lab):
    """After a fence, the VM starts without a refusal, and the survivor keeps its locks."""
    home, other = lab.pair
    lab.boot(other)
    _wait_forecast(lab, "nfs_locks_released", "nfs_locks_released_untried")
    survivors, since = _take_lock(lab, other), last_event(lab.cluster, other.name)
    refused = nfs.refused_starts(other)
    seconds = lab.first_write(lab.crash(home))
    print(lab.ctl("history", "--after", str(since)), flush=True)
    expect(seconds < LEASE - 5, "the guest writes before the lease has expired")
    expect(nfs.refused_starts(other) == refused, "no start has found the disk locked")
    expect(_releases(lab, since, home), "the history has the release")
    expect(_is_locked(lab, survivors), f"{other.name} has kept its lock")
    lab.boot(home)
    _wait_forecast(lab, "nfs_locks_released")
    expect(lab.vm_status()["disks"]["lock_lease_ms"] == 0, "the forecast no longer has the lease")


def late(lab):
    """A boot without VMs dies, and its release is delayed until the node runs the VM."""
    home, other = lab.pair
    lab.boot(other)
    for node in lab.workers:
        node.shell(HOLD_RELEASES)
    dead_boots, since = _take_lock(lab, other), last_event(lab.cluster, home.name)
    other.power_cut()
    lab.boot(other)  # a node without VMs is not fenced, but its next boot proves the death
    lab.wait_alarm("nfs_release_failed", node=other.name)
    _migrate(lab, other)
    expect(not _releases(lab, since, other), "the release is still delayed")
    boots = lab.records.boots()

    lab.scenario.step("the release reaches the server")
    for node in lab.workers:
        node.shell(f"cp --remove-destination {HELPER}.real {HELPER}; rm {HOLD}; sync")
    lab.wait(lambda: _releases(lab, since, other), "the history has the release")
    expect(not _is_locked(lab, dead_boots), "the lock of the dead boot has gone")
    lab.wait_write()
    expect(lab.home is other and lab.records.boots() == boots, "the guest has kept running")
    expect(_is_locked(lab, nfs.EXPORTED_DISK), "the new boot has kept the lock on the disk")
    lab.wait(lambda: not has(lab.status()["alarms"], "nfs_release_failed"), "the alarm ends")


def unreleased(lab):
    """After `confirm-dead`, and with the usual owner, the start waits for the lease."""
    home, other = lab.pair
    lab.boot(other)
    since = last_event(lab.cluster, other.name)
    home.shell(f"chmod -x {OWNER_SCRIPT}; sync")  # for the next boot

    lab.scenario.step(f"{home.name} and its BMC lose power, and an operator confirms its death")
    lab.cluster.bmc(home.name).stop()
    with _waiting_for_lease(lab, other):
        home.power_cut()
        lab.wait(lambda: lab.ctl_json("node", "confirm-dead", home.name, "--confirm", home.name,
                                      "--force").returncode == 0, "`confirm-dead` succeeds")
    expect(has(events(lab.cluster, other.name, since), "nfs_owner_kept", node=home.name),
           "the history reports why the locks have remained")

    lab.scenario.step(f"{home.name} boots with the usual owner")
    lab.cluster.bmc(home.name).start()
    lab.boot(home)
    _migrate(lab, home)
    _wait_forecast(lab, "nfs_usual_owner")
    home.shell(f"chmod +x {OWNER_SCRIPT}; sync")
    with _waiting_for_lease(lab, other):
        lab.crash(home)
    expect(not _releases(lab, since, home), "neither boot has been released")


def run_cases(server):
    """Runs the cases with a nfs.Server, and exits."""
    def body(test):
        lab = nfs.NfsLab(test, dataclasses.replace(server, lease=LEASE))
        with lab.records:
            lab.start()
            lab.run_cases((quiet, fenced, late, unreleased), lab.records.check)
    scenario.run(body, **nfs.LAB)


def _take_lock(lab, node):
    """Makes a process on `node` lock a new file. Returns the path of that file on the server."""
    path = lab.server_node.shell(f"f=$(mktemp -p {nfs.EXPORT}); chmod 666 $f; echo $f").strip()
    node.shell(f"exec 3<>{path.replace(nfs.EXPORT, nfs.DIRECTORY)}; flock 3;"
               " setsid sleep infinity </dev/null &>/dev/null &")
    expect(_is_locked(lab, path), f"{node.name} has locked {path}")
    return path


def _is_locked(lab, path):
    inode, locks = lab.server_node.shell(f"stat -c %i {path}; cat /proc/locks").split("\n", 1)
    return re.search(rf"(POSIX|OFDLCK) .*:{inode} ", locks)


def _releases(lab, since, node):
    return find(events(lab.cluster, nfs.SERVER, since), "nfs_owner_released", node=node.name)


def _wait_forecast(lab, *codes):
    lab.wait(lambda: has(lab.vm_status()["disks"]["nfs_locks"], *codes), f"{VM} has {codes}")


def _migrate(lab, target):
    lab.scenario.step(f"{VM} migrates to {target.name}")
    lab.cluster.ctl(target.name, "vm", "migrate", VM, target.name, "--timeout", f"{DEADLINE:g}s",
                    timeout=DEADLINE)
    lab.wait_write()


@contextlib.contextmanager
def _waiting_for_lease(lab, target):
    """Expects that the VM, whose host fails at once in the block, waits on `target` for the lease.
    The guest's writes renew the lease until then."""
    refused = nfs.refused_starts(target)
    lab.wait_write()
    failed = lab.records.now()
    yield
    expect(lab.first_write(failed) > LEASE - 5, "the guest has waited for the lease")
    expect(nfs.refused_starts(target) > refused, "a start has found the disk locked")
