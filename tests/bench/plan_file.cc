// Measures the scheduler on a cluster that files describe: one plan after NODE is confirmed dead,
// and one reserve proof without a cache. Prints the median processor times as one line of JSON, for
// tests/bench/placement_peers.py.
//
//   plan_file_bench DECLARATIONS STATUS-JSON NODE
#include <fmt/core.h>

#include <algorithm>
#include <ctime>
#include <fstream>
#include <iostream>
#include <iterator>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/codec/json_status.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/engine/admin/commands/node_observer.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/whatif.h"

namespace {

using namespace clusterd;

// A measurement repeats for this much processor time, within the limits on its rounds.
constexpr double kBudgetMs = 2000;
constexpr std::size_t kMinRounds = 3;
constexpr std::size_t kMaxRounds = 101;

double processor_ms() {
  timespec time{};
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
  return 1e3 * static_cast<double>(time.tv_sec) + 1e-6 * static_cast<double>(time.tv_nsec);
}

template <class F>
double median_ms(F&& work) {
  std::vector<double> times;
  const double begin = processor_ms();
  while (times.size() < kMinRounds ||
         (times.size() < kMaxRounds && processor_ms() - begin < kBudgetMs)) {
    const double started = processor_ms();
    work();
    times.push_back(processor_ms() - started);
  }
  std::nth_element(times.begin(), times.begin() + static_cast<long>(times.size() / 2), times.end());
  return times[times.size() / 2];
}

// Returns nullopt, after printing the errors, if the files are invalid.
std::optional<ClusterState> read_cluster(const std::string& declarations, std::istream& saved) {
  const config::LoadedDeclarations loaded =
      config::load_declarations(declarations, {}, Purpose::plan);
  for (const auto& error : loaded.errors) std::cerr << error.message << '\n';
  const std::string text{std::istreambuf_iterator<char>(saved), {}};
  const auto status = read_status(text);
  const auto* report = std::get_if<StatusReport>(&status);
  if (report == nullptr) std::cerr << "invalid status file\n";
  if (report == nullptr || !loaded.errors.empty()) return std::nullopt;
  OfflineState offline = offline_state(merge(Configuration{}, loaded.declarations), report);
  for (const Finding& finding : offline.findings) {
    std::cerr << finding.path << ": " << render(finding.notice) << '\n';
    if (finding.severity == Severity::error) return std::nullopt;
  }
  return std::move(offline.state);
}

void fail_node(ClusterState& state, NodeId id) {
  const NodeBoot host{id, state.nodes.at(id).boot};
  state.view.voters.erase(id);
  record_death(state, kNodeObserver, host, DeathCause::fenced, notice::death_assumed());
}

}  // namespace

int main(int count, char** arguments) {
  if (count != 4) {
    std::cerr << "usage: plan_file_bench DECLARATIONS STATUS-JSON NODE\n";
    return 2;
  }
  std::ifstream saved(arguments[2]);
  const auto intact = read_cluster(arguments[1], saved);
  if (!intact) return 1;
  const auto lost = node_by_name(*intact, arguments[3]);
  if (!lost) {
    std::cerr << "unknown node " << arguments[3] << '\n';
    return 1;
  }
  ClusterState state = *intact;
  fail_node(state, *lost);
  VmPlan plan;
  const double plan_ms = median_ms([&] { plan = plan_vms(state, state.time); });
  const auto placed = std::count_if(
      plan.placements.begin(), plan.placements.end(),
      [](auto& placement) { return !std::holds_alternative<NoCandidate>(placement.result); });
  Reserve reserve;
  const double proof_ms = median_ms([&] { reserve = reserve_of(*intact, intact->time); });
  fmt::print(
      "{{\"plan_ms\": {:.6f}, \"placed\": {}, \"demands\": {}, \"proof_ms\": {:.6f},"
      " \"tolerated\": {}, \"proof\": \"{}\"}}\n",
      plan_ms, placed, plan.placements.size(), proof_ms, reserve.tolerated, name_of(reserve.proof));
  return 0;
}
