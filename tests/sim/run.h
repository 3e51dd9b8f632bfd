// One simulation run: bootstraps a cluster, injects faults for some time, and then requires the
// cluster to converge and stay idle. The seed determines everything.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/sim/backup_world.h"
#include "tests/sim/checkers.h"
#include "tests/sim/schedule.h"
#include "tests/sim/would_work_checker.h"

namespace clusterd::sim {

enum class Faults : std::uint8_t {
  none,
  drawn,  // a selection of kinds that depends on the seed
  every,  // all kinds
};

struct RunOptions {
  std::uint64_t seed = 1;
  std::uint32_t nodes = 0;  // 0: drawn from the seed
  std::uint32_t vms = 0;    // 0: drawn from the seed
  std::uint32_t sites = 0;  // 0: two in every seventh seed, unless `nodes` or `vms` is set
  bool satellites = false;  // false: in a third of the seeds, unless one of the above is set
  SimTime duration{std::chrono::minutes(10)};
  Faults faults = Faults::drawn;
  Selection only;  // the schedule entries to execute
  std::size_t trace_lines = 0;
  bool echo = false;
  bool record = false;  // record every daemon for replay
};

struct RunResult {
  std::optional<Violation> violation;
  bool liveness = false;  // the violation is one of L1-L4
  SimTime simulated{0};
  SimTime recovery{0};                           // from the last fault until all VMs ran again
  SimTime bound{0};                              // the limit for `recovery` (L1)
  std::uint64_t steps = 0;                       // executed actions of the event queue
  std::uint64_t fingerprint = 0;                 // equal for equal runs, in every build
  std::uint32_t entries = 0;                     // schedule entries before the end or the violation
  std::string faults;                            // the kinds that this seed drew
  std::string trace;                             // empty unless trace_lines is set
  std::string situation;                         // the state of all nodes and VMs after a violation
  std::vector<std::set<std::string>> workloads;  // those that were active, for each site
  SimRecoveryCounts compared_starts;             // by V10, at all sites
  SimFailoverCounts compared_failovers;          // by V12, at both sites
  std::map<std::string, std::vector<std::string>> recordings;  // segments by node, if recorded
};

[[nodiscard]] RunResult run_seed(const RunOptions& options);
// Returns the names of all workloads that a seed can draw.
[[nodiscard]] std::vector<std::string> workload_names();

// Returns options with a minimal selection of schedule entries that still violates the same rule.
// `result` must be the result of `run` and contain a violation. Source: A. Zeller, R. Hildebrandt,
// "Simplifying and Isolating Failure-Inducing Input", IEEE TSE 2002 (the complement half of ddmin).
[[nodiscard]] RunOptions shrink(RunOptions run, const RunResult& result);

}  // namespace clusterd::sim
