#include "clusterd/engine/vm/constraints/start_retry.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/nfs/nfs_owners.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

// The stored messages are limited, because every VM may fail on every node at once and the
// replicated state has a size limit.
constexpr std::size_t kMaxMessageBytes = 256;
constexpr std::size_t kMaxMessages = 8;

bool is(const FailedStart* failure, StartErrorClass error_class) {
  return failure != nullptr && class_of(failure->error) == error_class;
}

// QEMU's cause is at the end of libvirt's message, after its command line option.
std::string message_tail(const std::string& message) {
  std::string line = sanitize_line(message);
  constexpr std::string_view kEndOfJsonOption = "}: ";
  if (const auto option = line.rfind(kEndOfJsonOption); option != line.npos) {
    line.erase(0, option + kEndOfJsonOption.size());
  }
  if (line.size() <= kMaxMessageBytes) return line;
  std::size_t begin = line.size() - kMaxMessageBytes;
  const auto continues_character = [](char byte) { return (byte & 0xc0) == 0x80; };
  while (begin < line.size() && continues_character(line[begin])) ++begin;
  return "..." + line.substr(begin);
}

void drop_oldest_message(StartFailures& starts) {
  FailedStart* oldest = nullptr;
  std::size_t messages = 0;
  for (auto& [node, failure] : starts.nodes) {
    if (failure.message.empty()) continue;
    ++messages;
    if (oldest == nullptr || failure.at < oldest->at) oldest = &failure;
  }
  if (messages > kMaxMessages) oldest->message.clear();
}

// Like failed_start, but only a failure since the VM last ran.
const FailedStart* current_failure(const ClusterState& state, const VmState& vm, NodeId node,
                                   ClusterTime now) {
  const auto& since = vm.failures.starts.since;
  const FailedStart* failure = since ? failed_start(state, vm, node, now) : nullptr;
  return failure != nullptr && failure->at >= *since ? failure : nullptr;
}

const FailedStart* latest_failure(const ClusterState& state, const VmState& vm, ClusterTime now) {
  return current_failure(state, vm, vm.failures.starts.last, now);
}

// Returns when the current sweep over all nodes began, or nullopt if the VM does not wait for a
// transient error or has not waited for long enough.
std::optional<ClusterTime> sweep_start(const ClusterState& state, const VmState& vm,
                                       ClusterTime now) {
  const StartFailures& starts = vm.failures.starts;
  if (!starts.since || now < *starts.since + kFirstSweep) return std::nullopt;
  const bool waits = std::any_of(starts.nodes.begin(), starts.nodes.end(), [&](const auto& entry) {
    return is(&entry.second, StartErrorClass::transient) &&
           current_failure(state, vm, entry.first, now) != nullptr;
  });
  if (!waits) return std::nullopt;
  const ClusterTime first = *starts.since + kFirstSweep;
  return first + kSweepInterval * ((now - first) / kSweepInterval);
}

// Returns true if a preempted VM has left a node on which `vm` waits for a transient error to end.
// That VM would return during an attempt elsewhere, and be preempted again if the attempt failed.
bool keeps_preempted_room(const ClusterState& state, const VmState& vm, ClusterTime now) {
  return std::any_of(state.vms.begin(), state.vms.end(), [&](const auto& entry) {
    const VmState& other = entry.second;
    return other.next_cause == Cause::preempted && other.last_host && should_run(other) &&
           is(current_failure(state, vm, other.last_host->node, now), StartErrorClass::transient);
  });
}

Notice meaning_of(StartError error) {
  switch (error) {
    case StartError::image_locked:
      return notice::start_error_image_locked();
    case StartError::resource_busy:
      return notice::start_error_resource_busy();
    case StartError::libvirt_unavailable:
      return notice::start_error_libvirt_unavailable();
    case StartError::interrupted:
      return notice::start_error_interrupted();
    case StartError::network_unavailable:
      return notice::start_error_network_unavailable();
    case StartError::storage_unavailable:
      return notice::start_error_storage_unavailable();
    case StartError::firmware_state:
      return notice::start_error_firmware_state();
    case StartError::secret_missing:
      return notice::start_error_secret_missing();
    case StartError::device_missing:
      return notice::start_error_device_missing();
    case StartError::out_of_memory:
      return notice::start_error_out_of_memory();
    case StartError::unsupported:
      return notice::start_error_unsupported();
    case StartError::timeout:
      return notice::start_error_timeout();
    case StartError::invalid_definition:
      return notice::start_error_invalid_definition();
    case StartError::unrecognized:
      break;
  }
  return notice::start_error_unrecognized();
}

}  // namespace

// ---- recording ---------------------------------------------------------------------------------

bool record_start_failure(const ClusterState& state, VmState& vm, const VmOperation& operation,
                          StartError error, const std::string& message) {
  const NodeId node = operation.executor.node;
  const StartErrorClass error_class = class_of(error);
  // The delay for an invalid definition is shared by all nodes, and grows with each retry.
  const FailedStart* here = current_failure(state, vm, node, state.time);
  const FailedStart* previous =
      error_class == StartErrorClass::vm ? latest_failure(state, vm, state.time) : here;
  const bool is_new = here == nullptr || here->error != error;

  FailedStart failure;
  failure.error = error;
  failure.message = message_tail(message);
  failure.incarnation = state.view.member(node).incarnation;
  failure.at = state.time;
  failure.count = is(previous, error_class) ? previous->count + (here != nullptr ? 1 : 0) : 1;
  failure.retry_at =
      error_class == StartErrorClass::transient
          ? operation.since + kTransientRetry
          : state.time +
                backoff(kFirstSlowRetry, state.config.cluster.timers.failed_retry, failure.count);

  StartFailures& starts = vm.failures.starts;
  if (std::exchange(starts.repaired, false) && error_class == StartErrorClass::node) {
    failure.retry_at = state.time;
  }
  // The lock may have been released while this start was failing (R43).
  if (error == StartError::image_locked && has_released_since(state, operation.since)) {
    failure.retry_at = state.time;
  }
  erase_if(starts.nodes, [&](const auto& entry) { return !state.nodes.contains(entry.first); });
  if (!starts.since) starts.since = state.time;
  ++starts.attempts;
  starts.last = node;
  starts.nodes[node] = std::move(failure);
  drop_oldest_message(starts);
  return is_new;
}

void record_start_success(VmState& vm, NodeId node) {
  StartFailures& starts = vm.failures.starts;
  vm.migration.room = {};
  starts.since.reset();
  starts.attempts = 0;
  starts.repaired = false;
  erase_if(starts.nodes, [&](const auto& entry) {
    return entry.first == node || !is(&entry.second, StartErrorClass::node);
  });
}

// ---- planning ----------------------------------------------------------------------------------

Duration start_error_retention(const Timers& timers) {
  return std::max<Duration>(timers.failed_retry * 6, std::chrono::minutes(10));
}

const FailedStart* failed_start(const ClusterState& state, const VmState& vm, NodeId node,
                                ClusterTime now) {
  const auto found = vm.failures.starts.nodes.find(node);
  if (found == vm.failures.starts.nodes.end()) return nullptr;
  const FailedStart& failure = found->second;
  const Member* member = member_of(state, node);
  const bool same_daemon = member != nullptr && member->incarnation == failure.incarnation;
  // A transient error recurs in each sweep, so an older one is from a node that is no longer tried.
  const Duration retention = is(&failure, StartErrorClass::transient)
                                 ? kSweepInterval * 3
                                 : start_error_retention(state.config.cluster.timers);
  return same_daemon && now - failure.at < retention ? &failure : nullptr;
}

FlatSet<NodeId> nodes_with_start_errors(const ClusterState& state, const VmState& vm,
                                        ClusterTime now) {
  FlatSet<NodeId> nodes;
  // Until the VM runs, its errors may be its own, and each retry would change the reserve.
  if (vm.failures.starts.since) return nodes;
  for (const auto& [node, failure] : vm.failures.starts.nodes) {
    if (is(failed_start(state, vm, node, now), StartErrorClass::node)) nodes.insert(node);
  }
  return nodes;
}

bool is_retry(const ClusterState& state, const VmState& vm, NodeId node, ClusterTime now) {
  return current_failure(state, vm, node, now) != nullptr;
}

const FailedStart* delaying_failure(const ClusterState& state, const VmState& vm, NodeId node,
                                    ClusterTime now) {
  const FailedStart* here = current_failure(state, vm, node, now);
  // The nodes that rejected the domain XML share one delay, so that each retry tries only one node.
  const FailedStart* latest = latest_failure(state, vm, now);
  const bool shared = is(here, StartErrorClass::vm) && is(latest, StartErrorClass::vm);
  if (shared && latest->retry_at > now) return latest;
  return here != nullptr && here->retry_at > now ? here : nullptr;
}

std::optional<Exclusion> start_exclusion(const ClusterState& state, const VmState& vm, NodeId node,
                                         ClusterTime now, Detail detail) {
  const FailedStart* failure = delaying_failure(state, vm, node, now);
  if (failure == nullptr || is(failure, StartErrorClass::transient)) return std::nullopt;
  if (detail == Detail::omit) return Exclusion{node, ExclusionKind::start_failed, std::nullopt};
  return Exclusion{node, ExclusionKind::start_failed,
                   notice::excluded_start_failed(name_of(failure->error))};
}

std::uint64_t retry_rank(const ClusterState& state, const VmState& vm, NodeId node,
                         ClusterTime now) {
  if (vm.failures.starts.nodes.empty()) return 0;
  const FailedStart* failure = failed_start(state, vm, node, now);
  const bool transient = is(failure, StartErrorClass::transient);
  // Nodes that have failed take turns: the least recently tried comes first.
  const std::uint64_t turn =
      failure == nullptr ? 0 : static_cast<std::uint64_t>((failure->at - ClusterTime{}).count());
  const auto sweep = sweep_start(state, vm, now);
  if (!sweep) return transient ? 0 : turn;

  // After an attempt that failed with another error, the sweep returns to a node with a transient
  // error whose retry is due. Otherwise a released disk lock would be noticed too late.
  const bool overdue = transient && failure->retry_at <= now &&
                       !is(latest_failure(state, vm, now), StartErrorClass::transient);
  if (overdue) return 0;
  if (failure == nullptr) return 1;
  if (failure->at < *sweep && (transient || !keeps_preempted_room(state, vm, now))) return 1 + turn;
  constexpr std::uint64_t kSwept = 1ULL << 62;
  return transient ? kSwept : kSwept + turn;
}

bool may_preempt_on(const ClusterState& state, const VmState& vm, NodeId node, ClusterTime now) {
  // One rejection of the definition may come from an older libvirt; a second one confirms it.
  const auto& nodes = vm.failures.starts.nodes;
  const auto rejections = std::count_if(nodes.begin(), nodes.end(), [&](const auto& entry) {
    return is(&entry.second, StartErrorClass::vm) && is_retry(state, vm, entry.first, now);
  });
  if (rejections > 1) return false;
  const FailedStart* failure = current_failure(state, vm, node, now);
  return failure == nullptr || is(failure, StartErrorClass::transient);
}

ClusterTime last_start_failure(const VmState& vm) {
  const StartFailures& starts = vm.failures.starts;
  const auto last = starts.nodes.find(starts.last);
  return starts.since && last != starts.nodes.end() ? last->second.at : ClusterTime{};
}

void schedule_retry(const VmState& vm, ClusterTime now, std::optional<ClusterTime>& next) {
  if (!vm.failures.starts.since) return;
  for (const auto& [node, failure] : vm.failures.starts.nodes) {
    if (failure.retry_at > now) keep_earliest(next, failure.retry_at);
  }
}

// ---- reporting ---------------------------------------------------------------------------------

Notice describe(StartError error, const std::string& message) {
  return notice::start_error(meaning_of(error), name_of(error), message);
}

std::optional<StartErrorReport> report_start_error(const ClusterState& state, const VmState& vm,
                                                   NodeId node, ClusterTime now) {
  const FailedStart* failure = failed_start(state, vm, node, now);
  if (failure == nullptr) return std::nullopt;
  return StartErrorReport{failure->error, node_name(state, node), failure->message, failure->at};
}

std::optional<StartBlockedReport> report_start_blocked(const ClusterState& state, const VmState& vm,
                                                       ClusterTime now) {
  const StartFailures& starts = vm.failures.starts;
  if (!starts.since || !should_run(vm)) return std::nullopt;
  std::optional<std::tuple<bool, ClusterTime, NodeId>> best;
  for (const auto& [node, failure] : starts.nodes) {
    if (!is_retry(state, vm, node, now)) continue;
    const std::tuple key(is(&failure, StartErrorClass::transient), failure.at, node);
    if (!best || *best < key) best = key;
  }
  if (!best) return std::nullopt;
  return StartBlockedReport{*report_start_error(state, vm, std::get<NodeId>(*best), now),
                            *starts.since, starts.attempts};
}

Notice describe(const StartBlockedReport& blocked, const std::string& vm, bool exhausted) {
  const std::string& node = blocked.cause.node;
  const Notice error = describe(blocked.cause.error, blocked.cause.message);
  const StartErrorClass error_class = class_of(blocked.cause.error);
  if (error_class == StartErrorClass::transient) {
    return notice::start_failed_transiently(node, error, kTransientRetry);
  }
  if (!exhausted) return notice::start_failed_trying_next(node, error);
  if (error_class == StartErrorClass::vm) {
    return notice::start_failed_invalid_definition(node, error);
  }
  return notice::start_failed_everywhere(node, error, vm);
}

}  // namespace clusterd
