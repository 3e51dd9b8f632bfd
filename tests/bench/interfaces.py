#!/usr/bin/python3
"""Times every command, API path and page at two sizes, and checks the targets for their speed.

  sudo tests/bench/interfaces.py [--sizes 500,5000] [--baseline OLDER_BIN] [--all]
  sudo tests/bench/interfaces.py --only '^vm |/confirm/'

Each size gets a new lab with three real daemons and libvirt's test driver. A step costs the
processor time of clusterctl and of all daemons, until they are idle again. The output lists all
steps, then those whose time grows faster than their output, and then the targets.

The commands come from the help of clusterctl, the API paths from the served OpenAPI document, and
the pages from the links of the other pages. Each needs a recipe in interface_costs/recipes.py.

Exits with 1 if a recipe is missing, a step ends unexpectedly, or a target is missed.
"""

import argparse
import dataclasses
import http.client
import pathlib
import re
import sys
import time
from collections.abc import Iterable

sys.dont_write_bytecode = True
sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / name) for name in ("lab", "lint")]

import target_rows  # noqa: E402
from clusterlab import capabilities  # noqa: E402
from clusterlab.system import LabError, complete_path  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402
from interface_costs import catalog, growth, lab  # noqa: E402
from interface_costs.recipes import RECIPES, STEPS  # noqa: E402
from interface_costs.steps import Cost, Recipe, name_of  # noqa: E402
from interface_costs.sweep import Sweep  # noqa: E402
from interface_costs.targets import TARGETS, Basis, Target, of_other_benchmarks  # noqa: E402


@dataclasses.dataclass
class Results:
    """What one lab has measured, by the names of the targets and of the steps."""

    figures: dict[str, float] = dataclasses.field(default_factory=dict)
    costs: dict[str, Cost] = dataclasses.field(default_factory=dict)
    problems: list[str] = dataclasses.field(default_factory=list)


def measure(size: int, bin_directory: str, targets: Iterable[Target], recipes: Iterable[Recipe],
            keep: bool = False) -> Results:
    begin, results = time.monotonic(), Results()

    def progress(text: str) -> None:
        print(f"{size:,} VMs, {time.monotonic() - begin:.0f} s: {text}", file=sys.stderr)

    with lab.running(size, bin_directory, keep) as running:
        progress(f"all run, with {bin_directory}")
        sweep = Sweep(running)
        for target in targets:
            try:
                results.figures[target.name] = target.measure(sweep)
            except (LabError, OSError, http.client.HTTPException) as error:
                results.problems.append(f"{target.name}: {error}")
        progress("the targets are measured")
        for recipe in recipes:
            try:
                sweep.run(recipe)
            except LabError as error:
                results.problems.append(f"the run has ended at `{name_of(recipe[0])}`: {error}")
                break
        progress(f"{len(sweep.costs)} steps are measured")
    results.costs = sweep.costs
    results.problems += [f"`{name}` {cost.problem}" for name, cost in sweep.costs.items()
                         if cost.problem]
    results.problems += [f"`{name}` has no recipe"
                         for name in (*catalog.operations_without_recipe(sweep.operations),
                                      *catalog.pages_without_recipe(sweep.pages))]
    results.problems = [f"{size:,} VMs: {problem}" for problem in results.problems]
    return results


def selected_recipes(pattern: re.Pattern[str]) -> list[Recipe]:
    """Returns each recipe up to its last step that matches."""
    ends = ([index + 1 for index, step in enumerate(recipe) if pattern.search(name_of(step))]
            for recipe in RECIPES)
    return [recipe[:found[-1]] for recipe, found in zip(RECIPES, ends) if found]


def print_section(title: str, lines: Iterable[str]) -> None:
    print(f"## {title}\n", *lines, "", sep="\n", flush=True)


def parse_options() -> argparse.Namespace:
    def sizes(text: str) -> tuple[int, int]:
        small, large = sorted(map(int, text.split(",")))
        if not lab.TEAMS <= small < large:
            raise argparse.ArgumentTypeError(f"expected two different sizes from {lab.TEAMS} on")
        return small, large

    def pattern(text: str) -> re.Pattern[str]:
        try:
            return re.compile(text)
        except re.error as error:
            raise argparse.ArgumentTypeError(str(error)) from error

    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sizes", type=sizes, default="500,5000", help="two numbers of VMs")
    parser.add_argument("--only", type=pattern, default="", metavar="PATTERN",
                        help="measure only the steps and targets that this expression finds")
    parser.add_argument("--bin", default=DEFAULT_BIN, metavar="DIR", help="the programs to measure")
    parser.add_argument("--baseline", metavar="DIR",
                        help="older programs, for the targets that are relative to them")
    parser.add_argument("--all", action="store_true",
                        help="also run the benchmarks of scale, idle replication and backups")
    parser.add_argument("--keep", action="store_true", help="leave the last lab running")
    parser.add_argument("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_args()
    for folder in (options.bin, options.baseline):
        if folder and not pathlib.Path(folder, "clusterctl").exists():
            parser.error(f"{folder} has no clusterctl")
    names = [*(target.name for target in TARGETS), *map(name_of, STEPS)]
    if not any(map(options.only.search, names)):
        parser.error("--only matches no step and no target")
    return options


def main() -> int:
    options = parse_options()
    complete_path()
    capabilities.require()
    if missing := catalog.commands_without_recipe(pathlib.Path(options.bin, "clusterctl")):
        sys.exit(f"These commands have no recipe: {', '.join(missing)}")
    recipes = selected_recipes(options.only)
    targets = [target for target in TARGETS if options.only.search(target.name)]
    relative = {basis: [target for target in targets if target.basis is basis] for basis in Basis}

    baseline = Results()
    if options.baseline and relative[Basis.BASELINE]:
        baseline = measure(options.sizes[1], options.baseline, relative[Basis.BASELINE], [])
    # Both sizes need the same history, so both begin with the steps that have a baseline.
    small = measure(options.sizes[0], options.bin,
                    relative[Basis.BASELINE] + relative[Basis.SMALL], recipes)
    large = measure(options.sizes[1], options.bin, targets, recipes, options.keep)

    growths = [growth.Growth(name, step.limit, small.costs[name], large.costs[name])
               for step in STEPS if (name := name_of(step)) in small.costs and name in large.costs]
    too_fast = growth.too_fast(growths)
    print_section("Processor time of each step", growth.table(growths, options.sizes))
    print_section("Steps that grow faster than their output", growth.table(too_fast, options.sizes))

    bases = small.figures | {target.name: baseline.figures.get(target.name)
                             for target in relative[Basis.BASELINE]}
    rows = [target.row(large.figures.get(target.name), bases.get(target.name))
            for target in targets]
    if options.all:
        rows += of_other_benchmarks(options.bin)
    print_section(f"Targets, among {options.sizes[1]:,} VMs", target_rows.table(rows))
    problems = [*(f"Baseline, {one}" for one in baseline.problems), *small.problems,
                *large.problems]
    if problems:
        print_section("Problems", (f"- {problem}" for problem in problems))
    if options.json:
        target_rows.write(options.json, rows, sizes=options.sizes, problems=problems,
                          steps=[dataclasses.asdict(one) for one in growths],
                          outgrow_output=[one.name for one in too_fast])
    return 0 if target_rows.all_met(rows) and not problems else 1


if __name__ == "__main__":
    sys.exit(main())
