"""Finds the files that the standard linters check: those that were added after the commit BASE."""

import os
import subprocess
import tempfile

BASE = "4ddf53f41d974f2925a259f571e051b6a70658d5"


class NoHistory(Exception):
    """The tree is a source package or a shallow clone, so the age of its files is unknown."""


def _git(root, *words, **variables):
    """Returns the fields of git's output, which must be separated by NUL."""
    # tests/run runs as root, often in the checkout of another user.
    output = subprocess.run(["git", "-c", f"safe.directory={root}", *words], cwd=root, check=True,
                            stdout=subprocess.PIPE, text=True, env=os.environ | variables).stdout
    return [field.strip("\n") for field in output.split("\0") if field.strip("\n")]


def _uncommitted_changes(root):
    """Returns the output of `git diff --name-status`, including the untracked files."""
    objects, = _git(root, "rev-parse", "--path-format=absolute", "--git-path", "objects")
    # git detects a move only to a file of the index. The repository itself must stay unchanged.
    with tempfile.TemporaryDirectory() as scratch:
        private = {"GIT_INDEX_FILE": f"{scratch}/index", "GIT_OBJECT_DIRECTORY": scratch,
                   "GIT_ALTERNATE_OBJECT_DIRECTORIES": objects}
        _git(root, "read-tree", "HEAD", **private)
        _git(root, "add", "--intent-to-add", ".", **private)
        return _git(root, "diff", "-z", "--name-status", "--find-renames", "HEAD", **private)


def new_files(root, base=BASE):
    """Returns the relative paths of the files that were added after `base`, with the most recently
    changed one first. A moved file keeps its age. Raises NoHistory if `base` is missing."""
    if not os.path.exists(os.path.join(root, ".git")):
        raise NoHistory(f"{root} is not a git repository")
    if not _git(root, "rev-list", "--ignore-missing", "--max-count=1", base):
        raise NoHistory(f"the history lacks the commit {base:.8}; run `git fetch --unshallow`")
    # Following each commit finds a file that was moved, and rewritten later.
    fields = iter(_git(root, "log", "-z", "--name-status", "--find-renames", "--format=",
                       "--reverse", "--first-parent", f"{base}..HEAD") + _uncommitted_changes(root))
    older = set(_git(root, "ls-tree", "-z", "-r", "--name-only", base))
    changed = {}  # in the order of their last changes
    for status in fields:
        path = next(fields)
        changed.pop(path, None)
        if status.startswith("R"):
            source, path = path, next(fields)
            if source in older:
                older.remove(source)
                older.add(path)
        if status == "D":
            older.discard(path)
        else:
            changed[path] = None
    return [path for path in reversed(changed) if path not in older]
