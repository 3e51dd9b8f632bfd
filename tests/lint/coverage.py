#!/usr/bin/python3
"""Checks that every scenario covers a behaviour of tests/scenario/behaviours.toml, that every
behaviour has a test, and that a test names each row of the table of alarms.

  coverage.py [ROOT]          prints each problem; exits with 1 if there is any
  coverage.py --table [ROOT]  prints each behaviour with its tests, as Markdown
  coverage.py --selftest      checks that each kind of problem is detected
"""

import pathlib
import re
import sys
import tomllib

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
BEHAVIOURS = "tests/scenario/behaviours.toml"
CASES = "tests/scenario/*/*.scn"
ALARMS = "clusterd/notices/alarms.cc"
ALARM_TESTS = (CASES, "tests/unit/**/*.cc", "tests/integration/*.cc", "tests/lab/scenarios/*.py")
# These tests check the table itself, and raise no alarm.
TABLE_TESTS = ("advice.cc", "alarm_table.cc")


def covered_keys(scenario):
    """Returns the keys in the `# covers:` lines of the comment with which `scenario` begins."""
    comment = re.match(r"(#.*\n)*", scenario)[0]
    return " ".join(re.findall(r"^# covers:(.*)", comment, re.MULTILINE)).split()


def tests_of(key, catalog, cases):
    """Returns the names of the scenarios that cover `key`, and the paths of its other tests."""
    names = sorted(pathlib.PurePath(path).stem for path, keys in cases.items() if key in keys)
    return names + catalog["other_tests"].get(key, [])


def problems(root, catalog, cases):
    """Yields a message for each problem, given the keys that each scenario covers, by its path."""
    for path, keys in cases.items():
        if not keys:
            yield f"{path}: the leading comment has no line `# covers: KEY...`"
        for key in keys:
            if key not in catalog["behaviours"]:
                yield f"{path}: {key} is not a behaviour of {BEHAVIOURS}"
    for key in catalog["behaviours"]:
        if not tests_of(key, catalog, cases):
            yield f"{BEHAVIOURS}: {key} has no test"
    for key, paths in catalog["other_tests"].items():
        if key not in catalog["behaviours"]:
            yield f"{BEHAVIOURS}: {key} has other tests, but is not a behaviour"
        for path in paths:
            if not (root / path).is_file():
                yield f"{BEHAVIOURS}: {key}: {path} does not exist"
    for key, entry in catalog["waiting"].items():
        if not entry.get("behaviour") or not entry.get("missing"):
            yield f"{BEHAVIOURS}: {key} does not name its behaviour and the missing capability"


def table_lines(catalog, cases):
    """Yields the Markdown tables of the behaviours that have tests, and of those that wait."""
    yield from ("| key | behaviour | tests |", "|---|---|---|")
    for key, behaviour in catalog["behaviours"].items():
        yield f"| {key} | {behaviour} | {' '.join(tests_of(key, catalog, cases))} |"
    yield from ("", "| key | behaviour | what is missing |", "|---|---|---|")
    for key, entry in catalog["waiting"].items():
        yield f"| {key} | {entry['behaviour']} | {entry['missing']} |"


def untested_alarms(table, tests):
    """Returns the codes in the source `table` that no text in `tests` names. Comments and negated
    conditions of scenarios do not count."""
    ignored = re.compile(r"^\s*(#|//).*|^  +\d+\.\d+ .*|\b(no|not) alarm .*", re.MULTILINE)
    named = {word for text in tests for word in re.findall(r"\w+", ignored.sub("", text))}
    return [code for code in re.findall(r'\{"(\w+)",\s+(?:critical|warning),', table)
            if code not in named]


def selftest():
    valid = {"behaviours": {"R1": "x"}, "other_tests": {"R1": [BEHAVIOURS]},
             "waiting": {"R2": {"behaviour": "y", "missing": "z"}}}
    scenario = "# A comment.\n# covers: R1\nboot\n"
    examples = [
        ({}, scenario, None),
        ({}, "# A comment.\nboot\n# covers: R1\n", "has no line `# covers"),
        ({}, "# covers: R1 R2\n", "R2 is not a behaviour"),
        ({"behaviours": {"R1": "x", "R2": "y"}}, scenario, "R2 has no test"),
        ({"other_tests": {"R1": ["tests/none.cc"]}}, scenario, "tests/none.cc does not exist"),
        ({"other_tests": {"R2": [BEHAVIOURS]}}, scenario, "R2 has other tests"),
        ({"waiting": {"R2": {"behaviour": "y"}}}, scenario, "the missing capability"),
    ]
    for change, text, expected in examples:
        found = list(problems(REPOSITORY, valid | change, {"a/one.scn": covered_keys(text)}))
        if len(found) != (1 if expected else 0) or (found and expected not in found[0]):
            print(f"expected {expected}, but found {found}")
            return 1
    found = list(table_lines(valid, {"a/one.scn": ["R1"], "a/two.scn": ["R3"]}))
    if f"| R1 | x | one {BEHAVIOURS} |" not in found or "| R2 | y | z |" not in found:
        print(f"a row is wrong in {found}")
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
    arguments = [argument for argument in sys.argv[1:] if argument != "--table"]
    root = pathlib.Path(arguments[0]) if arguments else REPOSITORY
    try:
        catalog = tomllib.loads((root / BEHAVIOURS).read_text(encoding="utf-8"))
    except tomllib.TOMLDecodeError as error:  # such as a key that is listed twice
        print(f"{BEHAVIOURS}: {error}")
        return 1
    cases = {str(path.relative_to(root)): covered_keys(path.read_text(encoding="utf-8"))
             for path in sorted(root.glob(CASES))}
    found = list(problems(root, catalog, cases))
    for problem in found:
        print(problem)
    if "--table" in sys.argv and not found:
        print("\n".join(table_lines(catalog, cases)))
        return 0
    tests = (path.read_text(encoding="utf-8") for pattern in ALARM_TESTS
             for path in root.glob(pattern) if path.name not in TABLE_TESTS)
    untested = untested_alarms((root / ALARMS).read_text(encoding="utf-8"), tests)
    for code in untested:
        print(f"{ALARMS}: no test names {code}")
    return 1 if found or untested else 0


if __name__ == "__main__":
    sys.exit(main())
