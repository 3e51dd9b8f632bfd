#!/usr/bin/python3
"""Measures the replication to a second site, over a link of 100 Mbit/s with a round trip of 40 ms.

  sudo tests/bench/replication.py [--bin DIR] [--minutes N] [--mebibytes N]
                                  [--only replication|failover|first-copy]

The first copy is measured without a limit of the bandwidth, with and without that round trip.
Prints each measurement, and then the results beside their targets. Takes 24 minutes. With
`--minutes 30`, it is also the soak test. Installs the packages in tests/bench/packages.
"""

import argparse
import concurrent.futures
import contextlib
import datetime
import glob
import json
import os
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

from clusterlab import view  # noqa: E402
from clusterlab.bare_replica import BareReplica  # noqa: E402
from clusterlab.cluster import Cluster, down  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.guests import Guest, disk_element  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.sites import Sites, recovery_name  # noqa: E402
from clusterlab.system import complete_path, run, write_file  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from peers.measure import install_peers  # noqa: E402

NAME = "b-replication"
RPO = 5
STALL = 9.0
MIB = 1 << 20
COPY_DEADLINE = 1800.0
RUN = 65536
RUNS = 512  # in each half of the data disk; the first run of the disk has the guest's records
PROGRAM = "/usr/bin/qemu-system-x86_64"
# Copies each run of the first half to a scattered place in the second half, about ten in a second.
COPY = (f"i=0; while [ $i -lt {RUNS} ]; do dd if=/dev/vdb of=/dev/vdb bs={RUN} count=1"
        f" skip=$((8 + i)) seek=$((8 + {RUNS} + (i * 37 + $1) % {RUNS})) iflag=direct oflag=direct"
        " conv=notrunc 2>/dev/null; i=$((i + 1)); sleep 0.1; done")
# Writes for 14 s, and prints the longest write in hundredths of a second.
TIME_WRITES = ("now() { read -r t rest < /proc/uptime; t=${t%.*}${t#*.}; }; now; end=$((t + 1400));"
               " longest=0; while [ $t -lt $end ]; do begin=$t; dd if=/dev/urandom of=/dev/vda"
               " bs=4096 count=1 seek=512 conv=notrunc,fsync 2>/dev/null; now;"
               " [ $((t - begin)) -le $longest ] || longest=$((t - begin)); done; echo $longest")


@contextlib.contextmanager
def two_sites(binaries, home_nodes, round_trip_ms=40, megabits=100):
    try:
        home = Cluster.up(NAME, home_nodes, bin_directory=binaries)
        home.wait_formed()
        yield Sites.add_recovery_site(home, 1, round_trip_ms=round_trip_ms, megabits=megabits)
    finally:
        down(NAME)
        down(recovery_name(NAME))


def in_background(sites, vm, script):
    in_guest(sites, vm, f"rm -f /run/done; ({script}; touch /run/done) > /run/output 2>&1 &")


def background_output(sites, vm):
    wait_until(lambda: in_guest(sites, vm, "[ ! -e /run/done ] || echo done"), 600.0,
               "the guest's script ends", 2.0)
    return in_guest(sites, vm, "cat /run/output")


def make_data_disk(sites):
    """Returns the XML of a disk whose first half holds programs, and those programs."""
    data = b""
    for path in [PROGRAM, *sorted(glob.glob("/usr/lib/x86_64-linux-gnu/lib*.so.*.*"))]:
        if len(data) < RUNS * RUN:
            with open(path, "rb") as file:
                data += file.read()
    data = data[:RUNS * RUN]
    path = os.path.join(sites.topology.shared_directory, "data.img")
    with open(path, "wb") as file:
        file.write(bytes(8 * RUN) + data + bytes(len(data)))
    return disk_element(path, "vdb"), data


def measure_traffic(sites, data):
    before = sites.wan.bytes_carried()
    in_background(sites, "vm1", f"set -- 0; {COPY}")
    background_output(sites, "vm1")
    sites.wait_protected(sites.recovery)
    carried = sites.wan.bytes_carried() - before
    compressed = len(subprocess.run(["zstd", "-3"], input=data, capture_output=True,
                                    check=True).stdout)
    print(f"the guest wrote {len(data)} bytes, or {compressed} with zstd -3; the link carried"
          f" {carried} in both directions, with Ethernet headers", flush=True)
    return carried / compressed


def longest_write(sites, vm):
    """Returns the seconds of the guest's longest write while the link stalls."""
    in_background(sites, vm, TIME_WRITES)
    time.sleep(2.0)
    sites.wan.cut()
    time.sleep(STALL)
    sites.wan.heal()
    return int(background_output(sites, vm)) / 100


def longest_mirrored_write(sites):
    """Like longest_write, for a guest outside the cluster that has a synchronous mirror."""
    node, folder = sites.home.node("n1"), sites.topology.directory
    guest = Guest("mirrored", 1, sites.topology.shared_directory)
    target = Guest("mirrored", 1, sites.recovery.topology.shared_directory)
    guest.make_disk()
    target.make_disk()
    write_file(f"{folder}/mirrored.xml", guest.domain_xml())
    write_file(f"{folder}/target.xml", "<disk type='network'><driver type='raw'/><source"
               f" protocol='nbd'><host name='{sites.wan.addresses(sites.recovery.topology)[0]}'"
               " port='10809'/></source></disk>")
    node.run(["virsh", "create", f"{folder}/mirrored.xml"])
    view.wait_agents(sites.home, {"mirrored": "n1"})
    server = sites.recovery.node("n1")
    with server.popen(["qemu-nbd", "-f", "raw", target.disk]):
        try:
            wait_until(lambda: server.run(["ss", "-Hltn", "sport = :10809"]).stdout,
                       10.0, "qemu-nbd listens")
            node.run(["virsh", "blockcopy", "mirrored", "vda", "--xml", f"{folder}/target.xml",
                      "--reuse-external", "--synchronous-writes", "--wait"])
            return longest_write(sites, "mirrored")
        finally:
            node.run(["virsh", "destroy", "mirrored"])  # qemu-nbd ends with its client


def usage(sites):
    """Returns {name of a quantity: value} for the processes that replicate."""
    pids = {"QEMU": next(p.pid for p in sites.home.qemu_processes() if p.name == "vm1"),
            "libvirtd": sites.home.node("n1").service_pid("libvirtd"),
            "clusterd, sending": sites.home.node("n1").service_pid("clusterd"),
            "clusterd, receiving": sites.recovery.node("n1").service_pid("clusterd")}
    pids["clusterd-receiver"] = int(run(["pgrep", "--ns", str(pids["clusterd, receiving"]),
                                         "--nslist", "pid", "-of", "clusterd-receiver"]).stdout)
    found = {}
    for name, pid in pids.items():
        with open(f"/proc/{pid}/status", encoding="ascii") as file:
            found[f"{name}: anonymous KiB"] = next(
                int(line.split()[1]) for line in file if line.startswith("RssAnon"))
        found[f"{name}: descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
    nodes = json.loads(virsh_of(sites)(
        "vm1", "qemu-monitor-command", "vm1",
        '{"execute":"query-named-block-nodes","arguments":{"flat":true}}'))["return"]
    found["QEMU: block nodes"] = len(nodes)
    found["QEMU: bitmaps"] = sum(len(node.get("dirty-bitmaps", ())) for node in nodes)
    return found


def measure_ages(sites, minutes):
    """Returns the share of samples beyond the RPO, and prints the usage of resources over time."""
    in_background(sites, "vm1", f"while :; do set -- $RANDOM; {COPY}; done")
    ages, usages, end = [], [], time.monotonic() + 60 * minutes
    while time.monotonic() < end:
        point = datetime.datetime.fromisoformat(sites.plan(sites.recovery)["vms"][0]["point_time"])
        ages.append(time.time() - point.timestamp())
        if len(ages) % 10 == 0:
            usages.append(usage(sites))
        time.sleep(0.37)  # does not divide the cycle
    print(f"age of the replica in {len(ages)} samples: median {statistics.median(ages):.2f} s,"
          f" greatest {max(ages):.2f} s\nleast usage in each sixth of {minutes:g} minutes:")
    sixth = len(usages) // 6
    for name in usages[0]:
        print(f"  {name:<36}" + "".join(
            f"{min(each[name] for each in usages[part * sixth:][:sixth]):8}" for part in range(6)))
    return sum(age > RPO for age in ages) / len(ages)


def measure_replication(options):
    with two_sites(options.bin, 1) as sites:
        disk, data = make_data_disk(sites)
        sites.protect({"vm1": "n1"}, rpo=f"{RPO}s", history="2m",
                      home={"hardware": {"vm1": {"devices": disk}}})
        traffic = measure_traffic(sites, data)
        ours, mirrored = longest_write(sites, "vm1"), longest_mirrored_write(sites)
        print(f"longest write during the stall: {ours:.2f} s, with a mirror {mirrored:.2f} s",
              flush=True)
        sites.wait_protected(sites.recovery)
        late = measure_ages(sites, options.minutes)
    return {"share of samples beyond the RPO": (late, 0.01),
            "bytes on the link to zstd": (traffic, 1.2),
            "longest write to a synchronous mirror": (ours / mirrored, 0.05)}


def seconds_until_running(site, vms, command):
    """Returns the seconds from the call of `command` until the history has all `vms` running."""
    sequence, begin = view.last_event(site, "n1"), time.time()
    command()
    view.wait_vms(site, "n1", dict.fromkeys(vms, "n1"), 120.0)
    started = select(view.events(site, "n1", sequence), "vm_running")
    return max(event["at_ms"] for event in started) / 1000 - begin


def command_all(site, verb, vms):
    with concurrent.futures.ThreadPoolExecutor(max_workers=len(vms)) as pool:
        list(pool.map(lambda vm: site.ctl("n1", "vm", verb, vm, timeout=120.0), vms))


def measure_failover(options):
    homes = {f"vm{number}": f"n{(number + 2) // 3}" for number in range(1, 10)}
    with two_sites(options.bin, 3) as sites:
        recovery = sites.recovery
        sites.protect(homes, rpo="15s")
        time.sleep(60.0)  # fills the journal
        sites.power_cut(sites.home)
        time.sleep(31.0)  # P5 needs 30 s without contact
        failover = seconds_until_running(recovery, homes, lambda: sites.fail_over(recovery))
        sites.wait_owner(recovery)
        command_all(recovery, "stop", homes)
        wait_until(lambda: not sites.running(recovery), 120.0, "the VMs have stopped", 0.5)
        local = seconds_until_running(recovery, homes,
                                      lambda: command_all(recovery, "start", homes))
    print(f"nine VMs are active after {failover:.2f} s in a failover, and after {local:.2f} s in a"
          " local start")
    return {"failover to a local start": (failover / local, 2.0)}


def seconds_of_nbdcopy(sites, source):
    """Copies a raw image to the recovery site with the defaults of nbdcopy and nbdkit, over TLS.
    Returns the seconds until the copy is durable."""
    # With a pre-shared key, GnuTLS would choose a cipher that makes nbdcopy twice as slow.
    keys = sites.topology.directory
    run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bench",
         "-keyout", f"{keys}/server-key.pem", "-out", f"{keys}/server-cert.pem"])
    os.link(f"{keys}/server-cert.pem", f"{keys}/ca-cert.pem")
    target = os.path.join(sites.recovery.topology.shared_directory, "nbdcopy.img")
    with open(target, "wb") as file:
        file.truncate(os.path.getsize(source))
    node, address = sites.recovery.node("n1"), sites.wan.addresses(sites.recovery.topology)[0]
    pid_file = os.path.join(sites.topology.directory, "nbdkit.pid")
    with node.popen(["nbdkit", "--foreground", "--pidfile", pid_file, "--tls=require",
                     f"--tls-certificates={keys}", "file", target]):
        wait_until(lambda: os.path.exists(pid_file), 10.0, "nbdkit listens")
        try:
            begin = time.monotonic()
            sites.home.node("n1").run(
                ["nbdcopy", "--flush", source, f"nbds://{address}/?tls-verify-peer=false"],
                timeout=COPY_DEADLINE)
            return time.monotonic() - begin
        finally:
            node.run(["pkill", "--pidfile", pid_file])
            os.unlink(target)


def seconds_of_first_copy(vm, size):
    """Returns the seconds from the declaration of the plan until the recovery site has a point,
    and has written all of it to the replica disk."""
    sites = vm.sites
    deltas = os.path.join(sites.recovery.topology.directory, "journal", "*", "deltas", "[0-9]*")

    def is_applied():
        with contextlib.suppress(FileNotFoundError):
            return all(os.path.getsize(path) < MIB for path in glob.glob(deltas))
    end, begin = sites.wan.bytes_carried() + size, time.monotonic()
    vm.declare_plan()
    # Asking for the status all the time would take a noticeable share of the processors.
    wait_until(lambda: sites.wan.bytes_carried() >= end, COPY_DEADLINE, "the data is sent", 0.2)
    wait_until(lambda: vm.status(sites.recovery).get("point_time") and is_applied(), COPY_DEADLINE,
               "the replica disk has the first point", 0.2)
    return time.monotonic() - begin


def measure_first_copy(options):
    results = {}
    for round_trip in (0, 40):
        with two_sites(options.bin, 1, round_trip, megabits=0) as sites:
            path = os.path.join(sites.topology.shared_directory, "vda")
            with open(path, "wb") as file:
                for _ in range(options.mebibytes):
                    file.write(os.urandom(MIB))
                os.fsync(file.fileno())
                # QEMU bypasses the page cache, so nbdcopy must read from the storage too.
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            theirs = seconds_of_nbdcopy(sites, path)
            vm = BareReplica(sites, {"vda": (path, "raw")}, protected=False, rpo="1m")
            ours = seconds_of_first_copy(vm, options.mebibytes * MIB)
            run(["cmp", path, vm.replica("vda")], timeout=COPY_DEADLINE)
        print(f"first copy of {options.mebibytes} MiB of random data with a round trip of"
              f" {round_trip} ms: {ours:.1f} s, and {theirs:.1f} s with nbdcopy over TLS",
              flush=True)
        results[f"first copy to nbdcopy, {round_trip} ms"] = (ours / theirs, 3.0)
    return results


def main():
    parts = {"replication": measure_replication, "failover": measure_failover,
             "first-copy": measure_first_copy}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default=DEFAULT_BIN, metavar="DIR", help="directory of clusterd")
    parser.add_argument("--minutes", type=float, default=10, help="how long the age is sampled")
    parser.add_argument("--mebibytes", type=int, default=2048, help="the size of the first copy")
    parser.add_argument("--only", choices=parts, help="run only this part")
    options = parser.parse_args()
    complete_path()
    install_peers()
    results = {}
    try:
        for name in [options.only] if options.only else parts:
            results |= parts[name](options)
    finally:
        print()
        for name, (value, target) in results.items():
            print(f"{name:<44}{value:7.3f}  target {target}:"
                  f" {'met' if value <= target else 'MISSED'}")


if __name__ == "__main__":
    main()
