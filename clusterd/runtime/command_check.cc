#include "clusterd/runtime/command_check.h"

#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/codec/validate.h"
#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/commands/authorize.h"
#include "clusterd/engine/admin/commands/node_observer.h"
#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/data/backup/apply_backups.h"
#include "clusterd/engine/data/backup/job_commands.h"
#include "clusterd/engine/data/backup/snapshot_jobs.h"
#include "clusterd/engine/data/plan_tests/apply_site_tests.h"
#include "clusterd/engine/data/restore/apply_restore.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/shared_instant.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/reserve/decision.h"
#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/model/config/relations.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/console.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

Role least_role_for(const ClusterState& state, const ControlRequest& request) {
  const Principal any_operator{"", {RoleBinding{Role::operator_}}};
  return authorize(state, any_operator, request) ? Role::administrator : Role::operator_;
}

// This layer has no XML parser, so any doubt counts as a screen. The VM's node has the last word.
bool may_have_screen(const Configuration& config, const std::string& vm) {
  const auto declared = config.vms.find(vm);
  if (declared == config.vms.end()) return true;
  const auto stored = config.domain_xml.find(declared->second.domain.xml);
  if (stored == config.domain_xml.end()) return true;
  const std::string xml = stored->second.text();
  for (std::size_t at = 0; (at = xml.find("<graphics", at)) != std::string::npos; ++at) {
    if (xml.find("vnc", at) < xml.find('>', at)) return true;
  }
  return false;
}

class CommandTrial {
 public:
  // With `projected`, which must be a copy of `state`, each command finds the effects of the
  // earlier ones.
  CommandTrial(const ClusterState& state, ClusterState* projected, const LocalView& local,
               ClusterTime now, const Principal* principal, ScratchState& scratch, Duration& budget)
      : present_(state),
        projected_(projected),
        state_(projected != nullptr ? *projected : state),
        local_(local),
        now_(now),
        principal_(principal),
        scratch_(scratch),
        budget_(budget) {}

  [[nodiscard]] CommandForecast run(const ControlRequest& request) {
    CommandForecast refused{{ReplyCode::usage, {notice::query_not_read_only()}}};
    if (!is_current(local_) || !present_.view.voters.contains(local_.node)) return refused;
    if (principal_ != nullptr && authorize(present_, *principal_, request)) return refused;
    const bool sees_causes = principal_ == nullptr || is_unlimited(*principal_);
    forecast_ = refused;
    const std::optional<Notice> rejection = std::visit(*this, request);
    if (!rejection) {
      forecast_.reply.payload = std::string(yaml_value(least_role_for(present_, request)));
      if (!sees_causes) forecast_.warning.reset();
      return forecast_;
    }
    if (*rejection != notice::query_not_read_only && sees_causes) {
      refused.reply = {ReplyCode::rejected, {*rejection}};
      hide_query_digests(refused.reply.notices);
    }
    return refused;
  }

  // Each operator returns why its request would be rejected, or nullopt.

  std::optional<Notice> operator()(const VmCommand& request) {
    const auto vm = declared_vm(request.name);
    if (!vm || request.group) return notice::unknown_vm(request.name);
    VmCommandEntry entry;
    entry.vm = *vm;
    entry.kind = request.kind;
    entry.as_task = request.as_task;
    if (principal_ != nullptr && principal_->role() != Role::administrator) {
      entry.authorized_for = state_.config.version;
    }
    if (!request.to.empty()) {
      entry.to = node_by_name(state_, request.to);
      if (!entry.to) return unknown_node_notice(state_, request.to);
    }
    entry.decision = decision_for(state_);
    if (request.kind == VmCommandKind::migrate) return try_migration(std::move(entry));
    if (new_demand(state_.vms.at(*vm), request.kind, now_)) decide(entry);
    return try_entry(std::move(entry));
  }

  std::optional<Notice> operator()(const NodeCommand& request) const {
    const auto node = node_by_name(state_, request.name);
    if (!node) return unknown_node_notice(state_, request.name);
    NodeCommandEntry entry;
    entry.host = NodeBoot{*node, state_.nodes.at(*node).boot};
    entry.kind = request.kind;
    entry.force = request.force;
    entry.decision = decision_for(state_);
    return try_entry(std::move(entry));
  }

  std::optional<Notice> operator()(const BackupCommand& request) const {
    auto entry = entry_for(state_, request);
    if (const auto* problem = std::get_if<Notice>(&entry)) return *problem;
    return try_entry(std::get<BackupCommandEntry>(std::move(entry)));
  }

  // An order needs the disks of the point, which only its repository knows. A request without one
  // passes the same checks of the VM first, and then finds no partial disks.
  std::optional<Notice> operator()(const RestoreRequest& request) const {
    auto rejection = try_entry(RestoreCommandEntry{request, 0, ""});
    if (rejection == notice::restore_nothing_to_accept) return std::nullopt;
    return rejection;
  }

  // The handler also waits for the silence of the other site, which begins only with the command.
  std::optional<Notice> operator()(const SiteCommand& given) const {
    const auto completed = with_default_point(state_, given, local_.replication);
    if (const auto* problem = std::get_if<Notice>(&completed)) return *problem;
    const auto& request = std::get<SiteCommand>(completed);
    const auto difference = disk_difference(state_, request, local_.replication);
    if (difference && !request.accept_disks) return notice::plan_disks_unconfirmed(*difference);
    return site_command_blocker(state_, request);
  }

  std::optional<Notice> operator()(const OpenConsole& request) const {
    const auto vm = declared_vm(request.vm);
    if (!vm) return notice::unknown_vm(request.vm);
    // During a migration, the viewer waits for the screen on the new node.
    if (!active_on(state_.vms.at(*vm))) return notice::console_vm_inactive(request.vm);
    if (!may_have_screen(state_.config, request.vm)) return notice::console_no_vnc();
    return std::nullopt;
  }

  std::optional<Notice> operator()(const SnapshotCommand& request) const {
    return try_entry(SnapshotCommandEntry{request});
  }
  std::optional<Notice> operator()(const SiteTestRequest& request) const {
    return try_entry(SiteTestCommand{request});
  }
  std::optional<Notice> operator()(const CancelTask& request) const {
    return try_entry(CancelTaskEntry{request.id});
  }
  std::optional<Notice> operator()(const AcknowledgeAlarm& request) const {
    return try_entry(AcknowledgeAlarmEntry{request});
  }
  std::optional<Notice> operator()(const UnacknowledgeAlarm& request) const {
    return try_entry(UnacknowledgeAlarmEntry{request});
  }
  template <class Other>
  std::optional<Notice> operator()(const Other&) const {
    return notice::query_not_read_only();
  }

 private:
  [[nodiscard]] std::optional<VmId> declared_vm(const std::string& name) const {
    const auto vm = vm_by_name(state_, name);
    if (!vm || state_.vms.at(*vm).tombstone) return std::nullopt;
    return vm;
  }

  // Replaces the decision, which admits the command, with that of the node that would propose it.
  void decide(VmCommandEntry& entry) {
    forecast_.skipped_admission = budget_ <= Duration(0);
    if (forecast_.skipped_admission) return;
    const auto began = std::chrono::steady_clock::now();
    // A scratch state cannot follow a state that no replica has had.
    const Body prepared = projected_ != nullptr
                              ? prepare_proposal(state_, Body(entry), now_)
                              : prepare_proposal(state_, Body(entry), now_, scratch_);
    budget_ -= std::chrono::ceil<Duration>(std::chrono::steady_clock::now() - began);
    entry.decision = std::get<VmCommandEntry>(prepared).decision;
    if (entry.decision) forecast_.warning = entry.decision->warning;
  }

  // The earlier VMs may not have left when the command arrives, so the target must suit both
  // states.
  [[nodiscard]] std::variant<Chosen, NoCandidate> choose_target(const VmCommandEntry& entry) const {
    auto best = find_destination(state_, entry.vm, entry.to, now_);
    const auto* later = std::get_if<Chosen>(&best);
    if (moved_.empty() || later == nullptr) return best;
    if (!check_destination(present_, entry.vm, later->node, now_)) return best;
    best = find_destination(present_, entry.vm, entry.to, now_);
    const auto* sooner = std::get_if<Chosen>(&best);
    if (sooner == nullptr) return best;
    return find_destination(state_, entry.vm, sooner->node, now_);
  }

  [[nodiscard]] std::optional<Notice> try_migration(VmCommandEntry entry) {
    const VmId id = entry.vm;
    const VmState& vm = state_.vms.at(id);
    if (moved_.contains(id)) {
      forecast_.follows = true;
      forecast_.target = node_name(state_, vm.holders.begin()->first.node);
      return std::nullopt;
    }
    std::optional<NodeId> target;
    if (vm.migration.requested) {
      target = vm.migration.requested->to;  // the command can only join that request
    } else if (!vm.operation && !check_migrate_command(state_, entry)) {
      const auto destination = choose_target(entry);
      if (const auto* none = std::get_if<NoCandidate>(&destination)) {
        return notice::migrate_no_target(vm.name, describe(state_, *none));
      }
      target = std::get<Chosen>(destination).node;
      entry.to = entry.decision->target = target;
      entry.decision->generation = vm.generation;
      decide(entry);
    }
    if (auto rejection = try_entry(std::move(entry))) return rejection;
    if (!target) return std::nullopt;
    forecast_.target = node_name(state_, *target);
    if (projected_ != nullptr) project_arrival(id, *target);
    return std::nullopt;
  }

  // A migration that waits reserves nothing, so all VMs would otherwise get the same best node.
  void project_arrival(const VmId& leader, NodeId target) {
    const Member* host = synced_member(state_, target);
    if (host == nullptr) return;
    std::vector<VmId> group = Relations(state_.config).of(leader).group;
    if (group.empty()) group.push_back(leader);
    for (const VmId& id : group) {
      VmState& vm = projected_->vms.at(id);
      if (!vm.migration.requested || vm.operation || vm.holders.size() != 1) continue;
      vm.holders = {{NodeBoot{target, host->boot}, vm.holders.begin()->second}};
      vm.migration.requested.reset();
      moved_.insert(id);
    }
  }

  template <class Entry>
  [[nodiscard]] std::optional<Notice> try_entry(Entry entry) const {
    const auto apply = [&](ClusterState& copy) -> std::optional<Notice> {
      copy.position.index = copy.position.index.next();
      // With the id of an earlier command, a handler would take it for a repetition.
      entry.command = std::numeric_limits<std::uint64_t>::max() - copy.position.index.value;
      const Message header{copy.position.epoch, {}, copy.time, {}};
      ApplyContext context{copy, kNodeObserver, local_.node, header,
                           OpId{copy.position.epoch, copy.position.index}};
      return on(context, entry);
    };
    if (projected_ == nullptr) return scratch_.with_copy_of(state_, apply);
    std::optional<Notice> rejection = apply(*projected_);
    settle_tasks(*projected_, false);
    return rejection;
  }

  const ClusterState& present_;
  ClusterState* projected_;
  const ClusterState& state_;  // the one in which the next command is tried
  const LocalView& local_;
  ClusterTime now_;
  const Principal* principal_;
  ScratchState& scratch_;
  Duration& budget_;
  std::set<VmId> moved_;      // to their targets, in `projected_`
  CommandForecast forecast_;  // of the command that is being tried
};

}  // namespace

ControlReply check_command(const ControlRequest& request, const ClusterState& state,
                           const LocalView& local, ClusterTime now, const Principal* principal,
                           ScratchState* scratch) {
  ScratchState own;
  Duration no_budget{0};
  CommandTrial trial(state, nullptr, local, now, principal, scratch != nullptr ? *scratch : own,
                     no_budget);
  return trial.run(request).reply;
}

std::vector<CommandForecast> forecast_commands(const std::vector<ControlRequest>& requests,
                                               const ClusterState& state, const LocalView& local,
                                               ClusterTime now, const Principal* principal,
                                               ScratchState* scratch, Duration& budget) {
  std::optional<ClusterState> projected;
  if (requests.size() > 1) projected = state;
  ScratchState own;
  CommandTrial trial(state, projected ? &*projected : nullptr, local, now, principal,
                     scratch != nullptr ? *scratch : own, budget);
  std::vector<CommandForecast> forecasts;
  for (const ControlRequest& request : requests) {
    if (const auto problem = validate(request)) {
      forecasts.push_back({{ReplyCode::usage, {notice::control_request_invalid(*problem)}}});
    } else {
      forecasts.push_back(trial.run(request));
    }
  }
  return forecasts;
}

}  // namespace clusterd
