#!/usr/bin/python3
"""Measures a guest's outage when a host or a network only half fails.

  sudo tests/bench/partial_failures.py [--cases REGEX] [--bin DIR]

Each case of tests/lab/clusterlab/partial_failures.py runs in a new lab. The report compares its
outage, as a client sees it, with that of a plain power cut. Exits with 1 if a target is missed.
"""

import argparse
import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab.partial_failures import CASES, measure, run_in_new_lab  # noqa: E402

BASELINE = "power_cut"
LEAD = 45.0
TARGET_WITH_LEAD, TARGET_OTHERWISE = 1.5, 5.0


def main():
    parser = argparse.ArgumentParser(
        description=__doc__.splitlines()[0],
        epilog="The options of every lab test also apply, such as --bin and --platform.")
    parser.add_argument("--cases", default="", metavar="REGEX",
                        help=f"selects among {', '.join(CASES)} (default: all)")
    options, sys.argv[1:] = parser.parse_known_args()
    baseline = outage_of(BASELINE)
    if baseline is None:
        sys.exit("the plain power cut has failed, so there is no baseline")
    outages = {name: outage_of(name) for name in CASES
               if name != BASELINE and re.search(options.cases, name)}
    print(f"\n{'case':22} {'outage s':>9} {'ratio':>6} {'target':>7}")
    print(f"{BASELINE:22} {baseline:9.1f} {1:6.2f}")
    met = [report(name, outage, baseline) for name, outage in outages.items()]
    sys.exit(0 if all(met) else 1)


def outage_of(name):
    """Returns the outage of a case in seconds, or None if the case has failed."""
    outages = []
    passed = run_in_new_lab(
        name, lambda scenario: outages.append(measure(scenario, CASES[name], LEAD)))
    return outages[-1] if passed else None


def report(name, outage, baseline):
    """Prints the row of a case. Returns whether it meets its target."""
    target = TARGET_WITH_LEAD if CASES[name].wait_named else TARGET_OTHERWISE
    if outage is None:
        print(f"{name:22} {'-':>9} {'-':>6} {target:7.1f}  FAILED")
        return False
    met = outage <= target * baseline
    print(f"{name:22} {outage:9.1f} {outage / baseline:6.2f} {target:7.1f}"
          f"  {'met' if met else 'MISSED'}")
    return met


if __name__ == "__main__":
    main()
