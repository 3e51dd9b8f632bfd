#!/usr/bin/python3
"""Measures a guest's outage after each ordinary host failure, on clusters with the default setup.

  sudo tests/bench/host_failures.py [--rows REGEX] [--emulated] [--results FILE]

Each row injects its fault into a lab that has followed a tutorial. A client measures the outage,
and the witness checks that no VM runs twice and that no write is lost. The first alarm must name
the cause and the action. The results are merged into FILE, so the rows can run at different times.
A crash that FILE lacks runs first, as the baseline.
`tests/report FILE` stores the results and updates the documentation.

Exits with 1 if a selected row misses a target.
"""

import argparse
import datetime
import os
import re
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import system  # noqa: E402
from clusterlab.hosts import build_packages  # noqa: E402
from clusterlab.partial_failures import run_in_new_lab  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.topology import DEFAULT_BIN, REPOSITORY  # noqa: E402
from hosts import mirrored, shared_storage  # noqa: E402
from hosts.results import ROWS, misses, table  # noqa: E402


def main():
    options = arguments()
    results = system.read_json(options.results) or {}
    matched = [name for name, row in ROWS.items()
               if re.search(options.rows, name) and row.emulated == options.emulated]
    if not matched:
        sys.exit(f"host_failures.py: no row matches {options.rows!r}; see --help")
    baselines = {ROWS[name].baseline for name in matched if "outage" not in
                 results.get(ROWS[name].baseline, {})}
    selected = [name for name in ROWS if name in matched or name in baselines]
    with tempfile.TemporaryDirectory() as packages:
        if "CLUSTERD_PACKAGES" not in os.environ:  # every lab would otherwise build them again
            build_packages(options.bin, packages)
            os.chmod(packages, 0o755)
            os.environ["CLUSTERD_PACKAGES"] = packages
        for names in [selected] if options.emulated else [[name] for name in selected]:
            run_rows(names, results)
            system.write_json(options.results, results)
    print_table(results)
    sys.exit(1 if any(misses(name, results) for name in selected) else 0)


def arguments():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="rows:\n" + "\n".join(f"  {name:18} {row.title}" for name, row in ROWS.items()))
    parser.add_argument("--rows", default="", metavar="REGEX", help="selects rows (default: all)")
    parser.add_argument("--emulated", action="store_true",
                        help="run the rows with mirrors instead, which need emulated hosts")
    parser.add_argument("--results", type=os.path.abspath, metavar="FILE",
                        default=f"{REPOSITORY}/build/results/host_failures.json",
                        help="default: build/results/host_failures.json")
    parser.add_argument("--bin", type=os.path.abspath, default=DEFAULT_BIN, metavar="DIR",
                        help="the directory bin of a finished build")
    options = parser.parse_args()
    del sys.argv[1:]  # the labs would parse them again
    return options


def run_rows(names, results):
    """Runs these rows in one lab, and replaces their entries in {row: result}."""
    module = mirrored if ROWS[names[0]].emulated else shared_storage
    measured = run_lab(names, module.measure, module.LAB, results)
    if "crash" in measured:
        if peer := run_lab(["pacemaker"], module.measure, module.PACEMAKER_LAB, results):
            measured["crash"]["pacemaker"] = peer["pacemaker"]["outage"]
        else:
            measured["crash"]["unmet"].append("the run with Pacemaker failed")
    for name in names:
        results[name] = {"date": datetime.date.today().isoformat()} | measured.get(name, {})


def run_lab(names, measure, lab, results):
    """Returns {name: result} for the rows that `measure(names, scenario)` has completed in a new
    lab. The logs are kept if one has failed, or has missed a target beside the other `results`."""
    measured = {}

    def body(scenario):
        for name, result in measure(names, scenario):
            measured[name] = result
        missed = {name: misses(name, results | measured) for name in names if name in ROWS}
        expect(not any(missed.values()), f"targets are missed: {missed}")
    run_in_new_lab(", ".join(names), body, lab | {"name": f"b-{names[0].replace('_', '-')}"})
    return measured


def print_table(results):
    lines = [[cells[0], *cells[2:]] for cells in table(results)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    for cells in lines:
        print("  ".join(cell.ljust(width) for cell, width in zip(cells, widths)).rstrip())


if __name__ == "__main__":
    main()
