#!/usr/bin/python3
# ctest: full alone timeout=900
"""A takeover undoes no reply over IPv6, and does not follow a checkpoint that failed to load.

CASES=REGEX selects some cases.
"""

import json
import os
import re
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import pairs, view  # noqa: E402
from clusterlab.guest_exec import run_in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.pairs import DEADLINE, VM  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402
from clusterlab.write_client import Writer  # noqa: E402
from fault_tolerance import Faults  # noqa: E402

# From QEMU's log.
LOAD_ERROR = "Failed to empty"
FAILOVER = '"-S" qemu option will be ignored'
COUNT_FRAMES = """table bridge six { counter frames {}; chain in {
    type filter hook prerouting priority 0; iifname "vnet*" ether type ip6 counter name frames; }; }
"""


def sends_ipv6(lab, node):
    host = lab.cluster.node(node)

    def virsh(_vm, *words):  # libvirt rejects a call to the agent during a checkpoint
        results = []

        def replies():
            results.append(host.run(["virsh", *words], check=False))
            return results[-1].returncode == 0
        wait_until(replies, 30.0, "the agent replies", 0.02)
        return results[-1].stdout
    host.run(["nft", "-f", "-"], stdin_text=COUNT_FRAMES)
    run_in_guest(virsh, VM, "ip addr add fd00:99::2/64 dev eth0; sleep 2;"
                 " ip addr del fd00:99::2/64 dev eth0")
    listed = host.run(["nft", "--json", "list", "counter", "bridge", "six", "frames"]).stdout
    host.run(["nft", "delete", "table", "bridge", "six"])
    return json.loads(listed)["nftables"][-1]["counter"]["packets"] != 0


def is_paused(host):
    reply = host.run(["virsh", "qemu-monitor-command", VM, '{"execute":"query-status"}']).stdout
    return not json.loads(reply)["return"]["running"]


def read_log(host):
    return host.run(["cat", f"/var/log/libvirt/qemu/{VM}.log"]).stdout


def end_primary(lab, process, via):
    """Kills the primary, and returns whether the guest is restarted."""
    since = view.last_event(lab.cluster, via)
    process.signal(signal.SIGKILL)
    Faults(lab).wait_event(via, since, "takeover_completed", "vm_starting")
    return "vm_starting" in view.kinds(lab.cluster, via, since)


def unheld_frames(lab, _writer):
    primary, _ = lab.wait_protected()
    expect(not sends_ipv6(lab, primary), "no IPv6 frame leaves a protected guest")


def interrupted_checkpoint(lab, _writer):
    """The secondary is paused as after a failed load, but has only lost its primary."""
    primary, secondary = lab.wait_protected()
    process, host = lab.qemu(primary).identity, lab.cluster.node(secondary)

    def is_interrupted():
        process.signal(signal.SIGSTOP)
        if is_paused(host) and is_paused(host):
            return True
        process.signal(signal.SIGCONT)
        return False
    wait_until(is_interrupted, DEADLINE, "the primary is stopped within a checkpoint", 0.03)
    expect(not end_primary(lab, process, secondary), "the secondary takes over")


def failed_load(lab, writer):
    """Each checkpoint truncates the overlays, which fails for a file that is append-only."""
    primary, secondary = lab.wait_protected()
    process, host = lab.qemu(primary).identity, lab.cluster.node(secondary)
    connections = writer.connections
    overlay = "/var/lib/libvirt/qemu/domain-*/pair-active"
    earlier = len(read_log(host))

    def this_run():
        return read_log(host)[earlier:]
    try:
        host.run(["sh", "-c", f"chattr +a {overlay}"])
        wait_until(lambda: LOAD_ERROR in this_run(), 5.0, "a checkpoint fails to load", 0.1)
    finally:
        host.run(["sh", "-c", f"chattr -a {overlay}"])
    holds_for(lambda: is_paused(host), 0.3, "the secondary remains paused", 0.1)
    since = view.last_event(lab.cluster, secondary)
    expect(end_primary(lab, process, secondary), "the guest is restarted")
    expect(has(view.events(lab.cluster, secondary, since), "takeover_failed"),
           "the takeover has failed")
    expect(FAILOVER not in this_run(), "QEMU has not begun a failover from that checkpoint")
    writer.reconnect(connections)


def released_frames(lab, _writer):
    primary, _ = lab.wait_protected()
    lab.declare(False)
    wait_until(lambda: sends_ipv6(lab, primary), DEADLINE, "a guest without a secondary sends IPv6")


def body(scenario):
    lab = pairs.PairLab(scenario.cluster)
    with (scenario.witness(data=False) as witness,
          Writer(lab.cluster.topology, pairs.ADDRESS) as writer):
        for case in (unheld_frames, interrupted_checkpoint, failed_load, released_frames):
            if not re.search(os.environ.get("CASES", ""), case.__name__):
                continue
            scenario.step(case.__name__)
            case(lab, writer)
            writer.wait_progress(DEADLINE)
            writer.require_complete()
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, **pairs.LAB, programs=pairs.PROGRAMS)
