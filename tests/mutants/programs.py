"""Makes programs that contain mutants from an existing build, which stays unchanged.

A unit is the set of files that the build compiles together. The optimizer may have inlined a
function anywhere in its unit, so a mutant replaces the whole unit. The new object precedes the
libraries, and the linker would reject the original beside it for its duplicate symbols.
"""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from sources import ROOT, Failure, edits_of, mutated_unit

PRECOMPILED = """
#include "../CMakeFiles/headers_cold.dir/cmake_pch.hxx"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/step_context.h"
"""
PRECOMPILED_LIKE = "clusterd/engine/kernel/queries.cc"  # its flags are those of the header
QUICK = ["-O0", "-g0", "-w"]


def digest(*values):
    """Returns a text that changes when one of the values does."""
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def stamp(paths):
    """Returns a text that changes when one of the files is modified."""
    return digest([(path, path.stat().st_mtime_ns) for path in sorted(paths)])


class Programs:
    """The programs in BUILD/mutants/bin. Each method raises Failure if a build tool fails."""

    def __init__(self, build, mutants):
        self.build, self.mutants = build, mutants
        self.folder = build / "mutants"
        self.bin, self.switches = self.folder / "bin", self.folder / "active"
        self._headers = stamp(path for top in ("clusterd", "fencing", "resource-agents")
                              for path in (ROOT / top).rglob("*.h"))
        self._unit_of, self._commands, self._linked = {}, {}, None
        for entry in json.loads((build / "compile_commands.json").read_text()):
            files = [entry["file"]]
            if "/Unity/" in entry["file"]:
                files = re.findall(r'#include "(.*)"', Path(entry["file"]).read_text())
            if library := re.search(r" -o CMakeFiles/(clusterd_\w+)\.dir/", entry["command"]):
                unit = library[1], tuple(os.path.relpath(file, ROOT) for file in files)
                self._unit_of.update(dict.fromkeys(unit[1], unit))
                self._commands[unit] = entry["command"]
        self.switches.mkdir(parents=True, exist_ok=True)

    def units(self, mutant):
        """Returns the units that a mutant changes, each as its library and its files."""
        files = {edit["file"] for edit in edits_of(mutant)}
        if missing := files - set(self._unit_of):
            raise Failure(f"no library in {self.build} has {ROOT / min(missing)}")
        return tuple(sorted({self._unit_of[file] for file in files}))

    def tool(self, *command):
        """Runs a command in the build directory, and returns its standard output."""
        done = subprocess.run(command, cwd=self.build, check=False, text=True, capture_output=True)
        if done.returncode != 0:
            errors = [line for line in done.stderr.splitlines() if "error" in line]
            raise Failure(f"{command[0]} fails:\n" + ("\n".join(errors[:10]) or done.stderr))
        return done.stdout

    def precompile(self):
        """Compiles the header that all units share. Must precede compile()."""
        self._compile(self._unit_of[PRECOMPILED_LIKE], "shared.h", ".gch", PRECOMPILED,
                      "-x", "c++-header")

    def compile(self, unit):
        """Returns the object of a unit with all its mutants. Units may be compiled concurrently."""
        text = mutated_unit(unit[1], self.mutants, self.switches)
        return self._compile(unit, unit[1][0].replace("/", "-"), ".o", text,
                             "-include", self.folder / "shared.h")

    def _compile(self, unit, name, suffix, text, *options):
        # The build's own precompiled header is valid only at its level of optimization.
        flags = re.sub(r" (-Xclang )?-include(-pch)? (-Xclang )?\S+| -o .*", "",
                       self._commands[unit])
        source, output = self.folder / name, self.folder / (name + suffix)
        text = f"// {digest(self._headers, flags)}\n{text}"
        if not output.exists() or source.read_text() != text:
            output.unlink(missing_ok=True)
            source.write_text(text)
            self.tool(*shlex.split(flags), *QUICK, *options, "-c", source, "-o", f"{output}.new")
            os.rename(f"{output}.new", output)
        return output

    def link(self, names, objects):
        """Fills `bin`. The programs in `names` get the objects, which are given by unit."""
        if self._linked == (names, objects):
            return
        self._linked = None
        if self.bin.exists():
            shutil.rmtree(self.bin)
        # A program finds its siblings through /proc/self/exe, which resolves symbolic links.
        shutil.copytree(self.build / "bin", self.bin, copy_function=os.link)
        for name in names:
            steps = self.tool("ninja", "-t", "commands", "-s", f"bin/{name}").split("&&")
            words = shlex.split(next(step for step in steps if f" -o bin/{name} " in step))
            words = [word for word in words if "--dependency-file" not in word]
            if used := [path for unit, path in objects.items() if f"lib/lib{unit[0]}.a" in words]:
                at = words.index("-o")
                (self.bin / name).unlink()
                self.tool(*words[:at], *used, "-o", self.bin / name, *words[at + 2:])
        self._linked = names, objects

    def activate(self, name):
        """Selects the mutant of the processes that start from now on. None selects no mutant."""
        for path in self.switches.iterdir():
            path.unlink()
        if name:
            (self.switches / name).touch()
