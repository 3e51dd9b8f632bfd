"""Tests layers.py: it must detect one example of each violation, and accept similar valid code."""

import os
import tempfile

LONG_BODY = "  f();\n" * 90
UNFINISHED_WORDS = ("TO" + "DO", "FIX" + "ME")

# (rule, path, text): a tree with only this file must violate exactly this rule.
VIOLATIONS = [
    ("layer", "clusterd/base/a.cc", '#include "clusterd/model/ids.h"\n'),
    ("layer", "clusterd/model/a.cc", '#include "clusterd/engine/apply.h"\n'),
    ("layer", "clusterd/engine/a.cc", '#include "clusterd/ports/group.h"\n'),
    ("layer", "clusterd/engine/a.cc", '#include "clusterd/codec/wire.h"\n'),
    ("layer", "clusterd/codec/a.cc", '#include "clusterd/engine/apply.h"\n'),
    ("layer", "clusterd/config/a.cc", '#include "clusterd/ports/group.h"\n'),
    ("layer", "clusterd/ports/a.h", '#pragma once\n#include "clusterd/engine/apply.h"\n'),
    ("layer", "clusterd/runtime/a.cc", '#include "clusterd/adapters/qb/loop.h"\n'),
    ("layer", "clusterd/adapters/qb/a.cc", '#include "clusterd/adapters/corosync/cpg.h"\n'),
    ("layer", "clusterd/adapters/store/a.cc", '#include "clusterd/runtime/driver.h"\n'),
    ("layer", "clusterd/daemon/a.cc", '#include "clusterd/ctl/options.h"\n'),
    ("layer", "clusterd/ctl/a.cc", '#include "clusterd/runtime/driver.h"\n'),
    ("layer", "clusterd/ctl/a.cc", '#include "clusterd/adapters/qb/main_loop.h"\n'),
    ("layer", "resource-agents/libvirt/a.cc", '#include "clusterd/engine/apply.h"\n'),
    ("layer", "clusterd/site/a.cc", '#include "clusterd/backup/mover_job.h"\n'),
    ("layer", "clusterd/backup/a.cc", '#include "clusterd/site/delta/delta.h"\n'),
    ("layer", "resource-agents/block/a.cc", '#include "clusterd/backup/mover_job.h"\n'),
    ("layer", "resource-agents/libvirt/hook/a.cc", '#include "clusterd/codec/wire.h"\n'),
    ("layer", "resource-agents/libvirt/hook/a.cc",
     '#include "resource-agents/libvirt/connection/session.h"\n'),
    ("layer", "fencing/agent/a.cc", '#include "resource-agents/libvirt/link.h"\n'),
    ("layer", "tests/sim/a.cc", '#include "clusterd/os/file.h"\n'),
    ("area-order", "clusterd/engine/kernel/a.cc", '#include "clusterd/engine/vm/a.h"\n'),
    ("area-order", "clusterd/engine/vm/a.cc", '#include "clusterd/engine/controller.h"\n'),
    ("node-check", "clusterd/engine/data/a.cc", "auto no = vm_storage().unusable_on(s, vm, n);\n"),
    ("node-check", "clusterd/engine/vm/health/a.cc", "auto no = mirror_blocker(s, vm, n);\n"),
    ("node-check", "clusterd/engine/placement/a.cc",
     '#include "clusterd/engine/vm/constraints/node_checks.h"\n'),
    ("text-in-engine", "clusterd/engine/vm/a.cc", '#include "clusterd/notices/render.h"\n'),
    ("adapter-sees-state", "fencing/agent/a.cc", '#include "clusterd/model/state.h"\n'),
    ("namespace", "clusterd/adapters/qb/a.cc", "namespace clusterd {\n}\n"),
    ("namespace", "fencing/agent/a.cc", "namespace clusterd::agents {\n}\n"),
    ("no-layer", "clusterd/engine/surprise/a.cc", "int x;\n"),
    ("no-layer", "clusterd/surprise/a.cc", "int x;\n"),
    ("include-from-root", "clusterd/model/a.cc", '#include "ids.h"\n'),
    ("include-from-root", "tests/unit/a.cc", '#include "../../clusterd/model/ids.h"\n'),
    ("include-from-root", "clusterd/model/a.cc", "#include <clusterd/base/time.h>\n"),
    ("third-party", "clusterd/model/a.cc", "#include <nlohmann/json.hpp>\n"),
    ("third-party", "clusterd/codec/wire.cc", "#include <nlohmann/json.hpp>\n"),
    ("third-party", "clusterd/runtime/a.cc", "#include <qb/qbloop.h>\n"),
    ("third-party", "clusterd/config/a.cc", "#include <libvirt/libvirt.h>\n"),
    ("third-party", "clusterd/adapters/qb/a.cc", "#include <corosync/cpg.h>\n"),
    ("system-header", "clusterd/model/a.cc", "#include <unistd.h>\n"),
    ("system-header", "clusterd/engine/a.cc", "#include <sys/stat.h>\n"),
    ("pragma-once", "clusterd/model/a.h", "int x;\n"),
    ("pragma-once", "clusterd/model/a.h", "// #pragma once\nint x;\n"),
    ("impure", "clusterd/engine/a.cc", "auto n = std::chrono::steady_clock::now();\n"),
    ("impure", "clusterd/model/a.cc", "std::unordered_map<int, int> m;\n"),
    ("impure", "clusterd/base/a.cc", "std::uniform_int_distribution<int> d;\n"),
    ("line-length", "clusterd/model/a.cc", "// " + "x" * 98 + "\n"),
    ("line-length", "tests/lab/a.py", "# " + "x" * 99 + "\n"),
    ("line-length", "tests/run", "#!/bin/bash\n# " + "x" * 99 + "\n"),
    ("function-length", "clusterd/model/a.cc", "void g() {\n" + LONG_BODY + "}\n"),
    ("function-length", "clusterd/model/a.cc",
     "namespace a {\nclass B {\n public:\n  template <class T>\n  int g() const {\n" + LONG_BODY
     + "  }\n};\n}\n"),
    ("function-length", "clusterd/model/a.cc",
     "B::B(int x)\n    : x_{x}, y_{'{'} {\n" + LONG_BODY + "}\n"),
    ("function-length", "tests/unit/a.cc", 'TEST_CASE("a: b") {\n' + LONG_BODY + "}\n"),
    ("function-length", "tests/lab/a.py", "def g():\n" + "    f()\n" * 90),
    ("python-syntax", "tests/lab/a.py", "def g(:\n"),
    ("scenario-mode", "tests/lab/scenarios/a.py", "#!/usr/bin/python3\n"),
]
VIOLATIONS += [("forbidden-header", f"clusterd/{layer}/a.cc", f"#include <{header}>\n")
            for layer in ("model", "engine")
            for header in ("thread", "mutex", "iostream", "fstream", "filesystem", "random",
                           "unordered_map", "unordered_set", "ctime")]
VIOLATIONS += [("forbidden-header", "clusterd/codec/a.cc", "#include <fstream>\n"),
            ("forbidden-header", "clusterd/ports/a.cc", "#include <thread>\n")]
VIOLATIONS += [("unfinished", "clusterd/model/a.cc", f"// {word}: later\n")
            for word in UNFINISHED_WORDS]

# Valid files that resemble a violation.
CLEAN = [
    ("clusterd/model/a.cc", "// steady_clock, unordered_map: not here\n"
                            'const char* s = "steady_clock } {";\n'),
    ("clusterd/engine/a.cc", '#include "clusterd/base/time.h"\n#include "clusterd/model/ids.h"\n'
                             "#include <map>\n#include <chrono>\n"),
    ("clusterd/engine/b.cc", "struct A {\n" + "  int f();\n" * 90 + "};\n"),
    ("clusterd/engine/c.cc", "void g() {\n" + "  f();\n" * 50 + "}\n"
                             "void h() {\n" + "  f();\n" * 50 + "}\n"),
    ("clusterd/engine/d.cc", "const std::map<int, int> table{\n" + "    {1, 2},\n" * 90 + "};\n"),
    ("clusterd/engine/vm/a.cc", '#include "clusterd/engine/kernel/a.h"\n#include <fmt/core.h>\n'),
    ("clusterd/engine/vm/storage/a.cc", "auto no = mirror_blocker(s, vm, n);\n"),
    ("clusterd/engine/data/a.cc", "// The VM avoids this node.\n"),
    ("clusterd/codec/json_text.cc", "#include <nlohmann/json.hpp>\n"),
    ("clusterd/adapters/qb/a.cc", "#include <qb/qbloop.h>\n#include <unistd.h>\n"),
    ("clusterd/ctl/a.cc", '#include "clusterd/adapters/control/control_client.h"\n'),
    ("clusterd/daemon/main.cc", '#include "clusterd/adapters/qb/loop.h"\n'
                                '#include "resource-agents/libvirt/link.h"\n'),
    ("resource-agents/libvirt/hook/a.cc", '#include "resource-agents/libvirt/hook/decision.h"\n'),
    ("tests/unit/a.cc", '#include "clusterd/adapters/qb/loop.h"\n#include <catch2/catch.hpp>\n'),
    ("fencing/watchdog/server/a.cc", "namespace clusterd::watchdog::detail {\n}\n"),
    ("build/dev/a.cc", "// " + "x" * 200 + "\n"),
    ("README.md", "x" * 200 + "\n"),
]


def rules_in(violations, files):
    """Returns (path, rule) for each violation in a tree that has only these files."""
    with tempfile.TemporaryDirectory(prefix="clusterd-lint-") as root:
        for path, text in files:
            os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
            with open(os.path.join(root, path), "w", encoding="utf-8") as file:
                file.write(text)
        return [(path, rule) for path, _, rule, _ in violations(root)]


def run(violations):
    """Prints each missed or false violation. Returns the exit code."""
    failures = 0
    for rule, path, text in VIOLATIONS:
        found = rules_in(violations, [(path, text)])
        if found != [(path, rule)]:
            failures += 1
            print(f"expected {rule} in {path}: {text[:60]!r}: found {found}")
    for path, text in CLEAN:
        found = rules_in(violations, [(path, text)])
        if found:
            failures += 1
            print(f"clean {path}: {text[:60]!r}: found {found}")
    for parent in ("clusterd/engine/vm", "resource-agents/libvirt"):
        cycle = [(f"{parent}/{one}/a.cc", f'#include "{parent}/{other}/a.h"\n')
                 for one, other in (("disks", "health"), ("health", "disks"))]
        if rules_in(violations, cycle) != [(f"{parent}/disks", "module-cycle")]:
            failures += 1
            print(f"two modules of {parent} that include each other were not reported")
    for text in ("struct Vm {};\n", "constexpr int kSize = 1;\n", "void stop(int vm) {}\n"):
        twice = [(f"clusterd/ctl/{folder}/a.cc", text) for folder in ("backup", "vm")]
        if rules_in(violations, twice) != [(twice[1][0], "duplicate-name")]:
            failures += 1
            print(f"a library with two definitions was not reported: {text}")
    base = ("clusterd/base/a.cc", '#include "clusterd/model/ids.h"\n')
    ports = ("clusterd/ports/a.h", "int x;\n")
    together = rules_in(violations, [base, CLEAN[0], ports])
    if together != [(base[0], "layer"), (ports[0], "pragma-once")]:
        failures += 1
        print(f"several files in one tree: found {together}")
    print(f"{len(VIOLATIONS)} violations, {len(CLEAN)} clean, {failures} failures")
    return 1 if failures else 0
