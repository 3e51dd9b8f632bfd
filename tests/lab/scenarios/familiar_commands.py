#!/usr/bin/python3
# ctest: full
"""The commands that users of kubectl and virsh expect: selectors, `wait`, `get -o yaml`, `edit`,
`history --follow`, `vm console`, `vm stop --force`, `support-bundle`, `vm list`,
`vm migrate VM NODE` and `apply --prune`."""

import contextlib
import json
import os
import pty
import select
import shlex
import sys
import tarfile
import termios

import yaml

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.cluster import Reply  # noqa: E402
from clusterlab.configs import SECRET_FILE  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import vms, wait_agents, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
SECRET = "s3cr3t-of-the-lab"
# vm1 depends on vm2, so a command that waited for each VM in the order of the names would hang.
KEYS = {"vm1": "group: shop\n    shutdown_timeout: 1s\n    start_after: [vm2]",
        "vm2": "group: shop\n    shutdown_timeout: 1s"}


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=["n1", "n2"], backup="n3", vms_per_node=1, keys=KEYS,
                       migration="{ transport: tcp }")
    wait_online(cluster)
    for check in (waits, edits, selects, commands_several, opens_console, follows_history,
                  honours_no_color, bundles, accepts_habits, forces_stop, prunes):
        scenario.step(check.__name__)
        check(cluster)


def fails(cluster, exit_code, code, *words):
    reply = cluster.ctl_json("n1", *words)
    expect(reply.returncode == exit_code and reply.has(code), f"{words} gives {code}: {reply}")


def edit(cluster, editor, *words):
    """Runs `edit` with a shell script as the editor, which finds the file in $1."""
    result = cluster.node("n1").run(
        ["env", f"EDITOR=sh -c {shlex.quote(editor)} editor", f"TMPDIR={scratch(cluster)}",
         "clusterctl", "--json", "edit", *words], check=False)
    return Reply(result.returncode, [json.loads(line) for line in result.stdout.splitlines()],
                 result.stderr)


def scratch(cluster):
    path = os.path.join(cluster.topology.directory, "edited files")
    os.makedirs(path, exist_ok=True)
    return path


@contextlib.contextmanager
def on_terminal(cluster, node, *argv):
    """Yields a process on a pseudo-terminal, the terminal, and a function that returns the output
    so far."""
    terminal, inner = pty.openpty()
    process = cluster.node(node).popen(["setsid", "--ctty", "--wait", *argv],
                                       stdin=inner, stdout=inner, stderr=inner)
    seen = bytearray()

    def output():
        while select.select([terminal], [], [], 0)[0]:
            seen.extend(os.read(terminal, 65536))
        return seen.decode(errors="replace")

    try:
        yield process, terminal, output
    except Exception:
        print(f"output of {argv}: {output()!r}")
        raise
    finally:
        os.close(inner)
        os.close(terminal)  # ends the process with SIGHUP
        process.wait(DEADLINE)


def waits(cluster):
    cluster.ctl("n3", "wait", "vm", "vm1", "vm2", "--timeout", "2m", timeout=130)
    expect({vm["state"] for vm in vms(cluster, "n3").values()} == {"running"}, "both VMs run")
    cluster.ctl("n1", "wait", "node", "n2", "n3")
    fails(cluster, 1, "ctl_wait_timed_out", "wait", "vm", "vm1", "--for=stopped", "--timeout=1")
    fails(cluster, 1, "unknown_vm", "wait", "vm", "vm1", "vm9")
    fails(cluster, 1, "ctl_selector_no_match", "wait", "vm", "-l", "group=none")
    fails(cluster, 2, "ctl_selection_missing", "wait", "vm")
    fails(cluster, 3, "ctl_wait_timed_out", "wait", "node", "n1", "--timeout=1s", "--run-dir=/none")


def edits(cluster):
    def declared(*words):
        return cluster.ctl("n2", "get", *words, "-o", "yaml")

    def add(line):
        return f"echo '    {line}' >> \"$1\""

    text = declared("vm", "vm2")
    expect(text.startswith("vms:\n  vm2:\n") and "vm1" not in text, f"only vm2 is printed: {text}")
    expect("fence_devices:" in declared("config"), "the whole configuration is printed")
    expect(edit(cluster, "true", "cluster").has("ctl_edit_unchanged"), "nothing is applied")
    expect(edit(cluster, "true", "profile", "none").rejected("ctl_not_declared"), "no such object")
    for words, line in ((("node", "n1"), "labels: {rack: a}"), (("vm", "vm2"), "priority: 7"),
                        (("vm", "vm1"), "labels: {env: prod}"),
                        (("vm", "vm1"), "description: owned by payroll")):
        reply = edit(cluster, add(line), *words)
        expect(reply.has("ctl_apply_done"), f"{words} is changed: {reply}")
    expect(not os.listdir(scratch(cluster)), "no file is left")
    text = cluster.ctl("n1", "explain", "vm", "vm1")
    expect("owned by payroll" in text and "env=prod" in text, f"both values are shown: {text}")
    other = "EDITOR='sed -i s/priority:.7/priority:\\ 8/' clusterctl edit vm vm2 >&2; "
    for editor, code in ((other + add("rto: 77s"), "ctl_edit_conflict"),
                         (add("rto: 77s") + "; false", "ctl_edit_editor_failed"),
                         (add("rto: soon"), "ctl_apply_invalid")):
        reply = edit(cluster, editor, "vm", "vm2")
        expect(reply.rejected(code), f"the edit is rejected with {code}: {reply}")
    text = declared("vm", "vm2")
    expect("priority: 8" in text and "rto" not in text, f"only the other change is stored: {text}")
    expect(len(os.listdir(scratch(cluster))) == 3, "the rejected files are kept")
    script = ("s/serial type='file'/serial type='pty'/; /-serial.log/d; "
              f"s|</name>|&<description>{SECRET}</description>|")
    reply = edit(cluster, f'sed -i "{script}" "$1"', "vm", "vm1", "--xml")
    expect(reply.has("ctl_apply_done"), f"the XML is changed: {reply}")


def selects(cluster):
    for kind, words, wanted in (("vms", ["vm2"], ["vm2"]), ("vms", ["-l", "rack=a"], ["vm1"]),
                                ("vms", ["-l", "group==shop, node!=n1"], ["vm2"]),
                                ("vms", ["-l", "profile!=db"], ["vm1", "vm2"]),
                                ("vms", ["-l", "env=prod"], ["vm1"]),
                                ("nodes", ["-l", "rack!=a"], ["n2", "n3"])):
        found = [one["name"] for one in cluster.ctl("n1", "get", kind, *words, "--json")[kind]]
        expect(found == wanted, f"{words} selects {wanted}: {found}")
    fails(cluster, 1, "unknown_node", "get", "node", "n9")
    fails(cluster, 1, "ctl_selector_unknown_label", "vm", "stop", "-l", "rak!=a")
    for selector in ("group", "group!=", "=a", "group=shop,"):
        fails(cluster, 2, "ctl_selector_invalid", "vm", "stop", "-l", selector)


def commands_several(cluster):
    def column(key):
        return [vm[key] for vm in vms(cluster, "n1").values()]

    fails(cluster, 1, "unknown_vm", "vm", "stop", "vm1", "vm9")
    fails(cluster, 2, "ctl_usage_invalid", "vm", "stop", "-l", "")
    fails(cluster, 2, "ctl_batch_confirmation", "vm", "start", "vm1", "vm2", "--not-on", "n3")
    expect(cluster.ctl_json("n1", "delete", "vm", "vm1", "vm9").returncode == 1, "no deletion")
    expect(column("desired") == ["running"] * 2, "the rejected commands changed nothing")
    cluster.ctl("n1", "vm", "stop", "-l", "group=shop")
    expect(column("state") == ["stopped"] * 2, "both VMs are stopped")
    fails(cluster, 1, "ctl_console_inactive", "vm", "console", "vm1")
    cluster.ctl("n1", "vm", "start", "vm1", "vm2", timeout=130)
    expect(column("state") == ["running"] * 2, "both VMs run")
    cluster.ctl("n1", "vm", "unmanage", "vm2")
    fails(cluster, 1, "ctl_batch_unmanaged", "vm", "stop", "-l", "node=n2")
    cluster.ctl("n1", "vm", "manage", "-l", "group=shop")
    expect(column("desired") == ["running"] * 2, "vm2 is managed again")


def opens_console(cluster):
    fails(cluster, 2, "ctl_console_needs_terminal", "vm", "console", "vm1")
    for node in ("n1", "n3"):
        with on_terminal(cluster, node, "clusterctl", "vm", "console", "vm1") as opened:
            process, terminal, output = opened

            def echoed():
                expect(process.poll() is None, "the console stays open")
                if termios.tcgetattr(terminal)[3] & termios.ECHO:
                    return False  # the echo would not come from the guest
                os.write(terminal, b"marker\r")
                return "marker" in output()

            def escaped():
                os.write(terminal, b"\x1d")  # virsh recognizes it only at the beginning of a read
                return process.poll() is not None

            wait_until(echoed, DEADLINE, f"the guest's terminal responds through {node}", 0.5)
            wait_until(escaped, 20.0, "Ctrl-] ends the console", 0.5)
            expect(process.returncode == 0, "the console ends without an error")


def follows_history(cluster):
    def sequences(*words):
        return [one["sequence"] for one in cluster.ctl("n1", "history", *words, "--json")["events"]]

    expect(sequences("--since", "1h")[0] == sequences()[0], "all events are younger than an hour")
    expect(not sequences("--until", "1h"), "no event is older than an hour")
    fails(cluster, 2, "ctl_history_time_invalid", "history", "--since", "yesterday")
    with on_terminal(cluster, "n1", "clusterctl", "history", "-f", "--json") as (_, _, output):
        def followed():
            return [event["sequence"] for line in output().split("\n")[:-1]
                    for event in json.loads(line)["events"]]

        wait_until(followed, DEADLINE, "the earlier events are printed")
        first = followed()
        cluster.ctl("n2", "disarm", "--reason", f"password={SECRET} https://me:{SECRET}@example")
        cluster.ctl("n2", "arm")
        wait_until(lambda: len(first) < len(followed()) and followed() == sequences(), DEADLINE,
                   "each new event is printed once")


def honours_no_color(cluster):
    for value, coloured in (("", True), ("1", False)):
        command = ("env", f"NO_COLOR={value}", "clusterctl", "status")
        with on_terminal(cluster, "n1", *command) as (process, _, output):
            expect(process.wait(DEADLINE) == 0, "the status is printed")
            expect(("\033[" in output()) == coloured, f"NO_COLOR={value} is honoured")


def bundles(cluster):
    def bundle(name, *words):
        path = os.path.join(scratch(cluster), name)
        made = cluster.ctl_result("n1", "support-bundle", "--local", "-o", path, *words,
                                  timeout=130)
        expect(made.returncode == 0 and "host.txt" in made.stderr, f"it reports progress: {made}")
        expect(os.stat(path).st_mode & 0o077 == 0, "the archive is private")
        fails(cluster, 1, "ctl_write_failed", "support-bundle", "-o", path)
        with tarfile.open(path) as archive:
            return {os.path.basename(file.name): archive.extractfile(file).read().decode()
                    for file in archive if file.isfile() and not file.name.endswith(".rec")}

    files = bundle("full.tar.gz")
    password = cluster.node("n1").run(["cat", SECRET_FILE]).stdout.strip()
    for name, text in files.items():
        expect(SECRET not in text and password not in text, f"{name} has no secret")
    for name in ("status", "config", "history", "failovers"):
        expect(json.loads(files[f"{name}.json"]), f"{name}.json is valid")
    expect("me:[hidden]@example" in files["history.json"], "the rest of the reason remains")
    expect("totem" in files["corosync.conf"] and files["version.txt"].startswith("clusterctl ")
           and "corosync" in files["doctor.txt"], f"the tools have run: {sorted(files)}")
    files = bundle("partial.tar.gz", "--run-dir=/none")
    expect("status.json" in files["problems.txt"] and "corosync.conf" in files,
           "a bundle without a daemon lists what it lacks")


def accepts_habits(cluster):
    for kind, name in (("vm", "vm2"), ("node", "n2")):
        rows = cluster.ctl("n1", kind, "list").splitlines()
        expect(rows[2].startswith(name), f"{name} is listed: {rows}")
    fails(cluster, 1, "ctl_migrate_unknown", "vm", "migrate", "vm2", "n9")
    for node in ("n3", "n2"):
        cluster.ctl("n1", "vm", "migrate", "vm2", node, timeout=130)
        expect(vms(cluster, "n1")["vm2"]["node"] == node, f"vm2 runs on {node}")
    path = os.path.join(scratch(cluster), "partial.yaml")
    write_file(path, "vms: { vm2: { priority: 1 } }")
    found = cluster.ctl_json("n1", "apply", path, confirm=True).final["findings"]
    expect([one["code"] for one in found if one["severity"] == "error"] == ["ctl_file_invalid"],
           f"the missing domain is the only error: {found}")


def forces_stop(cluster):
    reply = edit(cluster, 'sed -i "s/shutdown_timeout:.*/shutdown_timeout: 1h/" "$1"', "vm", "vm2")
    expect(reply.has("ctl_apply_done"), f"the timeout is changed: {reply}")
    wait_agents(cluster, {"vm2": vms(cluster, "n1")["vm2"]["node"]})
    # The guest agent and the power button run these scripts.
    in_guest(cluster, "vm2", "for script in /sbin/shutdown /etc/acpi/PWRF/00000080; do "
             "{ echo '#!/bin/busybox sh'; echo 'echo yes > /run/asked'; } > $script; done; "
             "echo no > /run/asked")
    cluster.ctl("n1", "vm", "stop", "vm2", "--no-wait")
    wait_until(lambda: "yes" in in_guest(cluster, "vm2", "cat /run/asked"), DEADLINE,
               "the guest has ignored the shutdown request", 0.5)
    expect(vms(cluster, "n1")["vm2"]["state"] == "stopping", "the stop waits for the guest")
    for words in (("vm", "stop", "vm2"), ("wait", "vm", "vm2", "--for=stopped")):
        loud, quiet = (cluster.ctl_result("n1", *words, "--timeout=8", *more)
                       for more in ([], ["--quiet"]))
        expect(loud.stderr.count("\n") == quiet.stderr.count("\n") + 1 and not loud.stdout
               and "\033" not in loud.stderr, f"one plain line reports progress: {loud}, {quiet}")
    for words in (("vm", "stop", "vm1", "vm2"), ("group", "stop", "shop")):  # then a repeat
        cluster.ctl("n1", *words, "--force")
        expect({vm["state"] for vm in vms(cluster, "n1").values()} == {"stopped"}, "both stopped")
    wait_until(lambda: not cluster.qemu_processes(), DEADLINE, "no QEMU process is left")


def prunes(cluster):
    folder = os.path.join(scratch(cluster), "pruned")
    cluster.ctl("n1", "config", "export", "--to", folder)

    def stored():
        return yaml.safe_load(cluster.ctl("n1", "get", "config", "-o", "yaml"))

    def without(section, *names):
        """Returns the arguments that prune to the stored configuration without these objects."""
        config = stored()
        for name in names:
            del config[section][name]
        write_file(os.path.join(folder, "cluster.yaml"), json.dumps(config))
        return "apply", folder, "--prune"

    write_file(os.path.join(folder, "cluster.yaml"), "profiles: { old: {}, new: {} }")
    cluster.ctl("n1", "apply", folder)
    before = stored()
    fails(cluster, 1, "ctl_prune_incomplete", "apply", folder, "--prune", "--yes")
    fails(cluster, 1, "ctl_file_invalid", *without("vms", "vm1"), "--yes", "/none.yaml")
    fails(cluster, 1, "config_unknown_fence_device", *without("fence_devices", "bmc-n1"), "--yes")
    fails(cluster, 0, "ctl_prune_section_empty", *without("vms", "vm1", "vm2"), "--yes")
    prune = without("vms", "vm1")
    fails(cluster, 1, "ctl_removals_unconfirmed", *prune, "--yes")
    changes = cluster.ctl("n1", *prune, "--dry-run", "--yes", "--json")["changes"]
    expect([one["path"] for one in changes] == ["vms.vm1"], f"vm1 would be deleted: {changes}")
    cluster.ctl("n1", "vm", "unmanage", "vm1")
    fails(cluster, 1, "ctl_prune_not_stopped", *prune, "--yes")
    for keys, meanwhile, exit_code in ((b"\r", "stop", 1), (b"y\r", "unmanage", 1),
                                       (b"y\r", "stop", 0)):
        cluster.ctl("n1", "vm", "manage", "vm1")
        cluster.ctl("n1", "vm", "stop", "vm1", "--force")
        expect(stored() == before, "nothing has been deleted")
        with on_terminal(cluster, "n1", "clusterctl", *prune) as (process, terminal, output):
            wait_until(lambda: "[y/N]" in output(), DEADLINE, "the command asks")
            cluster.ctl("n1", "vm", meanwhile, "vm1")
            os.write(terminal, keys)
            expect(process.wait(DEADLINE) == exit_code, f"{keys} gives exit code {exit_code}")
    cluster.ctl("n1", *without("profiles", "old"), "-y")
    del before["vms"]["vm1"], before["profiles"]["old"]
    expect(stored() == before, "only vm1 and the old profile are deleted")


if __name__ == "__main__":
    run(body, node_count=3)
