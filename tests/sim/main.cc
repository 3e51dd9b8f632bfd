// clusterd-sim simulates whole clusters under faults, one run for each seed. See run.h.
#include <fmt/format.h>

#include <unistd.h>
#include <CLI/CLI.hpp>
#include <chrono>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <map>
#include <string>

#include "tests/sim/replay_command.h"
#include "tests/sim/run.h"
#include "tests/sim/tasks.h"
#include "tests/sim/workload_pairs.h"

namespace {

using namespace clusterd::sim;

constexpr int kClean = 0;
constexpr int kUsage = 2;
constexpr int kLiveness = 3;
constexpr int kSafety = 4;
constexpr int kMissingPair = 5;
constexpr std::size_t kTraceLines = 300;
// Seeds that are multiples of this run twice, to verify determinism.
constexpr std::uint64_t kTwice = 20;

struct Job {
  RunOptions run;
  std::uint64_t seeds = 1;
  std::size_t lines = kTraceLines;
  bool keep_going = false;
  bool shrink = false;
  bool prints_pairs = true;
  bool requires_pairs = false;
};

// A failed assertion in the product aborts the process, so a signal handler prints the seed.
char reproduce_line[256];
extern "C" void print_seed(int) {
  const auto length = std::char_traits<char>::length(reproduce_line);
  static_cast<void>(!::write(STDERR_FILENO, reproduce_line, length));
  std::_Exit(kSafety);
}

std::string reproduce(const RunOptions& run) {
  std::string line = fmt::format("reproduce: clusterd-sim --seed={}", run.seed);
  if (run.nodes != 0) line += fmt::format(" --nodes={}", run.nodes);
  if (run.vms != 0) line += fmt::format(" --vms={}", run.vms);
  if (run.sites != 0) line += fmt::format(" --sites={}", run.sites);
  if (run.satellites) line += " --satellites";
  line += fmt::format(" --duration={}s", run.duration / std::chrono::seconds(1));
  if (run.faults == Faults::none) line += " --calm";
  if (run.faults == Faults::every) line += " --every-fault";
  if (run.only) line += fmt::format(" --only={}", fmt::join(*run.only, ","));
  return line;
}

int report(const Job& job, RunOptions run, const RunResult& result) {
  if (job.shrink) run = shrink(run, result);
  run.trace_lines = job.lines;
  const RunResult again = run_seed(run);
  fmt::print("{}\n{}seed {} faults: {}\n", again.trace, again.situation, run.seed, result.faults);
  if (job.shrink) {
    fmt::print("shrunk to {} of {} faults and commands\n", run.only->size(), result.entries);
  } else if (again.fingerprint != result.fingerprint) {
    fmt::print("the second run of this seed differs: the simulator is not deterministic\n");
  }
  const Violation& violation = again.violation ? *again.violation : *result.violation;
  fmt::print("violation of {}: {}\n{}\n", violation.rule, violation.detail, reproduce(run));
  return result.liveness ? kLiveness : kSafety;
}

// Returns this process's processor time in seconds, which other load barely affects.
double cpu_time() {
  return static_cast<double>(std::clock()) / CLOCKS_PER_SEC;
}

// The recovery that came nearest to its bound.
struct Slowest {
  std::uint64_t seed = 0;
  double seconds = 0;
  double bound = 0;

  void update(std::uint64_t run_seed, const RunResult& result) {
    const double took = std::chrono::duration<double>(result.recovery).count();
    const double limit = std::chrono::duration<double>(result.bound).count();
    if (took * bound <= seconds * limit && seed != 0) return;
    seed = run_seed;
    seconds = took;
    bound = limit;
  }
  void print() const {
    if (bound == 0) return;
    fmt::print(
        "slowest recovery: {:.1f} s after the last fault, predicted at most {:.0f} s (seed {})\n",
        seconds, bound, seed);
  }
};

// Prints the table of pairs, and returns whether it has all those that the job requires.
bool report_pairs(const Job& job, const WorkloadPairs& pairs) {
  if (job.prints_pairs && job.seeds > 1) fmt::print("{}", pairs.table());
  if (!job.requires_pairs) return true;
  const auto missing = pairs.missing();
  for (const auto& [one, other] : missing) {
    fmt::print("no seed combined the workloads \"{}\" and \"{}\"\n", one, other);
  }
  return missing.empty();
}

// Prints how many starts V10 has compared with their points, and how many failovers V12 has
// compared with `site check`. Returns whether each kind has occurred, if the job requires that.
bool report_comparisons(const Job& job, SimRecoveryCounts counts,
                        const SimFailoverCounts& failovers) {
  if (!job.requires_pairs && (!job.prints_pairs || job.seeds == 1)) return true;
  bool has_all = failovers.worked != 0 && failovers.failed != 0;
  for (std::size_t kind = 0; kind < kSimRecoveryNames.size(); ++kind) {
    const std::size_t count = counts[static_cast<SimRecovery>(kind)];
    has_all = has_all && count != 0;
    fmt::print("starts that V10 has compared after {}: {}\n", kSimRecoveryNames.at(kind), count);
  }
  fmt::print(
      "failovers that V12 has compared with site check: {} worked as predicted, {} failed as "
      "predicted, {} were changed by a fault or a command\n",
      failovers.worked, failovers.failed, failovers.excused);
  return has_all || !job.requires_pairs;
}

int run_all(const Job& job, ReplayCommand& recordings) {
  const double begin = cpu_time();
  double simulated = 0;
  std::uint64_t steps = 0;
  std::uint64_t fingerprint = 0;
  int worst = kClean;
  Slowest slowest;
  WorkloadPairs pairs(workload_names());
  SimRecoveryCounts compared;
  SimFailoverCounts failovers;
  RunOptions run = job.run;
  for (; run.seed < job.run.seed + job.seeds; ++run.seed) {
    *fmt::format_to_n(reproduce_line, sizeof(reproduce_line) - 1, "{}\n", reproduce(run)).out = 0;
    RunResult result = run_seed(run);
    recordings.take(run.seed, result);
    const unsigned runs = run.seed % kTwice == 0 ? 2 : 1;
    simulated += runs * std::chrono::duration<double>(result.simulated).count();
    steps += runs * result.steps;
    slowest.update(run.seed, result);
    pairs.add(result.workloads);
    for (const auto& [kind, count] : result.compared_starts) compared[kind] += count;
    failovers += result.compared_failovers;
    fingerprint = fingerprint * 31 + result.fingerprint;
    if (runs == 2 && run_seed(run).fingerprint != result.fingerprint) {
      fmt::print("seed {} runs differently the second time\n{}\n", run.seed, reproduce(run));
      return kSafety;
    }
    if (!result.violation) continue;
    if (!job.keep_going) return report(job, run, result);
    worst = std::max(worst, result.liveness ? kLiveness : kSafety);
    fmt::print("seed {} violates {}: {} [{}]\n", run.seed, result.violation->rule,
               result.violation->detail, result.faults);
    std::fflush(stdout);
  }
  const double cpu = cpu_time() - begin;
  const bool has_pairs = report_pairs(job, pairs);
  const bool has_comparisons = report_comparisons(job, compared, failovers);
  fmt::print(
      "{} seeds {}, {:.0f} simulated seconds in {:.1f} s of processor time: {:.0f} per second, "
      "{:.0f} events per second, fingerprint {:016x}\n",
      job.seeds, worst == kClean ? "clean" : "run", simulated, cpu, simulated / cpu,
      static_cast<double>(steps) / cpu, fingerprint);
  slowest.print();
  fmt::print("{}", recordings.summary());
  return worst == kClean && !(has_pairs && has_comparisons) ? kMissingPair : worst;
}

// Measures the simulator's speed with 5 nodes and 20 VMs, without faults and with every kind.
int measure(Job job, ReplayCommand& recordings) {
  job.run.nodes = 5;
  job.run.vms = 20;
  job.seeds = 50;
  job.prints_pairs = false;
  for (const Faults faults : {Faults::none, Faults::every}) {
    fmt::print("{}: ", faults == Faults::none ? "no faults" : "every fault");
    std::fflush(stdout);
    job.run.faults = faults;
    if (const int status = run_all(job, recordings); status != kClean) return status;
  }
  return kClean;
}

bool read_duration(const std::string& text, SimTime& into) {
  const std::map<std::string, std::int64_t> units = {{"s", 1}, {"m", 60}, {"h", 3600}};
  std::int64_t amount = 0;
  char unit[2] = "";
  if (std::sscanf(text.c_str(), "%" SCNd64 "%1s", &amount, unit) != 2 || units.count(unit) == 0 ||
      amount <= 0 || amount > 1000000) {
    fmt::print(stderr, "invalid --duration \"{}\": expected a value such as 90s, 10m or 2h\n",
               text);
    return false;
  }
  into = std::chrono::seconds(amount * units.at(unit));
  return true;
}

}  // namespace

int main(int argc, char** argv) {
  Job job;
  RunOptions& run = job.run;
  std::string duration = "10m";
  std::vector<std::uint32_t> only;
  bool throughput = false;
  bool calm = false;
  bool every = false;
  CLI::App app{"Simulates whole clusters under faults, deterministically."};
  app.set_version_flag("--version", "clusterd-sim " CLUSTERD_VERSION);
  app.add_option("--seed", run.seed, "First seed")->capture_default_str();
  app.add_option("--seeds", job.seeds, "Number of seeds")->capture_default_str();
  app.add_option("--nodes", run.nodes, "Number of nodes (default: drawn from the seed)");
  app.add_option("--vms", run.vms, "Number of VMs (default: drawn from the seed)");
  app.add_option("--sites", run.sites, "Number of sites (default: two in every seventh seed)")
      ->check(CLI::Range(1, 2));
  app.add_flag("--satellites", run.satellites,
               "Use 3 or 5 voters and 1 to 6 satellites (default: in a third of the seeds)")
      ->excludes("--nodes")
      ->excludes("--sites");
  app.add_option("--duration", duration, "Time with faults: 90s, 10m, 2h")->capture_default_str();
  app.add_option("--only", only, "Numbers of the faults and commands to execute")->delimiter(',');
  app.add_option("--trace-lines", job.lines, "Trace lines to print for a violation")
      ->capture_default_str();
  app.add_flag("--calm", calm, "Inject no faults");
  app.add_flag("--every-fault", every, "Inject all kinds of fault in every run")
      ->excludes("--calm");
  app.add_flag("--keep-going", job.keep_going, "Print one line for each failing seed and continue");
  app.add_flag("--shrink", job.shrink, "Omit faults and commands while the violation remains");
  app.add_flag("--require-pairs", job.requires_pairs,
               "Fail unless some seed had each pair of workloads and each kind of recovery");
  app.add_flag("--throughput", throughput, "Measure the simulator's speed with 5 nodes and 20 VMs");
  app.add_flag("--echo", run.echo, "Print the trace while running");
  std::string pairs;
  const CLI::Option* task_pairs =
      app.add_option("--task-pairs", pairs, "Run the pairs of tasks whose name contains this text")
          ->expected(0, 1);
  bool conflicts = false;
  app.add_flag("--conflicts", conflicts, "Print the table of conflicts between tasks");
  ReplayCommand recordings;
  recordings.add_to(app);
  CLI11_PARSE(app, argc, argv);
  if (*task_pairs) return run_task_pairs(pairs) == 0 ? kClean : kSafety;
  if (conflicts) {
    fmt::print("{}", conflict_table());
    return kClean;
  }
  if (recordings.alone()) return recordings.run();
  run.record = recordings.records();
  if (run.echo) run.trace_lines = job.lines;
  if (calm) run.faults = Faults::none;
  if (every) run.faults = Faults::every;
  if (!only.empty()) run.only.emplace(only.begin(), only.end());
  if (!read_duration(duration, run.duration)) return kUsage;
  std::signal(SIGABRT, print_seed);
  std::signal(SIGSEGV, print_seed);
  return throughput ? measure(job, recordings) : run_all(job, recordings);
}
