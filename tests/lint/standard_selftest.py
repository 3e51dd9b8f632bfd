#!/usr/bin/python3
"""Tests standard.py: each linter rejects a bad file and accepts a good one, and only new files are
selected."""

import contextlib
import io
import pathlib
import subprocess
import sys
import tempfile
import unittest

sys.dont_write_bytecode = True

import standard  # noqa: E402
from new_files import NoHistory, new_files  # noqa: E402

GOOD_HEADER = "#pragma once\n\nint count();\n"
BAD_HEADER = "#pragma once\n\ninline int* none() {\n  return 0;\n}\n"
SOURCE = '#include "clusterd/a.h"\n'
UNTYPED_PYTHON = "def twice(n):\n    return 2 * n\n"
SCRIPT = "clusterd/web/assets/a.js"
UNTYPED_SCRIPT = "/* exported twice */\nfunction twice(n) {\n  return 2 * n;\n}\n"


class InTemporaryTree(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def write(self, files):
        for path, text in files.items():
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            (self.root / path).write_text(text)


class Linters(InTemporaryTree):
    def check(self, files, rejecting=None, finding=""):
        """Expects that only the linter `rejecting` rejects the files, and prints `finding`."""
        self.write(files)
        checks = standard.select_checks(self.root, list(files), standard.NAMES)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            status = standard.run_checks(self.root, checks, jobs=1)
        text = output.getvalue()
        found = [line.split()[0] for line in text.splitlines() if " rejects " in line]
        self.assertTrue(checks)
        self.assertEqual((status, found), (1, [rejecting]) if rejecting else (0, []), text)
        self.assertIn(finding, text)

    def test_cpp(self):
        self.check({"clusterd/a.h": GOOD_HEADER, "clusterd/a.cc": SOURCE})
        self.check({"tests/a.cc": "int  count();\n"}, "clang_format", "clang-format-violations")
        self.check({"tests/a.cc": "int Count();\n"}, "clang_tidy", "identifier-naming")

    def test_a_header_is_checked_only_if_it_is_new(self):
        self.check({"clusterd/a.h": BAD_HEADER}, "clang_tidy", "use-nullptr")
        self.check({"clusterd/a.h": BAD_HEADER, "clusterd/a.cc": SOURCE}, "clang_tidy", "nullptr")
        self.check({"clusterd/a.cc": SOURCE})
        self.check({"clusterd/a.h": BAD_HEADER, "clusterd/a.cc": ""}, "clang_tidy", "use-nullptr")

    def test_shell(self):
        self.check({"etc/a": '#!/bin/sh\nls "$1"\n'})
        self.check({"tests/a": "#!/usr/bin/env bash\nls $1\n"}, "shellcheck", "SC2086")

    def test_python(self):
        self.check({"etc/a": "#!/usr/bin/python3 -I\ndef twice(n: int) -> int:\n    return n\n"})
        self.check({"etc/a": "#!/usr/bin/python3\n" + UNTYPED_PYTHON}, "mypy", "no-untyped-def")
        self.check({"tests/a.py": UNTYPED_PYTHON})
        self.check({"tests/a.py": "import os\n"}, "flake8", "F401")

    def test_javascript(self):
        self.write({"clusterd/web/assets/older.js": "function older(n) {\n  return n;\n}\n"})
        self.check({SCRIPT: "/* global older */\ndocument.title = older(1);\n"})
        self.check({SCRIPT: UNTYPED_SCRIPT}, "tsc", "TS7006")
        self.check({"tests/a.mjs": "export const twice = (n) => 2 * n + process.pid;\n"})
        self.check({"tests/a.mjs": "missing();\n"}, "eslint", "no-undef")
        self.check({"tests/a": "#!/usr/bin/env node\nmissing();\n"}, "eslint", "no-undef")

    def test_a_limit_keeps_the_first_files(self):
        files = {"README.md": "", "clusterd/a.h": "", "b.cc": "", "clusterd/a.cc": SOURCE}
        self.write(files)
        checks = standard.select_checks(self.root, list(files), ["clang_tidy"], limit=1)
        self.assertEqual([paths for _, paths in checks], [["clusterd/a.cc", "clusterd/a.h"]])


class NewFiles(InTemporaryTree):
    def git(self, *words):
        return subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org",
                               "-c", "commit.gpgsign=false", *words], cwd=self.root, check=True,
                              capture_output=True, text=True).stdout.strip()

    def commit(self, files):
        self.write(files)
        self.git("add", ".")
        self.git("commit", "-m", "test")
        return self.git("rev-parse", "HEAD")

    def test_only_added_files_are_new_and_the_last_change_comes_first(self):
        self.git("init")
        base = self.commit({name: f"{name}\n" for name in ("edited", "moved", "moving", "reused")}
                           | {".gitignore": "ignored\n"})
        self.git("mv", "moved", "moved too")
        self.git("rm", "reused")
        self.commit({"edited": "1", "first": "2", "second": "3", "deleted": "4", "renamed": "5"})
        self.git("mv", "renamed", "third")
        self.commit({"moved too": "rewritten", "reused": "6"})
        self.commit({"first": "7"})
        (self.root / "moving").rename(self.root / "moving too")
        (self.root / "deleted").unlink()
        self.write({"untracked": "8", "ignored": "9"})
        status = self.git("status", "--short")
        self.assertEqual(new_files(self.root, base),
                         ["untracked", "first", "third", "reused", "second"])
        self.assertEqual(self.git("status", "--short"), status)

    def test_a_tree_without_the_base_has_no_answer(self):
        self.assertRaises(NoHistory, new_files, self.root)
        self.git("init")
        base = self.commit({"a": "1"})
        self.commit({"b": "2"})
        self.git("clone", "--depth=1", self.root.as_uri(), "shallow")
        self.assertRaises(NoHistory, new_files, self.root / "shallow", base)


if __name__ == "__main__":
    unittest.main()
