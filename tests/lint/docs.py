#!/usr/bin/python3
"""Builds the documentation site, which checks every link, every anchor and the navigation. Also
checks that the pages, sections and rules that any file names exist, and that the links of the
installed pages resolve. The tutorials and the examples must need neither XML nor virsh. The page
of known limitations must link to every section "Limitations" and "Known defects", and the index of
the design pages must give the page of every rule. No file may cite a numbered decision.

  docs.py             prints each problem; exits with 1 if there is any
  docs.py --selftest  checks that each kind of problem is detected
"""

import collections
import pathlib
import re
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
from layers import REPOSITORY, files_of  # noqa: E402

# The folders how-to and explanation are listed so that a mention of their former pages is found.
FOLDERS = "tutorial|guide|runbooks|reference|design|development|how-to|explanation"
PAGE = re.compile(rf"\b(?:(?:{FOLDERS})/[a-z./\d_-]+|(?<=\bdocs/)(?:install|failures))\.md")
SECTION = re.compile(r"\b(docs/[a-z/-]+\.md)#([\w-]+)")
DECISION = re.compile(r"ecisions?[\s/#]+(?:[a-z-]+\.md#)?(0\d{3})")
RULE = r"[SLRJDVMFP][1-9]\d?"
# A string that begins like a rule is data, such as the header of an image, except in a mutant.
CITED_RULE = re.compile(rf'(?:(?<![\w"])|(?<=rule = "))({RULE})\b')
DEFINED_RULE = re.compile(rf"^(?:#+ |\| )({RULE})(?::| \|)", re.M)
DESIGN_INDEX = "docs/design/README.md"
NOT_PROSE = ("tests/formats/", "tests/fuzz/corpus/")
LINK = re.compile(r"\]\(([^#:)]+)[#)]")
CODE = re.compile(r"(`+).*?\1", re.S)
BEGINNERS = ("README.md", "docs/tutorial/", "etc/examples/")
LIBVIRT = re.compile(r"\bxml\b|\bvirsh\b|\bdomain:|<domain\b", re.I)
ADOPTION = re.compile(r"^#+ Adopt .*?(?=^#+ |\Z)", re.M | re.S)
# A reader only runs this program, which queries libvirt.
PROGRAM = "etc/examples/migration-certificates"
LIMITATIONS = "docs/failures.md"
CAVEATS = re.compile(r"^#+ (Limitations|Known defects)$", re.M)


def unlisted_caveats(root):
    """Yields a problem for each section of limitations or defects that LIMITATIONS omits."""
    index = root / LIMITATIONS
    links = re.findall(r"\]\(([^#:)]+)#([^)]+)\)", index.read_text("utf-8"))
    linked = {((index.parent / path).resolve(), anchor) for path, anchor in links}
    for page in sorted(set(root.glob("docs/**/*.md")) - {index}):
        for heading in CAVEATS.findall(page.read_text("utf-8")):
            if (page.resolve(), heading.lower().replace(" ", "-")) not in linked:
                yield f'{LIMITATIONS} has no link to "{heading}" in {page.relative_to(root)}'


def defined_rules(root):
    """Returns (rule, name of its page) for each heading or table row that defines a rule."""
    return [(rule, page.name) for page in sorted(root.glob("docs/design/*.md"))
            for rule in DEFINED_RULE.findall(page.read_text("utf-8"))]


def index_problems(root, defined):
    """Yields a problem for each rule that is defined twice, or that DESIGN_INDEX misplaces."""
    rows = re.findall(r"^\| \[.*?\]\((.*?)\) \|.*\|(.*)\|$",
                      (root / DESIGN_INDEX).read_text("utf-8"), re.M)
    listed = {(f"{letter}{number}", page) for page, cell in rows
              for letter, first, last in re.findall(r"([A-Z])(\d+)(?: to \1(\d+))?", cell)
              for number in range(int(first), int(last or first) + 1)}
    for rule, page in sorted(listed ^ set(defined)):
        yield f"{DESIGN_INDEX} and {page} disagree on whether that page has rule {rule}"
    for rule, count in collections.Counter(rule for rule, _ in defined).items():
        if count > 1:
            yield f"docs/design defines rule {rule} {count} times"


def anchors(page):
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
            for heading in re.findall(r"^#+ (.*)", page.read_text("utf-8"), re.M)}


def citation_problems(root, path, text, rules):
    """Yields the problems of the citations in `text`, which is the content of `path`."""
    for number in DECISION.findall(text):
        yield f"{path} cites decision {number}; cite a rule or a page of docs/design instead"
    for rule in sorted(set(CITED_RULE.findall(text)) - rules):
        yield f"{path} cites rule {rule}, which no page of docs/design defines"
    for page, anchor in SECTION.findall(text):
        if (root / page).is_file() and anchor not in anchors(root / page):
            yield f"{path} names {page}#{anchor}, which is no heading"


def problems(root, paths):
    """Yields the problems of the site in `root`, and of the references in the files `paths`."""
    with tempfile.TemporaryDirectory() as site:
        build = subprocess.run([sys.executable, "-B", "-m", "mkdocs", "build", "--site-dir", site],
                               cwd=root, capture_output=True, text=True, check=False)
    if build.returncode != 0:
        yield build.stderr + build.stdout
    yield from unlisted_caveats(root)
    defined = defined_rules(root)
    yield from index_problems(root, defined)
    rules = {rule for rule, _ in defined}
    for path in paths:
        text = (root / path).read_text("utf-8", "replace")
        for page in PAGE.findall(text) if ".md" in text else ():
            if not (root / "docs" / page).is_file():
                yield f"{path} names {page}, which does not exist"
        if path.startswith(BEGINNERS) and path != PROGRAM:
            for word in LIBVIRT.findall(f"{path}\n{ADOPTION.sub('', text)}"):
                yield f'{path} has "{word}" outside a section "Adopt ..."; use the hardware keys'
        if not path.startswith(NOT_PROSE) and "\0" not in text:
            yield from citation_problems(root, path, text, rules)


def installed_problems():
    """Yields the links that lead to no file in the installed documentation."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([pathlib.Path(REPOSITORY, "packaging/install-docs"), folder], check=True)
        for page in sorted(pathlib.Path(folder).rglob("*.md")):
            for path in LINK.findall(CODE.sub("", page.read_text("utf-8"))):
                if not (page.parent / path).is_file():
                    yield f"the installed {page.relative_to(folder)} has a broken link to {path}"


def selftest():
    sample = "docs/" + "a.md"
    valid = {name: pathlib.Path(REPOSITORY, name).read_text("utf-8")
             for name in ("mkdocs.yml", "packaging/docs_site.py")}
    valid["docs/README.md"] = ("# Index\n## Pages\n- [Home](../README.md#a-b_c)\n"
                               "- [A](a.md)\n- [Limits](failures.md)\n"
                               "- [Design](design/README.md)\n")
    valid[DESIGN_INDEX] = "# Design\n| [Log](log.md) | The log | R1 to R2, S1 |\n"
    valid["docs/design/log.md"] = "# Log\n## R1: A\n## R2: B\n## Recordings\n| S1 | C |\n"
    valid["b.cc"] = '// R2, S1 and docs/design/log.md#recordings\nauto magic = "P6";\n'
    valid[sample] = "# A\n## Limitations\n"
    valid[LIMITATIONS] = "# Limits\n## Limitations\n[A](a.md#limitations)\n"
    valid["README.md"] = "# A `b_c`\n`[no link](none.md)`\n## Adopt it\nvirsh\n"
    # The references are split, so that this file passes the check.
    broken = {"README.md": "# A `b_c`\n[a](gone.md) [b](#lost) ![c](gone.png) <img src=x>\n",
              "tests/orphan.md": "# Orphan\n", "a.cc": "// decision " + "0999, how-to/" + "old.md",
              "etc/examples/a.xml": "# Adopt it\n# Start it\nvirsh",
              sample: "# A\n## Limitations\n## Known defects\n",
              "b.cc": "// R" + "98, docs/design/log.md#" + "moved (decision\n// " + "0998)",
              "a.toml": 'rule = "R' + '97"', "docs/design/vms.md": "# VMs\n## R1: D\n",
              "a.sh": "# guide/" + "lost.md, docs/" + f"install.md, {sample}#renamed"}
    faults = ("gone.md", "#lost", "gone.png", "<img", "orphan.md", "0999", "old.md", '"xml"',
              '"virsh"', '"Known defects"', "R98", "R97", "#moved", "0998", "vms.md disagree",
              "R1 2 times", "lost.md", "install.md", "#renamed")
    for files, expected in ((valid, ()), (valid | broken, faults)):
        with tempfile.TemporaryDirectory() as folder:
            root = pathlib.Path(folder)
            for name, text in files.items():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                (root / name).write_text(text, "utf-8")
            found = "\n".join(problems(root, files))
        if bool(found) != bool(expected) or not all(word in found for word in expected):
            print(f"expected problems with {expected}, but found: {found}")
            return 1
    return 0


def main():
    if sys.argv[1:] == ["--selftest"]:
        return selftest()
    found = [*problems(pathlib.Path(REPOSITORY), files_of(REPOSITORY)), *installed_problems()]
    for problem in found:
        print(problem)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
