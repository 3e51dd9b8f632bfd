#!/usr/bin/python3
"""Runs the clusterctl commands that need no daemon, and compares their output with transcripts.

  transcripts.py BIN_DIR [CASE...]     runs tests/ctl/cases/CASE.txt, or all cases

A transcript has `$ ARGUMENTS`, the output (standard error first, with the prefix `! `), and
`= EXIT CODE`. Commands run in tests/ctl/files. With CLUSTERD_REWRITE=1, differing transcripts are
rewritten, so that the change can be reviewed as a diff. Arguments that end with `< FILE` pipe that
file to the command.
"""

import difflib
import glob
import json
import os
import shlex
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))


def format_json(text):
    """Prints each key and each list element on its own line, which keeps diffs readable."""
    lines = []
    for key, value in json.loads(text).items():
        if isinstance(value, list) and value:
            lines.append(f"{key}:")
            lines += [f"  {json.dumps(entry)}" for entry in value]
        else:
            lines.append(f"{key}: {json.dumps(value)}")
    return "".join(line + "\n" for line in lines)


def run_command(program, arguments):
    piped = ""
    if arguments[-2:-1] == ["<"]:
        with open(os.path.join(HERE, "files", arguments[-1]), encoding="utf-8") as file:
            piped = file.read()
        arguments = arguments[:-2]
    run = subprocess.run([program, *arguments], cwd=os.path.join(HERE, "files"), text=True,
                         input=piped, capture_output=True, timeout=60, check=False)
    out = run.stdout
    if "--json" in arguments and out:
        out = format_json(out)
    errors = "".join(f"! {line}\n" for line in run.stderr.splitlines())
    return errors + out + f"= {run.returncode}\n"


def rerun(program, transcript):
    """Returns the transcript with the current output. Keeps comments and blank lines."""
    text = ""
    skipping = False
    for line in transcript.splitlines(keepends=True):
        if line.startswith("$ "):
            skipping = True
            text += line + run_command(program, shlex.split(line[2:]))
        elif not skipping:
            text += line
        elif line.startswith("= "):
            skipping = False
    return text


def main():
    program = os.path.join(os.path.abspath(sys.argv[1]), "clusterctl")
    names = sys.argv[2:]
    cases = sorted(glob.glob(os.path.join(HERE, "cases", "*.txt")))
    if names:
        cases = [case for case in cases if os.path.basename(case)[:-4] in names]
    if not cases:
        print("no such case")
        return 1
    failed = 0
    for case in cases:
        with open(case, encoding="utf-8") as file:
            expected = file.read()
        actual = rerun(program, expected)
        if actual == expected:
            continue
        if os.environ.get("CLUSTERD_REWRITE") == "1":
            with open(case, "w", encoding="utf-8") as file:
                file.write(actual)
            print(f"rewritten: {case}")
            continue
        failed += 1
        sys.stdout.writelines(difflib.unified_diff(
            expected.splitlines(True), actual.splitlines(True), case, "actual output"))
    print(f"{len(cases) - failed} of {len(cases)} transcripts match")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
