"""Reads the mutants, and writes them into copies of the source files.

All mutants of a file share one copy, so that it is compiled only once. In that copy, the body of a
changed function is `if (mutant_a) {...} else if (mutant_b) {...} else {the original}`.
"""

import re
import tomllib
from collections import defaultdict
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
REQUIRED = {"rule", "fault", "caught_by", "file", "find", "replace"}
OPTIONAL = {"case", "include", "also"}
# Matches a comment, or captures a literal, a number, a word or one punctuation character.
TOKEN = re.compile(r"""//[^\n]*|/\*.*?\*/|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\d[\w']*|\w+|\S)""",
                   re.S)
BEFORE_BODY = {")", "const", "override", "noexcept"}


class Failure(Exception):
    """A mutant does not match the tree, does not compile, or has an unexpected result."""


def load_mutants():
    """Returns all mutants by name. Raises Failure for a repeated name or a wrong key."""
    mutants = {}
    for path in sorted(Path(__file__).parent.glob("*.toml")):
        for name, mutant in tomllib.loads(path.read_text()).items():
            if name in mutants:
                raise Failure(f"{path}: {name} is defined twice")
            if wrong := (set(mutant) - OPTIONAL) ^ REQUIRED:
                raise Failure(f"{path}: {name} has missing or unknown keys: {sorted(wrong)}")
            mutants[name] = mutant
    return mutants


def tokenize(text):
    """Returns the tokens of C++ code, and their positions."""
    matches = [match for match in TOKEN.finditer(text) if match[1]]
    return [match[1] for match in matches], [match.span() for match in matches]


@cache
def parse(file):
    """Returns a file's text, its tokens, their positions, and those of the function bodies."""
    if not file.endswith(".cc") or not (ROOT / file).is_file():
        raise Failure(f"{file} is not an existing .cc file")
    text = (ROOT / file).read_text()
    tokens, spans = tokenize(text)
    bodies, begin, depth = [], 0, 0
    for at, token in enumerate(tokens):
        if token == "{" and (depth or tokens[at - 1] in BEFORE_BODY):
            begin = begin if depth else spans[at][0]
            depth += 1
        elif token == "}" and depth:
            depth -= 1
            if not depth:
                bodies.append((begin, spans[at][1]))
    return text, tokens, spans, bodies


def edits_of(mutant):
    """Returns the edits of a mutant, each with its `file`, `find` and `replace`."""
    return [{"file": mutant["file"], **edit} for edit in [mutant, *mutant.get("also", [])]]


def locate(edit):
    """Returns the positions of the body that an edit changes, and of its `find`, or raises."""
    _, tokens, spans, bodies = parse(edit["file"])
    wanted, _ = tokenize(edit["find"])
    starts = [at for at, token in enumerate(tokens)
              if token == wanted[0] and tokens[at:at + len(wanted)] == wanted]
    if len(starts) != 1:
        raise Failure(f"{edit['file']} has {len(starts)} matches for: {edit['find']}")
    begin, end = spans[starts[0]][0], spans[starts[0] + len(wanted) - 1][1]
    for body in bodies:
        if body[0] <= begin and end <= body[1]:
            return body, (begin, end)
    raise Failure(f"{edit['file']} has this outside the body of a function: {edit['find']}")


def splice(text, span, replacements):
    """Returns a span of `text`, in which the spans that are keys of `replacements` are replaced."""
    result, position = "", span[0]
    for (begin, end), replacement in sorted(replacements.items()):
        if begin < position:
            raise Failure(f"two edits overlap at: {text[begin:end]}")
        result += f"{text[position:begin]} {replacement}\n"
        position = end
    return result + text[position:span[1]]


def mutated_unit(files, mutants, switches):
    """Returns one C++ text that has the source files, with all mutants that change them.

    A mutant is active in a process that starts while the folder `switches` has a file of its name.
    An environment variable would not reach the programs that clusterd starts.
    """
    head, variants = {"#include <unistd.h>"}, defaultdict(lambda: defaultdict(dict))
    for name, mutant in mutants.items():
        flag = "mutant_" + re.sub(r"\W", "_", name)
        for edit in edits_of(mutant):
            if edit["file"] in files:
                body, span = locate(edit)
                variants[edit["file"], body][flag][span] = edit["replace"]
                head.add(f'static const bool {flag} = ::access("{switches / name}", F_OK) == 0;')
                if "include" in edit:
                    head.add(f'#include "{edit["include"]}"')
    parts = sorted(head)
    for file in files:
        text, _, _, bodies = parse(file)
        switched = {}
        for body in bodies:
            if branches := "".join(f"if ({flag}) {splice(text, body, edits)} else "
                                   for flag, edits in variants[file, body].items()):
                switched[body] = "{" + branches + splice(text, body, {}) + "}"
        parts.append(splice(text, (0, len(text)), switched))
    return "\n".join(parts)
