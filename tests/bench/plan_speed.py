#!/usr/bin/python3
"""Measures `clusterctl plan` for 64 nodes and 4,000 VMs, including the YAML parsing.

  plan_speed.py BIN_DIR

The goal is less than one second of processor time, which depends less on other load than elapsed
time does. Compared with 16 nodes and 1,000 VMs, linear work grows by a factor of 4, and work for
each pair of VM and node by a factor of 16.
"""

import os
import resource
import subprocess
import sys
import tempfile


def write_cluster(path, nodes, vms):
    """Writes VMs of 2 to 6 GiB. Every tenth VM has an anti-affinity rule with its predecessor."""
    with open(path, "w", encoding="utf-8") as file:
        file.write("cluster:\n  name: speed\n  reserve: { host_failures: 1 }\nnodes:\n")
        share = vms // nodes + 1
        for n in range(1, nodes + 1):
            role = "backup" if n == nodes else "worker"
            file.write(f"  n{n}:\n    role: {role}\n    provides: [san-a, vlan-12]\n"
                       f"    capacity: {{ memory: {6 * share}GiB, vcpus: 64 }}\n")
        file.write("profiles:\n  web: { priority: 600, requires: [san-a] }\nvms:\n")
        for v in range(vms):
            file.write(f"  vm{v}:\n    profile: web\n    memory: {2 + v % 5}GiB\n    vcpus: 2\n"
                       f"    priority: {100 * (v % 7)}\n")
            if v % 10 == 9:
                file.write(f"    placement: {{ anti_affinity: [vm{v - 1}] }}\n")


def seconds(program, path, *more):
    """Returns the lowest processor time of three runs."""
    best = None
    for _ in range(3):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        run = subprocess.run([program, "plan", "-f", path, "--json", *more], check=False,
                             stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        if run.returncode != 0:
            sys.exit(f"clusterctl plan exited with {run.returncode}: {run.stderr[:2000]}")
        used = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        best = used if best is None else min(best, used)
    return best


def main():
    program = os.path.join(sys.argv[1], "clusterctl")
    with tempfile.TemporaryDirectory() as folder:
        small, large = os.path.join(folder, "1000.yaml"), os.path.join(folder, "4000.yaml")
        write_cluster(small, 16, 1000)
        write_cluster(large, 64, 4000)
        for more in ((), ("--down", "n3")):
            few, many = seconds(program, small, *more), seconds(program, large, *more)
            print(f"plan {' '.join(more):9}  16 nodes, 1000 VMs: {few:.3f} s   "
                  f"64 nodes, 4000 VMs: {many:.3f} s   growth {many / few:.1f}")


if __name__ == "__main__":
    main()
