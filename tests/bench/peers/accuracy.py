"""Compares the results of each program on many small clusters with an exhaustive search."""

import collections
import random

from peers import clusterd_files, clusters, ganeti, oracle, pacemaker
from peers.measure import run

LOST = "n1"
LIMIT = 60.0
# These strings are part of the seeds. The counts in docs/reference/benchmarks.md depend on them.
SEED_LABELS = {False: "memory alone", True: "with pairs kept apart"}
KINDS = {"memory only": False, "with anti-affinity": True}
RESERVE = "any single node failure is tolerated"
RECOVERY = "all VMs of n1 can be recovered"


def compare(options, files):
    """Prints the counts. Returns False if a result of clusterd was wrong."""
    correct = True
    for kind, pairs in KINDS.items():
        draw = random.Random(f"{options.seed} {SEED_LABELS[pairs]}")
        counts = collections.Counter()
        for _ in range(options.samples):
            cluster = clusters.generate_small(draw, pairs)
            files.write(cluster, with_cib=True)
            evaluate(options, files, cluster, counts)
        correct = report(kind, options.samples, counts) and correct
    return correct


def evaluate(options, files, cluster, counts):
    tolerant = oracle.tolerates_any_loss(cluster)
    recoverable = oracle.recoverable(cluster, LOST)
    ours = clusterd_files.parse(run(clusterd_files.command(options.bin, files, [LOST]), LIMIT,
                                    clusterd_files.ACCEPTED).output)
    result = clusterd_files.describe_reserve(ours["reserve_before"])
    count(counts, RESERVE, "clusterd", result if result == "unknown" else result == "yes", tolerant)
    count(counts, RECOVERY, "clusterd", ours["feasible"], recoverable)
    hcheck = run(ganeti.command(files.htools), LIMIT).output
    count(counts, RESERVE, "hcheck", ganeti.failing_nodes(hcheck) == 0, tolerant)
    plan = pacemaker.plan(run(pacemaker.command(files.cib), LIMIT).output)
    placed = plan.placed(cluster, LOST) == len(cluster.on(LOST)) and not plan.stopped
    count(counts, RECOVERY, "crm_simulate", placed, recoverable)
    counts[RECOVERY, "crm_simulate", "moved"] += plan.disturbed(cluster, LOST) != 0


def count(counts, question, program, result, truth):
    counts[question, program, result, truth] += 1
    counts[question, "truth", truth] += 1 if program == "clusterd" else 0


def report(kind, total, counts):
    print(f"\nResults for {total} clusters of 4 to 8 nodes, {kind}, against exhaustive search")
    correct = True
    for question, peer in ((RESERVE, "hcheck"), (RECOVERY, "crm_simulate")):
        print(f"  {question}: true for {counts[question, 'truth', True]} clusters")
        for program in ("clusterd", peer):
            agree = counts[question, program, True, True] + counts[question, program, False, False]
            false_no = counts[question, program, False, True]
            false_yes = counts[question, program, True, False]
            unknown = total - agree - false_no - false_yes
            print(f"    {program:13} correct {agree}, false no {false_no}, false yes {false_yes},"
                  f" unknown {unknown}"
                  + (f"; moved VMs of healthy nodes {counts[question, program, 'moved']}"
                     if program == "crm_simulate" else ""))
            correct = correct and (program != "clusterd" or agree == total)
    return correct
