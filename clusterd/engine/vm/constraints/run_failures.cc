#include "clusterd/engine/vm/constraints/run_failures.h"

#include <algorithm>
#include <chrono>
#include <cstddef>

#include "clusterd/base/text.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/notices/run_failures.h"

namespace clusterd {
namespace {

// The number of VMs whose failures are held against all VMs. One short fault of a source aborts
// both of its parallel migrations, so transfers need one more.
constexpr std::size_t kVmsNotStarted = 2;
constexpr std::size_t kVmsNotReceived = 3;
constexpr std::uint32_t kRepeatedFailures = 2;  // of one VM, which are held against only that VM
// A migration that succeeds later than this after its retry was due is unrelated to the failure.
constexpr Duration kRetryWindow = std::chrono::minutes(10);

// The readiness checks find a missing resource, and also notice when it is back.
bool may_be_fault_of_host(StartError error) {
  return error == StartError::out_of_memory || error == StartError::unsupported ||
         error == StartError::timeout || error == StartError::unrecognized;
}

std::size_t count_sound_vms(const RunFailures& failures, bool only_starts) {
  return static_cast<std::size_t>(std::ranges::count_if(failures.vms, [&](const auto& entry) {
    return entry.second.ran_elsewhere && (entry.second.failed_to_start || !only_starts);
  }));
}

bool concerns_all_vms(const RunFailures& failures) {
  return failures.test_failed || count_sound_vms(failures, true) >= kVmsNotStarted ||
         count_sound_vms(failures, false) >= kVmsNotReceived;
}

// Applies `change` to the node's record, and adds an event if that raises or ends its alarm.
template <class Change>
void change_record(ClusterState& state, NodeId id, Change change) {
  const auto node = state.nodes.find(id);
  if (state.feature_level < kRunFailuresLevel || node == state.nodes.end()) return;
  RunFailures& failures = node->second.proofs.run_failures;
  const bool before = concerns_all_vms(failures);
  change(failures);
  if (concerns_all_vms(failures) == before) return;
  const std::string name = node_name(state, id);
  record(state, EventKind::condition, id, std::nullopt,
         before ? notice::node_runs_vms_again(name)
                : notice::alarm_node_starts_failing(name, general_run_failure(node->second)));
}

void add_failure(ClusterState& state, NodeId node, const VmId& vm, const RunFailure& added,
                 const std::string& error) {
  change_record(state, node, [&](RunFailures& failures) {
    erase_if(failures.vms, [&](const auto& entry) {
      return !entry.second.ran_elsewhere && !state.vms.contains(entry.first);
    });
    if (!failures.vms.contains(vm) && failures.vms.size() >= kMaxRunFailures) {
      // VMs that fail everywhere must not displace the evidence against the node.
      const auto unproven = std::ranges::find_if(
          failures.vms, [](const auto& entry) { return !entry.second.ran_elsewhere; });
      if (!added.ran_elsewhere || unproven == failures.vms.end()) return;
      failures.vms.erase(VmId(unproven->first));
    }
    RunFailure& failure = failures.vms[vm];
    failure.count += added.count;
    failure.failed_to_start = failure.failed_to_start || added.failed_to_start;
    failure.ran_elsewhere = failure.ran_elsewhere || added.ran_elsewhere;
    if (!error.empty() && !failures.test_failed) {
      failures.detail = sanitize_line(error, kRunFailureDetail);
    }
  });
}

void clear_failures(ClusterState& state, NodeId node) {
  change_record(state, node, [](RunFailures& failures) { failures = {}; });
}

}  // namespace

void record_started_vm(ClusterState& state, const VmId& id, const VmState& vm, NodeId node) {
  clear_failures(state, node);
  // If it has failed here too, the cause was probably its own, and has ended on all nodes.
  if (is_retry(state, vm, node, state.time)) return;
  for (const auto& [other, failure] : vm.failures.starts.nodes) {
    if (!is_retry(state, vm, other, state.time) || !may_be_fault_of_host(failure.error)) continue;
    add_failure(state, other, id,
                {.count = failure.count, .failed_to_start = true, .ran_elsewhere = true},
                failure.message);
  }
}

void record_received_vm(ClusterState& state, const VmId& id, const VmState& vm, NodeId node) {
  clear_failures(state, node);
  const MigrationState& migration = vm.migration;
  const bool has_failed_here = std::ranges::count(migration.failed_targets, node) != 0;
  if (has_failed_here || state.time > migration.next + kRetryWindow) return;
  for (const NodeId other : migration.failed_targets) {
    if (!state.nodes.contains(other)) continue;
    // record_failed_receipt() may have counted this failure already.
    const auto& known = state.nodes.at(other).proofs.run_failures.vms;
    const bool is_counted = known.contains(id) && !known.at(id).ran_elsewhere;
    add_failure(state, other, id, {.count = is_counted ? 0U : 1U, .ran_elsewhere = true}, "");
  }
}

void record_failed_receipt(ClusterState& state, const VmId& id, NodeId node,
                           const std::string& error) {
  add_failure(state, node, id, {.count = 1, .failed_to_start = true}, error);
}

void record_passed_test(ClusterState& state, NodeId node) {
  clear_failures(state, node);
}

void record_failed_test(ClusterState& state, NodeId node, const std::string& error) {
  change_record(state, node, [&](RunFailures& failures) {
    failures.test_failed = true;
    failures.detail = sanitize_line(error, kRunFailureDetail);
  });
}

std::optional<Notice> general_run_failure(const NodeState& node) {
  const RunFailures& failures = node.proofs.run_failures;
  if (!concerns_all_vms(failures)) return std::nullopt;
  const std::string& error = failures.detail;
  if (failures.test_failed) return notice::run_test_failed(error);
  return notice::run_failures_of_vms(count_sound_vms(failures, false), error);
}

bool fails_to_run(const NodeState& node, const VmId& vm) {
  const RunFailures& failures = node.proofs.run_failures;
  const auto own = failures.vms.find(vm);
  return (own != failures.vms.end() && own->second.count >= kRepeatedFailures) ||
         concerns_all_vms(failures);
}

Notice describe_run_failure(const NodeState& node, const VmId& vm) {
  if (const auto general = general_run_failure(node)) return notice::excluded_run_failures(general);
  return notice::excluded_run_failures(
      notice::run_failures_of_vm(node.proofs.run_failures.vms.at(vm).count));
}

}  // namespace clusterd
