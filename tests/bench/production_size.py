#!/usr/bin/python3
"""Measures whether the cost of backups and replicas follows the data and its changes.

  sudo tests/bench/production_size.py [--parts REGEX] [--bin DIR] [--platform NAME]

Each module in tests/bench/production is one part. Exits with 1 if a part fails or misses a target.
"""

import argparse
import importlib
import os
import pkgutil
import re
import sys
import time
import traceback

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

import production  # noqa: E402
from clusterlab import platforms  # noqa: E402
from clusterlab.system import complete_path  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from peers.measure import install_peers  # noqa: E402

PARTS = [module.name for module in pkgutil.iter_modules(production.__path__)]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--parts", default="", metavar="REGEX",
                        help=f"selects among {', '.join(PARTS)} (default: all)")
    parser.add_argument("--bin", default=DEFAULT_BIN)
    platforms.add_option(parser)
    options = parser.parse_args()
    parts = [part for part in PARTS if re.search(options.parts, part)]
    if not parts:
        parser.error(f"no part matches {options.parts}")
    complete_path()
    install_peers()
    ratios, failed = [], []
    for part in parts:
        print(f"{time.strftime('%T')} {part}", flush=True)
        try:
            ratios += importlib.import_module(f"production.{part}").measure(options)
        except Exception:  # The other parts still give their figures.
            traceback.print_exc()
            failed.append(part)
    report(ratios)
    for part in failed:
        print(f"{part}: FAILED")
    sys.exit(0 if not failed and all(ratio.is_met() for ratio in ratios) else 1)


def report(ratios):
    print(f"\n{'measure':58} {'measured':>9} {'baseline':>9} {'unit':8} {'ratio':>6} {'target':>8}")
    for ratio in ratios:
        print(f"{ratio.name:58} {ratio.measured:9.2f} {ratio.baseline:9.2f} {ratio.unit:8}"
              f" {ratio.value():6.2f} {'>=' if ratio.at_least else '<='} {ratio.target:5.2f}"
              f"  {'met' if ratio.is_met() else 'MISSED'}")


if __name__ == "__main__":
    main()
