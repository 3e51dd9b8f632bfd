#include "clusterd/engine/admin/commands/request_tracker.h"

#include <algorithm>
#include <limits>
#include <utility>
#include <vector>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/cluster/fencing/fence_levels.h"
#include "clusterd/engine/data/backup/job_commands.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/shared_instant.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/placement/migration/copy_progress.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/site_status.h"

namespace clusterd {
namespace {

// Returns the lowest feature level whose daemons take the command for valid.
std::uint32_t level_of_command(const Body& body) {
  const auto* vm = std::get_if<VmCommandEntry>(&body);
  if (vm != nullptr && vm->kind == VmCommandKind::reset_health) return kGuestRecordLevel;
  const auto* job = std::get_if<VolumeCommandEntry>(&body);
  if (job != nullptr && !is_name(job->order.volume.name)) return kVolumeSurveyLevel;
  if (job != nullptr && job->order.action >= VolumeAction::grow) return kDiskMoveLevel;
  if (job != nullptr && job->order.content.clone && job->order.content.clone->snapshot.empty()) {
    return kDiskMoveLevel;
  }
  return level_of(body);
}

// A decision may take a few tenths of a second, and a daemon that acknowledges log entries too late
// must exit and rejoin (R13).
constexpr int kDecisionsPerStep = 4;
constexpr Duration kProgressRepeat{10000};

void send_reply(StepContext& context, ClientId client, ReplyCode code, Notice what) {
  context.emit(Reply{client, ControlReply{code, {std::move(what)}}});
}

void send_progress(StepContext& context, ClientId client, Notice what) {
  context.emit(Reply{client, ControlReply{ReplyCode::done, {std::move(what)}, {}, true}});
}

void reject_request(StepContext& context, ClientId client, Notice reason) {
  send_reply(context, client, ReplyCode::rejected, std::move(reason));
}

bool announces_own_shutdown(const ControlRequest& request) {
  const auto* command = std::get_if<NodeCommand>(&request);
  return command != nullptr && command->kind == NodeCommandKind::drain && command->for_shutdown &&
         command->this_node;
}

WaitForTask follow_task(bool wait) {
  return {wait ? TaskGoal::result : TaskGoal::accepted};
}

void merge_reply(ControlReply& reply, const ControlReply& other) {
  reply.notices.insert(reply.notices.end(), other.notices.begin(), other.notices.end());
  reply.code = std::max(reply.code, other.code);
  reply.payload += other.payload;
}

void request_fence_test(StepContext& context, ClientId client, const TestFencing& request) {
  const ClusterState& state = context.state();
  if (!request.node.empty() && !node_by_name(state, request.node)) {
    return reject_request(context, client, unknown_node_notice(state, request.node));
  }
  RunFenceTest test;
  test.client = client;
  test.hosts = host_uuids(state);
  for (const auto& [id, node] : state.nodes) {
    if (!request.node.empty() && node.name != request.node) continue;
    if (auto levels = fence_levels_to_check(state, id); !levels.empty()) {
      test.nodes.emplace(node.name, std::move(levels));
    }
  }
  if (test.nodes.empty()) {
    return reject_request(context, client, notice::fence_test_no_device(request.node));
  }
  context.emit(std::move(test));
}

// A large group may take minutes to decide. Its first commands are sent after this time, so that it
// makes progress even if the client gives up.
constexpr Duration kMaxBatchDelay{10000};

// Returns whether a command is sent ahead of earlier ones. No pending start or drain can undo it.
bool is_urgent(const Body& body) {
  if (const auto* node = std::get_if<NodeCommandEntry>(&body)) {
    return node->kind != NodeCommandKind::drain && node->kind != NodeCommandKind::undrain;
  }
  const auto* cluster = std::get_if<ClusterCommandEntry>(&body);
  return cluster != nullptr &&
         (cluster->kind == ClusterCommandKind::disarm || cluster->kind == ClusterCommandKind::arm);
}

// Returns the length of the longest `start_after` chain below a VM. Such chains have no cycle.
int start_depth(const Configuration& config, const std::string& name,
                std::map<std::string, int>& known) {
  const auto [entry, is_new] = known.try_emplace(name, 0);
  const auto vm = config.vms.find(name);
  if (!is_new || vm == config.vms.end()) return entry->second;
  if (const auto* earlier = effective_value(config, vm->second, &VmPolicy::start_after)) {
    for (const std::string& other : *earlier) {
      entry->second = std::max(entry->second, 1 + start_depth(config, other, known));
    }
  }
  return entry->second;
}

// Each VM of a group has its own entry, and the coordinator may act between two of them. A VM must
// therefore get its command after the VMs for which it has to wait.
void sort_for_command(const ClusterState& state, VmCommandKind kind, std::vector<VmId>& vms) {
  std::map<std::string, int> depths;
  const int direction = is_stop(kind) ? -1 : 1;
  std::ranges::stable_sort(vms, {}, [&](const VmId& vm) {
    return direction * start_depth(state.config, state.vms.at(vm).name, depths);
  });
}

// A repeated `disarm` counts as a success for the client, so it needs the warning of the first.
ControlReply rejection_reply(const ClusterState& state, const Body& body, const Notice& reason) {
  ControlReply reply{ReplyCode::rejected, {reason}};
  const auto* command = std::get_if<ClusterCommandEntry>(&body);
  if (command != nullptr && command->kind == ClusterCommandKind::disarm) {
    if (auto warning = unreachable_watchdogs(state)) reply.notices.push_back(std::move(*warning));
  }
  return reply;
}

// Returns why a switchover or a failback that could begin would keep its VMs down for too long.
std::optional<Notice> late_replica(const ClusterState& state, const SiteCommand& request,
                                   const std::map<VmId, VmReplication>& replication,
                                   ClusterTime now) {
  const bool leaves = request.kind == SiteOpKind::switchover;
  if (request.force || (!leaves && request.kind != SiteOpKind::failback)) return std::nullopt;
  if (site_command_blocker(state, request)) return std::nullopt;
  const PlanState& plan = state.sites.plans.at(request.plan);
  if (plan.operation || plan.is_owner() != leaves) return std::nullopt;  // a repeated command
  if (refuses_handover(state, request.plan)) return std::nullopt;        // the VMs are down already
  LocalView local;
  local.active = true;
  local.replication = replication;
  for (const ReplicaReport& replica : report_replicas(state, local, now)) {
    if (replica.plan != request.plan) continue;
    if (replica.state == ReplicaCondition::late) {
      return notice::plan_replica_late(replica.vm, *replica.age,
                                       state.config.recovery_plans.at(request.plan).rpo);
    }
    // The final delta would fail too, for example if the standby cannot read its journal.
    if (replica.reason == notice::replica_cycle_failed) {
      return notice::plan_replica_failing(replica.vm, *replica.reason);
    }
  }
  return std::nullopt;
}

}  // namespace

void RequestTracker::on(StepContext& context, const ClientRequest& event, const Hellos& hellos,
                        const std::map<VmId, VmReplication>& replication) {
  const ClientId client = event.client;
  const ClusterState& state = context.state();
  if (!context.is_voter() && !announces_own_shutdown(event.request)) {
    return reject_request(context, client, notice::satellite_takes_no_commands());
  }
  std::visit(
      overloaded{
          [&](const InitCluster& request) { request_bootstrap(context, client, request, hellos); },
          [&](const ApplyConfiguration& request) {
            enqueue(context, event, with_supported_defaults(context.state(), change_of(request)));
          },
          [&](const VmCommand& request) { request_vms(context, event, request); },
          [&](const NodeCommand& request) { request_node(context, event, request); },
          [&](const TestFencing& request) { request_fence_test(context, client, request); },
          [&](const ClusterCommand& request) {
            WaitCondition condition;
            if (request.wait && request.kind == ClusterCommandKind::shutdown) {
              condition = WaitForShutdown{};
            }
            if (request.kind == ClusterCommandKind::recheck) {
              condition = WaitForChecks{request.wait};
            }
            enqueue(context, event, ClusterCommandEntry{request.kind, request.reason}, condition);
          },
          [&](const RecoverCluster& request) {
            const auto node = node_by_name(state, request.node);
            if (!node) {
              return reject_request(context, client, unknown_node_notice(state, request.node));
            }
            enqueue(context, event, AcceptState{.node = *node, .credentials = request.credentials});
          },
          [&](const RestoreRequest& request) {
            enqueue(context, event, RestoreCommandEntry{request}, WaitForTask{});
          },
          [&](const BackupCommand& request) {
            request_job(context, event, entry_for(state, request),
                        request.damaged ? WaitCondition{} : follow_task(request.wait));
          },
          [&](const PairSite& request) { enqueue(context, event, PairSiteEntry{request}); },
          [&](const CredentialCommand& request) {
            enqueue(context, event, CredentialCommandEntry{request});
          },
          [&](const AcknowledgeAlarm& request) {
            enqueue(context, event, AcknowledgeAlarmEntry{request});
          },
          [&](const UnacknowledgeAlarm& request) {
            enqueue(context, event, UnacknowledgeAlarmEntry{request});
          },
          [&](const DrillCommand& request) { enqueue(context, event, DrillCommandEntry{request}); },
          [&](const MirrorCommand& request) {
            enqueue(context, event, MirrorCommandEntry{request.mirror, request.kind, request.node},
                    follow_task(request.wait));
          },
          [&](const VolumeCommand& request) {
            enqueue(context, event, VolumeCommandEntry{request.order}, follow_task(request.wait));
          },
          [&](const SnapshotCommand& request) {
            enqueue(context, event, SnapshotCommandEntry{request}, follow_task(request.wait));
          },
          [&](const CancelBackup& request) {
            request_job(context, event, entry_for(state, request), {});
          },
          [&](const SiteTestRequest& request) {
            if (request.dry_run && context.may_act()) {
              return context.emit(Reply{client, preview_site_test(state, request)});
            }
            enqueue(context, event, SiteTestCommand{request},
                    request.end ? WaitForTask{TaskGoal::end} : follow_task(request.wait));
          },
          [&](const CancelTask& request) {
            enqueue(context, event, CancelTaskEntry{request.id},
                    WaitForTask{request.wait ? TaskGoal::end : TaskGoal::accepted});
          },
          [&](const SiteCommand& request) { request_plan(context, event, request, replication); },
          // The runtime serves all queries.
          [&](const auto&) {
            send_reply(context, client, ReplyCode::usage, notice::request_misrouted());
          }},
      event.request);
}

// An entry that was already sent may still take effect.
void RequestTracker::on(StepContext&, const ClientGone& event) {
  std::erase_if(commands_, [&](const auto& one) { return one.second.client == event.client; });
  if (bootstrap_ && bootstrap_->client == event.client) bootstrap_.reset();
}

void RequestTracker::on(StepContext& context, const FenceTestEnded& event) {
  if (event.queue_full) {
    return send_reply(context, event.client, ReplyCode::unavailable,
                      notice::fence_test_queue_full());
  }
  const ReplyCode code = event.ok ? ReplyCode::done : ReplyCode::rejected;
  context.emit(Reply{event.client, ControlReply{code, {}, event.json}});
}

void RequestTracker::on(StepContext& context, NodeId source, const CopyProgress& progress) {
  for (const auto& [id, command] : commands_) {
    const auto* vm = std::get_if<WaitForVm>(&command.condition);
    const auto* drain = std::get_if<WaitForDrain>(&command.condition);
    if ((vm != nullptr && vm->vm == progress.vm) || (drain != nullptr && drain->node == source)) {
      const std::string& name = context.state().vms.at(progress.vm).name;
      send_progress(context, command.client,
                    notice::progress_migration(name, copy_notice(progress)));
    }
  }
}

void RequestTracker::request_bootstrap(StepContext& context, ClientId client,
                                       const InitCluster& request, const Hellos& hellos) {
  if (context.state().cluster != ClusterId{}) {
    return reject_request(context, client, notice::init_already_member(context.state().name));
  }
  if (context.view() == nullptr) {
    return send_reply(context, client, ReplyCode::unavailable, notice::init_no_membership());
  }
  if (auto blocker = check_bootstrap(*context.view(), hellos)) {
    const ReplyCode code = context.quorate() ? ReplyCode::rejected : ReplyCode::unavailable;
    return send_reply(context, client, code, std::move(*blocker));
  }
  if (bootstrap_) {
    return reject_request(context, client, notice::init_in_progress(bootstrap_->name));
  }
  bootstrap_ = BootstrapRequest{client, request.name};
}

void RequestTracker::request_vms(StepContext& context, const ClientRequest& event,
                                 const VmCommand& request) {
  const ClusterState& state = context.state();
  const bool releases = request.kind == VmCommandKind::release;
  if (request.group && releases) {
    return send_reply(context, event.client, ReplyCode::usage, notice::group_release_unsupported());
  }
  std::vector<VmId> vms;
  std::vector<std::string> unmanaged;
  if (request.group) {
    for (const VmId& vm : vms_of_group(state, request.name)) {
      if (desired(state.vms.at(vm)) != DesiredState::unmanaged) {
        vms.push_back(vm);
      } else {
        unmanaged.push_back(state.vms.at(vm).name);
      }
    }
    sort_for_command(state, request.kind, vms);
  } else if (const auto held = held_vm_by_name(state, request.name); held && releases) {
    vms.push_back(*held);
  } else if (const auto vm = vm_by_name(state, request.name)) {
    if (!state.vms.at(*vm).tombstone) vms.push_back(*vm);
  }
  if (vms.empty()) {
    return reject_request(context, event.client,
                          !unmanaged.empty() ? notice::group_all_unmanaged(request.name, unmanaged)
                          : request.group    ? notice::group_unknown(request.name)
                                             : notice::unknown_vm(request.name));
  }
  const auto to = request.to.empty() ? std::nullopt : node_by_name(state, request.to);
  if (!request.to.empty() && !to) {
    return reject_request(context, event.client, unknown_node_notice(state, request.to));
  }
  const bool has_task =
      request.kind != VmCommandKind::migrate || state.feature_level >= kMigrationTaskLevel;
  for (const VmId& vm : vms) {
    WaitCondition condition;
    if (request.wait) condition = WaitForVm{vm, request.kind, to};
    VmCommandEntry entry{vm, request.kind, 0, to};
    entry.as_task = request.as_task && !request.group && has_task;
    if (entry.as_task) condition = follow_task(request.wait);
    Command* command = enqueue(context, event, std::move(entry), condition);
    if (command == nullptr) return;
    if (vm == vms.front() && !unmanaged.empty()) {
      command->earlier.notices.push_back(notice::group_skipped_unmanaged(unmanaged));
    }
  }
}

void RequestTracker::request_node(StepContext& context, const ClientRequest& event,
                                  const NodeCommand& request) {
  const ClusterState& state = context.state();
  const auto node =
      request.this_node ? std::optional(context.self().node) : node_by_name(state, request.name);
  if (!node || !state.nodes.contains(*node)) {
    return reject_request(context, event.client, unknown_node_notice(state, request.name));
  }
  // An older daemon could not decode these commands.
  if (auto blocker = upgrade_blocker(state, kRunFailuresLevel);
      blocker && request.kind >= NodeCommandKind::test_passed) {
    return reject_request(context, event.client, std::move(*blocker));
  }
  WaitCondition condition;
  if (request.wait && request.kind == NodeCommandKind::drain) condition = WaitForDrain{*node};
  const NodeBoot target{*node, state.nodes.at(*node).boot};
  NodeCommandEntry entry{target, request.kind,       request.force,
                         0,      request.until_boot, request.reason};
  entry.condition = request.condition;
  entry.for_shutdown = request.for_shutdown;
  enqueue(context, event, std::move(entry), condition);
}

void RequestTracker::request_job(StepContext& context, const ClientRequest& event,
                                 std::variant<BackupCommandEntry, Notice> entry,
                                 WaitCondition condition) {
  if (auto* reason = std::get_if<Notice>(&entry)) {
    return reject_request(context, event.client, std::move(*reason));
  }
  enqueue(context, event, std::get<BackupCommandEntry>(std::move(entry)), condition);
}

void RequestTracker::request_plan(StepContext& context, const ClientRequest& event,
                                  const SiteCommand& given,
                                  const std::map<VmId, VmReplication>& replication) {
  const ClusterState& state = context.state();
  auto completed = with_default_point(state, given, replication);
  if (auto* reason = std::get_if<Notice>(&completed)) {
    return reject_request(context, event.client, std::move(*reason));
  }
  const SiteCommand& request = std::get<SiteCommand>(completed);
  if (context.may_act()) {
    if (auto late = late_replica(state, request, replication, context.cluster_now())) {
      return reject_request(context, event.client, std::move(*late));
    }
  }
  const auto difference = disk_difference(state, request, replication);
  if (difference && !request.accept_disks && !request.dry_run) {
    return reject_request(context, event.client, notice::plan_disks_unconfirmed(*difference));
  }
  // The confirmation that the other site is down covers the larger devices of a failover (V10).
  if (!request.accept_disks && !request.dry_run && request.kind != SiteOpKind::failover) {
    SiteCommand trial = request;
    trial.dry_run = true;
    const auto sizes = site_command_blocker(state, trial)
                           ? std::optional<Notice>()
                           : size_difference(state, request, replication);
    if (sizes) return reject_request(context, event.client, notice::plan_disks_unconfirmed(*sizes));
  }
  if (!request.dry_run || !context.may_act()) {
    Command* command = enqueue(context, event, order_of(state, request, context.cluster_now()),
                               follow_task(request.wait));
    if (command != nullptr && request.point != given.point) {
      command->sharing = recoverable_vms(state, request.plan);
    }
  } else if (auto blocker = site_command_blocker(state, request)) {
    reject_request(context, event.client, std::move(*blocker));
  } else {
    ControlReply reply{
        ReplyCode::done,
        {notice::plan_operation_possible(operation_name(request.kind), request.plan)}};
    if (auto sizes = size_difference(state, request, replication)) reply.notices.push_back(*sizes);
    if (difference) reply.notices.push_back(*difference);
    context.emit(Reply{event.client, std::move(reply)});
  }
}

// The log would reject the order too (P5), but only after the client has waited for the silence.
void RequestTracker::on(StepContext& context, const SiteContacted& event) {
  for (auto& [id, command] : commands_) {
    const auto* order = std::get_if<SiteCommandEntry>(&command.body);
    const auto* proposing = std::get_if<Proposing>(&command.phase);
    if (order == nullptr || proposing == nullptr || proposing->sent) continue;
    const std::string* site = site_confirmed_down(context.state(), order->request);
    if (site == nullptr || *site != event.site) continue;
    command.phase = Rejected{notice::site_confirmation_void(*site)};
  }
}

bool RequestTracker::holds_back(StepContext& context, Command& command) {
  const auto* order = std::get_if<SiteCommandEntry>(&command.body);
  if (order == nullptr || std::get<Proposing>(command.phase).sent) return false;
  // V9: a VM whose first point has arrived since the order may lack the instant.
  const std::string& plan = order->request.plan;
  if (!command.sharing.empty() &&
      !std::ranges::includes(command.sharing, recoverable_vms(context.state(), plan))) {
    command.phase = Rejected{notice::plan_has_no_instant(plan)};
    context.wake_at(context.now());
    return true;
  }
  OrderDelay delay = order_delay(context.state(), *order);
  if (context.cluster_now() >= delay.until) return false;
  Instant& reminder = std::get<Proposing>(command.phase).next_reminder;
  if (context.now() >= reminder) {
    send_progress(context, command.client, std::move(*delay.reason));
    reminder = context.now() + kProgressRepeat;
  }
  context.wake_at(reminder);
  context.wake_at(delay.until);
  return true;
}

RequestTracker::Command* RequestTracker::enqueue(StepContext& context, const ClientRequest& event,
                                                 Body body, WaitCondition condition) {
  if (!context.may_act()) {
    send_reply(context, event.client, ReplyCode::unavailable,
               context.waiting().value_or(notice::request_node_unavailable()));
    return nullptr;
  }
  const std::uint64_t id = context.self().incarnation.value + next_command_++;
  std::visit(
      [&](auto& entry) {
        if constexpr (requires { entry.by; }) {
          entry.command = id;
          entry.by = event.user;
        }
        if constexpr (requires { entry.authorized_for; }) {
          entry.authorized_for = event.authorized_for;
        }
      },
      body);
  return &(commands_[id] = Command{event.client, std::move(body), condition, Proposing{}, {}});
}

void RequestTracker::on_applied(StepContext& context, const Body& body,
                                const std::optional<Notice>& rejection,
                                const std::optional<Notice>& note, std::optional<TaskId> task) {
  const auto id = command_id(body);
  const auto found = id ? commands_.find(*id) : commands_.end();
  if (found == commands_.end()) return;
  auto& phase = found->second.phase;
  const auto* proposing = std::get_if<Proposing>(&phase);
  if (proposing == nullptr) return;  // a duplicate: the first result counts
  const std::uint32_t stale_count = proposing->stale_count + 1;
  if (!rejection) {
    phase = Accepted{context.state().position.index, note};
    if (auto* wait = std::get_if<WaitForTask>(&found->second.condition)) wait->task = task;
  } else if (*rejection != notice::proposal_stale) {
    phase = Rejected{*rejection};
  } else if (stale_count < kMaxStaleProposals) {
    phase = Proposing{.stale_count = stale_count};
  } else {
    phase = Rejected{notice::request_contended(stale_count)};
  }
}

void RequestTracker::on_state_replaced(StepContext& context) {
  for (auto next = commands_.begin(); next != commands_.end();) {
    const auto& [id, command] = *next++;
    const auto* accepted = std::get_if<Accepted>(&command.phase);
    // R4: the new state may already contain a command that was sent. A configuration change names
    // its base version, so the log would reject it the second time.
    const auto* proposing = std::get_if<Proposing>(&command.phase);
    const bool may_repeat = std::holds_alternative<ChangeConfiguration>(command.body);
    if (proposing && (!proposing->sent || may_repeat)) continue;
    if (accepted && accepted->durable) continue;
    finish(context, id, {ReplyCode::unknown, {notice::request_result_unknown()}});
  }
}

// Commands are decided in order, each against the state that the earlier ones will produce, and
// are then sent together. The VMs of a group thus need one round trip, and the coordinator plans
// them together. Later commands wait until this batch has been applied, because a stale entry is
// sent again: a start must not undo a stop or a cluster shutdown that the operator issued after it.
std::uint64_t RequestTracker::prepare_pending(StepContext& context) {
  bool in_flight = false;
  for (auto& [id, command] : commands_) {
    auto* proposing = std::get_if<Proposing>(&command.phase);
    const Decision* decision = decision_of(command.body);
    if (proposing == nullptr || !may_need_decision(command.body)) continue;
    // The entry is void in a new epoch (R4), and the nodes that it relied on may be gone.
    if (decision != nullptr && decision->epoch != context.state().position.epoch) {
      *proposing = Proposing{.stale_count = proposing->stale_count};
    }
    in_flight = in_flight || proposing->sent;
  }
  if (in_flight) return 0;
  const Instant started = std::exchange(deciding_since_, std::nullopt).value_or(context.now());

  std::optional<ClusterState> projected;
  std::vector<const Body*> earlier;
  std::optional<std::uint64_t> batch_start;
  int budget = kDecisionsPerStep;
  for (auto& [id, command] : commands_) {
    auto* proposing = std::get_if<Proposing>(&command.phase);
    if (proposing == nullptr || is_urgent(command.body)) continue;
    const bool needs_decision = may_need_decision(command.body);
    if (batch_start && !needs_decision) return id;
    if (!batch_start && needs_decision) batch_start = id;
    if (needs_decision && !proposing->prepared) {
      if (budget-- == 0) {
        if (context.now() - started >= kMaxBatchDelay) return id;
        deciding_since_ = started;
        context.wake_at(context.now());
        return *batch_start;
      }
      for (const Body* body : std::exchange(earlier, {})) {
        if (!projected) projected = context.state();
        project_command(*projected, context.self().node, *body);
      }
      const ClusterTime now = context.cluster_now();
      command.body =
          projected ? prepare_proposal(*projected, std::move(command.body), now)
                    : prepare_proposal(context.state(), std::move(command.body), now, scratch_);
      scratch_expires_ = context.now() + ScratchState::kLifetime;
      proposing->prepared = true;
    }
    earlier.push_back(&command.body);
  }
  return std::numeric_limits<std::uint64_t>::max();
}

std::optional<ControlReply> RequestTracker::poll(StepContext& context, Command& command,
                                                 Accepted& accepted) {
  const ClusterState& state = context.state();
  if (!context.may_act() || !context.stable(accepted.index) ||
      !context.durable_everywhere(accepted.index)) {
    return std::nullopt;
  }
  accepted.durable = true;
  // CommitView follows shortly (R8)
  if (state.view.authority == Authority::pending) return std::nullopt;
  WaitOutcome outcome =
      evaluate_wait(state, command.condition, context.cluster_now(), accepted.checked);
  if (const auto* waiting = std::get_if<StillWaiting>(&outcome)) {
    // A task may wait or run for hours, and its client must know that it is still being served.
    const bool repeats = std::holds_alternative<WaitForTask>(command.condition) &&
                         context.now() - accepted.progress_at >= kProgressRepeat;
    const bool changed = waiting->progress && waiting->progress != accepted.progress;
    if (changed) accepted.progress = waiting->progress;
    if (accepted.progress && (changed || repeats)) {
      accepted.progress_at = context.now();
      send_progress(context, command.client, *accepted.progress);
    }
    return std::nullopt;
  }
  auto& reply = std::get<ControlReply>(outcome);
  const bool lasting = std::holds_alternative<ChangeConfiguration>(command.body) ||
                       std::holds_alternative<VmCommandEntry>(command.body) ||
                       std::holds_alternative<CredentialCommandEntry>(command.body) ||
                       std::holds_alternative<ClusterCommandEntry>(command.body);
  if (lasting && state.view.authority == Authority::restricted && reply.code == ReplyCode::done) {
    reply.notices.push_back(notice::request_minority_only());
  }
  if (accepted.note) reply.notices.push_back(*accepted.note);
  return std::move(reply);
}

void RequestTracker::reconcile(StepContext& context) {
  if (context.now() >= scratch_expires_) {
    scratch_ = {};
    scratch_expires_ = Instant::max();
  }
  if (bootstrap_ && context.synced()) {
    send_reply(context, bootstrap_->client, ReplyCode::done,
               notice::init_done(context.state().name));
    bootstrap_.reset();
  }
  const std::uint64_t first_waiting = context.may_act() ? prepare_pending(context) : 0;
  for (auto next = commands_.begin(); next != commands_.end();) {
    auto& [id, command] = *next++;
    const auto* node = std::get_if<NodeCommandEntry>(&command.body);
    if (const auto* rejected = std::get_if<Rejected>(&command.phase)) {
      finish(context, id, rejection_reply(context.state(), command.body, rejected->reason));
    } else if (node != nullptr && node->for_shutdown && !context.quorate()) {
      // The other hosts may be off for good, and this one must not stay on until its time limit.
      finish(context, id, {ReplyCode::unknown, {notice::shutdown_loses_quorum()}});
    } else if (auto* accepted = std::get_if<Accepted>(&command.phase)) {
      if (const auto reply = poll(context, command, *accepted)) finish(context, id, *reply);
    } else if (context.may_act()) {
      auto& proposing = std::get<Proposing>(command.phase);
      if (auto blocker = upgrade_blocker(context.state(), level_of_command(command.body))) {
        finish(context, id, {ReplyCode::rejected, {std::move(*blocker)}});
      } else if (id < first_waiting || proposing.sent || is_urgent(command.body)) {
        if (holds_back(context, command)) continue;
        proposing.sent = true;
        // R4: a repetition after a timeout could be applied too, and undo a later command.
        if (!context.is_unsettled(command.body)) context.propose(command.body);
      }
    }
  }
}

// A client with several commands receives one merged reply when the last of them has finished.
void RequestTracker::finish(StepContext& context, std::uint64_t id, const ControlReply& reply) {
  Command done = std::move(commands_.extract(id).mapped());
  merge_reply(done.earlier, reply);
  const auto other = std::ranges::find_if(
      commands_, [&](const auto& one) { return one.second.client == done.client; });
  if (other == commands_.end()) {
    context.emit(Reply{done.client, std::move(done.earlier)});
  } else {
    merge_reply(other->second.earlier, done.earlier);
  }
}

}  // namespace clusterd
