#!/usr/bin/python3
# ctest: full timeout=1800
"""A guest on KVM survives a TLS migration that transfers 70 GiB, or CLUSTERD_GIB.

GnuTLS renews its key after 2^24 records, which can crash a QEMU whose main connection carries the
memory. The memory must therefore use the parallel channels. The guest changes its memory faster
than it is copied, until the test permits a longer downtime. The default machine type has one such
channel. With `--platform debian13`, the guest has a newer type, and therefore four.
"""

import os
import pathlib
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import busy_guest, kvm  # noqa: E402
from clusterlab.migrations import start_migration  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

GIB = 1 << 30
AMOUNT = int(os.environ.get("CLUSTERD_GIB", "70")) * GIB
LONGEST = 1500


def body(scenario):
    cluster = scenario.cluster
    busy_guest.prepare(cluster)
    # Only a declared timeout lets a copy continue that does not converge.
    busy_guest.set_migration(cluster, bandwidth=400, auto_converge=False, timeout=f"{LONGEST}s")
    is_new = cluster.topology.platform.startswith("debian13")
    guest = busy_guest.BusyGuest(cluster, "big", memory_mib=1280, used_mib=1024,
                                 **({"machine": "pc-q35-10.0"} if is_new else {}))
    source, since = cluster.node("n1"), last_event(cluster, "n1")
    # On a busy machine, the guest would otherwise fall behind the copy.
    for thread in pathlib.Path(f"/proc/{guest.process().pid}/task").iterdir():
        if (thread / "comm").read_text("utf-8").startswith("CPU "):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), -10)

    scenario.step(f"the migration transfers {AMOUNT // GIB} GiB")
    start_migration(cluster, "big", "n2", via="n1")
    wait_until(lambda: busy_guest.job_of(source, "big").get("memory_processed"), 60,
               "the copy begins")
    source.run(["virsh", "migrate-setmaxdowntime", "big", "1"])

    def has_transferred():
        job = busy_guest.job_of(source, "big")
        expect(job, f"the migration continues: {job or events(cluster, 'n1', since)}")
        scenario.step(f"    {job['memory_processed'] / GIB:.1f} GiB")
        return job["memory_processed"] >= AMOUNT + GIB // 8  # sockets buffer some of it
    scenario.measured("the transfer", wait_until(has_transferred, LONGEST, "it is transferred", 9))
    *channels, main = sent_bytes(source)
    scenario.step(f"    {main} bytes on the main connection, and {channels} on the others")
    expect(sum(channels) >= AMOUNT, "the parallel channels have carried the memory")
    expect(main < AMOUNT // 100, "the main connection has carried next to nothing")
    expect(len(channels) == (4 if is_new else 1), "the channels fit the machine type")
    status = source.run(["virsh", "qemu-monitor-command", "big", "query-migrate-parameters"]).stdout
    expect(re.search(r'"tls-creds":"\w', status), f"QEMU uses TLS: {status}")

    scenario.step("the migration completes, and the guest has lost no page")
    source.run(["virsh", "migrate-setmaxdowntime", "big", "60000"])
    wait_vms(cluster, "n1", {"big": "n2"}, busy_guest.DEADLINE)
    history = events(cluster, "n1", since)
    expect(len(select(history, "migration_completed")) == 1
           and not select(history, "migration_failed", "vm_starting", "vm_failed"),
           f"the guest was migrated, and not restarted: {history}")
    guest.check()


def sent_bytes(node):
    """Returns what the target has acknowledged on each migration connection, the largest first."""
    sockets = node.run(["ss", "-Htni", "state", "established",
                        "dport >= 49152 and dport <= 49215"]).stdout
    return sorted(map(int, re.findall(r"bytes_acked:(\d+)", sockets)), reverse=True)


if __name__ == "__main__":
    kvm.require()
    run(body, node_count=2, token_ms=10000, shared_files=True, programs=kvm.PROGRAMS)
