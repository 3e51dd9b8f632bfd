#!/usr/bin/env python3
"""Checks that the manual pages and the shell completion cover every command, option and key.

  manuals.py BIN_FOLDER
"""
import os
import re
import subprocess
import sys
import tempfile

TREE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
COMPLETION = "packaging/completion/words"
MANUALS = "docs/reference/man"
BIN = os.path.abspath(sys.argv[1])
CLUSTERCTL = os.path.join(BIN, "clusterctl")
problems = []


def text_of(name):
    with open(os.path.join(TREE, name), encoding="utf-8") as file:
        return file.read()


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, cwd=TREE, check=False)


def completions(*line):
    """Returns the completions of the last word of a clusterctl command line."""
    result = run("sh", COMPLETION, CLUSTERCTL, *line)
    if result.stderr:
        problems.append(f"the completion of `clusterctl {' '.join(line)}` prints: {result.stderr}")
    return {entry.partition("\t")[0] for entry in result.stdout.splitlines()}


def check_command(path):
    """Compares the completion with --help, recursively. Returns the subcommands of `path`."""
    text = run(CLUSTERCTL, *path, "--help").stdout
    if run(CLUSTERCTL, "help", *path).stdout != text:
        problems.append(f"`clusterctl help {' '.join(path)}` differs from the output of --help")
    complete = run(CLUSTERCTL, "help", "--all", *path).stdout
    if (complete == text) != bool(path):
        problems.append(f"--all must extend only the first help screen, but see {path}")
    options, _, inner = complete.partition("commands:\n")
    for option, kind in re.findall(r"^  (?:-\w,)?(--[\w-]+)(?: (TEXT))?", options, re.M):
        if option not in completions(*path, "-"):
            problems.append(f"{COMPLETION} does not offer `{option}` after `{' '.join(path)}`")
        if kind and not re.search(rf"^ .*(^|[ |]){option}( \||\))", text_of(COMPLETION), re.M):
            problems.append(f"{COMPLETION} does not complete the value of `{option}`: add the "
                            "option to option_values")
    commands = re.findall(r"^  ([\w-]+)", inner, re.M)
    if not set(commands) <= completions(*path, ""):
        problems.append(f"{COMPLETION} does not offer all of {commands} after `{' '.join(path)}`")
    # `storage` alone stands for `storage list`.
    if commands and path != ["storage"] and run(CLUSTERCTL, *path).stdout != text:
        problems.append(f"`clusterctl {' '.join(path)}` does not print its help")
    for command in commands:
        check_command([*path, command])
    return commands


def check_clusterd():
    """Checks the daemon's options, and the keys that it lists when it rejects an unknown key."""
    clusterd = os.path.join(BIN, "clusterd")
    for option in set(re.findall(r"--[\w-]+", run(clusterd, "--help").stderr)):
        if f"`{option}`" not in text_of(f"{MANUALS}/clusterd.8.md"):
            problems.append(f"{MANUALS}/clusterd.8.md does not describe `{option}`")
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write("no_such_key: 1\n")
        file.flush()
        error = run(clusterd, "--config", file.name, "--check-config").stderr
        keys = error.partition("expected one of ")[2].strip().split(", ")
        if len(keys) < 5:
            problems.append(f"cannot find the list of keys in clusterd's error message: {error}")
        for key in keys:
            if f"`{key}`" not in text_of(f"{MANUALS}/clusterd.yaml.5.md"):
                problems.append(f"{MANUALS}/clusterd.yaml.5.md does not describe `{key}`")
        defaults = re.sub(r"^# (\w+:)", r"\1", text_of("etc/clusterd/clusterd.yaml"), flags=re.M)
        file.seek(0)
        file.write(defaults)
        file.flush()
        result = run(clusterd, "--config", file.name, "--check-config")
        if result.returncode != 0:
            problems.append(f"etc/clusterd/clusterd.yaml has invalid defaults: {result.stderr}")


def check_versions():
    """Checks that every program with a manual page prints its name and the project's version."""
    version = re.search(r"project\(clusterd\s+VERSION ([\d.]+)", text_of("CMakeLists.txt"))[1]
    if run(CLUSTERCTL, "version").stdout != f"clusterctl {version}\n":
        problems.append(f"`clusterctl version` does not print version {version}")
    for page in os.listdir(os.path.join(TREE, MANUALS)):
        program, section, _ = page.rsplit(".", 2)
        if section == "5" or program.startswith("fence_"):  # an agent prints its library's version
            continue
        result = run(os.path.join(BIN, program), "--version")
        if (result.returncode, result.stdout) != (0, f"{program} {version}\n"):
            problems.append(f"`{program} --version` does not print version {version}: {result}")


manual = run("packaging/manual", f"{MANUALS}/clusterctl.8.md", BIN, "--check")
if manual.returncode != 0:
    problems.append((manual.stdout + manual.stderr).strip())
if len(check_command([])) < 10:
    problems.append("found fewer than 10 commands in `help --all`: has its format changed?")
check_clusterd()
check_versions()
print("\n".join(problems) or "passed")
sys.exit(1 if problems else 0)
