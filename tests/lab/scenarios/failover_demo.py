#!/usr/bin/python3
# ctest: full timeout=900
"""Runs the demo, and then the commands of "Your first failover". `health` reports only what they
cause on purpose, and the console works at the printed address until the lab is removed."""

import json
import os
import pathlib
import re
import secrets
import shlex
import socket
import sys
import urllib.parse
import urllib.request

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import demo, system, view  # noqa: E402
from clusterlab.problems import NODE_FAILURE, ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402

PAGE = pathlib.Path(REPOSITORY, "docs/tutorial/first-failover.md")
PASSWORD = secrets.token_hex(12)


def follow(cluster, heading):
    """Runs the commands of `lab` in a section of the tutorial. Each must succeed."""
    section = re.search(rf"^## \d+\. {heading}\n(.*?)^## ", PAGE.read_text(), re.M | re.S)[1]
    commands = re.findall(r"^tests/lab/lab .*", section, re.M)
    expect(commands, f'"{heading}" has commands')
    for command in commands:
        print(f"\n# {command}", flush=True)
        result = system.run(shlex.split(f"{REPOSITORY}/{command}"), timeout=demo.DEADLINE,
                            stdin_text=PASSWORD + "\n",
                            env=os.environ | {"CLUSTERD_LAB_NAME": cluster.topology.prefix})
        print(result.stdout, end="", flush=True)


def fetch(url, body=None):
    """Returns the text of a response. Raises an OSError unless the request succeeds."""
    headers = {"Content-Type": "application/json",
               "Origin": f"http://{urllib.parse.urlsplit(url).netloc}"} if body else {}
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(request, timeout=30) as response:
        return response.read().decode()


def require_quiet(cluster):
    alarms = view.status(cluster, demo.VIA)["alarms"]
    expect(not alarms and view.is_settled(cluster, demo.VIA, demo.HOMES),
           f"all nodes and VMs are back, and there is no alarm: {alarms}")


def run_demo(scenario, witness, watch):
    cluster = scenario.cluster
    demo.show_declaration(cluster)
    require_quiet(cluster)
    watch.expect(*NODE_FAILURE)
    outage, answered = demo.show_failover(cluster, witness)
    scenario.measured("the client's outage", outage)
    expect(outage > cluster.topology.token, "the client has lost the guest until the failover")
    demo.show_answer(answered)
    started, = [event["t"] for event in witness.events("appeared", name=demo.AFFECTED)
                if event["node"] == demo.SPARE]
    ended = witness.events("vanished", name=demo.AFFECTED)[0]["t"]
    expect(answered > started - ended + 1, "the web server has answered after its guest has booted")
    reserve = view.status(cluster, demo.VIA)["cluster"]["reserve"]
    expect(reserve["tolerated"] >= reserve["required"] > 0, f"the reserve remains: {reserve}")
    codes = [cause["code"] for cause in watch.sample()]
    expect(codes == ["alarm_node_dead"], f"the dead node is the only problem: {codes}")
    demo.show_return(cluster)
    watch.expect()
    require_quiet(cluster)
    hosts = [event["node"] for event in witness.events("appeared", name=demo.AFFECTED)]
    expect(hosts == [demo.LOST, demo.SPARE, demo.LOST], f"the witness has followed the VM: {hosts}")


def run_tutorial(cluster, watch, console):
    follow(cluster, "Open the web console")
    expect(demo.AFFECTED in fetch(f"{console}vms"), "the console lists the VM")
    fetch(f"{console}api/v1/login", {"user": "alice", "password": PASSWORD})
    follow(cluster, "Inspect the cluster")
    follow(cluster, "Predict a failure")
    watch.expect(*NODE_FAILURE)
    follow(cluster, "Disconnect a node")
    expect(view.vms_on(cluster, demo.VIA, demo.SPARE) == {demo.AFFECTED}, "the VM is recovered")
    follow(cluster, "Bring the node back")
    demo.wait_healthy(cluster)
    watch.expect("monitor_node_state")
    follow(cluster, "Drain a node")
    expect(not view.vms_on(cluster, demo.VIA, demo.VIA), "the drained node is empty")
    watch.expect()


def body(scenario):
    cluster = scenario.cluster
    demo.set_up(cluster)
    with (scenario.witness(data=False) as witness,
          ProblemWatch(scenario, cluster.node(demo.VIA)) as watch):
        run_demo(scenario, witness, watch)
        console = demo.offer_console(cluster)
        run_tutorial(cluster, watch, console)
    demo.show_witness(witness)
    follow(cluster, "Clean up")
    with socket.socket() as probe:
        expect(probe.connect_ex(("127.0.0.1", urllib.parse.urlsplit(console).port)) != 0,
               "the console's port is closed")


if __name__ == "__main__":
    run(body, **demo.LAB, programs=demo.PROGRAMS)
