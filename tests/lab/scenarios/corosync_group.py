#!/usr/bin/python3
# ctest: full
"""CorosyncGroup on real Corosync nodes delivers each view once, complete, and in the group's order.

corosync-probe runs on every node and prints the events that the adapter delivers. The test checks
the members, ring and quorum of each view, that all nodes see the same sequence of views and
messages, and that the adapter reconnects after Corosync has died.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

DEADLINE = 60.0
BURST = 3000
BURST_BYTES = 1000
# knet multiplies the pong timeout of a new link by ten and reduces it with each pong
# (KNET_LINK_PONG_TIMEOUT_BACKOFF in libknet). It does not report when that phase has ended.
LINK_WARM_UP = 6.0
VOTES_INTERVAL = 10.0  # kVotesWithoutDevice in the adapter


class Probe:
    """A corosync-probe process on one node. `events` grows while it runs."""

    def __init__(self, node):
        self.node = node
        self.events = []
        self.process = node.popen(["corosync-probe"], stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE, text=True, bufsize=1)
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        for line in self.process.stdout:
            self.events.append(json.loads(line))

    def send(self, text):
        self.process.stdin.write(text + "\n")

    def kill(self):
        self.process.kill()
        self.node.run(["pkill", "-KILL", "-x", "corosync-probe"], check=False)
        self.process.wait()

    def wait(self, matches, deadline, what, mark=0):
        """Returns the first matching event from index `mark` on, and the seconds waited for it."""
        found = []

        def has_match():
            found[:] = [event for event in self.events[mark:] if matches(event)]
            return bool(found)

        took = wait_until(has_match, deadline, f"{self.node.name}: {what}", 0.01)
        return found[0], took

    def wait_view(self, members, ring, quorate, deadline, mark):
        """Waits for exactly this view."""
        def matches(event):
            return (event["event"] == "view" and nodes_of(event) == members
                    and event["ring"] == ring and event["quorate"] == quorate)
        return self.wait(matches, deadline, f"view {members} in ring {ring}", mark)

    def sequence(self, mark):
        """Returns the views and messages from index `mark` on, in a form comparable between
        nodes."""
        return [(event["event"], event.get("members"), event.get("from"), event.get("text"))
                for event in self.events[mark:] if event["event"] in ("view", "message")]


def nodes_of(view):
    return [node for node, _ in view["members"]]


def marks(probes):
    return {name: len(probe.events) for name, probe in probes.items()}


def body(scenario):
    cluster = scenario.cluster
    probes = {name: Probe(cluster.node(name)) for name in ("n1", "n2", "n3")}
    all_join(scenario, probes)
    daemon_dies_in_the_ring(scenario, probes)
    daemon_leaves(scenario, probes)
    power_cut_in_a_burst(scenario, probes)
    partition_and_heal(scenario, probes)
    frozen_node_rejoins(scenario, probes)
    corosync_stalls(scenario, probes)
    corosync_dies(scenario, probes)


def wait_all(scenario, probes, mark, what):
    for name, probe in probes.items():
        _, took = probe.wait_view([1, 2, 3], [1, 2, 3], True, DEADLINE, mark.get(name, 0))
        scenario.measured(f"{name}: {what}", took)


def all_join(scenario, probes):
    scenario.step("three probes join")
    wait_all(scenario, probes, {}, "full view")
    votes = probes["n1"].events[-1]["votes"]
    expect(votes == {"n1": 1, "n2": 1, "n3": 1}, f"votes of the whole nodelist: {votes}")


def daemon_dies_in_the_ring(scenario, probes):
    scenario.step("kill -9 of the probe on n3: a view without a ring change")
    mark = marks(probes)
    probes["n3"].kill()
    for name in ("n1", "n2"):
        _, took = probes[name].wait_view([1, 2], [1, 2, 3], True, DEADLINE, mark[name])
        scenario.measured(f"{name}: smaller view", took)
    probes["n3"] = Probe(probes["n3"].node)
    mark["n3"] = 0
    wait_all(scenario, probes, mark, "full view again")


def daemon_leaves(scenario, probes):
    scenario.step("n3 leaves")
    mark = marks(probes)
    probes["n3"].send("leave")
    for name in ("n1", "n2"):
        probes[name].wait_view([1, 2], [1, 2, 3], True, DEADLINE, mark[name])
    probes["n3"].wait(lambda event: event["event"] == "lost", DEADLINE, "its own departure",
                      mark["n3"])
    probes["n3"].process.wait(5)
    probes["n3"] = Probe(probes["n3"].node)
    mark["n3"] = 0
    wait_all(scenario, probes, mark, "full view again")


def power_cut_in_a_burst(scenario, probes):
    scenario.step(f"power cut of n3 while n1 and n2 send {BURST} messages each")
    node = probes["n3"].node
    survivors = {name: probes[name] for name in ("n1", "n2")}
    mark = marks(probes)
    for probe in survivors.values():
        probe.send(f"burst {BURST} {BURST_BYTES}")
    node.power_cut()
    for name, probe in survivors.items():
        probe.wait_view([1, 2], [1, 2], True, DEADLINE, mark[name])
        for sender in (1, 2):
            probe.wait(lambda event, sender=sender: event.get("from") == sender
                       and event["text"].startswith(f"burst {BURST - 1} "), DEADLINE,
                       f"all of {sender}'s messages", mark[name])
    sequences = [probe.sequence(mark[name]) for name, probe in survivors.items()]
    expect(sequences[0] == sequences[1],
           "n1 and n2 received the same sequence of views and messages")
    expect(len(sequences[0]) == 2 * BURST + 1, f"nothing is missing: {len(sequences[0])} entries")
    position = [entry[0] for entry in sequences[0]].index("view")
    scenario.step(f"    the view follows {position} of {2 * BURST} messages")

    scenario.step("n3 boots")
    mark = marks(probes)
    node.boot()
    probes["n3"] = Probe(node)
    mark["n3"] = 0
    wait_all(scenario, probes, mark, "full view again")


def partition_and_heal(scenario, probes):
    time.sleep(LINK_WARM_UP)
    scenario.step("partition n1,n2 | n3")
    cluster = scenario.cluster
    mark = marks(probes)
    cluster.partition(["n1", "n2"], ["n3"])
    for name in ("n1", "n2"):
        view, took = probes[name].wait_view([1, 2], [1, 2], True, DEADLINE, mark[name])
        scenario.measured(f"{name}: quorate view", took)
        silence = [event for event in probes[name].events[mark[name]:]
                   if event["event"] == "silent" and event["hosts"] == [3]]
        expect(silence and silence[0]["ms"] < view["ms"],
               f"{name} reports the link loss before the ring changes: {silence}")
        scenario.step(f"    {name}: the link loss came {view['ms'] - silence[0]['ms']} ms earlier")
    alone, took = probes["n3"].wait_view([3], [3], False, DEADLINE, mark["n3"])
    scenario.measured("n3: alone, not quorate", took)
    earlier = [event for event in probes["n3"].events[mark["n3"]:] if event["ms"] < alone["ms"]]
    expect(all(not event["quorate"] for event in earlier if "quorate" in event),
           f"n3 never claims quorum after the cut: {earlier}")
    probes["n3"].send("alone")
    probes["n3"].wait(lambda event: event.get("text") == "alone", DEADLINE, "its message",
                      mark["n3"])

    scenario.step("heal")
    mark = marks(probes)
    cluster.heal()
    wait_all(scenario, probes, mark, "full view again")
    for name, probe in probes.items():
        probe.wait(lambda event: event["event"] == "silent" and event["hosts"] == [], DEADLINE,
                   "all links are up again", mark[name])
    time.sleep(0.5)
    received = [event for name in ("n1", "n2") for event in probes[name].events
                if event.get("text") == "alone"]
    expect(not received, "the message of the isolated n3 reached no other node")


def frozen_node_rejoins(scenario, probes):
    time.sleep(LINK_WARM_UP)
    scenario.step("n3 freezes until the ring has removed it, while n2 has no probe")
    node, mark = probes["n3"].node, marks(probes)
    probes["n2"].kill()
    # n3 must receive this view before it freezes, or it could not be distinguished from the next.
    for name in ("n1", "n3"):
        probes[name].wait_view([1, 3], [1, 2, 3], True, DEADLINE, mark[name])
    node.freeze()
    probes["n1"].wait_view([1], [1, 2], True, DEADLINE, mark["n1"])
    mark = marks(probes)
    node.thaw()
    back = {name: probes[name].wait_view([1, 3], [1, 2, 3], True, DEADLINE, mark[name])[0]
            for name in ("n1", "n3")}
    expect(back["n3"]["strangers"] == [1, 2], f"n1 and n2 are new to n3: {back['n3']}")
    expect(back["n1"]["strangers"] == [3], f"only n3 is new to n1: {back['n1']}")
    probes["n2"] = Probe(probes["n2"].node)
    wait_all(scenario, {"n2": probes["n2"]}, {}, "full view again")


def corosync_stalls(scenario, probes):
    scenario.step("only the Corosync of n3 freezes, which n3 reports before its next view")
    node, mark = probes["n3"].node, marks(probes)
    node.kill_service("corosync", signal.SIGSTOP)
    probes["n1"].wait_view([1, 2], [1, 2], True, DEADLINE, mark["n1"])
    holds_for(lambda: all(each["event"] != "stalled" for each in probes["n1"].events[mark["n1"]:]),
              VOTES_INTERVAL, "a ring change is not a stall")
    mark = marks(probes)
    node.kill_service("corosync", signal.SIGCONT)
    wait_all(scenario, probes, mark, "full view again")
    kinds = [event["event"] for event in probes["n3"].events[mark["n3"]:]]
    expect("stalled" in kinds[:kinds.index("view")], f"the events of n3: {kinds}")


def corosync_dies(scenario, probes):
    scenario.step("kill -9 of corosync on n3")
    node = probes["n3"].node
    mark = marks(probes)
    node.hold_service("corosync")
    _, took = probes["n3"].wait(lambda event: event["event"] == "lost", DEADLINE, "the loss",
                                mark["n3"])
    scenario.measured("n3: connection loss reported", took)
    for name in ("n1", "n2"):
        probes[name].wait_view([1, 2], [1, 2], True, DEADLINE, mark[name])
    lost = [event for event in probes["n3"].events[mark["n3"]:] if event["event"] == "lost"]
    holds_for(lambda: len(lost) == 1, 1.0, "the loss is reported once")
    mark = marks(probes)
    node.release_service("corosync")
    wait_all(scenario, probes, mark, "full view again")


if __name__ == "__main__":
    # LINK_WARM_UP depends on knet's ping interval, which Corosync derives from the token.
    run(body, node_count=3, token_ms=1000, guests=False, hold_clusterd=True)
