#include "tests/sim/run.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/placement/balance/balance.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/model/config/merge.h"
#include "tests/sim/nemesis.h"
#include "tests/sim/recovery_bound.h"
#include "tests/sim/satellite_workload.h"
#include "tests/sim/tasks.h"
#include "tests/sim/workload_table.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

// Allows for what recovery_bound() excludes: booting hosts, forming a ring and operator actions.
constexpr SimTime kRecoveryAllowance = minutes(3);
// For both clusters to recover, an operation to be cancelled, and a plan to be reprotected.
constexpr SimTime kSitesBound = minutes(45);
// For the quarantine of a node to end, and for the back-off after failed migrations.
constexpr SimTime kFailbackBound = minutes(90);
constexpr SimTime kIdleTime = minutes(3);
constexpr SimTime kStatusInterval = seconds(20);  // between two checks of the VM status (L2)

// Returns whether a failback is in progress or will start within `soon`.
bool fails_back(const SimCluster& cluster, SimTime soon) {
  const SimNode* best = cluster.authority();
  const auto has_policy = [](const auto& vm) {
    return vm.second.policy.failback == Failback::automatic;
  };
  if (best == nullptr || std::ranges::none_of(best->state().config.vms, has_policy)) return false;
  if (!cluster.unsettled().empty()) return true;
  const auto is_due = [&](ClusterTime time) {
    const auto plan = plan_relocations(best->state(), time);
    return std::ranges::any_of(plan.relocations, [](const Relocation& one) {
      return one.cause == Cause::failback && std::holds_alternative<Chosen>(one.result);
    });
  };
  const ClusterTime now = best->cluster_time();
  return is_due(now) || is_due(now + std::chrono::ceil<Duration>(soon));
}

void collect_recordings(SimCluster& cluster, const std::string& prefix, RunResult& result) {
  if (!cluster.options().node.record) return;
  for (std::uint32_t number = 1; number <= cluster.options().nodes; ++number) {
    const std::string name = prefix + name_of(NodeId(number));
    result.recordings[name] = cluster.node(number).recording().segments();
  }
}

// Takes one or two sites through the phases of a run. They share the time and the first violation.
class RandomRun {
 public:
  explicit RandomRun(const RunOptions& options) : RandomRun(options, draw_sites(options)) {}

  RunResult run() && {
    run_phases();
    collect_workloads();
    for (const auto& [site, actor] : actors_) {
      if (!home_.violated()) actor->conclude();
    }
    collect_result();
    return std::move(result_);
  }

 private:
  struct SiteActor {
    SiteRun& site;
    std::unique_ptr<Actor> actor;
  };

  RandomRun(const RunOptions& options, std::vector<SimOptions> drawn)
      : options_(options), home_(std::move(drawn.front())) {
    if (drawn.size() == 1) {
      sites_.push_back({home_, nullptr, options.faults});
      return;
    }
    pair_.emplace(home_, std::move(drawn.back()));
    for (SimSite* site : pair_->both())
      sites_.push_back({site->cluster(), &*pair_, options.faults});
    Prng prng(options.seed ^ 0x72656e6577);
    if (prng.chance(250)) pair_->renew_certificates_after(seconds(prng.between(60, 500)));
  }

  void run_phases() {
    if (const std::string problem = pair_ ? pair_->bootstrap() : home_.bootstrap();
        !problem.empty()) {
      return fail("L1", "bootstrap: " + problem);
    }
    for (const WorkloadKind& kind : workload_kinds()) {
      for (SiteRun& site : sites_) {
        auto actor = kind.start != nullptr ? kind.start(site) : nullptr;
        if (actor) actors_.push_back({site, std::move(actor)});
      }
    }
    if (home_.options().satellites != 0) {
      actors_.push_back({sites_.front(), std::make_unique<SatelliteWorkload>(home_)});
    }
    const bool has_faults = options_.faults != Faults::none;
    if (has_faults) plan_faults();
    run_with_faults();
    if (has_faults && !recover()) return;
    finish_optional_migrations();
    check_idle();
  }

  // Keeps the trace of an earlier violation free of its consequences.
  void fail(const char* rule, const std::string& detail) {
    if (!home_.violated()) home_.checkers().fail(rule, detail);
  }

  [[nodiscard]] std::string unsettled() const {
    return pair_ ? pair_->unsettled() : home_.unsettled();
  }

  void plan_faults() {
    const SimTime begin = home_.now();
    for (const auto& [site, actor] : actors_) {
      const std::uint32_t earlier = schedule_.size();
      actor->plan(schedule_, begin, begin + options_.duration);
      site.scheduled.merge(schedule_.names_after(earlier));
    }
    schedule_.start(home_.env(), options_.only);
  }

  // Regularly checks that every pending VM has a reason (L2).
  void run_with_faults() {
    const SimTime end = home_.now() + options_.duration;
    while (!home_.violated() && home_.now() < end) {
      home_.run_for(std::min(kStatusInterval, end - home_.now()));
      if (!home_.violated()) read_reports();
    }
    result_.entries = schedule_.before(home_.now());
  }

  void read_reports() {
    for (SiteRun& site : sites_) site.cluster.read_reports();
  }

  // Ends the faults, and runs the final checks. Returns false after a violation.
  bool recover() {
    for (const auto& [site, actor] : actors_) actor->quiet();
    // Converge twice. The second round follows a single daemon crash, so that no later view change
    // can hide the effects of that crash.
    if (!converge()) return false;
    for (SiteRun& site : sites_) Nemesis::crash_daemons(site.cluster, site.prng);
    if (!converge()) return false;
    for (auto one = actors_.rbegin(); one != actors_.rend() && !home_.violated(); ++one) {
      one->actor->clean_up();
    }
    for (const auto& [site, actor] : actors_) {
      if (!home_.violated()) actor->check(site.prng);
    }
    return !home_.violated();
  }

  bool converge() {
    const SimTime begin = home_.now();
    const Duration bound = recovery_bound(merge(Configuration{}, home_.declarations()));
    result_.bound = pair_ ? kSitesBound : SimTime(bound) + kRecoveryAllowance;
    while (!home_.violated() && home_.now() < begin + result_.bound) {
      bool is_done = true;
      for (const auto& [site, actor] : actors_) is_done = actor->wind_up() && is_done;
      for (SiteRun& site : sites_) {
        // A disarmed cluster may be settled, but repairs nothing until an operator arms it (R28).
        is_done = site.cluster.settle(seconds(30)) && is_done &&
                  site.cluster.authority()->state().is_armed();
      }
      result_.recovery = std::max(result_.recovery, home_.now() - begin);
      if (is_done && unsettled().empty()) return true;
      read_reports();
      for (const auto& [site, actor] : actors_) actor->unblock();
      home_.run_for(seconds(5));  // settle() could return before these commands arrive
    }
    if (const std::string problem = unsettled(); !problem.empty()) fail("L1", problem);
    return !home_.violated();
  }

  // Requires failback, and automatic balancing under a constant load, to come to rest.
  void finish_optional_migrations() {
    const SimTime soon = kIdleTime + minutes(1);
    SimTime limit = soon + minutes(home_.options().vms);
    SimTime measured{0};
    for (const SiteRun& site : sites_) {
      if (!site.cluster.options().balance) continue;
      limit += SimTime(*site.cluster.options().balance) * 3;
      // The samples show the effect of a migration only after two readings of the counters.
      measured = SimTime(kLoadInterval) * 2 + seconds(10);
    }
    const SimTime begin = home_.now();
    SimTime last_failback = begin;
    for (SimTime resting = begin + measured; !home_.violated(); home_.run_for(seconds(10))) {
      for (SiteRun& site : sites_) {
        const SimTime now = home_.now();
        Checkers& checkers = site.cluster.checkers();
        if (fails_back(site.cluster, soon)) {
          if (now >= begin + kFailbackBound) return checkers.fail("L1", "failback does not end");
          last_failback = now;
        } else if (!site.cluster.balances(soon)) {
          continue;
        }
        if (now >= last_failback + limit) return checkers.fail("L1", "balancing does not end");
        resting = now + std::max<SimTime>(measured, seconds(1));
      }
      if (home_.now() >= resting) break;
    }
    for (SiteRun& site : sites_) {
      if (!home_.violated()) check_balancing_rests(site.cluster, next_balance_migration);
    }
  }

  void check_idle() {
    std::vector<Activity> earlier;
    for (SiteRun& site : sites_) earlier.push_back(site.cluster.checkers().activity());
    home_.run_for(kIdleTime);
    for (std::size_t i = 0; i < sites_.size() && !home_.violated(); ++i) {
      Checkers& checkers = sites_[i].cluster.checkers();
      if (checkers.activity() != earlier[i]) {
        checkers.fail("L3", "activity without faults: before " + earlier[i].str() + "; after " +
                                checkers.activity().str());
      }
      if (const std::string subject = sites_[i].cluster.unanswered(); !subject.empty()) {
        checkers.fail("L2", subject + " never received a reply");
      }
      check_idle_tasks(sites_[i].cluster);
    }
  }

  void collect_result() {
    result_.violation = home_.checkers().violation();
    result_.liveness = result_.violation && result_.violation->rule.starts_with("L");
    result_.simulated = home_.now();
    result_.steps = home_.env().queue.executed();
    Hasher hasher;
    write(hasher, home_.env().queue.fingerprint());
    write(hasher, home_.env().prng.next());
    write(hasher, home_.checkers().activity().str());
    result_.fingerprint = hasher.digest().value;
    result_.trace = home_.trace();
    if (result_.violation) result_.situation = home_.describe() + (pair_ ? pair_->describe() : "");
    for (SiteRun& site : sites_) {
      const std::string& name = site.cluster.options().name;
      result_.faults += pair_ ? name + ": " + site.fault_kinds + "; " : site.fault_kinds;
      for (const auto& [kind, count] : site.cluster.env().world.backups.compared_starts) {
        result_.compared_starts[kind] += count;
      }
      if (pair_) result_.compared_failovers += site.cluster.env().site->failovers().counts();
      collect_recordings(site.cluster, &site.cluster == &home_ ? "" : name + "-", result_);
    }
  }

  void collect_workloads() {
    for (SiteRun& site : sites_) {
      std::set<std::string>& active = result_.workloads.emplace_back();
      for (const WorkloadKind& kind : workload_kinds()) {
        if (kind.was_active(site)) active.insert(kind.name);
      }
    }
  }

  const RunOptions& options_;
  SimCluster home_;
  std::optional<SimSitePair> pair_;
  std::vector<SiteRun> sites_;
  std::vector<SiteActor> actors_;  // in the order of the workloads
  Schedule schedule_;
  RunResult result_;
};

}  // namespace

RunResult run_seed(const RunOptions& options) {
  return RandomRun(options).run();
}

std::vector<std::string> workload_names() {
  std::vector<std::string> names;
  for (const WorkloadKind& kind : workload_kinds()) names.emplace_back(kind.name);
  return names;
}

RunOptions shrink(RunOptions run, const RunResult& result) {
  const std::string rule = result.violation->rule;
  std::vector<std::uint32_t> kept;
  for (std::uint32_t number = 1; number <= result.entries; ++number) {
    if (!run.only || run.only->count(number) != 0) kept.push_back(number);
  }
  const auto still = [&](const std::vector<std::uint32_t>& entries) {
    run.only.emplace(entries.begin(), entries.end());
    const RunResult tried = run_seed(run);
    return tried.violation && tried.violation->rule == rule;
  };
  bool smaller = true;
  for (std::size_t chunk = (kept.size() + 1) / 2; chunk >= 1 && !kept.empty();) {
    smaller = false;
    for (std::size_t at = 0; at < kept.size();) {
      std::vector<std::uint32_t> without = kept;
      const auto from = without.begin() + static_cast<std::ptrdiff_t>(at);
      without.erase(from, from + static_cast<std::ptrdiff_t>(std::min(chunk, kept.size() - at)));
      if (still(without)) {
        kept = std::move(without);
        smaller = true;
      } else {
        at += chunk;
      }
    }
    if (chunk > 1) {
      chunk = (chunk + 1) / 2;
    } else if (!smaller) {
      break;
    }
  }
  run.only.emplace(kept.begin(), kept.end());
  return run;
}

}  // namespace clusterd::sim
