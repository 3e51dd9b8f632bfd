#!/usr/bin/python3
"""Checks that every configuration key, command, alarm code and rule number is documented, and that
all links work, as do the headings that messages quote. The keys and commands come from the built
clusterctl, and the alarms from their table. docs.py checks the links and the citations of rules.
Exits with 1 if there is a problem.
"""

import argparse
import json
import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

sys.dont_write_bytecode = True
import docs  # noqa: E402
from layers import REPOSITORY, files_of  # noqa: E402

KEYS = "docs/reference/configuration.md"
# These keys, and the keys below them, are described once for several sections.
SHARED_KEYS = {"description", "backup_keep"}
SETTINGS = "docs/reference/man/clusterd.yaml.5.md"
COMMANDS = "docs/reference/man/clusterctl.8.md"
ALARM_TABLE = "clusterd/notices/alarms.cc"
ALARM_PAGES = ("docs/reference/", "docs/runbooks/")
# The rows below this comment never appear among the alarms of the status or the metrics.
END_OF_ALARMS = "// Conditions that the page derives from the status."
ALARM_ROW = re.compile(r'\{"(\w+)",\s+(?:warning|critical),')
NOTICES = "clusterd/notices/"
QUOTED_HEADING = re.compile(r'\b(?:[Ss]ee|follow|in|or) \\"([A-Z][\w .]+)\\"')
# A page belongs to the first part that has a prefix of its path.
PARTS = {
    "Start": ("docs/install.md", "docs/tutorial/"),
    "Guide": ("docs/guide/",),
    "Failures and limits": ("docs/failures.md",),
    "Security": ("SECURITY.md",),
    "Runbooks": ("docs/runbooks/",),
    "Benchmarks": ("docs/reference/benchmarks.md",),
    "Reference": ("docs/reference/",),
    "Design": ("docs/design/",),
    "Development": ("docs/development/",),
    "Other pages": ("",),
}
MANUAL = ("Start", "Guide", "Failures and limits", "Security")

Key = tuple[str, ...]


@dataclass(frozen=True)
class Product:
    """The names that must be documented. A key is its path, without the names that users choose."""

    keys: set[Key]
    settings: set[Key]
    commands: set[str]
    alarms: set[str]


def output_of(program: pathlib.Path, *words: str) -> str:
    return subprocess.run([program, *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def keys_of(schema: Any, path: Key = ()) -> Iterator[Key]:
    """Yields the path of each property of a JSON Schema, at any depth."""
    if isinstance(schema, list):
        for alternative in schema:
            yield from keys_of(alternative, path)
    elif isinstance(schema, dict):
        for keyword, value in schema.items():
            if keyword == "properties":
                for name, inner in value.items():
                    yield (*path, name)
                    yield from keys_of(inner, (*path, name))
            else:
                yield from keys_of(value, path)


def commands_of(clusterctl: pathlib.Path, *path: str) -> Iterator[str]:
    """Yields each command at or below `path` that has no subcommands, such as "vm start"."""
    listing = output_of(clusterctl, "help", "--all", *path).partition("commands:\n")[2]
    inner = re.findall(r"^  (\w[\w-]*)", listing, re.M)
    if path and not inner:
        yield " ".join(path)
    for name in inner:
        yield from commands_of(clusterctl, *path, name)


def read_product(root: pathlib.Path, clusterctl: pathlib.Path) -> Product:
    keys, settings = (set(keys_of(json.loads(output_of(clusterctl, "config", "schema", kind))))
                      for kind in ("cluster", "node-settings"))
    table = (root / ALARM_TABLE).read_text("utf-8").partition(END_OF_ALARMS)[0]
    return Product(keys, settings, set(commands_of(clusterctl)), set(ALARM_ROW.findall(table)))


def quoted_names(text: str) -> set[str]:
    """Returns the words between backticks. A dotted path counts as each of its components."""
    return {name for span in re.findall(r"`([\w.]+)`", text) for name in span.split(".")}


def undocumented_keys(pages: dict[str, str], product: Product) -> Iterator[str]:
    """A key counts only in the section of its top-level key, because many keys share a name."""
    sections = re.split(r"^(?=## )", pages[KEYS], flags=re.M)
    by_top_key = {top: quoted_names(section) for section in sections
                  for top in quoted_names(section.partition("\n")[0])}
    anywhere = quoted_names(pages[KEYS])
    for key in sorted(product.keys):
        if key[-1] not in (anywhere if SHARED_KEYS & set(key) else by_top_key.get(key[0], ())):
            yield f"{KEYS} does not describe the key {'.'.join(key)} in the section `{key[0]}`"
    settings = quoted_names(pages[SETTINGS])
    for key in sorted(product.settings):
        if key[-1] not in settings:
            yield f"{SETTINGS} does not describe the key {'.'.join(key)}"


def described_commands(page: str) -> set[str]:
    """Returns the commands that have a section, and those for which the manual page has only the
    text of --help (packaging/manual)."""
    others = page.partition("\n## Other commands\n")[2].partition("\n#")[0]
    return {*re.findall(r"^## (.*)", page, re.M), *re.findall(r"`([^`]+)`", others)}


def missing_rules(rules: set[str]) -> Iterator[str]:
    """Rules are numbered without gaps. docs.py detects the loss of the last one by its citations
    and by the index."""
    for letter in sorted({rule[0] for rule in rules}):
        last = max(int(rule[1:]) for rule in rules if rule[0] == letter)
        for number in range(1, last):
            if f"{letter}{number}" not in rules:
                yield f"no page of docs/design defines rule {letter}{number}"


def missing_headings(pages: dict[str, str], source: str) -> Iterator[str]:
    """Checks the messages in C++ source that send the reader to a section of the manual."""
    headings = set(re.findall("^#+ (.*)", "\n".join(pages.values()), re.M))
    quoted = QUOTED_HEADING.findall(re.sub(r'"\n +"', "", source))
    for heading in sorted(set(quoted) - headings):
        yield f'a message refers to "{heading}", but no page has this heading'


def problems(pages: dict[str, str], product: Product, rules: set[str]) -> Iterator[str]:
    """Yields what `pages`, which maps paths to texts, fails to document."""
    for kind, names in {**vars(product), "rules": rules}.items():
        if not names:
            yield f"found no {kind}; has the format of their source changed?"
    yield from undocumented_keys(pages, product)
    for command in sorted(product.commands - described_commands(pages[COMMANDS])):
        yield f"{COMMANDS} does not describe the command `{command}`"
    words = {word for path, text in pages.items() if path.startswith(ALARM_PAGES)
             for word in re.findall(r"\w+", text)}
    for code in sorted(product.alarms - words):
        yield f"no page in {' or '.join(ALARM_PAGES)} has the alarm code {code}"
    yield from missing_rules(rules)


def word_counts(pages: dict[str, str]) -> dict[str, int]:
    """Returns the words of each part, of the operator's manual and of all pages, as `wc -w` counts
    them."""
    counts = dict.fromkeys(PARTS, 0)
    for path, text in pages.items():
        part = next(name for name, prefixes in PARTS.items() if path.startswith(prefixes))
        counts[part] += len(text.split())
    manual = {name: counts[name] for name in MANUAL}
    return {**manual, "Manual": sum(manual.values()), **counts, "All pages": sum(counts.values())}


def sample_product() -> Product:
    """Returns the product of a small stand-in for clusterctl and the table of alarms."""
    cluster = {"properties": {"nodes": {"properties": {"role": {}, "description": {}}}, "vms": {
        "additionalProperties": {"anyOf": [{"items": {"properties": {"size": {}}}}]}}}}
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder)
        (root / ALARM_TABLE).parent.mkdir(parents=True)
        (root / ALARM_TABLE).write_text('{"vm_down", critical, "VmDown"},\n{"NodeLost", "node"}'
                                        + END_OF_ALARMS + '{"derived", warning, "VmDown"}')
        (root / "clusterctl").write_text(f"""#!/bin/sh
case "$*" in
  'config schema cluster') echo '{json.dumps(cluster)}' ;;
  'config schema node-settings') echo '{{"properties": {{"state_dir": {{}}}}}}' ;;
  'help --all') printf 'Options:\\n  --json\\nDaily commands:\\n  status  a\\n  vm  b\\n' ;;
  'help --all vm') printf 'Subcommands:\\n  start  c\\n' ;;
esac
""")
        (root / "clusterctl").chmod(0o755)
        return read_product(root, root / "clusterctl")


def selftest() -> Iterator[str]:
    """Yields a message for each omission that is not reported exactly once."""
    product, rules = sample_product(), {"R1", "R2", "S1"}
    keys = "## `nodes`\n`role`\n## `profiles` and `vms`\n### Disks\n`disks.size`\n"
    runbook = "docs/runbooks/drift.md"
    valid = {KEYS: "`description`\n" + keys,
             SETTINGS: "`state_dir`", COMMANDS: "## vm start\n## Other commands\n`status`\n",
             runbook: "`vm_down`", "docs/guide/vms.md": "`vm_down` `state_dir` `size`"}
    misplaced = "## `nodes`\n`role` `size` `description`\n## `vms`\nsize\n"
    cases = [
        ("", problems(valid, product, rules)),
        ("vms.size", problems(valid | {KEYS: misplaced}, product, rules)),
        ("nodes.description", problems(valid | {KEYS: keys}, product, rules)),
        ("state_dir", problems(valid | {SETTINGS: "`state_directory`"}, product, rules)),
        ("`vm start`", problems(valid | {COMMANDS: "## status\n## vm starts"}, product, rules)),
        ("`status`", problems(valid | {COMMANDS: "## vm start\n`status`"}, product, rules)),
        ("vm_down", problems(valid | {runbook: "`alarm_vm_down`"}, product, rules)),
        ("R1", problems(valid, product, rules - {"R1"})),
        ("no alarms", problems(valid, Product(**vars(product) | {"alarms": set()}), rules)),
        ("Old disks", missing_headings(valid, 'See \\"Disks\\" or \\"Old "\n  "disks\\""')),
    ]
    for expected, reported in cases:
        found = list(reported)
        if [expected in problem for problem in found] != ([True] if expected else []):
            yield f"expected {expected or 'no problem'}, but found {found}"
    counts = word_counts({"docs/guide/vms.md": "a b\nc", "SECURITY.md": "d", "README.md": "e",
                          "docs/reference/benchmarks.md": "f g"})
    if {part: count for part, count in counts.items() if count} != {
            "Guide": 3, "Security": 1, "Manual": 4, "Benchmarks": 2, "Other pages": 1,
            "All pages": 7}:
        yield f"wrong word counts: {counts}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("bin_dir", nargs="?", type=pathlib.Path, help="the folder of clusterctl")
    mode.add_argument("--words", action="store_true", help="print the word count of each part")
    mode.add_argument("--selftest", action="store_true", help="check that omissions are detected")
    arguments = parser.parse_args()
    if arguments.selftest:
        failures = list(selftest())
        print("\n".join(failures) or "passed")
        return 1 if failures else 0
    root = pathlib.Path(REPOSITORY)
    paths = files_of(REPOSITORY)
    pages = {path: (root / path).read_text("utf-8") for path in paths if path.endswith(".md")}
    if arguments.words:
        for part, count in word_counts(pages).items():
            print(f"{part:20}{count:8,}")
        return 0
    clusterctl = arguments.bin_dir.resolve() / "clusterctl"
    if not clusterctl.is_file():
        parser.error(f"{clusterctl} does not exist; build it first")
    product = read_product(root, clusterctl)
    rules = {rule for rule, _ in docs.defined_rules(root)}
    notices = "".join((root / path).read_text("utf-8")
                      for path in paths if path.startswith(NOTICES))
    found = [*problems(pages, product, rules), *missing_headings(pages, notices),
             *docs.problems(root, paths), *docs.installed_problems()]
    for problem in found:
        print(problem)
    print(f"{len(product.keys) + len(product.settings)} keys, {len(product.commands)} commands, "
          f"{len(product.alarms)} alarm codes, {len(rules)} rules and the links of {len(pages)} "
          f"pages: {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
