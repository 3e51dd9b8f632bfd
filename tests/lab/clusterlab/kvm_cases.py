"""What a guest on KVM must survive. Each case takes a KvmLab. CASES=REGEX selects some of them."""

import os
import re
import time

from . import backups, drills, kvm, migration_faults, view
from .kvm_lab import DEADLINE, VM, KvmLab
from .migrations import start_migration
from .scenario import expect
from .sites import PLAN
from .wait import wait_until


def _begin_migration(lab):
    """Returns the source and the target of a migration during which the guest has written."""
    source = view.vms(lab.cluster, "n1")[VM]["node"]
    target = next(name for name in lab.cluster.nodes if name != source)
    start_migration(lab.cluster, VM, target, via="n1")
    lab.records.wait_write(VM, DEADLINE)
    expect(len(lab.cluster.qemu_processes()) == 2, "the guest writes while its memory is copied")
    return source, target


def _migrate(lab):
    _, target = _begin_migration(lab)
    expect(lab.wait_writing() == target, f"{VM} has migrated to {target}")


def migration(lab):
    """The guest migrates, also with hot-plugged memory, and keeps running at a snapshot."""
    _migrate(lab)
    lab.ctl("vm", "resize", VM, "--memory", "384MiB", "--no-wait")
    node = lab.cluster.node(lab.wait_writing())
    wait_until(lambda: "<memory model='dimm'" in node.run(["virsh", "dumpxml", VM]).stdout,
               DEADLINE, "the memory is plugged in", 0.5)
    _migrate(lab)
    lab.ctl("vm", "snapshot", "create", VM, "s1")
    lab.wait_writing()
    lab.ctl("vm", "snapshot", "delete", VM, "s1", "--yes")
    lab.wait_writing()


def interrupted_migrations(lab):
    """A fault interrupts each migration. The guest boots again only if it has lost its host."""
    cluster = lab.cluster
    for number, (inject, role) in enumerate(migration_faults.FAULTS):
        source, target = _begin_migration(lab)
        victim = migration_faults.node_in_role(cluster, "n1", role, source, target)
        time.sleep(number % 4)
        lab.scenario.step(f"    {inject.__name__} of the {role}, {victim}")
        inject(cluster, victim)
        via = next(name for name in reversed(cluster.nodes) if name != victim)
        is_fenced = inject is not migration_faults.kill_daemon
        if is_fenced:
            wait_until(lambda v=via, n=victim: view.node_state(cluster, v, n) == "dead", DEADLINE,
                       f"{victim} is fenced", 0.5)
        lab.wait_writing(int(is_fenced and victim == source), via)
        migration_faults.repair(cluster)


def _back_up(lab):
    """Requires that a new point has every record that was acknowledged before it. Returns the
    result of the job, and the disk of the point."""
    expected = lab.records.acknowledged()
    result = lab.ctl("backup", "now", VM)["job"]["result"]
    disk = lab.vault.read_newest()["vda"]
    kvm.require_records(disk, expected)
    return result, disk


def backup(lab):
    """Backups are exact, and a restore boots from the last one."""
    _back_up(lab)
    lab.wait_writing()
    result, _ = _back_up(lab)
    expect(result["full_read"] is None, f"the second backup reads only the changes: {result}")
    _migrate(lab)
    _, disk = _back_up(lab)
    lab.wait_writing()
    saved = kvm.KvmRecords(lambda: disk).acknowledged()
    for words in ((), ("--instant",)):
        later = max(lab.records.acknowledged())
        expect(later not in saved, "the guest has written since the backup")
        lab.ctl("backup", "restore", VM, "--overwrite", *words)
        backups.wait_clean(lab.cluster, DEADLINE)
        lab.accept_restore()
        lab.wait_writing((0, 1))
        kvm.require_records(lab.read_disk(lab.cluster), saved)
        expect(later not in lab.records.acknowledged(), "the later records are gone")


def drill(lab):
    """The drill's canary runs on KVM too, and the fence of a node leaves the guest running. The
    interrupted migrations have quarantined n1, which the drill must still prove."""
    reply = lab.cluster.ctl_json("n1", "drill", "--fence", "n3", "--spend-reserve", "--yes",
                                 timeout=4 * DEADLINE)
    drills.require_passed(reply, {
        *((step, node) for step in ("check", "migrate", "crash") for node in lab.cluster.nodes),
        ("backup", "vault"), ("restore", "vault"), ("fence", "n3 by bmc-n3"), ("rejoin", "n3")})
    lab.wait_writing()


def _wait_at_recovery_site(lab, expected):
    """Requires that the guest writes there, and has the records `expected`. Returns its records."""
    recovery = lab.sites.recovery
    view.wait_vms(recovery, "n1", {VM: "n1"}, DEADLINE)
    records = lab.records_at(recovery)
    records.wait_write(VM, DEADLINE)
    records.check()
    expect(all(map(kvm.is_accelerated, recovery.qemu_processes())), "QEMU uses KVM")
    kvm.require_records(lab.read_disk(recovery), expected)
    return records


def replication(lab):
    """Replication follows a migration. A switchover and a failback lose no record, and a disaster
    none from before the last recovery point. The home site stays off afterwards."""
    sites, home, recovery = lab.sites, lab.cluster, lab.sites.recovery
    lab.replicate()
    sites.wait_protected(recovery)
    _migrate(lab)
    sites.wait_protected(recovery)
    sites.require(home, "switchover", PLAN, "--yes")
    remote = _wait_at_recovery_site(lab, lab.records.acknowledged())
    sites.wait_protected(home)
    sites.require(home, "failback", PLAN, "--yes")
    lab.wait_writing(new_boots=2)
    kvm.require_records(lab.read_disk(home), remote.acknowledged())
    expected = lab.records.acknowledged()
    sites.wait_protected(recovery)
    sites.power_cut(home)
    sites.fail_over(recovery, "--yes")
    _wait_at_recovery_site(lab, expected)


CASES = (migration, interrupted_migrations, backup, drill, replication)


def body(scenario):
    """The body of a scenario that runs the selected cases."""
    with scenario.witness(data=False) as witness:
        lab = KvmLab(scenario)
        for case in CASES:
            if re.search(os.environ.get("CASES", ""), case.__name__):
                scenario.step(case.__name__)
                case(lab)
    scenario.require_no_duplicates(witness)
