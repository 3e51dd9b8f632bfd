"""Extracts the code blocks of a page in docs/, so that a test runs exactly what a reader types."""

import dataclasses
import os
import re
import textwrap

from .topology import REPOSITORY

BLOCK = re.compile(r"^ *```(\w+)\n(.*?)^ *```\n", re.M | re.S)


@dataclasses.dataclass(frozen=True)
class Block:
    """A fenced code block. `prose` is the text since the previous block, on one line.
    `heading` is that of the innermost section."""

    language: str
    text: str
    prose: str
    heading: str

    @property
    def commands(self):
        """The lines of a `sh` block, or the lines after the prompts of a `console` block."""
        lines = re.split(r"(?<!\\)\n", self.text.rstrip("\n"))
        return lines if self.language == "sh" else [x[2:] for x in lines if x.startswith("# ")]

    @property
    def output(self):
        """The lines of a `console` block that are not commands."""
        return [line for line in self.text.splitlines()
                if self.language == "console" and not line.startswith("# ")]


def blocks(page, heading=None):
    """Returns the blocks of docs/PAGE, or only those in the second-level section `heading`."""
    with open(os.path.join(REPOSITORY, "docs", page), encoding="utf-8") as file:
        text = file.read()
    if heading:
        text = text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    parts = BLOCK.split(text)
    found = []
    for prose, language, code in zip(parts[0::3], parts[1::3], parts[2::3]):
        heading = [heading, *re.findall(r"^#+ (.*)", prose, re.M)][-1]
        found.append(Block(language, textwrap.dedent(code), " ".join(prose.split()), heading))
    return found
