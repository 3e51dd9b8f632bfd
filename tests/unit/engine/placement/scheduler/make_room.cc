// Tests how the planner makes room by live migration.
#include "clusterd/engine/placement/scheduler/make_room.h"

#include <random>
#include <set>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/notices/room.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace make_room_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;
using Lines = std::vector<std::string>;

struct RoomBench : ClusterBuilder {
  explicit RoomBench(const std::vector<std::uint64_t>& nodes) {
    for (const std::uint64_t memory : nodes) {
      node("n" + std::to_string(state().nodes.size() + 1), {.memory = gib(memory)});
    }
  }

  VmPlan plan() { return plan_vms(state(), state().time); }

  Lines intents() {
    Lines lines;
    for (const Body& intent : plan_vms(state(), state().time, Detail::omit).intents) {
      if (const auto* start = std::get_if<StartVm>(&intent)) {
        lines.push_back(line(start->vm, ActionKind::start, start->on.node));
      } else if (const auto* migration = std::get_if<MigrateVm>(&intent)) {
        lines.push_back(line(migration->vm, ActionKind::migrate, migration->to.node));
      } else {
        lines.push_back(line(std::get<StopVm>(intent).vm, ActionKind::stop, {}));
      }
    }
    return lines;
  }

  // Returns all actions until the cluster is at rest.
  Lines actions() {
    Lines lines;
    for (const PlannedAction& action : forecast(state(), {}, state().time).actions) {
      lines.push_back(line(action.vm, action.kind, action.to));
    }
    return lines;
  }

  std::string line(const VmId& vm, ActionKind kind, std::optional<NodeId> to) {
    const std::string& name = state().vms.at(vm).name;
    if (!to) return name + " stops";
    return name + (kind == ActionKind::start ? " on " : " to ") + node_name(state(), *to);
  }
};

// The VM `big` fits once one of the other two has migrated.
RoomBench fragmented() {
  RoomBench bench({8, 8});
  bench.vm("a", {.on = "n1", .memory = gib(3)}).vm("b", {.on = "n2", .memory = gib(4)});
  bench.vm("big", {.memory = gib(6)});
  return bench;
}

// `first` fits on n1, but `second` fits too only if `mover` migrates there and `first` takes n2.
RoomBench contested() {
  RoomBench bench({4, 12});
  bench.vm("mover", {.on = "n2", .memory = gib(2)});
  bench.vm("first", {.memory = gib(4), .placement = {.anti_affinity = {"mover"}}});
  bench.vm("second", {.memory = gib(2), .placement = {.allow = {"n1"}}});
  return bench;
}

}  // namespace

TEST_CASE("the smallest VM migrates to make room for a VM that fits nowhere") {
  RoomBench bench = fragmented();
  const VmPlan plan = bench.plan();
  const auto& migration = std::get<MigrateVm>(plan.intents.at(0));
  CHECK(migration.cause == Cause::make_room);
  CHECK(migration.room_for == bench.vm_id("big"));
  CHECK(std::get<Waits>(plan.placements.at(0).result).reason == notice::room_planned);
  CHECK(bench.actions() == Lines{"a to n2", "big on n1"});
}

TEST_CASE("only a VM that can migrate live by itself makes room") {
  RoomBench bench = fragmented();
  const std::string reason = GENERATE("never", "restart", "paused", "affinity", "avoid");
  VmPolicy& policy = bench.declaration("a").policy;
  if (reason == "never") policy.migration = MigrationPolicy::never;
  if (reason == "restart") policy.migration = MigrationPolicy::restart;
  if (reason == "paused") bench.vm_state("a").holders.begin()->second.state = DomainState::paused;
  if (reason == "avoid") policy.placement->avoid = {"n2"};
  if (reason == "affinity") {
    policy.placement->affinity = {"c"};
    bench.vm("c", {.on = "n1", .memory = gib(1)});
  }
  CHECK(bench.actions() == Lines{"b to n1", "big on n2"});
}

TEST_CASE("no room is made for a preemptible VM, or for one that may still run on a lost node") {
  RoomBench bench = fragmented();
  SECTION("preemptible") {
    bench.declaration("big").policy.preemptible = true;
  }
  SECTION("lost") {
    bench.node("n3").run("big", "n3").lose("n3");
  }
  CHECK(bench.intents().empty());
  CHECK(std::holds_alternative<NoCandidate>(bench.plan().placements.at(0).result));
}

TEST_CASE("a preemption comes before a migration, and may also complete one") {
  RoomBench bench = fragmented();
  SECTION("alone") {
    bench.declaration("b").policy.preemptible = true;
    CHECK(bench.intents() == Lines{"b stops"});
  }
  SECTION("together") {
    bench.vm("test", {.on = "n1", .memory = gib(4), .preemptible = true});
    CHECK(bench.actions() == Lines{"a to n2", "test stops", "big on n1"});
  }
}

TEST_CASE("a VM that fits directly does not wait for room that is yet to be made") {
  RoomBench bench = fragmented();
  bench.vm("small", {.memory = gib(1), .priority = 1});
  CHECK(bench.intents().at(0) == "small on n1");
}

TEST_CASE("a start that fits waits for a migration that lets another start fit too") {
  RoomBench bench = contested();
  CHECK(bench.intents() == Lines{"mover to n1"});
  CHECK(std::get<Waits>(bench.plan().placements.at(0).result).reason == notice::room_shared);
  CHECK(bench.actions() == Lines{"mover to n1", "first on n2", "second on n1"});
  bench.vm("other", {.memory = gib(1), .placement = {.allow = {"n2"}}});
  CHECK(bench.intents() == Lines{"other on n2", "mover to n1"});
}

TEST_CASE("a start that fits does not wait for a new VM, or for a migration that is doubtful") {
  RoomBench bench = contested();
  SECTION("it is a recovery") {
    bench.vm_state("first").next_cause = Cause::node_lost;
  }
  SECTION("the migration has failed before") {
    bench.vm_state("mover").migration.failed = 1;
  }
  SECTION("it has waited for enough migrations") {
    for (std::uint32_t n = 0; n < kMaxJointMigrations; ++n) {
      claim_room(bench.state(), bench.vm_state("second"));
    }
  }
  CHECK(bench.intents() == Lines{"first on n1"});
}

TEST_CASE("a less important VM does not take the room that has been made so far") {
  RoomBench bench({8, 8});
  bench.vm("a", {.on = "n1", .memory = gib(3)}).vm("b", {.on = "n2", .memory = gib(5)});
  bench.vm("big", {.memory = gib(7)}).vm("small", {.memory = gib(2), .priority = 1});
  claim_room(bench.state(), bench.vm_state("big"));
  SECTION("it waits") {
    CHECK(bench.actions() == Lines{"a to n2", "big on n1"});
  }
  SECTION("it starts on another node at once") {
    bench.node("n3", {.memory = gib(2)});
    CHECK(bench.intents() == Lines{"small on n3", "a to n2"});
  }
}

TEST_CASE("the room that has been made is kept for a while if a node of the plan is unavailable") {
  RoomBench bench({8, 8});
  bench.vm("a", {.on = "n1", .memory = gib(3)}).vm("b", {.on = "n2", .memory = gib(5)});
  bench.vm("big", {.memory = gib(7)}).vm("small", {.memory = gib(2), .priority = 1});
  bench.declaration("b").policy.migration = MigrationPolicy::never;
  claim_room(bench.state(), bench.vm_state("big"));
  const bool source = GENERATE(true, false);
  Member& member = bench.state().view.voters.at(bench.node_id(source ? "n1" : "n2"));
  SECTION("it joins") {
    member.phase = MemberPhase::joining;
  }
  SECTION("it takes its inventory") {
    member.inventory_done = false;
  }
  CHECK(bench.intents().empty());
  CHECK(bench.plan().next == bench.state().time + kRoomOutageTimeout);
  bench.state().time = bench.state().time + kRoomOutageTimeout;
  CHECK(bench.intents() == Lines{source ? "small on n2" : "small on n1"});
}

TEST_CASE("a VM whose failed migration cannot be cleaned up is not part of a plan") {
  RoomBench bench = fragmented();
  bench.node("n3", {.memory = gib(1)});
  for (const char* name : {"a", "b"}) bench.vm_state(name).migration.failed = 1;
  VmOperation& cleanup = bench.vm_state("a").stale_target.emplace();
  cleanup.kind = VmOpKind::migrate_cleanup;
  cleanup.executor = bench.host("n3");
  cleanup.unknown = true;
  CHECK(bench.intents() == Lines{"b to n1"});
}

TEST_CASE("a failed migration leads to another plan, and is repeated only as a last resort") {
  RoomBench bench = fragmented();
  MigrationState& migration = bench.vm_state("a").migration;
  migration.failed = 1;
  migration.problem = notice::external_message("test");
  CHECK(bench.intents() == Lines{"b to n1"});
  bench.declaration("b").policy.migration = MigrationPolicy::never;
  CHECK(bench.intents() == Lines{"a to n2"});
  migration.next = bench.state().time + Duration(1000);
  CHECK(bench.intents().empty());
  CHECK(bench.plan().next == migration.next);
}

TEST_CASE("the number of migrations for one VM is limited") {
  RoomBench bench = fragmented();
  for (std::uint32_t n = 0; n < kMaxRoomMigrations; ++n) {
    CHECK(bench.intents().size() == 1);
    claim_room(bench.state(), bench.vm_state("big"));
  }
  CHECK(bench.intents().empty());
  bench.state().time = bench.plan().next.value();
  CHECK(bench.intents().size() == 1);
}

TEST_CASE("a VM migrates if its anti-affinity blocks a start") {
  RoomBench bench({64, 64, 64});
  bench.vm("a", {.on = "n1"}).vm("new", {.placement = {.allow = {"n1"}}});
  bench.declaration("new").policy.placement->anti_affinity = {"a"};
  CHECK(bench.actions() == Lines{"a to n2", "new on n1"});
  for (const char* name : {"n1", "n2"}) bench.node_declaration(name).labels["rack"] = "left";
  bench.node_declaration("n3").labels["rack"] = "right";
  bench.declaration("new").policy.placement->anti_affinity_by = "rack";
  CHECK(bench.actions() == Lines{"a to n3", "new on n1"});
}

TEST_CASE("room is made for a whole affinity group") {
  RoomBench bench = fragmented();
  bench.declaration("big").domain.size.memory = bench.vm_state("big").size.memory = gib(3);
  bench.vm("mate", {.memory = gib(3), .placement = {.affinity = {"big"}}});
  CHECK(bench.actions() == Lines{"a to n2", "big on n1", "mate on n1"});
}

TEST_CASE("room is made for a drain and for the repair of a rule") {
  RoomBench bench = fragmented();
  bench.node("n3", {.memory = gib(6)}).run("big", "n3");
  SECTION("drain") {
    bench.node_state("n3").maintenance = true;
  }
  SECTION("repair") {
    bench.declaration("big").policy.placement->avoid = {"n3"};
  }
  CHECK(bench.actions() == Lines{"a to n2", "big to n1"});
}

TEST_CASE("room is made for all members of an affinity group that a repair moves") {
  RoomBench bench = fragmented();
  bench.declaration("big").domain.size.memory = bench.vm_state("big").size.memory = gib(3);
  bench.node("n3", {.memory = gib(6)}).run("big", "n3");
  bench.vm("mate", {.on = "n3", .memory = gib(3), .placement = {.affinity = {"big"}}});
  SECTION("from a forbidden node") {
    bench.declaration("big").policy.placement->avoid = {"n3"};
    CHECK(bench.actions() == Lines{"a to n2", "big to n1", "mate to n1"});
  }
  SECTION("to a member that cannot join them") {
    bench.vm("c", {.on = "n1", .memory = gib(1), .placement = {.allow = {"n1"}}});
    bench.declaration("c").policy.placement->affinity = {"big"};
    CHECK(bench.actions() == Lines{"a to n2", "big to n1", "mate to n1"});
  }
}

TEST_CASE("the reserve does not count on migrations, but a forecast shows them") {
  RoomBench bench = fragmented();
  bench.node("n3", {.memory = gib(8)}).run("big", "n3");
  const ClusterState& state = bench.state();
  CHECK(forecast(state, {bench.node_id("n3")}, state.time).feasible);
  CHECK_FALSE(reserve_of(state, state.time).ok);
}

namespace {

// Returns the fewest migrations, up to `limit`, after which the VM passes the checks of a start.
std::optional<std::size_t> fewest_migrations(ClusterState state, const VmId& waiting,
                                             std::size_t limit) {
  using Places = std::map<VmId, NodeId>;
  Places start;
  for (const auto& [id, vm] : state.vms) {
    if (id != waiting) start[id] = vm.holders.begin()->first.node;
  }
  std::set<Places> seen{start};
  std::vector<Places> level{start};
  for (std::size_t length = 0; length <= limit; ++length) {
    for (const Places& places : std::exchange(level, {})) {
      for (const auto& [id, node] : places) {
        state.vms.at(id).holders = {{{node, state.nodes.at(node).boot}, {DomainState::running}}};
      }
      for (const auto& [node, unused] : state.nodes) {
        if (!check_constraints(state, waiting, node, state.time)) return length;
        for (const auto& [id, from] : places) {
          Places after = places;
          after[id] = node;
          if (length == limit || seen.contains(after)) continue;
          if (check_constraints(state, id, node, state.time)) continue;
          seen.insert(after);
          level.push_back(std::move(after));
        }
      }
    }
  }
  return std::nullopt;
}

}  // namespace

TEST_CASE("replanning after each migration needs as few migrations as exhaustive search") {
  constexpr std::size_t kLimit = 4;
  std::size_t longest = 0;
  for (std::uint64_t seed = 0; seed < cases(150); ++seed) {
    CAPTURE(seed);
    std::mt19937_64 random(seed);
    const auto any_node = [&] { return "n" + std::to_string(1 + random() % 3); };
    RoomBench bench({10, 11, 12});
    bench.vm("v0", {.memory = gib(6 + random() % 4)});
    for (std::size_t attempt = 0; attempt < 7; ++attempt) {
      const std::size_t count = bench.state().vms.size();
      const std::string name = "v" + std::to_string(count);
      VmOptions options{.memory = gib(2 + random() % 4)};
      if (random() % 4 == 0) options.placement.avoid = {any_node()};
      const std::string other = "v" + std::to_string(random() % count);
      if (random() % 3 == 0) options.placement.anti_affinity = {other};
      const std::string node = any_node();
      RoomBench larger = bench;
      const ClusterState& state = larger.vm(name, options).state();
      if (check_constraints(state, larger.vm_id(name), larger.node_id(node), state.time)) continue;
      larger.run(name, node);
      bench = larger;
    }
    const auto expected = fewest_migrations(bench.state(), bench.vm_id("v0"), kLimit);
    const Lines actions = bench.actions();
    CAPTURE(actions);
    if (expected) {
      REQUIRE(actions.size() == *expected + 1);
      longest = std::max(longest, *expected);
    } else {
      REQUIRE((actions.empty() || actions.size() > kLimit + 1));
    }
    if (!actions.empty()) REQUIRE(actions.back().starts_with("v0 on"));
  }
  CHECK(longest >= 2);
}

}  // namespace make_room_test
