"""The results that have a target, as the benchmarks print them and exchange them in `--json FILE`.

    rows = [target_rows.at_most("a restore, times that of restic", 1.1, "", 1.2)]
    target_rows.write(options.json, rows)

The file is {"rows": [{"name", "value", "unit", "target", "ratio", "met"}]}.
"""

import dataclasses
import json
import os
from collections.abc import Iterable, Iterator


@dataclasses.dataclass(frozen=True)
class Row:
    """One result. `value` and `target` are in `unit`, and `ratio` is their quotient.

    `value` is None if the measurement has failed, which misses the target. `target` and `met` are
    None if there is nothing to compare with. `ratio` is also None for a target of 0.
    """

    name: str
    value: float | None
    unit: str
    target: float | None
    ratio: float | None
    met: bool | None


def at_most(name: str, value: float | None, unit: str, target: float | None) -> Row:
    """Returns the row of a value that must not exceed `target`."""
    if value is None:
        return Row(name, None, unit, target, None, False)
    if target is None:
        return Row(name, value, unit, None, None, None)
    return Row(name, value, unit, target, value / target if target else None, value <= target)


def all_met(rows: Iterable[Row]) -> bool:
    return all(row.met is not False for row in rows)


def write(path: str | os.PathLike[str], rows: Iterable[Row], **more: object) -> None:
    """Writes the file, with `more` as further top-level keys."""
    with open(path, "w", encoding="utf-8") as file:
        json.dump({"rows": [dataclasses.asdict(row) for row in rows], **more}, file, indent=1)
        file.write("\n")


def read(path: str | os.PathLike[str]) -> list[Row]:
    with open(path, encoding="utf-8") as file:
        return [Row(**row) for row in json.load(file)["rows"]]


def number(value: float | None, unit: str = "") -> str:
    """Formats a value with at least three digits, and None as an empty string."""
    if value is None:
        return ""
    return f"{f'{value:,.0f}' if value >= 100 else f'{value:.3g}'} {unit}".strip()


def table(rows: Iterable[Row]) -> Iterator[str]:
    """Yields the lines of a Markdown table."""
    results = {True: "met", False: "MISSED", None: ""}
    yield "| Operation | Measured | Target | Ratio | Result |"
    yield "|---|---|---|---|---|"
    for row in rows:
        yield (f"| {row.name} | {number(row.value, row.unit) or 'failed'} |"
               f" {number(row.target, row.unit)} | {number(row.ratio)} | {results[row.met]} |")
