#!/usr/bin/python3
"""Runs clang-format, clang-tidy, ShellCheck, flake8, mypy, ESLint and tsc on the new files.

The exit code is 1 if there is a finding, and 77 if the history does not show which files are new.
"""

import argparse
import concurrent.futures
import os
import sys

sys.dont_write_bytecode = True

import linters  # noqa: E402
import new_files  # noqa: E402

SKIPPED = 77
NAMES = [linter.__name__ for group in linters.LINTERS.values() for linter in group]


def with_own_headers(root, paths):
    """Groups each header with the source file of its name, which halves the time of clang-tidy.
    Returns a list of [file, header...]."""
    groups = {}
    for path in paths:
        source = path.removesuffix(".h") + ".cc"
        if source in paths and f'#include "{path}"' in (root / source).read_text():
            groups.setdefault(source, []).append(path)
        else:
            groups.setdefault(path, [])
    return [[path, *headers] for path, headers in groups.items()]


def select_checks(root, paths, names, limit=None):
    """Returns (linter, files) for each run of the linters `names`, at most `limit` for each."""
    applicable = {path: linters.linters_of(root, path) for path in paths}
    checks = []
    for name in names:
        linter = getattr(linters, name)
        own = [path for path in applicable if linter in applicable[path]]
        runs = with_own_headers(root, own) if name == "clang_tidy" else [[path] for path in own]
        checks += [(linter, files) for files in runs[:limit]]
    return checks


def run_checks(root, checks, jobs):
    """Prints the findings, and returns the exit code."""
    def run(check):
        linter, files = check
        try:
            return linter(root, *files)
        except FileNotFoundError as error:
            return f"{error.filename} is missing; `sudo tests/run --quick` installs it\n"

    failed = 0
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        for (linter, files), findings in zip(checks, pool.map(run, checks)):
            if findings:
                failed += 1
                print(f"{linter.__name__} rejects {' or '.join(files)}:\n{findings}", flush=True)
    print(f"{len(checks)} checks, {failed} failed")
    return 1 if failed else 0


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", metavar="FILE", help="check these files instead")
    parser.add_argument("--only", action="append", choices=NAMES, help="run only this linter")
    parser.add_argument("--skip", action="append", choices=NAMES, default=[],
                        help="do not run this linter")
    parser.add_argument("--recent", type=int, metavar="N",
                        help="give each linter only its N most recently changed files")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)), metavar="N")
    options = parser.parse_args()
    for path in options.files:
        if not os.path.isfile(path):
            parser.error(f"{path} is not a file")
    return options


def main():
    options = parse_arguments()
    root = linters.REPOSITORY
    try:
        paths = ([os.path.relpath(os.path.realpath(path), root) for path in options.files]
                 or new_files.new_files(root))
    except new_files.NoHistory as reason:
        print(f"cannot find the new files: {reason}")
        return SKIPPED
    names = [name for name in options.only or NAMES if name not in options.skip]
    return run_checks(root, select_checks(root, paths, names, options.recent), options.jobs)


if __name__ == "__main__":
    sys.exit(main())
