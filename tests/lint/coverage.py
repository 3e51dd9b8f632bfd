#!/usr/bin/python3
"""Checks that tests/scenario/coverage.md lists every scenario, and only tests that exist.

  coverage.py [ROOT]      prints each problem; exits with 1 if there is any
  coverage.py --selftest  checks that each kind of problem is detected
"""

import pathlib
import re
import sys

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
TABLE = "tests/scenario/coverage.md"
CASES = "tests/scenario"
WAITING_HEADING = "## Scenarios that wait for a capability"


def rows(text):
    """Yields the cells of each table row that begins with a key, such as A.basics.1 or R8.2."""
    for line in text.splitlines():
        if re.match(r"\| ([AB]\.[a-z]+\.\d+|[DJPR]\d+(\.\d+)?) \|", line):
            yield [cell.strip() for cell in line.strip()[1:-1].split("|")]


def problems(root, text, cases):
    """Yields a message for each problem in `text`, given the names of all scenarios."""
    covered, _, waiting = text.partition(WAITING_HEADING)
    keys, listed = set(), set()
    for key, *cells in rows(covered):
        if key in keys:
            yield f"{key} is listed twice"
        keys.add(key)
        if len(cells) != 2 or not cells[-1]:
            yield f"{key} has no test"
            continue
        for name in cells[-1].split():
            listed.add(name)
            if name not in cases and not (root / name).is_file():
                yield f"{key}: {name} does not exist"
    for name in sorted(cases - listed):
        yield f"{name}.scn is not listed"
    for key, *cells in rows(waiting):
        if len(cells) != 2 or not cells[-1]:
            yield f"{key} does not name the missing capability"


def selftest():
    valid = f"| R1 | x | one {TABLE} |\n"
    examples = {
        valid + f"{WAITING_HEADING}\n| R2 | x | a capability |": [],
        valid + "| R1 | x | one |": ["R1 is listed twice"],
        valid + "| R2 | x | |": ["R2 has no test"],
        valid + "| R2 | x | two |": ["R2: two does not exist"],
        valid + "| R2 | x | tests/none.cc |": ["R2: tests/none.cc does not exist"],
        f"| R1 | x | {TABLE} |": ["one.scn is not listed"],
        valid + f"{WAITING_HEADING}\n| R2 | x | |": ["R2 does not name the missing capability"],
    }
    for text, expected in examples.items():
        found = list(problems(REPOSITORY, text, {"one"}))
        if found != expected:
            print(f"expected {expected}, but found {found}")
            return 1
    return 0


def main():
    if sys.argv[1:] == ["--selftest"]:
        return selftest()
    root = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else REPOSITORY
    cases = {path.stem for path in (root / CASES).glob("*/*.scn")}
    found = list(problems(root, (root / TABLE).read_text(encoding="utf-8"), cases))
    for problem in found:
        print(f"{TABLE}: {problem}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
