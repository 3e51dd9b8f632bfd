#!/usr/bin/python3
"""Compares clusterd's plans and N+1 checks with those of Pacemaker and Ganeti.

  sudo tests/bench/placement_peers.py [--sizes 4x40,16x400] [--runs 5] [--samples 1000] [--all]

For each size, a cluster is generated from the seed, and the programs run alternately:
  - `clusterctl plan` and Pacemaker's `crm_simulate` plan the recovery from a failure of n1;
  - `clusterctl plan` and Ganeti's `hcheck` check the N+1 reserve.
Both the whole process and, where possible, the scheduler alone are timed. Ratios and growth rates
are based on processor time. Finally, the results for many small clusters are compared with an
exhaustive search.

As root, the script installs the packages in tests/bench/packages. It exits with 1 if a program
cannot be run or a result of clusterd is wrong.
"""

import argparse
import csv
import dataclasses
import math
import os
import resource
import shutil
import statistics
import sys
import tempfile
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, HERE)

from peers import accuracy, clusterd_files, clusters, ganeti, pacemaker  # noqa: E402
from peers.measure import PeerError, in_child, install_peers, run  # noqa: E402

LOST = "n1"
SIZES = "4x40,16x400,32x1000,64x4000,256x10000"
MAX_VMS = {"crm_simulate": 1000, "hcheck": 4000}  # unless --all is given
MAX_PROBES = 300_000  # more probe results would make the CIB as large as a gigabyte
WHOLE = "Recovery plan for n1, whole process"
ALONE = "Recovery plan for n1, scheduler only"
RESERVE = "N+1 check"
FIELDS = ("task", "nodes", "vms", "program", "runs", "wall_ms", "cpu_ms", "peak_mib", "ratio",
          "result")


def main():
    options = arguments()
    try:
        require_programs(options)
        with tempfile.TemporaryDirectory(prefix="placement-peers-") as work:
            files = Files(work)
            rows = [row for size in options.sizes for row in measured(options, files, *size)]
            print_tables(rows)
            if options.csv:
                write_csv(options.csv, rows)
            wrong = [one for one in rows if "WRONG" in one["result"]
                     and one["program"].startswith("clusterc")]
            right = not options.samples or accuracy.compare(options, files)
    except PeerError as error:
        sys.exit(f"placement_peers.py: {error}")
    sys.exit(1 if wrong or not right else 0)


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, add_help=True,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sizes", type=sizes, default=SIZES, metavar="NODESxVMS,...")
    parser.add_argument("--runs", type=int, default=5, help="runs of each program (default: 5)")
    parser.add_argument("--budget", type=float, default=60,
                        help="seconds after which a task starts no further run (default: 60)")
    parser.add_argument("--limit", type=float, default=900,
                        help="seconds after which a program is killed (default: 900)")
    parser.add_argument("--samples", type=int, default=1000,
                        help="small clusters of each kind for the accuracy test (default: 1000)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--all", action="store_true",
                        help="also run Pacemaker and Ganeti on sizes that need minutes and"
                             " gigabytes")
    parser.add_argument("--csv", help="also write the figures to this file")
    parser.add_argument("--bin", default=os.path.join(ROOT, "build", "release", "bin"))
    return parser.parse_args()


def sizes(text):
    return [tuple(int(number) for number in size.split("x")) for size in text.split(",")]


def require_programs(options):
    install_peers()
    for name in ("crm_simulate", "hcheck"):
        if shutil.which(name) is None:
            raise PeerError(f"{name} is missing; run as root to install tests/bench/packages")
    for name in ("clusterctl", "plan_file_bench"):
        if not os.access(os.path.join(options.bin, name), os.X_OK):
            raise PeerError(f"{name} is not in {options.bin}; run tests/run --build={name}")


class Files:
    """The input files that describe one cluster to each program."""

    def __init__(self, work):
        self.declarations = os.path.join(work, "cluster.yaml")
        self.status = os.path.join(work, "status.json")
        self.htools = os.path.join(work, "cluster.txt")
        self.cibs = os.path.join(work, "cibs")
        self.cib = os.path.join(self.cibs, "cib.xml")
        os.makedirs(self.cibs, exist_ok=True)

    def write(self, cluster, with_cib):
        clusterd_files.write_files(cluster, self.declarations, self.status)
        ganeti.write_text(cluster, self.htools)
        if with_cib:
            probes = len(cluster.nodes) * len(cluster.vms) <= MAX_PROBES
            pacemaker.write_cib(cluster, LOST, self.cib, probes=probes)


@dataclasses.dataclass
class Contender:
    """One program's command line and results for one task."""
    program: str
    command: list
    describe: object  # function(output, cluster) that describes the result
    accept: tuple = (0,)  # exit codes
    seconds: object = None  # function(output) that returns the self-reported CPU time
    runs: list = dataclasses.field(default_factory=list)


def measured(options, files, nodes, vms):
    """Runs all tasks for one size, and returns the table rows."""
    peers = {name for name, limit in MAX_VMS.items() if options.all or vms <= limit}
    in_child(lambda: files.write(clusters.generate(nodes, vms, options.seed),
                                 "crm_simulate" in peers))
    rows = []
    for task, contenders in tasks(options, files, vms, peers):
        begin = time.monotonic()
        for turn in range(options.runs):
            if turn and time.monotonic() - begin > options.budget:
                break
            for contender in contenders if turn % 2 == 0 else reversed(contenders):
                contender.runs.append(run(contender.command, options.limit, contender.accept))
        print(f"# {nodes} x {vms}, {task}: {time.monotonic() - begin:.0f} s", file=sys.stderr)
        cluster = (nodes, vms, options.seed)
        rows += [row(task, cluster, one, contenders[0]) for one in contenders]
    return rows


def tasks(options, files, vms, peers):
    """Returns [(task, contenders)]. The first contender of a task is its baseline."""
    plan = clusterd_files.command(options.bin, files, [LOST])
    bench = clusterd_files.bench_command(options.bin, files, LOST)
    whole = [Contender("clusterctl plan", plan, describe_plan(clusterd_files.plan),
                       clusterd_files.ACCEPTED)]
    alone = [Contender("clusterd", bench, describe_output(clusterd_files.bench_plan),
                       seconds=clusterd_files.plan_seconds)]
    reserve = [Contender("clusterctl plan", clusterd_files.command(options.bin, files),
                         describe_output(clusterd_files.reserve_result), clusterd_files.ACCEPTED),
               Contender("clusterd, check only", bench,
                         describe_output(clusterd_files.bench_reserve_result),
                         seconds=clusterd_files.proof_seconds)]
    if "crm_simulate" in peers:
        repeats = max(1, 1000 // vms)
        whole.append(Contender("crm_simulate", pacemaker.command(files.cib),
                               describe_plan(pacemaker.plan)))
        alone.append(Contender("crm_simulate", pacemaker.profile(files.cibs, repeats),
                               describe_output(lambda _output: "as above"),
                               seconds=lambda output: pacemaker.profiled(output) / repeats))
    if "hcheck" in peers:
        reserve.append(Contender("hcheck", ganeti.command(files.htools),
                                 describe_output(ganeti.reserve_result)))
    return [(WHOLE, whole), (ALONE, alone), (RESERVE, reserve)]


def describe_plan(reader):
    def describe(output, cluster):
        plan = reader(output)
        text = f"{plan.placed(cluster, LOST)} of {len(cluster.on(LOST))} placed"
        if plan.disturbed(cluster, LOST):
            text += f", {plan.disturbed(cluster, LOST)} others moved"
        wrong = clusters.errors_of_plan(cluster, LOST, plan)
        return text + (f", WRONG: {wrong[0]}" if wrong else "")
    return describe


def describe_output(reader):
    return lambda output, _cluster: reader(output)


def row(task, cluster, contender, first):
    """Returns the table row of one contender. `first` is the baseline for its ratio."""
    runs = contender.runs
    values = {"task": task, "nodes": cluster[0], "vms": cluster[1], "program": contender.program,
              "runs": len(runs), "peak_mib": peak_mib(runs), "wall_ms": None, "cpu_ms": None,
              "ratio": None}
    if not all(one.finished for one in runs):
        return values | {"result": "timed out"}
    if contender.seconds is None:
        values["wall_ms"] = 1000 * statistics.median(one.wall for one in runs)
    values["cpu_ms"] = cpu_ms(contender)
    if contender is not first:
        values["ratio"] = cpu_ms(contender) / cpu_ms(first)
    values["result"] = in_child(lambda: contender.describe(runs[-1].output,
                                                         clusters.generate(*cluster)))
    return values


def cpu_ms(contender):
    """Returns the median processor time, which other load distorts less than the elapsed time."""
    own = contender.seconds
    return 1000 * statistics.median(one.cpu if own is None else own(one.output)
                                    for one in contender.runs)


def peak_mib(runs):
    """Returns the peak memory. "<N" means that it is hidden by this process's own size."""
    peak = max(one.peak for one in runs)
    own = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    return f"{'<' if peak < own + 2**20 else ''}{max(peak, own) / 2**20:.0f}"


def print_tables(rows):
    for task in (WHOLE, ALONE, RESERVE):
        print(f"\n{task}")
        print(f"  {'nodes x VMs':>12}  {'program':22} {'runs':>4} {'wall ms':>11} {'CPU ms':>11}"
              f" {'peak MiB':>8} {'ratio':>9}  result")
        for one in rows:
            if one["task"] == task:
                print(line(one))
        for program in dict.fromkeys(one["program"] for one in rows if one["task"] == task):
            print_growth(program, [one for one in rows if one["task"] == task
                                   and one["program"] == program and one["cpu_ms"]])
    sys.stdout.flush()


def line(one):
    size = f"{one['nodes']} x {one['vms']}"
    ratio = one["ratio"]
    ratio = "-" if ratio is None else f"{ratio:.0f}" if ratio >= 10 else f"{ratio:.2g}"
    return (f"  {size:>12}  {one['program']:22} {one['runs']:4} {number(one['wall_ms'], 11, 2)}"
            f" {number(one['cpu_ms'], 11, 2)} {one['peak_mib']:>8} {ratio:>9}  {one['result']}")


def print_growth(program, rows):
    """Prints the exponent k in `time ~ VMs^k` between successive sizes."""
    steps = [math.log(b["cpu_ms"] / a["cpu_ms"]) / math.log(b["vms"] / a["vms"])
             for a, b in zip(rows, rows[1:]) if b["vms"] != a["vms"]]
    if steps:
        print(f"  growth with the number of VMs, exponent: {program}"
              f" {' '.join(f'{step:.2f}' for step in steps)}")


def number(value, width, digits):
    return f"{'-':>{width}}" if value is None else f"{value:{width}.{digits}f}"


def write_csv(path, rows):
    with open(path, "w", encoding="ascii", newline="") as file:
        writer = csv.DictWriter(file, FIELDS)
        writer.writeheader()
        writer.writerows(rows)


if __name__ == "__main__":
    main()
