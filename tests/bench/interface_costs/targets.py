"""The figures that have a target."""

import dataclasses
import enum
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import target_rows
from clusterlab.system import LabError

from . import open_pages, parallel_reads, recipes
from .lab import vm_name
from .steps import Cost, Step, name_of
from .sweep import Sweep, median

SAMPLES = 3
LONGEST_LAG = 2.5  # seconds for which pages may share the status from before a change
BENCHMARKS = pathlib.Path(__file__).resolve().parents[1]
OTHER_BENCHMARKS = {"scale": (), "idle_replication.py": (), "backup.py": ("--parts", "guest")}


class Basis(enum.Enum):
    """What the `limit` of a target is multiplied with."""

    NOTHING = enum.auto()
    SMALL = enum.auto()  # the same figure at the small size
    BASELINE = enum.auto()  # the same figure with the older programs


@dataclasses.dataclass(frozen=True)
class Target:
    """`measure` returns a figure in `unit`, or raises LabError. The large size counts."""

    name: str
    unit: str
    measure: Callable[[Sweep], float]
    limit: float
    basis: Basis = Basis.NOTHING

    def row(self, value: float | None, base: float | None) -> target_rows.Row:
        if self.basis is Basis.NOTHING:
            return target_rows.at_most(self.name, value, self.unit, self.limit)
        source = "the small size" if self.basis is Basis.SMALL else "the baseline"
        return target_rows.at_most(f"{self.name} (at most {self.limit:g} times {source})", value,
                                   self.unit, None if base is None else self.limit * base)


def _checked(cost: Cost) -> Cost:
    if cost.problem:
        raise LabError(cost.problem)
    return cost


def _of_step(step: Step, figure: Callable[[Cost], float]) -> Callable[[Sweep], float]:
    def measure(sweep: Sweep) -> float:
        recipe = next(recipe for recipe in recipes.RECIPES if step in recipe)
        sweep.run(recipe[:recipe.index(step) + 1])
        return figure(_checked(sweep.costs[name_of(step)]))
    return measure


def _milliseconds(cost: Cost) -> float:
    return 1e3 * cost.total


def _of_request(address: str, after_change: bool) -> Callable[[Sweep], float]:
    """Each request has another address, so that no response comes from the cache. Without a change
    it follows such a request at once, and may share the daemon's work for that one."""
    def measure(sweep: Sweep) -> float:
        costs = []
        for sample in range(SAMPLES + 1):
            if after_change or sample == 0:
                sweep.lab.change()
                time.sleep(0 if address.startswith("/api/") else LONGEST_LAG)
            values = {"vm": vm_name(sample), "sample": str(sample)}
            costs.append(_checked(sweep.once(recipes.page(address), values)))
        return _milliseconds(median(costs[1:]))
    return measure


def _of_reads(name: str, address: str, limit: float, basis: Basis) -> Iterator[Target]:
    for after_change, when in ((True, "after a change"), (False, "without a change")):
        yield Target(f"{name}, {when}", "ms", _of_request(address, after_change), limit, basis)


# Those with a baseline come first, so that both daemons have done the same before them.
TARGETS = (
    Target("Unchanged `apply`", "ms", _of_step(recipes.UNCHANGED_APPLY, _milliseconds), 0.5,
           Basis.BASELINE),
    Target("`config export`", "ms", _of_step(recipes.EXPORT, _milliseconds), 0.5, Basis.BASELINE),
    Target("Peak memory of `support-bundle`", "MB",
           _of_step(recipes.SUPPORT_BUNDLE, lambda cost: cost.client_memory / 1e6), 0.5,
           Basis.BASELINE),
    Target("Peak memory of the daemon in a rollback", "MB",
           _of_step(recipes.ROLLBACK, lambda cost: cost.daemon_memory / 1e6), 0.5, Basis.BASELINE),
    *_of_reads("`GET /api/v1/vms/NAME`", "/api/v1/vms/{vm}", 5, Basis.NOTHING),
    *_of_reads("The page of a VM", "/vms/{vm}", 2, Basis.SMALL),
    *_of_reads("The overview page", "/?sample={sample}", 2, Basis.SMALL),
    Target("Five open pages, share of a processor", "%",
           lambda sweep: 100 * open_pages.share_of_a_processor(sweep.lab), 10),
    Target("Wait behind 50 parallel reads, HTTP", "s",
           lambda sweep: parallel_reads.over_http(sweep.lab), 0.2),
    Target("Wait behind 50 parallel reads, control socket", "s",
           lambda sweep: parallel_reads.over_control_socket(sweep.lab), 0.2),
    Target("`get vm NAME -o yaml`", "ms", _of_step(recipes.GET_YAML, _milliseconds), 2,
           Basis.SMALL),
    Target("`vm resize --dry-run`", "ms", _of_step(recipes.RESIZE, _milliseconds), 2, Basis.SMALL),
)


def of_other_benchmarks(bin_directory: str) -> Iterator[target_rows.Row]:
    """Runs them. Their own output goes to standard error."""
    for name, options in OTHER_BENCHMARKS.items():
        with tempfile.TemporaryDirectory() as folder:
            file = pathlib.Path(folder, "rows.json")
            subprocess.run([sys.executable, BENCHMARKS / name, "--bin", bin_directory,
                            "--json", file, *options], stdout=sys.stderr, check=False)
            if file.exists():
                yield from target_rows.read(file)
            else:
                yield target_rows.at_most(f"tests/bench/{name}", None, "", None)
