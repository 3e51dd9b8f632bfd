#!/usr/bin/python3
"""Measures the processor time of two sites that replicate stopped VMs, which never change.

  sudo tests/bench/idle_replication.py [--vms 80] [--seconds 60] [--bin DIR]

Each site has one node, and the plan has the default RPO. The figures include clusterd's other
services and all child processes. Exits with 1 if a site uses more than 1 % of a core.
"""

import argparse
import os
import sys
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

import target_rows  # noqa: E402
from beside_pacemaker import spent  # noqa: E402
from clusterlab import capabilities, view  # noqa: E402
from clusterlab.cluster import Cluster  # noqa: E402
from clusterlab.sites import Sites  # noqa: E402
from clusterlab.system import complete_path  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from replication import two_sites  # noqa: E402

LIMIT = 1.0  # percent of a core
SETTLING = 45.0  # seconds in which the receiving node checks every new replica twice
OTHER_SERVICES = ("libvirtd", "corosync", "virtlogd")


def protect_stopped_vms(sites: Sites, count: int) -> None:
    sites.vms = [f"vm{number + 1}" for number in range(count)]
    declaration = sites.home_declaration(dict.fromkeys(sites.vms, "n1"),
                                         keys=dict.fromkeys(sites.vms, "state: stopped"))
    section = sites.site_section(sites.home)
    sites.home.initialize(sections=section, **declaration)
    sites.recovery.initialize(sections=sites.site_section(sites.recovery), workers=[],
                              vm_capacity={"n1": count})
    for site in (sites.home, sites.recovery):
        view.wait_online(site)
    sites.pair()
    sites.home.declare(sections=section + sites.plan_section(rpo="15s", after_start={}),
                       **declaration)
    sites.wait_protected(sites.recovery)


def seconds_spent(site: Cluster) -> float:
    node = site.node("n1")
    return float(spent([node.service_pid(name) for name in node.services()
                        if name not in OTHER_SERVICES]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--vms", type=int, default=80)
    parser.add_argument("--seconds", type=float, default=60.0, help="length of the measurement")
    parser.add_argument("--bin", default=DEFAULT_BIN)
    parser.add_argument("--json", metavar="FILE", help="also write the rows to this file")
    options = parser.parse_args()
    complete_path()
    capabilities.require()
    with two_sites(options.bin, 1) as sites:
        protect_stopped_vms(sites, options.vms)
        time.sleep(SETTLING)
        both = {"sending": sites.home, "receiving": sites.recovery}
        before = {role: seconds_spent(site) for role, site in both.items()}
        print("measuring", flush=True)
        time.sleep(options.seconds)
        shares = {role: 100 * (seconds_spent(site) - before[role]) / options.seconds
                  for role, site in both.items()}
        if any(vm["state"] != "ok" for vm in sites.plan(sites.recovery)["vms"]):
            sys.exit("idle_replication.py: a replica was not current")
    rows = [target_rows.at_most(f"Idle replication of {options.vms} stopped VMs, {role} node",
                                share, "% of a core", LIMIT) for role, share in shares.items()]
    print(*target_rows.table(rows), sep="\n")
    if options.json:
        target_rows.write(options.json, rows)
    sys.exit(0 if target_rows.all_met(rows) else 1)


if __name__ == "__main__":
    main()
