#!/usr/bin/python3
"""Writes the dashboards beside this file; edit here, not there.

  generate.py           writes *.json
  generate.py --check   exit code 1 if a file is not what this program writes

Every daemon tells about the whole cluster, so a panel asks those that are quorate and follow it
(told), and takes one of them. Import the files into Grafana 9 or later.
"""

import json
import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
CLUSTER = 'cluster=~"$cluster"'
FOLLOWS = "on (instance) (clusterd_synced == 1 and clusterd_quorate == 1)"

GOOD, MIDDLING, BAD, DARK, CALM = "green", "orange", "red", "dark-red", "blue"
NODE_STATES = {"online": GOOD, "joining": CALM, "maintenance": CALM, "left": CALM,
               "unmanaged": MIDDLING, "lost": BAD, "fencing": BAD, "dead": DARK, "condemned": DARK,
               "unknown": "gray"}
VM_STATES = {"running": GOOD, "starting": CALM, "stopping": CALM, "migrating": CALM,
             "stopped": "gray", "preempted": MIDDLING, "waiting": BAD, "paused": MIDDLING,
             "stuck": MIDDLING, "failed": BAD, "unknown": BAD, "duplicate": DARK, "held": BAD}
HEALTHS = {"healthy": GOOD, "booting": CALM, "none": "gray", "unknown": "gray",
           "degraded": MIDDLING, "suspect": MIDDLING, "unhealthy": BAD}


def told(by, metric, *selectors, wanted=""):
    """The word of the cluster on a metric, one series for each of `by`."""
    selector = ",".join((CLUSTER, *selectors))
    return f"max by ({by}) ({metric}{{{selector}}}{wanted} and {FOLLOWS})"


def grown(metric, *selectors):
    """By how much a counter has grown within five minutes. `increase` needs two samples, and would
    not tell of the event that made the counter appear."""
    counter = f"{metric}{{{','.join(selectors)}}}"
    return f"(({counter} unless {counter} offset 5m) or increase({counter}[5m]))"


def as_number(metric, thing, label, words, *selectors):
    """A state as the number of its word in `words`: what a state timeline can show."""
    parts = [told(thing, metric, *selectors, f'{label}="{word}"', wanted=" == 1") + f" * {number}"
             for number, word in enumerate(words, 1)]
    return " or ".join(parts)


def mappings(words):
    return [{"type": "value", "options": {
        str(number): {"text": word, "color": colour, "index": number}
        for number, (word, colour) in enumerate(words.items(), 1)}}]


def panel(kind, title, question, *queries, width=12, height=7, unit="short", words=None,
          limits=None, minimum=None):
    """`queries`: (expression, legend). `limits`: [(from, colour)], the first from anything."""
    # Value mappings colour the states. The mode "thresholds" would override them in a timeline.
    colour_mode = ({"mode": "fixed", "fixedColor": "gray"} if words
                   else {"mode": "thresholds" if limits else "palette-classic"})
    defaults = {"unit": unit, "min": minimum, "mappings": mappings(words) if words else [],
                "color": colour_mode,
                "thresholds": {"mode": "absolute", "steps": [
                    {"value": value, "color": colour}
                    for value, colour in (limits or [(None, GOOD)])]}}
    options = {}
    if kind == "timeseries":
        defaults["custom"] = {"fillOpacity": 8, "lineWidth": 1, "showPoints": "never"}
        options = {"legend": {"displayMode": "list", "placement": "bottom"},
                   "tooltip": {"mode": "multi"}}
    if kind == "state-timeline":
        options = {"mergeValues": True, "showValue": "never", "rowHeight": 0.85}
    if kind == "stat":
        options = {"colorMode": "value", "graphMode": "none", "reduceOptions": {"calcs": ["last"]}}
    if kind == "bargauge":
        options = {"orientation": "horizontal", "displayMode": "basic",
                   "reduceOptions": {"calcs": ["last"]}}
    return {"type": kind, "title": title, "description": question, "datasource": SOURCE,
            "gridPos": {"w": width, "h": height}, "options": options,
            "fieldConfig": {"defaults": defaults, "overrides": []},
            "targets": [{"refId": chr(ord("A") + number), "datasource": SOURCE, "expr": expression,
                         "legendFormat": legend, "range": kind in ("timeseries", "state-timeline"),
                         "instant": kind not in ("timeseries", "state-timeline")}
                        for number, (expression, legend) in enumerate(queries)]}


def variable(name, metric, label, many=False):
    definition = f"label_values({metric}{{{CLUSTER}}}, {label})"
    if name == "cluster":
        definition = f"label_values({metric}, {label})"
    return {"name": name, "type": "query", "datasource": SOURCE, "definition": definition,
            "query": {"query": definition, "refId": name}, "refresh": 2, "sort": 1,
            "includeAll": many, "multi": False, "allValue": ".*" if many else None,
            "current": {"text": "All", "value": "$__all"} if many else {}}


def dashboard(uid, title, panels, *variables):
    """Panels flow from left to right, as text does."""
    x = y = 0
    for number, each in enumerate(panels, 1):
        place = each["gridPos"]
        if x + place["w"] > 24:
            x, y = 0, y + panels[number - 2]["gridPos"]["h"]
        place["x"], place["y"] = x, y
        x += place["w"]
        each["id"] = number
    source = {"name": "datasource", "type": "datasource", "query": "prometheus", "refresh": 1}
    return {"uid": uid, "title": title, "tags": ["clusterd"], "schemaVersion": 37, "version": 1,
            "editable": True, "time": {"from": "now-6h", "to": "now"}, "refresh": "10s",
            "links": [{"type": "dashboards", "tags": ["clusterd"], "title": "clusterd",
                       "asDropdown": True, "keepTime": True, "includeVars": True}],
            "templating": {"list": [
                source, variable("cluster", "clusterd_quorate", "cluster", True), *variables]},
            "panels": panels}


def overview():
    vms = told("state", "clusterd_vms", wanted=" > 0")
    return dashboard("clusterd-overview", "clusterd: cluster", [
        panel("stat", "Quorate daemons", "Can the cluster act at all?",
              (f"sum(clusterd_quorate{{{CLUSTER}}})", ""), width=4, height=4,
              limits=[(None, BAD), (1, GOOD)]),
        panel("stat", "Host failures it can bear", "What if a host dies now?",
              (told("cluster", "clusterd_reserve_tolerated_failures"), ""), width=4, height=4,
              limits=[(None, BAD), (1, GOOD)]),
        panel("stat", "Alarms", "Is there anything to do? `clusterctl status` tells what.",
              (told("cluster", "clusterd_alarms"), ""), width=4, height=4,
              limits=[(None, GOOD), (1, BAD)]),
        panel("stat", "VMs nobody would recover", "Which VMs would stay down, and why?",
              (told("reason", "clusterd_unprotected_vms", wanted=" > 0") + " or "
               + f"sum({told('reason', 'clusterd_unprotected_vms')}) == 0", "{{reason}}"),
              width=6, height=4, limits=[(None, GOOD), (1, MIDDLING)]),
        panel("stat", "Armed", "Does anything happen by itself?",
              (told("cluster", "clusterd_armed"), ""), width=3, height=4,
              limits=[(None, BAD), (1, GOOD)]),
        panel("stat", "Versions", "Is an update half done?",
              (f"count(count by (version) (clusterd_build_info{{{CLUSTER}}}))", ""),
              width=3, height=4, limits=[(None, GOOD), (2, MIDDLING)]),
        panel("state-timeline", "Nodes", "Which host was away, and when?",
              (as_number("clusterd_node_state", "node", "state", NODE_STATES), "{{node}}"),
              words=NODE_STATES, width=24),
        panel("timeseries", "VMs that do not run as they should", "Was anybody without service?",
              (told("state", "clusterd_vms",
                    'state=~"waiting|failed|unknown|stuck|duplicate|paused|held"'), "{{state}}"),
              minimum=0),
        panel("timeseries", "VMs", "What do the VMs do?", (vms, "{{state}}"), minimum=0),
    ])


def node():
    this = 'node="$node"'
    own = f'{CLUSTER},instance=~"$node([.:].*)?"'  # n1:9465 or n1.example.org:9465, not n10
    return dashboard("clusterd-node", "clusterd: node", [
        panel("state-timeline", "State", "Was this host there?",
              (as_number("clusterd_node_state", "node", "state", NODE_STATES, this), "{{node}}"),
              words=NODE_STATES, width=24, height=4),
        panel("timeseries", "Memory of its VMs", "Is there room?",
              (told("node", "clusterd_node_memory_used_bytes", this), "used"),
              (told("node", "clusterd_node_memory_bytes", this), "offered"),
              unit="bytes", minimum=0),
        panel("timeseries", "VMs there", "How much would fail with this host?",
              (f"count({told('vm', 'clusterd_vm_node', this)})", "VMs"), minimum=0),
        panel("state-timeline", "Fence devices", "Could its death be proven?",
              (told("device", "clusterd_fence_device_working", this) + " + 1", "{{device}}"),
              words={"broken": BAD, "works": GOOD}),
        panel("timeseries", "Answers of its fence devices", "Do they get slower?",
              (told("device", "clusterd_fence_device_answer_seconds", this), "{{device}}"),
              unit="s", minimum=0),
        panel("timeseries", "Latency of the links to it", "Is the network to this host well?",
              (f"clusterd_corosync_link_latency_seconds{{{CLUSTER},{this}}}",
               "{{instance}} link {{link}}"), unit="s", minimum=0),
        panel("timeseries", "Its disk and its daemon", "Does anything there take too long?",
              (f"rate(clusterd_store_sync_duration_seconds_sum{{{own}}}[5m])"
               f" / rate(clusterd_store_sync_duration_seconds_count{{{own}}}[5m])",
               "a write of the state"),
              (f"rate(clusterd_turn_duration_seconds_sum{{{own}}}[5m])"
               f" / rate(clusterd_turn_duration_seconds_count{{{own}}}[5m])",
               "a turn of the daemon"),
              unit="s", minimum=0),
        panel("timeseries", "Calls of libvirt", "Which call is slow? (mean)",
              (f"rate(clusterd_libvirt_call_duration_seconds_sum{{{own}}}[5m])"
               f" / rate(clusterd_libvirt_call_duration_seconds_count{{{own}}}[5m])", "{{call}}"),
              unit="s", minimum=0),
        panel("timeseries", "Errors of libvirt", "Which call fails?",
              (grown("clusterd_libvirt_errors_total", own), "{{call}}"), minimum=0),
    ], variable("node", "clusterd_node_state", "node"))


def vm():
    this = 'vm="$vm"'
    return dashboard("clusterd-vm", "clusterd: VM", [
        panel("state-timeline", "State", "Did it run?",
              (as_number("clusterd_vm_state", "vm", "state", VM_STATES, this), "{{vm}}"),
              words=VM_STATES, width=24, height=4),
        panel("state-timeline", "Health", "Was its guest well?",
              (as_number("clusterd_vm_health", "vm", "health", HEALTHS, this), "{{vm}}"),
              words=HEALTHS, width=24, height=4),
        panel("timeseries", "Where it was", "When did it move?",
              (told("node", "clusterd_vm_node", this), "{{node}}"), minimum=0),
        panel("timeseries", "Starts", "Why was it started?",
              (f"max by (cause) {grown('clusterd_vm_restarts_total', CLUSTER, this)}",
               "{{cause}}"), minimum=0),
        panel("timeseries", "Downtime if its host dies", "Would it be back in time?",
              (told("vm", "clusterd_rto_predicted_seconds", this), "foreseen"),
              (told("vm", "clusterd_rto_measured_seconds", this), "last failover"),
              (told("vm", "clusterd_rto_seconds", this), "allowed (rto)"),
              unit="s", minimum=0, width=24),
    ], variable("vm", "clusterd_vm_state", "vm"))


def failovers():
    lasted = "clusterd_failover_duration_seconds"
    return dashboard("clusterd-failovers", "clusterd: failovers", [
        panel("stat", "Under way", "Are VMs being recovered now?",
              (told("cluster", "clusterd_failovers_under_way"), ""), width=4, height=4,
              limits=[(None, GOOD), (1, MIDDLING)]),
        panel("stat", "The last one", "When was it?",
              (told("cluster", "clusterd_last_failover_timestamp_seconds") + " * 1000", ""),
              width=8, height=4, unit="dateTimeFromNow"),
        panel("stat", "Time until a dead host is missed", "What does detection cost? (Corosync)",
              (f"max(clusterd_corosync_token_timeout_seconds{{{CLUSTER}}}"
               f" + clusterd_corosync_consensus_timeout_seconds{{{CLUSTER}}})", ""),
              width=12, height=4, unit="s"),
        panel("bargauge", "Mean time to each phase",
              "Where does the time go, from the new ring on?",
              (f"sort(max by (phase) ({lasted}_sum{{{CLUSTER}}} / {lasted}_count{{{CLUSTER}}}))",
               "{{phase}}"), unit="s", height=9),
        panel("state-timeline", "Nodes", "Which hosts were lost?",
              (as_number("clusterd_node_state", "node", "state", NODE_STATES), "{{node}}"),
              words=NODE_STATES, height=9),
        panel("timeseries", "Fences", "Did the fence devices do what they were told?",
              (f"max by (node, device, outcome) {grown('clusterd_fence_total', CLUSTER)}",
               "{{device}} {{outcome}}"), minimum=0),
        panel("timeseries", "Links that went down", "Was it the network?",
              (grown("clusterd_corosync_link_losses_total", CLUSTER),
               "{{instance}} to {{node}}, link {{link}}"), minimum=0),
        panel("timeseries", "Token", "Was Corosync near its timeout without any failure?",
              (f"clusterd_corosync_token_rotation_seconds{{{CLUSTER}}}", "{{instance}}"),
              (f"max(clusterd_corosync_token_timeout_seconds{{{CLUSTER}}})", "timeout"),
              unit="s", minimum=0),
        panel("timeseries", "Downtime of VMs", "How long were they down, and is that allowed?",
              (told("vm", "clusterd_rto_measured_seconds"), "{{vm}}"), unit="s", minimum=0),
    ])


def capacity():
    def share(used, total):
        return f"{told('node', used)} / {told('node', total)}"
    return dashboard("clusterd-capacity", "clusterd: capacity and reserve", [
        panel("timeseries", "Host failures", "Since when is the reserve lost?",
              (told("cluster", "clusterd_reserve_tolerated_failures"), "can be borne"),
              (told("cluster", "clusterd_reserve_capacity_failures"), "by capacity alone"),
              (told("limit", "clusterd_reserve_tolerated_failures",
                    wanted=" * on (cluster, instance) group_left (limit) clusterd_reserve_limit"),
               "limited by {{limit}}"),
              (told("cluster", "clusterd_reserve_required_failures"), "must be"), minimum=0),
        panel("timeseries", "Coverage", "Which share of the VMs that run is taken care of?",
              (told("by", "clusterd_coverage_ratio"), "{{by}}"), unit="percentunit", minimum=0),
        panel("bargauge", "Memory", "Which host is full?",
              (share("clusterd_node_memory_used_bytes", "clusterd_node_memory_bytes"), "{{node}}"),
              unit="percentunit", minimum=0, limits=[(None, GOOD), (0.9, MIDDLING), (1.0, BAD)]),
        panel("bargauge", "Virtual processors", "Which host is busy?",
              (share("clusterd_node_vcpus_used", "clusterd_node_vcpus"), "{{node}}"),
              unit="percentunit", minimum=0, limits=[(None, GOOD), (0.9, MIDDLING), (1.0, BAD)]),
        panel("timeseries", "Memory of all VMs", "When will there be no room?",
              (f"sum({told('node', 'clusterd_node_memory_used_bytes')})", "used"),
              (f"sum({told('node', 'clusterd_node_memory_bytes')})", "offered"),
              unit="bytes", minimum=0),
        panel("timeseries", "Undeclared VMs", "What runs outside of any plan?",
              (f"count by (node) ({told('node, vm', 'clusterd_undeclared_vm')})", "{{node}}"),
              minimum=0),
    ])


def main():
    stale = []
    for make in (overview, node, vm, failovers, capacity):
        path = os.path.join(HERE, f"{make.__name__}.json")
        text = json.dumps(make(), indent=1, ensure_ascii=False) + "\n"
        if "--check" not in sys.argv:
            with open(path, "w", encoding="utf-8") as file:
                file.write(text)
            continue
        with open(path, encoding="utf-8") as file:
            stale += [path] if file.read() != text else []
    for path in stale:
        print(f"{path} is not what generate.py writes")
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
