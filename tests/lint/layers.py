#!/usr/bin/python3
"""Checks the dependencies between layers, the namespaces, and the length of lines and functions.

  layers.py [ROOT]      prints each violation as `file:line: rule: message`; exits with 1 if any
  layers.py --selftest  checks that one example of each kind of violation is detected

docs/design/architecture.md explains the layers.
"""

import ast
import collections
import functools
import graphlib
import os
import re
import sys

from cpp_text import code_only, function_bodies

MAX_LINE = 100
MAX_FUNCTION = 85

REPOSITORY = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", ".."))

PURE = ["clusterd/base", "clusterd/model", "clusterd/notices"]
EDGE = PURE + ["clusterd/ports"]
# These need no library, so every adapter may include them.
HEADER_ONLY = ["clusterd/os/descriptor.h", "clusterd/os/mailbox.h", "clusterd/os/start_thread.h"]
SITE_SHARED = ["clusterd/site/" + name for name in ("channel", "delta", "https")]
CORE = PURE + ["clusterd/engine", "clusterd/codec", "clusterd/ports", "clusterd/runtime"]

# The state machine works with codes and arguments, and must not produce text.
NO_TEXT = ("clusterd/model/", "clusterd/engine/")
TEXT_HEADERS = ("clusterd/notices/render.h", "clusterd/base/units.h")
# Adapters must not depend on the whole state, or every change to the model would rebuild them.
ADAPTERS = ("clusterd/os/", "clusterd/adapters/", "clusterd/backup/", "clusterd/site/",
            "resource-agents/", "fencing/")
STATE_HEADER = "clusterd/model/state.h"
# The folders below each of these must not include each other in a cycle.
ACYCLIC = ("clusterd/engine", "resource-agents/libvirt")

IO = {"cstdio", "filesystem", "fstream", "iostream", "syncstream"}
THREADS = {"atomic", "barrier", "condition_variable", "future", "latch", "mutex", "semaphore",
           "shared_mutex", "stop_token", "thread"}
NONDETERMINISTIC = {"ctime", "random", "unordered_map", "unordered_set", "locale"}


class Layer:
    """The headers that the files below one folder may include, besides their own."""

    def __init__(self, ours, libraries=(), forbidden=(), system=False, clocks=True):
        self.ours = ours            # folders or single headers of this repository
        self.libraries = libraries  # prefixes of library headers
        self.forbidden = set(forbidden)  # standard headers
        self.system = system        # may use headers of the C library and the kernel
        self.clocks = clocks        # may read a clock, random numbers or hash order


# The longest folder that matches decides.
LAYERS = {
    "clusterd/base": Layer([], ["cctz/", "utf8cpp/", "xxh", "zstd.h", "arpa/inet.h"],
                           forbidden={"filesystem"} | NONDETERMINISTIC, clocks=False),
    "clusterd/model": Layer(PURE, forbidden=IO | THREADS | NONDETERMINISTIC, clocks=False),
    "clusterd/notices": Layer(["clusterd/base"], forbidden=IO | THREADS | NONDETERMINISTIC,
                              clocks=False),
    "clusterd/engine": Layer(PURE, forbidden=IO | THREADS | NONDETERMINISTIC, clocks=False),
    "clusterd/codec": Layer(PURE, ["nlohmann/"], forbidden=IO | THREADS),
    "clusterd/domain": Layer(PURE, ["dtl/", "pugixml.hpp"], forbidden=THREADS),
    "clusterd/config": Layer(PURE + ["clusterd/domain"],
                             ["cctz/", "gnutls/", "yaml-cpp/", "pugixml.hpp"], system=True),
    "clusterd/ports": Layer(PURE, forbidden=IO | THREADS),
    "clusterd/runtime": Layer(PURE + ["clusterd/engine", "clusterd/codec", "clusterd/ports"]),
    "clusterd/web": Layer(EDGE + ["clusterd/codec/outdated_mark.h", "clusterd/codec/json_report.h",
                                  "clusterd/codec/json_schemas.h"], ["kainjow/", "nlohmann/"]),
    "clusterd/os": Layer(EDGE, system=True),
    "clusterd/os/helper": Layer(PURE + ["clusterd/os"], ["nlohmann/", "seccomp.h"], system=True),
    "clusterd/adapters/qb": Layer(EDGE + HEADER_ONLY, ["qb/"], system=True),
    "clusterd/adapters/console": Layer(EDGE + ["clusterd/os", "clusterd/adapters/control",
                                               "clusterd/adapters/credentials",
                                               "clusterd/adapters/tls"], system=True),
    "clusterd/adapters/satellites": Layer(EDGE + ["clusterd/os", "clusterd/adapters/corosync",
                                                  "clusterd/adapters/http/listen_socket.h",
                                                  "clusterd/adapters/tls"], system=True),
    "clusterd/adapters/tls": Layer(["clusterd/base", "clusterd/os"], ["gnutls/"], system=True),
    "clusterd/adapters/control": Layer(EDGE + HEADER_ONLY, system=True),
    "clusterd/adapters/corosync": Layer(EDGE + ["clusterd/os"], ["corosync/", "gnutls/"],
                                        system=True),
    "clusterd/adapters/credentials": Layer(EDGE + ["clusterd/os"], ["gnutls/"], system=True),
    "clusterd/adapters/history": Layer(EDGE, ["sqlite3.h"], system=True),
    "clusterd/adapters/host": Layer(EDGE + ["clusterd/os"], ["gnutls/"], system=True),
    "clusterd/adapters/http": Layer(EDGE + HEADER_ONLY + ["clusterd/adapters/credentials"],
                                    ["gnutls/", "microhttpd.h", "wslay/", "zlib.h"], system=True),
    "clusterd/adapters/metrics": Layer(EDGE, ["prometheus/"], system=True),
    "clusterd/adapters/store": Layer(EDGE + ["clusterd/os"], system=True),
    "clusterd/audit": Layer(EDGE + ["clusterd/codec", "clusterd/config", "clusterd/domain",
                                    "clusterd/os", "clusterd/adapters/history"], ["nlohmann/"]),
    "clusterd/daemon": Layer(CORE + ["clusterd/config", "clusterd/adapters", "clusterd/web",
                                     "clusterd/domain/domain.h",
                                     "clusterd/domain/address_rules.h",
                                     "clusterd/domain/network_filters.h",
                                     "clusterd/domain/running_devices.h",
                                     "clusterd/audit", "clusterd/backup", "clusterd/os",
                                     "clusterd/site", "resource-agents", "fencing"],
                             ["qb/"], system=True),
    "clusterd/ctl": Layer(PURE + HEADER_ONLY +
                          ["clusterd/codec", "clusterd/config", "clusterd/domain",
                           "clusterd/engine",
                           "clusterd/adapters/control/control_client.h",
                           "clusterd/adapters/corosync/corosync_conf.h",
                           "clusterd/adapters/corosync/corosync_settings.h",
                           "clusterd/adapters/corosync/host_files.h",
                           "clusterd/os/child_process.h",
                           "clusterd/os/image_file.h",
                           "clusterd/os/pause_lock.h",
                           "clusterd/os/deferred_signals.h",
                           "clusterd/os/free_space.h",
                           "clusterd/os/lvm_activation.h",
                           "clusterd/os/storage_user.h",
                           "fencing/agent/device_check.h",
                           "fencing/agent/agent_call.h",
                           "clusterd/os/file.h",
                           "clusterd/os/safe_file.h",
                           "clusterd/os/mounts.h",
                           "clusterd/os/helper/sandbox.h",
                           "clusterd/os/helper/supervise.h",
                           "clusterd/os/tool.h",
                           "clusterd/os/wall_clock.h",
                           "clusterd/adapters/credentials/hashes.h",
                           "clusterd/adapters/corosync/qdevice_status.h",
                           "clusterd/adapters/host/disk_locks.h",
                           "clusterd/adapters/host/libvirt_port.h",
                           "clusterd/adapters/host/migration_check.h",
                           "clusterd/adapters/host/sleep.h",
                           "clusterd/adapters/host/pacemaker.h",
                           "clusterd/adapters/host/systemd_units.h",
                           "clusterd/adapters/host/virsh.h",
                           "clusterd/adapters/host/virtual_machine.h",
                           "clusterd/adapters/control/protocol.h",
                           "clusterd/os/child_process.h",
                           "clusterd/os/memory_file.h",
                           "clusterd/os/trusted_path.h",
                           "clusterd/backup/protocol",
                           "clusterd/backup/files",
                           "resource-agents/drbd/host_check.h",
                           "resource-agents/nfs/findings.h",
                           "resource-agents/libvirt/files/hook_probe.h",
                           "clusterd/os/helper/users.h",
                           "clusterd/site/journal/files",
                           "clusterd/site/pairing",
                           "fencing/agent/agent_call.h",
                           "fencing/agent/agent_metadata.h"],
                          ["CLI/", "archive", "gnutls/", "libxml/", "nlohmann/", "pugixml.hpp",
                           "yaml-cpp/", "zlib.h"],
                          system=True),
    "resource-agents/drbd": Layer(EDGE + ["clusterd/os"], ["gnutls/", "libmnl/"], system=True),
    "resource-agents/ocf": Layer(EDGE + ["clusterd/os", "fencing/agent/agent_call.h",
                                         "fencing/agent/redact.h"], system=True),
    "resource-agents/libvirt": Layer(EDGE + ["clusterd/os", "clusterd/domain"],
                                     ["libvirt/", "nlohmann/", "png.h", "pugixml.hpp",
                                      "gnutls/", "zlib.h"], system=True),
    "resource-agents/libvirt/files": Layer(PURE + ["clusterd/os", "clusterd/domain"],
                                           ["libvirt/libvirt.h", "nlohmann/", "pugixml.hpp"],
                                           system=True),
    "resource-agents/libvirt/firmware": Layer(PURE + ["clusterd/os"], ["gnutls/", "zlib.h"],
                                              system=True),
    "resource-agents/firmware_copies": Layer(EDGE + ["clusterd/os", "fencing/storage",
                                                     "clusterd/adapters/corosync/side_group.h",
                                                     "resource-agents/libvirt/firmware"],
                                             system=True),
    "resource-agents/libvirt/hook": Layer(PURE + ["clusterd/os", "clusterd/domain",
                                                  "resource-agents/libvirt/files"],
                                          ["nlohmann/", "pugixml.hpp"], system=True),
    "resource-agents/probes": Layer(EDGE + ["clusterd/os",
                                            "resource-agents/libvirt/guest/guest_agent.h",
                                            "resource-agents/libvirt/inventory/guest_interface.h"],
                                    ["curl/", "gnutls/", "libmnl/", "nlohmann/"], system=True),
    "resource-agents/networks": Layer(EDGE + ["clusterd/os", "clusterd/domain/network_filters.h",
                                              "resource-agents/libvirt/connection/session.h"],
                                      ["libmnl/", "libvirt/"], system=True),
    "resource-agents/nfs": Layer(EDGE + ["clusterd/os"], ["nlohmann/"], system=True),
    "resource-agents/nfs/helper": Layer(["clusterd/base", "clusterd/os",
                                         "resource-agents/nfs/release_protocol.h"], ["rpc/"],
                                        system=True),
    "resource-agents/disks": Layer(EDGE + ["clusterd/os", "clusterd/domain", "resource-agents/nfs",
                                           "resource-agents/libvirt/inventory/brief_pause.h",
                                           "resource-agents/libvirt/inventory/qemu_process.h",
                                           "resource-agents/libvirt/connection/session.h",
                                           "resource-agents/libvirt/connection/secrets.h",
                                           "resource-agents/libvirt/connection/worker_pool.h"],
                                   ["gnutls/", "libvirt/", "nlohmann/", "pugixml.hpp"],
                                   system=True),
    "resource-agents/load": Layer(EDGE + ["resource-agents/libvirt/connection/worker_pool.h"],
                                  ["libvirt/"], system=True),
    "resource-agents/disks/rbd": Layer(["clusterd/base"], ["nlohmann/", "rados/", "rbd/"],
                                       system=True),
    "resource-agents/readiness": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                               "resource-agents/disks", "resource-agents/libvirt"],
                                       ["libvirt/", "pugixml.hpp"], system=True),
    "resource-agents/block": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                           "resource-agents/libvirt", "resource-agents/probes"],
                                   ["gnutls/", "libvirt/", "nlohmann/", "pugixml.hpp"],
                                   system=True),
    "resource-agents/colo": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                          "resource-agents/block", "resource-agents/libvirt"],
                                  ["nlohmann/"], system=True),
    "resource-agents/block/nbd": Layer(["clusterd/base"], ["libnbd.h"], system=True),
    "resource-agents/volumes": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                             "resource-agents/block", "resource-agents/disks",
                                             "fencing/agent/kg_file.h",
                                             "resource-agents/probes/neighbors.h",
                                             "resource-agents/readiness/record_file.h",
                                             "resource-agents/drbd/programs.h",
                                             "resource-agents/drbd/volume.h",
                                             "resource-agents/libvirt/connection/session.h",
                                             "resource-agents/libvirt/connection/pool_volumes.h"],
                                     ["libvirt/", "nlohmann/", "pugixml.hpp"], system=True),
    "clusterd/backup": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                     "clusterd/config/write_declarations.h",
                                     "resource-agents/probes/qga_protocol.h",
                                     "resource-agents/block", "resource-agents/libvirt"],
                             ["libvirt/", "nlohmann/", "pugixml.hpp"], system=True),
    "clusterd/backup/protocol": Layer(PURE + ["clusterd/os",
                                              "resource-agents/block/nbd/source_disk.h"],
                                      ["nlohmann/"], system=True),
    "clusterd/backup/files": Layer(["clusterd/base", "clusterd/os",
                                    "clusterd/backup/protocol"], system=True),
    "clusterd/backup/mover": Layer(["clusterd/base", "clusterd/os",
                                    "clusterd/backup/protocol",
                                    "resource-agents/block/nbd",
                                    "fencing/agent/agent_call.h"],
                                   ["curl/", "fuse.h", "libnbd.h", "nlohmann/"],
                                   system=True),
    "clusterd/backup/plugin": Layer(["clusterd/backup/mover/segment_file.h",
                                     "clusterd/backup/protocol/segment_path.h"],
                                    ["nbdkit-plugin.h"], system=True),
    "clusterd/site": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                   "resource-agents/block", "resource-agents/libvirt",
                                   "resource-agents/probes"],
                           ["gnutls/", "libvirt/", "nlohmann/", "pugixml.hpp"], system=True),
    "clusterd/site/journal": Layer(EDGE + ["clusterd/os", "clusterd/domain",
                                           "resource-agents/block",
                                           "resource-agents/libvirt",
                                           "clusterd/site/delta"], system=True),
    "clusterd/site/journal/files": Layer(PURE + ["clusterd/os",
                                                 "clusterd/site/journal/rules",
                                                 "clusterd/site/delta/data_cipher.h",
                                                 "clusterd/site/delta/delta.h"],
                                         system=True),
    "clusterd/site/journal/rules": Layer(PURE + ["clusterd/site/delta/delta.h"],
                                         forbidden=IO | THREADS | NONDETERMINISTIC,
                                         clocks=False),
    "clusterd/site/pairing": Layer(PURE, ["gnutls/"], system=True),
    "clusterd/site/https": Layer(PURE + HEADER_ONLY + ["clusterd/site/pairing"],
                                 ["curl/", "gnutls/", "microhttpd.h"], system=True),
    "clusterd/site/channel": Layer(PURE + HEADER_ONLY, system=True),
    "clusterd/site/delta": Layer(PURE + ["clusterd/os"],
                                 ["gnutls/", "nlohmann/", "zstd.h"], system=True),
    "clusterd/site/receiver": Layer(PURE + ["clusterd/os"] + SITE_SHARED, ["nlohmann/"],
                                    system=True),
    "clusterd/site/replicator": Layer(PURE + SITE_SHARED +
                                      ["clusterd/os", "resource-agents/block/nbd"],
                                      ["gnutls/", "libnbd.h", "nlohmann/", "zstd.h"],
                                      system=True),
    "clusterd/site/link": Layer(EDGE + SITE_SHARED +
                                ["clusterd/adapters/http/listen_socket.h",
                                 "clusterd/os", "clusterd/codec",
                                 "clusterd/domain/standby.h", "clusterd/site/pairing",
                                 "clusterd/site/sealed_credentials.h"],
                                system=True),
    "fencing/agent": Layer(EDGE + ["clusterd/os"], system=True),
    "fencing/census": Layer(EDGE + ["clusterd/os", "clusterd/adapters/corosync/side_group.h",
                                    "resource-agents/libvirt/files"],
                            ["pugixml.hpp"], system=True),
    "fencing/watchdog": Layer(EDGE + ["clusterd/os"], system=True),
    "fencing/storage": Layer(EDGE + ["clusterd/os", "fencing/watchdog/boottime.h",
                                     "fencing/watchdog/watchdog_protocol.h",
                                     "fencing/census/census_exchange.h",
                                     "resource-agents/firmware_copies/copy_service.h",
                                     "clusterd/adapters/corosync/host_files.h",
                                     "clusterd/adapters/corosync/knet_links.h"],
                             ["gnutls/"], system=True),
    "tests/sim": Layer(CORE + ["tests/support", "clusterd/site/journal/rules"], ["CLI/"],
                       system=True),
}

# The namespaces that are not named after their component's folder. The longest match decides.
NAMESPACES = dict.fromkeys(CORE + ["clusterd/os"], "clusterd") | {
    "clusterd/daemon": "clusterd::node_daemon",  # daemon() is a C function
    "clusterd/os/helper": "clusterd::helper",
    "clusterd/backup/files": "clusterd::files",
    "clusterd/backup/mover": "clusterd::mover",
    "clusterd/backup/protocol": "clusterd::mover",
    "resource-agents/disks/rbd": "clusterd::rbd",
    "resource-agents/libvirt/hook": "clusterd::hook",
    "resource-agents/load": "clusterd::load_sampler",  # the runtime has a function load()
}

# Each folder below these needs an entry in LAYERS. Tests other than the simulator are exempt.
ROOTS = ("clusterd", "resource-agents", "fencing", "tests")
LIBRARIES = ("CLI/", "catch2/", "corosync/", "curl/", "gnutls/", "kainjow/", "libvirt/",
             "microhttpd.h", "nlohmann/", "png.h", "prometheus/", "pugixml.hpp", "qb/",
             "rados/", "rbd/", "fuse.h", "libnbd.h", "nbdkit-plugin.h", "seccomp.h", "wslay/",
             "sqlite3.h", "xxh", "yaml-cpp/", "zlib.h", "zstd.h", "dtl/", "libxml/", "cctz/",
             "utf8cpp/", "archive")

# The checks of a node for a VM, and the modules of engine/vm that may use them. All other code of
# the engine calls fitness(), or vm_storage() for the state of storage that a node has claimed.
NODE_CHECKS = {
    r"node_checks|avoids": ["constraints"],
    r"limits_nodes|unusable_on|unshared_with|doubt_on": ["constraints", "storage"],
    r"network_condition": ["constraints", "conditions"],
    r"host_condition": ["constraints", "conditions", "mirrors"],
    r"fault_tolerance_excludes_disk_jobs": ["fault_tolerance"],
    r"mirror_(migration_|access_)?blocker|mirrors/mirrors\.h": ["mirrors", "storage"],
    r"resource_blocker": ["resources", "storage"],
}

# Names that would make the pure layers nondeterministic.
IMPURE = re.compile(r"\b(unordered_\w+|random_device|\w+_distribution|mt19937\w*|"
                    r"system_clock|steady_clock|high_resolution_clock|"
                    r"clock_gettime|gettimeofday|srand|setlocale)\b")
UNFINISHED = re.compile(r"\b(TO" r"DO|FIX" r"ME)\b")
# clang-format indents everything that is not at namespace scope.
DEFINITION = re.compile(
    r"^(?:namespace (?P<namespace>[\w:]+) \{"
    r"|(?:struct|class|enum class) (?P<type>\w+)(?: final)?(?: : [^;{]+)? \{"
    r"|(?:inline )?const(?:expr)? [^=({;\n]* (?P<constant>k[A-Z]\w*)(?: =|[{(])"
    r"|[\w\[][^=({;\n]*[ *&](?P<function>(?!main\b)\w+\([^;{]*?\)) \{)", re.MULTILINE)
INCLUDE = re.compile(r'^\s*#\s*include\s*(["<])([^">]+)[">]')


@functools.cache
def engine_areas():
    """Returns the engine's folders in dependency order, as CMakeLists.txt lists them."""
    with open(os.path.join(REPOSITORY, "CMakeLists.txt"), encoding="utf-8") as file:
        return re.search(r"^clusterd_engine\(([^)]*)\)", file.read(), re.MULTILINE)[1].split()


def engine_rank(path):
    """Returns the position of a file's area in that order, or None for an unlisted area."""
    folders = path.split("/")[2:-1]
    if not folders:
        return len(engine_areas())
    return engine_areas().index(folders[0]) if folders[0] in engine_areas() else None


def layer_of(path):
    """Returns the longest folder in LAYERS that contains the path, or None."""
    if path.startswith("clusterd/engine/") and engine_rank(path) is None:
        return None
    holders = [folder for folder in LAYERS if path.startswith(folder + "/")]
    return max(holders, key=len) if holders else None


def is_test(path):
    return path.startswith("tests/") and not path.startswith("tests/sim/")


def check_our_include(path, target):
    """Checks an include of one of our own headers."""
    if target.split("/")[0] not in ROOTS or ".." in target.split("/"):
        yield "include-from-root", f'"{target}" is not a path from the repository root'
        return
    if is_test(path):
        return
    folder = layer_of(path)
    ours = [folder] + LAYERS[folder].ours
    if not any((target + "/").startswith(allowed + "/") for allowed in ours):
        yield "layer", f'{folder} may not include "{target}"'
    elif path.startswith(NO_TEXT) and target in TEXT_HEADERS:
        yield "text-in-engine", f'return a Notice instead of including "{target}"'
    elif folder == layer_of(target) == "clusterd/engine":
        if engine_rank(target) > engine_rank(path):
            yield "area-order", f'"{target}" belongs to a later area'


def check_foreign_include(path, target):
    """Checks an include of a library, standard or system header."""
    if target.split("/")[0] in ROOTS:
        yield "include-from-root", f"<{target}> is our own header: include it in quotes"
        return
    if is_test(path):
        return
    folder = layer_of(path)
    layer = LAYERS[folder]
    if target in layer.libraries or target.startswith("fmt/"):
        return
    if target.startswith(LIBRARIES):
        if not target.startswith(tuple(layer.libraries)):
            yield "third-party", f"{folder} may not include <{target}>"
        elif folder == "clusterd/codec" and "json" not in os.path.basename(path):
            yield "third-party", f"only the json part of {folder} may include <{target}>"
    elif "/" in target or "." in target:
        if not layer.system:
            yield "system-header", f"{folder} may not include <{target}>"
    elif target in layer.forbidden:
        yield "forbidden-header", f"{folder} may not include <{target}>"


def check_namespace(path, code):
    """Checks the last namespace that a file opens. Earlier ones may extend another folder's."""
    opened = list(re.finditer(r"^namespace (clusterd\b[\w:]*) \{", code, re.MULTILINE))
    if not opened or path.startswith("tests/"):
        return
    holders = [folder for folder in NAMESPACES if path.startswith(folder + "/")]
    component = path.replace("clusterd/adapters/", "clusterd/").split("/")[1]
    expected = NAMESPACES[max(holders, key=len)] if holders else "clusterd::" + component
    if not (opened[-1][1] + "::").startswith(expected + "::"):
        line = code.count("\n", 0, opened[-1].start()) + 1
        yield line, "namespace", f"the namespace of this folder is {expected}"


def check_node_checks(path, lines, code):
    """Yields a violation for each use of a single check of a node outside its modules."""
    for number, (line, plain) in enumerate(zip(lines, code.split("\n")), 1):
        for names, modules in NODE_CHECKS.items():
            found = re.search(rf"\b({names})\b", line if INCLUDE.match(line) else plain)
            if found and not path.startswith(tuple(f"clusterd/engine/vm/{m}/" for m in modules)):
                yield number, "node-check", f"call fitness() or vm_storage() instead of {found[0]}"
    planner = re.search(r"^(?:std::vector<Start\w+Job>|BackupPlan) plan_\w+\(.*\{$", code, re.M)
    if planner and not re.search(r"\bfitness(_without_vm)?\(", code):
        yield (code.count("\n", 0, planner.start()) + 1, "node-check",
               "a planner of jobs must rank the nodes with fitness() or fitness_without_vm()")


def check_cpp(path, text):
    """Yields (line, rule, message) for one C++ file."""
    if path.split("/")[0] in ROOTS and not is_test(path) and layer_of(path) is None:
        yield 1, "no-layer", "this folder is in no layer: add it to LAYERS and to CMakeLists.txt"
        return
    lines = text.split("\n")
    if path.endswith(".h") and "#pragma once" not in lines:
        yield 1, "pragma-once", "a header must contain #pragma once"
    for number, line in enumerate(lines, 1):
        match = INCLUDE.match(line)
        if match:
            check = check_our_include if match[1] == '"' else check_foreign_include
            for rule, message in check(path, match[2]):
                yield number, rule, message
    code = code_only(text)
    yield from check_namespace(path, code)
    if path.startswith("clusterd/engine/"):
        yield from check_node_checks(path, lines, code)
    folder = layer_of(path)
    if folder and not LAYERS[folder].clocks:
        for number, line in enumerate(code.split("\n"), 1):
            found = IMPURE.search(line)
            if found and not line.lstrip().startswith("#"):
                yield number, "impure", f"{folder} may not use {found[0]}"
    for first, last in function_bodies(code):
        if last - first + 1 > MAX_FUNCTION:
            yield first, "function-length", f"{last - first + 1} lines, at most {MAX_FUNCTION}"


def check_python(text):
    """Yields (line, rule, message) for one Python file."""
    try:
        tree = ast.parse(text)
        compile(tree, "", "exec")  # the parser alone accepts some invalid programs
    except SyntaxError as error:
        yield error.lineno or 1, "python-syntax", str(error.msg)
        return
    for node in ast.walk(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            length = node.end_lineno - node.lineno + 1
            if length > MAX_FUNCTION:
                yield node.lineno, "function-length", f"{length} lines, at most {MAX_FUNCTION}"


def kind_of(path, text):
    """Returns "cpp", "python", "other" for a script or CMake file, or None if it is not code."""
    name = os.path.basename(path)
    if name.endswith((".h", ".cc")):
        return "cpp"
    if name.endswith(".py") or text.startswith(("#!/usr/bin/python", "#!/usr/bin/env python")):
        return "python"
    if name.endswith((".cmake", ".sh")) or name == "CMakeLists.txt" or text.startswith("#!"):
        return "other"
    return None


def check_scenario(root, path, text):
    """CTest registers only executable lab scenarios, and would silently omit the others."""
    if os.path.dirname(path) == "tests/lab/scenarios" and text.startswith("#!"):
        if not os.access(os.path.join(root, path), os.X_OK):
            yield 1, "scenario-mode", "a scenario has to be executable, or ctest does not run it"


def check_file(root, path):
    """Yields (line, rule, message) for one file."""
    with open(os.path.join(root, path), "rb") as file:
        text = file.read().decode("utf-8", errors="replace")
    kind = kind_of(path, text)
    if kind is None:
        return
    lines = text.rstrip("\n").split("\n")
    for number, line in enumerate(lines, 1):
        if len(line) > MAX_LINE:
            yield number, "line-length", f"{len(line)} columns, at most {MAX_LINE}"
        if UNFINISHED.search(line):
            yield number, "unfinished", "finish it, or write it down as an issue"
    if kind == "cpp":
        yield from check_cpp(path, text)
    elif kind == "python":
        yield from check_python(text)
    yield from check_scenario(root, path, text)


def files_of(root):
    """Returns the sorted relative paths of all files, except in hidden and build folders."""
    found = []
    for folder, folders, names in os.walk(root):
        folders[:] = [name for name in folders
                      if name not in ("__pycache__", "node_modules")
                      and (not name.startswith(".") or name == ".ci")
                      and os.path.join(folder, name) != os.path.join(root, "build")]
        found += [os.path.relpath(os.path.join(folder, name), root) for name in names
                  if os.path.isfile(os.path.join(folder, name))]
    return sorted(found)


def include_chain(root, path, wanted, visited):
    """Returns the headers through which a file includes `wanted`, or None if it does not."""
    if path == wanted:
        return [path]
    if path in visited or not os.path.isfile(os.path.join(root, path)):
        return None
    visited.add(path)
    with open(os.path.join(root, path), encoding="utf-8") as file:
        targets = re.findall(r'^#include "([^"]+)"', file.read(), re.MULTILINE)
    chains = (include_chain(root, target, wanted, visited) for target in targets)
    return next(([path] + chain for chain in chains if chain), None)


def check_module_cycles(root, paths, parent):
    """Yields a violation if modules, the folders below `parent`, include each other."""
    uses = collections.defaultdict(set)
    for path in paths:
        if not path.startswith(parent + "/") or not path.endswith((".h", ".cc")):
            continue
        with open(os.path.join(root, path), encoding="utf-8") as file:
            targets = re.findall(f'^#include "({parent}/.+)/', file.read(), re.MULTILINE)
        module = os.path.dirname(path)
        uses[module] |= set(targets) - {module}
    try:
        graphlib.TopologicalSorter(uses).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1]
        yield min(cycle), 1, "module-cycle", " <- ".join(cycle)


def definitions(code):
    """Yields (line, name with its namespace) for each type, constant and function at namespace
    scope. A function's name includes its parameters."""
    namespace = ""
    for match in DEFINITION.finditer(code):
        if match["namespace"]:
            namespace = match["namespace"]
            continue
        name = match["type"] or match["constant"] or " ".join(match["function"].split())
        yield code.count("\n", 0, match.start()) + 1, f"{namespace}::{name}"


def check_unique_names(root, paths):
    """Yields a violation for each name that two files of a library define. The release build
    compiles only some files together, but the demo and the packages compile all."""
    first = {}
    for path in paths:
        if path.startswith("tests/") or not path.endswith((".h", ".cc")):
            continue
        if os.path.isfile(os.path.join(root, os.path.dirname(path), "main.cc")):
            library = os.path.dirname(path)
        else:
            library = layer_of(path), engine_rank(path) if "/engine/" in path else None
        with open(os.path.join(root, path), encoding="utf-8") as file:
            code = code_only(file.read())
        for line, name in definitions(code):
            if (other := first.setdefault((library, name), path)) != path:
                yield path, line, "duplicate-name", f"{other} also defines {name}"


def violations(root):
    """Yields (path, line, rule, message) for the whole tree."""
    paths = files_of(root)
    for path in paths:
        for line, rule, message in check_file(root, path):
            yield path, line, rule, message
        if path.startswith(ADAPTERS) and path.endswith(".cc"):
            chain = include_chain(root, path, STATE_HEADER, set())
            if chain:
                yield path, 1, "adapter-sees-state", "includes " + " -> ".join(chain[1:])
    for parent in ACYCLIC:
        yield from check_module_cycles(root, paths, parent)
    yield from check_unique_names(root, paths)


def main(arguments):
    if arguments == ["--selftest"]:
        import selftest
        return selftest.run(violations)
    root = arguments[0] if arguments else REPOSITORY
    root = os.path.realpath(root)
    files = files_of(root)
    if not any(path.startswith("clusterd/") for path in files):
        print(f"no sources below {root}/clusterd: is this the repository?")
        return 1
    found = list(violations(root))
    for path, line, rule, message in found:
        print(f"{path}:{line}: {rule}: {message}")
    print(f"{len(files)} files, {len(found)} violations")
    return 1 if found else 0


if __name__ == "__main__":
    sys.dont_write_bytecode = True
    sys.exit(main(sys.argv[1:]))
