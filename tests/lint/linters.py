"""The standard linters. Each is a function that checks the file `path` below `root`, and returns
its findings as text, which is empty for a good file. It raises OSError if its program is missing.
"""

import functools
import json
import pathlib
import re
import subprocess

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
NODE_PROGRAMS = REPOSITORY / "tests/web/node_modules/.bin"
# Versions format and warn differently. Debian 12 and 13 both have this one.
CLANG_FORMAT = "clang-format-19"
CLANG_TIDY = "clang-tidy-19"

SUFFIXES = {".cc": "c++", ".h": "c++", ".sh": "shell", ".py": "python", ".js": "javascript",
            ".mjs": "javascript", ".cjs": "javascript"}
INTERPRETERS = {b"sh": "shell", b"bash": "shell", b"dash": "shell", b"python3": "python",
                b"node": "javascript"}


def language_of(path):
    """Returns the language of a file from its suffix or its first line, or None."""
    if path.is_symlink():
        return None
    if path.suffix in SUFFIXES:
        return SUFFIXES[path.suffix]
    with path.open("rb") as file:
        shebang = re.match(rb"#! *\S*/(?:env +(?:-S +)?)?(\w+)", file.readline(200))
    return INTERPRETERS.get(shebang[1]) if shebang else None


def _findings(root, *command):
    result = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            text=True, errors="replace", check=False)
    if result.returncode == 0:
        return ""
    return result.stdout or f"{command[0]} has failed with status {result.returncode}\n"


def clang_format(root, path):
    return _findings(root, CLANG_FORMAT, f"--style=file:{REPOSITORY}/.clang-format", "--dry-run",
                     "--Werror", path)


@functools.cache
def _compiler_flags():
    """The commands of the build do not serve, because they compile unity files with a precompiled
    header. These flags suit every file."""
    libraries = subprocess.run(["pkg-config", "--cflags-only-I", "libxml-2.0", "fuse3", "gnutls",
                                "libtirpc"],
                               check=True, stdout=subprocess.PIPE, text=True).stdout
    return ["-xc++", "-std=c++20", "-I.", "-Wno-pragma-once-outside-header",
            '-DCLUSTERD_VERSION="0"', '-DCLUSTERD_SOURCE_DIR="."',
            *libraries.replace("-I/", "-isystem/").split()]


def clang_tidy(root, path, *headers):
    """Also checks the `headers`, which `path` must include. `path` may itself be a header."""
    only_these = json.dumps([{"name": "/" + name} for name in (path, *headers)])
    # Within the repository, clang-tidy finds the configuration itself, with that of a subfolder.
    outside = pathlib.Path(root) != pathlib.Path(REPOSITORY)
    config = [f"--config-file={REPOSITORY}/.clang-tidy"] if outside else []
    return _findings(root, CLANG_TIDY, *config, "--quiet",
                     "--warnings-as-errors=*", f"--line-filter={only_these}", path, "--",
                     *_compiler_flags())


def shellcheck(root, path):
    return _findings(root, "shellcheck", "--external-sources", "--format=gcc", path)


def flake8(root, path):
    return _findings(root, "/usr/bin/python3", "-m", "flake8", f"--config={REPOSITORY}/.flake8",
                     path)


def mypy(root, path):
    """Older modules have no annotations, so a new file may call functions without them."""
    return _findings(root, "/usr/bin/python3", "-m", "mypy", "--strict", "--allow-untyped-calls",
                     "--follow-imports=silent", "--ignore-missing-imports", "--cache-dir=/dev/null",
                     path)


def eslint(root, path):
    return _findings(root, NODE_PROGRAMS / "eslint", "--max-warnings=0",
                     f"--config={REPOSITORY}/tests/web/eslint.config.mjs", path)


def tsc(root, path):
    """The scripts of a folder share their global names, so tsc reads all of them."""
    others = [str(other.relative_to(root)) for other in (root / path).parent.glob("*.js")
              if other != root / path]
    output = _findings(root, NODE_PROGRAMS / "tsc", "--allowJs", "--checkJs", "--noEmit",
                       "--strict", "--target", "es2022", "--module", "preserve", "--skipLibCheck",
                       "--pretty", "false", path, *others)
    errors = re.findall(r"^.*error TS\d+:.*\n(?: .*\n)*", output, flags=re.MULTILINE)
    if not errors:
        return output  # empty, unless tsc itself has failed
    return "".join(error for error in errors if error.partition("(")[0] not in others)


LINTERS = {"c++": [clang_format, clang_tidy], "shell": [shellcheck], "python": [flake8, mypy],
           "javascript": [eslint, tsc]}
TYPE_CHECKERS = (mypy, tsc)


def linters_of(root, path):
    """Returns the linters that apply to a file. Tests need no type annotations."""
    return [linter for linter in LINTERS.get(language_of(root / path), [])
            if not (linter in TYPE_CHECKERS and path.startswith("tests/"))]
