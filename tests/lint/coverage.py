#!/usr/bin/python3
"""Checks that tests/scenario/coverage.md lists every scenario, and only tests that exist, and
that a test names each row of the table of alarms.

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
ALARMS = "clusterd/notices/alarms.cc"
ALARM_TESTS = ("tests/scenario/*/*.scn", "tests/unit/**/*.cc", "tests/integration/*.cc",
               "tests/lab/scenarios/*.py")
# These tests check the table itself, and raise no alarm.
TABLE_TESTS = ("advice.cc", "alarm_table.cc")


def rows(text):
    """Yields the cells of each table row that begins with a key, such as A.basics.1 or R8.2."""
    for line in text.splitlines():
        if re.match(r"\| ([AB]\.[a-z]+\.\d+|[DFJMPRV]\d+(\.\d+)?) \|", line):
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


def untested_alarms(table, tests):
    """Returns the codes in the source `table` that no text in `tests` names. Comments and negated
    conditions of scenarios do not count."""
    ignored = re.compile(r"^\s*(#|//).*|^  +\d+\.\d+ .*|\b(no|not) alarm .*", re.MULTILINE)
    named = {word for text in tests for word in re.findall(r"\w+", ignored.sub("", text))}
    return [code for code in re.findall(r'\{"(\w+)",\s+(?:critical|warning),', table)
            if code not in named]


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
    table = '{"a", critical, "A"}, {"b", warning, "B"}, {"c", warning, "C"}, {"d", warning, "D"}'
    found = untested_alarms(table, ["expect alarm a\nexpect no alarm b\n# c", "notice::d_e"])
    if found != ["b", "c", "d"]:
        print(f"expected the untested alarms b, c and d, but found {found}")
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
    tests = (path.read_text(encoding="utf-8") for pattern in ALARM_TESTS
             for path in root.glob(pattern) if path.name not in TABLE_TESTS)
    untested = untested_alarms((root / ALARMS).read_text(encoding="utf-8"), tests)
    for code in untested:
        print(f"{ALARMS}: no test names {code}")
    return 1 if found or untested else 0


if __name__ == "__main__":
    sys.exit(main())
