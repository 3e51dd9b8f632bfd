"""What the tests of `clusterctl cluster setup` have in common. The commands run on n1."""

from .notices import has, select
from .scenario import expect
from .tutorial import VM
from .view import events, vms, wait_online
from .wait import wait_until
from .watchdog import list_watchdog

DEADLINE = 240.0

NODE = """
fence_devices:
  bmc-%(name)s:
    agent: fence_ipmilan
    options: { ip: %(ip)s, username: admin, lanplus: 1, cipher: 3 }
    secrets: { password: /etc/clusterd/secrets/bmc }
nodes:
  %(name)s: { fencing: [[bmc-%(name)s]] }
"""

# Runs the real ssh and records its arguments. While /root/interrupt exists, it reports a lost
# connection after each change that it has not carried out before.
SSH = """#!/bin/sh
known=$(grep -cxF -e "$*" /root/ssh-calls)
echo "$*" >>/root/ssh-calls
/usr/bin/ssh -oControlMaster=auto -oControlPersist=30 -oControlPath=/run/ssh-%h "$@" || exit
case $* in *inspect* | *resolve* | *export_keys* | *compare_* | *--json*) exit 0 ;; esac
[ ! -e /root/interrupt ] || [ "$known" != 0 ] || exit 255
"""


def wrap_ssh(node):
    node.write("/usr/local/bin/ssh", SSH)
    node.shell("chmod +x /usr/local/bin/ssh; touch ssh-calls")


def linked(cluster, name):
    plan = cluster.node(name).plan
    return f"{name}={plan.address('a')},{plan.address('b')}"


def interrupt(scenario, *words, stdin_text=None, check=lambda: None):
    """Repeats a command that loses its connection after every new step, until it succeeds.
    Calls `check` after each failure, and returns the last Reply. Needs wrap_ssh()."""
    cluster = scenario.cluster
    cluster.node("n1").shell("touch interrupt; : >ssh-calls")
    failures = []
    while (reply := cluster.ctl_json("n1", *words, timeout=DEADLINE,
                                     stdin_text=stdin_text)).returncode != 0:
        expect(reply.returncode == 4 and failures.count(reply.final) < 3,
               f"{words} makes progress: {reply.final}")
        failures.append(reply.final)
        check()
    cluster.node("n1").shell("rm interrupt")
    expect(failures, "the command was interrupted")
    scenario.step(f"{words[0]} {words[1]} has finished after {len(failures)} interruptions")
    return reply


def declare_nodes(cluster, *names):
    """Declares these nodes and their BMCs."""
    for name in names:
        cluster.node("n1").write(f"/root/{name}.yaml",
                                 NODE % {"name": name, "ip": cluster.node(name).plan.bmc_address})
    cluster.ctl("n1", "apply", *(word for name in names for word in ("-f", f"/root/{name}.yaml")))


def fingerprint(cluster):
    """Returns the digests of the files that setup writes, on all hosts."""
    return [node.shell("find /etc/corosync /etc/pki -type f -exec sha256sum {} + 2>&1 | sort")
            for node in cluster.nodes.values()]


def rejected(cluster, code, *words):
    """Checks that the command is rejected with the notice `code`."""
    reply = cluster.ctl_json("n1", *words, timeout=DEADLINE)
    expect(reply.returncode == 1 and has(reply.final, code), f"{words} is rejected: {reply.final}")


def planned(cluster, *words):
    """Returns the Reply of a dry run."""
    return cluster.ctl_json("n1", *words, "--dry-run", timeout=DEADLINE)


def check_watchdog_choices(scenario):
    """Checks what a setup of n1 to n3 would arm. The hosts need install_watchdog()."""
    scenario.step("setup arms only free hardware watchdogs, and leaves one link to the operator")
    cluster = scenario.cluster
    setup, names = ["cluster", "setup", "prod"], ["n1", "n2", "n3"]
    links = [linked(cluster, name) for name in names]
    for words, code in ((names, "setup_watchdog_undecided"),
                        ([*names, "--yes"], "setup_watchdog_undecided"),
                        ([*names, "--watchdog", "yes"], "setup_watchdog_risk"),
                        ([*names, "--watchdog", "yes"], "setup_watchdog_chosen"),
                        ([*names, "--watchdog", "auto"], "setup_watchdog_automatic"),
                        ([*links, "--watchdog", "no"], "setup_watchdog_declined"),
                        (links[:2], "setup_watchdog_few_nodes")):
        reply = planned(cluster, *setup, *words)
        expect(reply.has(code), f"{words} reports {code}: {reply.final}")
    list_watchdog(cluster.node("n2"), "Software Watchdog")
    list_watchdog(cluster.node("n3"), "iTCO_wdt", "active")
    found = planned(cluster, *setup, *links).final
    expect(has(found, "setup_watchdog_automatic", nodes=["n1"])
           and has(found, "setup_watchdog_missing", node="n2")
           and has(found, "setup_watchdog_busy", node="n3"), f"only n1 would be armed: {found}")
    for name in ("n2", "n3"):
        list_watchdog(cluster.node(name), "iTCO_wdt")


def fail_over(scenario, records, names):
    """Crashes the VM's host, and waits for the VM and for all nodes in `names`."""
    cluster = scenario.cluster
    home = vms(cluster, "n1")[VM]["node"]
    survivor = "n2" if home == "n1" else "n1"
    scenario.step(f"{home} crashes, and the VM is recovered")
    written = records.wait_write(VM)
    cluster.node(home).freeze()
    wait_until(lambda: select(events(cluster, survivor), "fence_started"), 60.0, "fencing starts")
    records.wait_new_boot(VM, after=written)
    records.verify(VM)
    scenario.step(f"{home} is powered on again and rejoins")
    wait_until(lambda: cluster.node(home).powered, 60.0, f"{home} is powered on")
    cluster.node(home).wait_booted()
    wait_online(cluster, names)
