// Properties of random changes that are planned and executed against the engine.
#include <fmt/core.h>

#include <list>
#include <map>

#include "clusterd/model/config/sections.h"
#include "clusterd/model/config/storage_queries.h"
#include "tests/support/cases.h"
#include "tests/support/planned_cluster.h"
#include "tests/support/random_value.h"

namespace change_plan_properties_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// A directory of files that a user edits. Its VMs name only VMs that were added earlier.
class RandomFiles {
 public:
  RandomFiles(Prng& prng, std::string prefix) : prng_(prng), prefix_(std::move(prefix)) {}

  void edit(bool prunes) {
    for (auto count = prng_.below(3); count < 3; ++count) {
      if (vms_.empty() || prng_.below(2) == 0) {
        add_vm();
        continue;
      }
      Vm& vm = vms_[prng_.below(vms_.size())];
      const auto choice = prng_.below(5);
      if (choice == 0) vm.priority = prng_.below(1000);
      if (choice == 1) vm.disks[random_target()] = "size: 2GiB";
      if (choice == 2 && vm.disks.size() > 1) vm.disks.erase(std::prev(vm.disks.end()));
      if (choice == 3) memory_ = 1 + prng_.below(2);
      if (choice == 4 && prunes && vms_.size() > 1 && vms_.back().is_stopped) vms_.pop_back();
    }
  }

  [[nodiscard]] config::ChangeIntent intent() const {
    std::string text =
        fmt::format("profiles:\n  {}: {{ memory: {}GiB }}\nvms:\n", prefix_, memory_);
    for (const Vm& vm : vms_) {
      text += fmt::format("  {}:\n    profile: {}\n    priority: {}\n    state: {}\n{}    disks:\n",
                          vm.name, prefix_, vm.priority, vm.is_stopped ? "stopped" : "running",
                          vm.keys);
      for (const auto& [target, keys] : vm.disks) {
        text += fmt::format("      {}: {{ {} }}\n", target, keys);
      }
    }
    return intent_from(text);
  }

 private:
  struct Vm {
    std::string name;
    bool is_stopped = false;
    std::uint64_t priority = 500;
    std::string keys{};
    std::map<std::string, std::string> disks{};
  };

  std::string random_target() { return std::string("vd") + "bcd"[prng_.below(3)]; }

  void add_vm() {
    Vm vm{fmt::format("{}-{}", prefix_, added_++), prng_.below(2) == 0};
    vm.disks["vda"] = prng_.below(2) == 0 ? "size: 1GiB" : "image: /images/a";
    if (prng_.below(3) == 0) vm.keys += "    cloud_init: {}\n";
    if (!vms_.empty()) {
      const Vm& other = vms_[prng_.below(vms_.size())];
      const auto rule = prng_.below(4);
      if (rule == 0) vm.keys += "    start_after: " + other.name + "\n";
      if (rule == 1) vm.keys += "    placement: { anti_affinity: " + other.name + " }\n";
    }
    vms_.push_back(std::move(vm));
  }

  Prng& prng_;
  const std::string prefix_;
  std::vector<Vm> vms_;
  std::uint64_t memory_ = 1;
  int added_ = 0;
};

struct SeededCluster : PlannedCluster {
  Prng prng;

  explicit SeededCluster(std::uint64_t seed) : prng(seed) {
    state().config.cluster.admission = Admission::warn;  // random rules can break the reserve
    if (seed % 3 == 0) state().feature_level = 3;
  }
};

// Interleaves the steps of the commands and the ends of their orders.
void run_together(Prng& prng, std::list<PlannedCommand>& commands, bool fails) {
  const auto has_ended = [](const PlannedCommand& one) { return one.result.has_value(); };
  while (!std::ranges::all_of(commands, has_ended)) {
    PlannedCommand& command =
        *std::next(commands.begin(), static_cast<std::ptrdiff_t>(prng.below(commands.size())));
    if (command.open.empty() || prng.below(2) == 0) {
      command.step();
      continue;
    }
    const bool is_failure = fails && prng.below(4) == 0;
    command.end_order(prng.below(command.open.size()),
                      is_failure ? VolumeOutcome::failed : VolumeOutcome::created);
  }
}

void require_empty_plan(PlannedCluster& cluster, const config::ChangeIntent& intent) {
  const config::ChangePlan plan = cluster.plan(intent);
  REQUIRE(plan.stage == config::PlanStage::idle);
  REQUIRE(plan.removals.empty());
  REQUIRE(plan.volumes.steps.empty());
  REQUIRE(plan.volumes.orders.empty());
}

}  // namespace

TEST_CASE("applying a plan leaves an empty plan, also after failed attempts") {
  for (std::uint64_t seed = 1; seed <= cases(40); ++seed) {
    INFO("seed " << seed);
    SeededCluster cluster(seed);
    RandomFiles files(cluster.prng, "vm");
    for (int round = 0; round < 5; ++round) {
      files.edit(true);
      config::ChangeIntent intent = files.intent();
      intent.request.upsert.nodes = cluster.stored().nodes;
      intent.prune = true;
      for (const bool fails : {true, true, false}) {
        std::list<PlannedCommand> command;
        command.emplace_back(cluster, intent, 1 + cluster.prng.below(4));
        run_together(cluster.prng, command, fails);
        if (command.front().finish().code == ReplyCode::done) break;
        REQUIRE(fails);
      }
      require_empty_plan(cluster, intent);
      // No attempt has left a volume behind.
      for (const auto& [name, record] : cluster.state().volumes.records) REQUIRE(!record.pristine);
    }
  }
}

TEST_CASE("commands that change different VMs at the same time all succeed") {
  for (std::uint64_t seed = 1; seed <= cases(15); ++seed) {
    INFO("seed " << seed);
    SeededCluster cluster(seed);
    std::list<RandomFiles> users;
    for (const char* prefix : {"a", "b", "c", "d"}) users.emplace_back(cluster.prng, prefix);
    for (int round = 0; round < 3; ++round) {
      std::list<PlannedCommand> commands;
      for (RandomFiles& files : users) {
        files.edit(false);
        const config::ChangeIntent intent = files.intent();
        // A removal together with a change of a shared object tolerates no other change.
        if (!cluster.plan(intent).removals.empty()) {
          config::ChangeIntent shared;
          shared.request.upsert.profiles = intent.request.upsert.profiles;
          apply_planned(cluster, shared);
        }
        commands.emplace_back(cluster, intent, 1 + cluster.prng.below(4));
      }
      run_together(cluster.prng, commands, false);
      for (PlannedCommand& command : commands) REQUIRE(command.finish().code == ReplyCode::done);
      for (const RandomFiles& files : users) require_empty_plan(cluster, files.intent());
    }
  }
}

}  // namespace change_plan_properties_test
