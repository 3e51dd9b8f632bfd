#include "clusterd/engine/vm/constraints/run_failures.h"

#include "tests/support/catch.h"

namespace clusterd::run_failures_test {
namespace {

struct ThreeNodes {
  static constexpr NodeId kSource{1};
  static constexpr NodeId kBroken{2};
  static constexpr NodeId kSound{3};
  ClusterState state;

  ThreeNodes() {
    state.feature_level = kRunFailuresLevel;
    for (const NodeId id : {kSource, kBroken, kSound}) state.nodes[id].name = "node";
    for (std::uint8_t number = 1; number <= 3; ++number) state.vms[vm(number)].name = "vm";
  }
  static VmId vm(std::uint8_t number) {
    VmId id;
    id.uuid.bytes[0] = number;
    return id;
  }
  [[nodiscard]] const NodeState& broken() const { return state.nodes.at(kBroken); }
  void receive(std::uint8_t number, std::vector<NodeId> failed_targets) {
    VmState moved;
    moved.migration.failed_targets = std::move(failed_targets);
    record_received_vm(state, vm(number), moved, kSound);
  }
};

TEST_CASE_METHOD(ThreeNodes, "run failures: nothing is recorded below their feature level") {
  state.feature_level = kRunFailuresLevel - 1;
  record_failed_test(state, kBroken, "no BIOS");
  record_failed_receipt(state, vm(1), kBroken, "no BIOS");
  CHECK(broken().proofs.run_failures.empty());
  CHECK(state.history.empty());
}

TEST_CASE_METHOD(ThreeNodes, "run failures: a failure and its confirmation count once") {
  record_failed_receipt(state, vm(1), kBroken, "no BIOS");
  receive(1, {kBroken});
  CHECK_FALSE(fails_to_run(broken(), vm(1)));
  record_failed_receipt(state, vm(2), kBroken, "no BIOS");
  CHECK_FALSE(general_run_failure(broken()));
  receive(2, {kBroken});
  CHECK(fails_to_run(broken(), vm(3)));
}

TEST_CASE_METHOD(ThreeNodes, "run failures: a fault of the source counts against no target") {
  for (std::uint8_t number = 1; number <= 5; ++number) receive(number, {kBroken, kSound});
  CHECK(broken().proofs.run_failures.empty());
}

TEST_CASE_METHOD(ThreeNodes, "run failures: a success long after the failure proves nothing") {
  state.time = ClusterTime{} + std::chrono::hours(1);
  receive(1, {kBroken});
  CHECK(broken().proofs.run_failures.empty());
}

TEST_CASE_METHOD(ThreeNodes, "run failures: the record of a node is bounded") {
  for (std::uint8_t number = 1; number <= 100; ++number) receive(number, {kBroken});
  CHECK(broken().proofs.run_failures.vms.size() == kMaxRunFailures);
  CHECK(general_run_failure(broken()));
}

}  // namespace
}  // namespace clusterd::run_failures_test
