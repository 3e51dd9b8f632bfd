#!/usr/bin/python3
"""Rejects retired terms in file names, identifiers, comments, messages and documents.

  terms.py [PATH...]    prints each use as `file:line: term: replacement`; exits with 1 if any
  terms.py --selftest   checks that retired terms are detected and that similar ones are not

docs/reference/glossary.md defines the terms to use.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
from layers import REPOSITORY, files_of  # noqa: E402

# Each pattern is matched against lower-case words. Identifiers are split into words first, so
# "set aside" also matches set_aside and SetAside.
RETIRED = {
    r"(?<!user )(no|some|any|every)body|whoever|whom|he|him|himself|his": "name the subject",
    r"tells?|telling|told|says?|saying|said": "report, send, return or log",
    r"hears?|heard|unheard": "receive",
    r"look(s|ed|ing)?(?! (up|like))": "query, poll or check",
    r"anew": "again",
    r"under way": "in progress",
    r"call(s|ed)? off": "cancel",
    r"borne": "tolerated",
    r"wish(es|ed)?": "request or preference",
    r"sightings?": "observed state",
    r"patience": "timeout",
    r"k most": "kMax",
    r"brake[sd]?|hinder(s|ed)?|objections?": "blocker, blocked or denial",
    r"amnesiac": "state lost",
    r"goodbyes?": "clean shutdown",
    r"sets? aside": "demote, or move aside",
    r"condemn(s|ed)?": "fenced but alive",
    r"calibrat\w+": "fence device monitor",
    r"refute[sd]?|mistakable": "untrusted or ambiguous",
    r"outlast(s|ed)?": "watchdog timeout expired",
    r"arbiters?": "quorum device",
    r"lodgers?": "preemptible VM",
    r"travellers?|whereabouts|ghosts?": "placement request, assignments, or VM on a lost node",
    r"leftovers?": "stale target, or stale file",
    r"flees?|fled": "relocate",
    r"stands? still": "paused on an I/O error",
    r"planted": "mutant, or injected",
    r"keepers?|beaters?|tellers?|archivist|doorbell": "server, writer, gate, archiver or wakeup",
    r"(?<!clang.)tidy|tidie[sd]": "sanitize, or lint",
    r"mend(s|ed)?": "repair",
    r"judge[sd]?|judge?ment|verdicts?": "validate, evaluate or result",
    r"founded|founding": "create or initialize",
    r"proven dead|death proofs?|proofs? of death": "confirmed dead, or fencing confirmation",
    r"news": "events",
    r"clusterctl (vm (stay|evidence|disable|enable)|node resume)": "the current command",
}
# These are matched against the text as it is, in lower case, because identifiers and command lines
# combine the same words with another meaning, as backup_node_busy and `backup NODE now` do.
RETIRED_PHRASES = {
    r"(?<!`)backup nodes?": "spare node",
    r"(web|status) pages?": "web console",
    r"(\d+|critical) consequences?|consequences? of (an|the|this) alarm": "related alarm",
}
PHRASES = [(re.compile(rf"\b({pattern})\b"), use) for pattern, use in RETIRED_PHRASES.items()]
PATTERNS = [(re.compile(rf"\b({pattern})\b"), use) for pattern, use in RETIRED.items()]
ANY = re.compile("|".join(pattern.pattern for pattern, _ in PATTERNS))
ANY_PHRASE = re.compile("|".join(pattern.pattern for pattern, _ in PHRASES))

# This file, texts by others, and inputs that are not prose.
EXEMPT = ("tests/lint/terms.py", "LICENSE", "tests/fuzz/corpus/", "tests/formats/",
          "tests/web/package-lock.json")
BINARY = (".png", ".rec")


def retired_terms(line):
    """Returns (term, replacement) for each retired term in one line."""
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", line).lower()
    text = line.lower()
    checks = [(PATTERNS, words)] if ANY.search(words) else []
    checks += [(PHRASES, text)] if ANY_PHRASE.search(text) else []
    return [(found[0], use) for patterns, subject in checks for pattern, use in patterns
            for found in pattern.finditer(subject)]


def selftest():
    retired = ["// Nobody runs it.", "void look_anew();", "struct SetAside {};", "kMostEvents",
               "n1 is proven dead", "lab_arbiter.py", "clusterctl vm disable web",
               "two backup nodes", "The Web page", "8 consequences"]
    current = ["look up the name", "lookup", "clang-tidy", "the header", "this", "at most 3",
               "recommended", "the user nobody", "systemctl disable", "backup_node_busy",
               "`backup NODE now`", "the consequences of a change"]
    wrong = [line for line in retired if not retired_terms(line)]
    wrong += [line for line in current if retired_terms(line)]
    for line in wrong:
        print(f"wrong result for: {line}")
    return 1 if wrong else 0


def main(arguments):
    if arguments == ["--selftest"]:
        return selftest()
    paths = [path for path in files_of(REPOSITORY) if not path.startswith(EXEMPT)
             and (not arguments or path.startswith(tuple(arguments)))]
    count = 0
    for path in paths:
        lines = [path]  # reported as line 0
        if not path.endswith(BINARY):
            with open(os.path.join(REPOSITORY, path), encoding="utf-8", errors="replace") as file:
                lines += file.read().split("\n")
        for number, line in enumerate(lines):
            for term, use in retired_terms(line):
                print(f'{path}:{number}: "{term}": {use}')
                count += 1
    print(f"{len(paths)} files, {count} retired terms")
    return 1 if count or not paths else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
