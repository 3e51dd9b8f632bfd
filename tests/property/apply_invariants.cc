// Checks the invariants after every entry of random logs, without using the engine's own queries
// (core/queries.h). Nodes report truthfully, while planners and operators propose arbitrary
// entries.
//
// S1 and S2 are checked on the simulated hosts, because an executor that was cut off may begin its
// start at any later time.
#include <algorithm>

#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/validate.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/core.h"
#include "tests/support/catch.h"
#include "tests/support/random_cluster.h"

namespace apply_invariants_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// The state before an entry, without the history and the failover records.
struct Before {
  explicit Before(const ClusterState& s)
      : position(s.position),
        time(s.time),
        accepted(s.is_accepted()),
        armed(s.is_armed()),
        view(s.view),
        config(s.config),
        nodes(s.nodes),
        vms(s.vms),
        next_event(s.next_event),
        durable_floor(s.durable_floor) {
    for (const auto& [name, plan] : s.sites.plans) {
      if (plan.receiving_node) receiving_nodes.insert(*plan.receiving_node);
    }
  }

  Position position;
  ClusterTime time;
  bool accepted;
  bool armed;
  ActiveView view;
  Configuration config;
  std::map<NodeId, NodeState> nodes;
  VmTable vms;
  std::uint64_t next_event;
  LogIndex durable_floor;
  std::set<NodeBoot> receiving_nodes;
};

bool is_dead(const std::map<NodeId, NodeState>& nodes, const NodeBoot& host) {
  const auto node = nodes.find(host.node);
  return node != nodes.end() && node->second.dead.contains(host.boot);
}

std::optional<NodeBoot> target_of(const VmOperation& operation) {
  return operation.migration ? std::optional(operation.migration->target) : std::nullopt;
}

// One entry and its effect.
struct Step {
  const RandomCluster& world;
  const LogEntry& entry;
  const std::optional<Notice>& rejection;
  const Before& before;
  const ClusterState& after;
  OpId op;  // the id of the operation that the entry may have opened

  template <class T>
  [[nodiscard]] const T* did() const {
    return !rejection ? std::get_if<T>(&entry.message.body) : nullptr;
  }
  [[nodiscard]] const Member* member(NodeId id) const {
    const auto found = before.view.voters.find(id);
    return found == before.view.voters.end() ? nullptr : &found->second;
  }
  [[nodiscard]] bool synced(NodeId id) const {
    return member(id) != nullptr && member(id)->phase == MemberPhase::synced;
  }
  // Returns whether the entry came from the daemon that is the current member on this boot.
  [[nodiscard]] bool sent_by(const NodeBoot& host) const {
    const Member* sending_member = member(host.node);
    return entry.sender == host.node && sending_member != nullptr &&
           sending_member->boot == host.boot &&
           sending_member->incarnation == entry.message.incarnation;
  }
  [[nodiscard]] bool newly_dead(const NodeBoot& host) const {
    return is_dead(after.nodes, host) && !is_dead(before.nodes, host);
  }
};

// ---- position, time, epochs (S7) -------------------------------------------------------------

void check_counters(const Step& step) {
  const Position& was = step.before.position;
  const Position& is = step.after.position;
  REQUIRE(is.index.value == was.index.value + 1);
  REQUIRE(is.chain != was.chain);
  const auto* install = std::get_if<InstallView>(&step.entry.message.body);
  if (install == nullptr) {
    REQUIRE(is.epoch == was.epoch);
  } else {
    REQUIRE(is.epoch > was.epoch);
  }
  REQUIRE(is.committed >= was.committed);
  REQUIRE(is.committed <= is.epoch);
  REQUIRE(step.after.time >= step.before.time);
  if (install == nullptr || !install->cold_start) {
    REQUIRE((step.after.time - step.before.time) <= std::chrono::seconds(60));
  }
  REQUIRE(step.after.durable_floor >= step.before.durable_floor);
  REQUIRE(step.after.durable_floor <= is.index);
  if (step.entry.message.epoch != was.epoch && install == nullptr) {
    REQUIRE(step.rejection);
  }
}

// A rejected entry has no effect, except that the passing of time may end a rejoin timeout.
void check_rejected(const Step& step) {
  if (!step.rejection) return;
  REQUIRE(step.after.config == step.before.config);
  ActiveView view = step.before.view;
  view.authority = std::min(view.authority, step.after.view.authority);
  REQUIRE(step.after.view == view);
  REQUIRE(step.after.is_accepted() == step.before.accepted);
  REQUIRE(step.after.vms.size() == step.before.vms.size());
  for (const auto& [id, vm] : step.after.vms) {
    VmState same = step.before.vms.at(id);
    same.failover = vm.failover;
    // Even a stale report of an absence ends the wait for that node. The holders are unchanged.
    if (std::holds_alternative<ReportVm>(step.entry.message.body)) same.awaiting = vm.awaiting;
    REQUIRE(vm == same);
  }
  for (const auto& [id, node] : step.after.nodes) {
    REQUIRE(step.before.nodes.contains(id));
    NodeState same = step.before.nodes.at(id);
    same.loss = node.loss;
    same.clean_shutdown = node.clean_shutdown;
    // the request became part of the loss
    if (node.loss) same.fence_requested = node.fence_requested;
    const bool lost = node.loss && !step.before.nodes.at(id).loss;
    const bool read = same.power && same.power->kind == PowerOpKind::power_status;
    if (lost && read) same.power.reset();  // a fence does not wait for a status query
    REQUIRE(node == same);
  }
}

// ---- VMs (S1, S2, R5, R6, R7) ----------------------------------------------------------------

bool may_release(const Step& step, const VmId& id, const VmState& was, const NodeBoot& host) {
  if (step.newly_dead(host)) return step.world.has_ended(host);
  if (const auto* report = step.did<ReportVm>()) {
    const bool open =
        was.operation && (was.operation->executor == host || target_of(*was.operation) == host);
    return step.sent_by(host) && report->vm == id && report->state == DomainState::absent &&
           report->generation == was.generation && !open;
  }
  if (const auto* closed = step.did<VmOperationResult>()) {
    // The guest is still on the source of its migration, and nothing was handed over.
    const bool stayed = was.operation && was.operation->id == closed->op &&
                        target_of(*was.operation) == host &&
                        step.sent_by(was.operation->executor) &&
                        closed->outcome != Outcome::unknown && closed->state != DomainState::absent;
    if (stayed) return true;
    return step.sent_by(host) && closed->vm == id && closed->outcome != Outcome::unknown &&
           closed->state == DomainState::absent && was.operation &&
           was.operation->id == closed->op && was.operation->executor == host;
  }
  return false;
}

bool may_hold(const Step& step, const VmId& id, const NodeBoot& host) {
  if (const auto* start = step.did<StartVm>()) return start->vm == id && start->on == host;
  if (const auto* migration = step.did<MigrateVm>())
    return migration->vm == id && migration->to == host;
  if (const auto* report = step.did<ReportVm>()) {
    return report->vm == id && report->state != DomainState::absent && step.sent_by(host);
  }
  return false;
}

void check_holders(const Step& step, const VmId& id, const VmState& was, const VmState& is) {
  for (const auto& [host, ignored] : was.holders) {
    if (!is.holders.contains(host)) REQUIRE(may_release(step, id, was, host));
  }
  for (const auto& [host, ignored] : is.holders) {
    if (!was.holders.contains(host)) REQUIRE(may_hold(step, id, host));
    REQUIRE_FALSE(is_dead(step.after.nodes, host));
  }
}

// Returns the boot that must execute the operation that this entry opens for the VM.
std::optional<NodeBoot> executor_of(const Step& step, const VmId& id) {
  const auto* start = step.did<StartVm>();
  if (start != nullptr && start->vm == id) return start->on;
  const auto* stop = step.did<StopVm>();
  if (stop != nullptr && stop->vm == id) return stop->on;
  const auto* migration = step.did<MigrateVm>();
  if (migration != nullptr && migration->vm == id) return migration->from;
  return std::nullopt;
}

// The target may resume its copy only if the source has completed the handover (R24).
void check_handover(const Step& step, const VmOperation& was, const VmOperation& is) {
  const auto* closed = step.did<VmOperationResult>();
  const bool reported = closed != nullptr && closed->op == was.id && step.sent_by(was.executor);
  REQUIRE((reported || step.newly_dead(was.executor)));
  REQUIRE(is.executor == target_of(was));
  const bool copied =
      reported && closed->outcome == Outcome::done && closed->state == DomainState::absent;
  REQUIRE(is.kind == (copied ? VmOpKind::migrate_finish : VmOpKind::migrate_cleanup));
}

void check_operation(const Step& step, const VmId& id, const VmState& was, const VmState& is) {
  const bool opened = is.operation && is.operation->id == step.op;
  const bool handed_over =
      was.operation && is.operation && was.operation->executor != is.operation->executor;
  const auto executor = executor_of(step, id);
  REQUIRE(opened == executor.has_value());
  // If one entry confirms both nodes of a migration dead, a handover may precede the second death.
  const auto target = was.operation ? target_of(*was.operation) : std::nullopt;
  const auto increase = is.generation.value - was.generation.value;
  REQUIRE((increase == (opened || handed_over) ||
           (increase == 1 && target && step.newly_dead(*target))));
  if (is.operation) REQUIRE(is.holders.contains(is.operation->executor));
  if (opened) {
    REQUIRE_FALSE(was.operation);
    REQUIRE(is.operation->executor == executor);
    return;
  }
  if (handed_over) return check_handover(step, *was.operation, *is.operation);
  if (!was.operation) {
    REQUIRE_FALSE(is.operation);
    return;
  }
  const auto* closed = step.did<VmOperationResult>();
  const bool ours =
      closed != nullptr && closed->op == was.operation->id && step.sent_by(was.operation->executor);
  const bool ended = ours && closed->outcome != Outcome::unknown;
  REQUIRE(is.operation.has_value() == !(ended || step.newly_dead(was.operation->executor)));
  if (!is.operation) return;
  VmOperation same = *was.operation;
  if (ours) same.unknown = is.operation->unknown;
  if (ours) same.detail = is.operation->detail;
  if (same.kind == VmOpKind::start && (ours || step.did<InventoryDone>() != nullptr)) {
    same.deadline = is.operation->deadline;  // the start became stuck, or ceased to be
  }
  if (const auto* more = step.did<ExtendMigration>(); more != nullptr && more->op == same.id) {
    REQUIRE(step.sent_by(same.executor));
    REQUIRE(is.operation->deadline >= same.deadline);
    same.migration->first_deadline = same.migration->first_deadline.value_or(same.deadline);
    same.deadline = is.operation->deadline;
  }
  if (const auto* admit = step.did<AdmitVm>(); admit != nullptr && admit->op == same.id) {
    REQUIRE(step.sent_by(same.migration.value().target));
    same.migration->admitted = true;
  }
  if (const auto* command = step.did<VmCommandEntry>(); command != nullptr && command->vm == id) {
    same.migration->cancelled = is.operation->migration->cancelled;
  }
  // A migration's task has the id of its operation.
  const auto* cancel = step.did<CancelTaskEntry>();
  const auto* expire = step.did<ExpireTask>();
  const bool is_named = (cancel != nullptr && cancel->task.entry == same.id) ||
                        (expire != nullptr && expire->task.entry == same.id);
  if (is_named && same.migration && is.operation->migration->cancelled) {
    same.migration->cancelled = true;
  }
  REQUIRE(*is.operation == same);
}

std::uint64_t memory_on(const Step& step, NodeId node) {
  std::uint64_t sum = 0;
  for (const auto& [id, vm] : step.after.vms) {
    const bool here = std::any_of(vm.holders.begin(), vm.holders.end(),
                                  [&](const auto& holder) { return holder.first.node == node; });
    if (here) sum += vm.size.memory;
  }
  return sum;
}

void check_start(const Step& step) {
  const auto* start = step.did<StartVm>();
  if (start == nullptr) return;
  const VmState& vm = step.before.vms.at(start->vm);
  REQUIRE(step.synced(step.entry.sender));
  REQUIRE(vm.generation == start->generation);
  for (const auto& [host, ignored] : vm.holders) REQUIRE(host == start->on);
  REQUIRE(step.synced(start->on.node));
  REQUIRE(step.member(start->on.node)->boot == start->on.boot);
  REQUIRE(step.member(start->on.node)->inventory_done);
  for (const NodeId id : vm.awaiting) {
    const NodeState& silent = step.before.nodes.at(id);
    REQUIRE(step.member(id) == nullptr);
    REQUIRE_FALSE(step.before.view.daemon_down.contains(id));
    REQUIRE((silent.boot == BootId{} || silent.dead.contains(silent.boot)));
  }
  REQUIRE(step.before.accepted);
  REQUIRE(step.before.view.authority == Authority::committed);
  REQUIRE_FALSE(vm.tombstone);
  REQUIRE(vm.commanded.value_or(vm.declared) == DesiredState::running);
  REQUIRE(memory_on(step, start->on.node) <=
          step.before.nodes.at(start->on.node).facts.total.memory);
  REQUIRE(step.after.durable_floor == step.after.position.index);
}

void check_migration(const Step& step) {
  const auto* migration = step.did<MigrateVm>();
  if (migration == nullptr) return;
  const VmState& vm = step.before.vms.at(migration->vm);
  REQUIRE(vm.generation == migration->generation);
  REQUIRE(vm.holders.size() == 1);
  REQUIRE(vm.holders.at(migration->from).state == DomainState::running);
  for (const NodeBoot& host : {migration->from, migration->to}) {
    REQUIRE(step.synced(host.node));
    REQUIRE(step.member(host.node)->boot == host.boot);
  }
  REQUIRE(step.before.view.authority == Authority::committed);
  REQUIRE(memory_on(step, migration->to.node) <=
          step.before.nodes.at(migration->to.node).facts.total.memory);
  REQUIRE(step.after.durable_floor == step.after.position.index);
}

// Only a declaration adds a VM. It is removed when it is undeclared and has no holder.
void check_vms(const Step& step) {
  std::set<VmId> declared;
  for (const auto& [name, vm] : step.after.config.vms) declared.insert(vm.domain.uuid);
  for (const auto& [id, was] : step.before.vms) {
    CAPTURE(was.name);
    const auto is = step.after.vms.find(id);
    if (is != step.after.vms.end()) {
      check_holders(step, id, was, is->second);
      check_operation(step, id, was, is->second);
      continue;
    }
    REQUIRE_FALSE(declared.contains(id));
    for (const auto& [host, ignored] : was.holders) REQUIRE(may_release(step, id, was, host));
  }
  for (const auto& [id, is] : step.after.vms) {
    REQUIRE(declared.contains(id) == !is.tombstone);
    if (is.tombstone) REQUIRE((!is.holders.empty() || is.stale_target || is.hold));
    if (step.before.vms.contains(id)) continue;
    REQUIRE(step.did<ChangeConfiguration>() != nullptr);
    REQUIRE(is.holders.empty());
    REQUIRE(is.generation == Generation(0));
  }
  check_start(step);
  check_migration(step);
}

// ---- nodes and their power (S2, S6, R16-R19, R25) --------------------------------------------

// The last definite status that the device reported for this boot was "on" (R17).
void require_trusted(const DeviceStatus& last, BootId boot) {
  REQUIRE((last.power == Power::on || last.history == DeviceHistory::was_on));
  REQUIRE(last.boot == boot);
}

void check_fenced(const Step& step, NodeId id, BootId boot) {
  const auto* closed = step.did<PowerOperationResult>();
  REQUIRE(closed != nullptr);
  REQUIRE(closed->target == id);
  REQUIRE(closed->outcome == Outcome::done);
  REQUIRE_FALSE(closed->level.empty());
  const NodeState& was = step.before.nodes.at(id);
  REQUIRE(was.power);
  REQUIRE(was.power->kind == PowerOpKind::fence);
  REQUIRE(step.sent_by(was.power->executor));
  for (const std::string& device : closed->level) {
    REQUIRE(closed->statuses.at(device) == Power::off);
    require_trusted(was.device_status.at(device), boot);
  }
}

// Without a power-off, every device must be verified and the host must be unable to sleep (R18).
void check_found_off(const Step& step, NodeId id, BootId boot) {
  const NodeState& was = step.before.nodes.at(id);
  std::vector<std::string> level;
  if (const auto* found = step.did<FoundOff>()) {
    REQUIRE(found->target == NodeBoot{id, boot});
    REQUIRE(was.loss);
    level = found->level;
  } else {
    const auto* second = step.did<PowerOperationResult>();
    REQUIRE(second != nullptr);
    REQUIRE(step.before.armed);
    REQUIRE(was.power.value().target == NodeBoot{id, boot});
    REQUIRE(was.power_watch.value().status == Power::off);
    level = was.power_watch->level;
    for (const std::string& device : level) REQUIRE(second->statuses.at(device) == Power::off);
  }
  REQUIRE_FALSE(level.empty());
  REQUIRE_FALSE(was.facts.may_sleep);
  for (const std::string& device : level) require_trusted(was.device_status.at(device), boot);
}

// The node reported an armed watchdog, and its timeout expired on a strict majority of synced
// members (R20).
void check_watchdog_expiry(const Step& step, NodeId id, BootId boot) {
  const auto* last = step.did<WatchdogExpired>();
  REQUIRE(last != nullptr);
  REQUIRE(last->agreed);
  REQUIRE(last->host == NodeBoot{id, boot});
  const NodeState& was = step.before.nodes.at(id);
  REQUIRE(was.loss);
  REQUIRE(was.watchdog);
  REQUIRE(was.watchdog->boot == boot);
  REQUIRE(was.watchdog->armed);
  const FlatSet<NodeId>& by = was.loss->watchdog_expired_on;
  const auto synced =
      std::count_if(by.begin(), by.end(), [&](NodeId witness) { return step.synced(witness); });
  REQUIRE(static_cast<std::size_t>(synced) * 2 > step.before.view.votes.size());
}

void check_deaths(const Step& step, NodeId id, const NodeState& was, const NodeState& is) {
  for (const auto& [boot, death] : is.dead) {
    const NodeBoot host{id, boot};
    if (was.dead.contains(boot)) continue;
    REQUIRE(step.world.has_ended(host));
    const auto member = step.after.view.voters.find(id);
    REQUIRE((member == step.after.view.voters.end() || member->second.boot != boot));
    if (death.cause == DeathCause::fenced) check_fenced(step, id, boot);
    if (death.cause == DeathCause::new_boot) REQUIRE(step.did<InstallView>() != nullptr);
    if (death.cause == DeathCause::operator_confirmation)
      REQUIRE(step.did<NodeCommandEntry>() != nullptr);
    if (death.cause == DeathCause::found_off) check_found_off(step, id, boot);
    if (death.cause == DeathCause::watchdog) check_watchdog_expiry(step, id, boot);
    REQUIRE(step.after.durable_floor == step.after.position.index);
  }
  REQUIRE((is.dead.size() >= was.dead.size() || was.dead.size() >= 32));
}

void check_power(const Step& step, NodeId id, const NodeState& was, const NodeState& is) {
  const auto* operate = step.did<OperatePower>();
  const bool opened = is.power && is.power->id == step.op;
  REQUIRE(opened == (operate != nullptr && operate->target.node == id));
  if (!opened) {
    if (is.power) REQUIRE(is.power == was.power);
    return;
  }
  // An expiring clean shutdown first cancels any operation but a fence.
  REQUIRE((!was.power || (was.clean_shutdown && was.power->kind != PowerOpKind::fence)));
  REQUIRE(step.before.accepted);
  REQUIRE(step.synced(step.entry.sender));
  REQUIRE(step.synced(operate->executor));
  if (operate->kind == PowerOpKind::power_status) return;
  REQUIRE(operate->executor != id);
  if (operate->kind == PowerOpKind::power_on) {
    REQUIRE(was.power_on_due == operate->target.boot);
    return;
  }
  const bool alive = step.member(id) != nullptr && step.member(id)->boot == operate->target.boot;
  if (alive) {
    // A live node is fenced only at an operator's request.
    REQUIRE(was.fence_requested == operate->target.boot);
    return;
  }
  const bool is_starting = std::ranges::any_of(step.before.vms, [&](const auto& vm) {
    const std::optional<VmOperation>& open = vm.second.operation;
    return open && open->kind == VmOpKind::start && open->executor == operate->target;
  });
  const bool blocks_others = was.daemon_down_since &&
                             (is_starting || step.before.receiving_nodes.contains(operate->target));
  const bool has_just_expired = was.clean_shutdown && is.loss;
  REQUIRE((was.loss || was.fence_requested == operate->target.boot || blocks_others ||
           has_just_expired));
  if (!was.loss) return;
  REQUIRE(was.loss->boot == operate->target.boot);
  REQUIRE((!step.before.armed ? was.loss->manual == ManualFence::requested : true));
  REQUIRE((step.member(id) == nullptr || step.member(id)->boot != operate->target.boot));
}

void check_nodes(const Step& step) {
  for (const auto& [id, was] : step.before.nodes) {
    CAPTURE(id.value);
    REQUIRE(step.after.nodes.contains(id));
    const NodeState& is = step.after.nodes.at(id);
    check_deaths(step, id, was, is);
    check_power(step, id, was, is);
    if (is.loss) {
      REQUIRE(is.loss->boot == is.boot);
      REQUIRE_FALSE(is.dead.contains(is.boot));
      // The boot of a member is unknown until its Hello arrives.
      const auto member = step.after.view.voters.find(id);
      REQUIRE((member == step.after.view.voters.end() || member->second.boot != is.boot));
    }
  }
  for (const auto& [id, member] : step.after.view.voters) {
    if (member.phase == MemberPhase::synced) {
      REQUIRE_FALSE(is_dead(step.after.nodes, {id, member.boot}));
    }
  }
}

// ---- the view and what it may do (R8) --------------------------------------------------------

void check_view(const Step& step) {
  if (step.did<InstallView>() == nullptr) {
    ActiveView same = step.before.view;
    same.authority = step.after.view.authority;
    for (auto& [id, member] : same.voters) {
      const Member& is = step.after.view.voters.at(id);
      if (is.phase != member.phase) {
        const bool joined = step.did<Synced>() != nullptr && id == step.entry.sender &&
                            member.phase == MemberPhase::joining && is.phase == MemberPhase::synced;
        const bool demoted = step.did<Demote>() != nullptr && member.phase == MemberPhase::synced &&
                             is.phase == MemberPhase::demoted;
        REQUIRE((joined || demoted));
      }
      if (is.inventory_done && !member.inventory_done) {
        REQUIRE(step.did<InventoryDone>() != nullptr);
        REQUIRE(id == step.entry.sender);
      }
      member.phase = is.phase;
      member.inventory_done = is.inventory_done;
    }
    REQUIRE(step.after.view == same);
  }
  if (step.after.view.authority != Authority::committed) return;
  REQUIRE(step.after.is_accepted());
  std::uint64_t all = step.after.view.device_votes;
  std::uint64_t ours = step.after.view.device_votes;
  bool others_gone = true;
  for (const auto& [id, votes] : step.after.view.votes) {
    const auto member = step.after.view.voters.find(id);
    all += votes;
    if (member != step.after.view.voters.end() && member->second.phase == MemberPhase::synced) {
      ours += votes;
      continue;
    }
    const NodeState& node = step.after.nodes.at(id);
    if (!node.dead.contains(node.boot) && !node.clean_shutdown) others_gone = false;
  }
  REQUIRE((ours * 2 > all || (step.after.view.wait_for_all && others_gone)));
}

// ---- configuration and history ---------------------------------------------------------------

void check_records(const Step& step) {
  const auto* change = step.did<ChangeConfiguration>();
  if (change == nullptr) {
    REQUIRE(step.after.config == step.before.config);
  } else {
    REQUIRE(change->base == step.before.config.version);
    REQUIRE(step.after.config.version == step.before.config.version.next());
    for (const ObjectName& object : change->deletions) {
      REQUIRE_FALSE(has_object(step.after.config, object));
    }
    // A deleted node must not remain the holder of any VM.
    for (const auto& name : object_names(change->deletions, ConfigSection::nodes)) {
      for (const auto& [id, vm] : step.after.vms) {
        for (const auto& [host, ignored] : vm.holders) {
          REQUIRE(step.after.nodes.at(host.node).name != name);
        }
      }
    }
  }
  REQUIRE(step.after.next_event >= step.before.next_event);
  REQUIRE(step.after.history.size() <= kHistoryLimit);
  REQUIRE(step.after.failovers.size() <= kFailoverLimit);
  if (!step.after.history.empty()) {
    REQUIRE(step.after.history.rbegin()->first + 1 == step.after.next_event);
  }
}

// Counts the relevant cases, to show that the random logs reach them.
struct Tally {
  std::map<std::size_t, std::uint64_t> accepted;  // by kind
  std::map<DeathCause, std::uint64_t> deaths;
  std::uint64_t stale_reports = 0;
  std::uint64_t released_by_report = 0;

  void count(const Step& step) {
    const auto* report = std::get_if<ReportVm>(&step.entry.message.body);
    if (report != nullptr && step.rejection == notice::stale_generation) ++stale_reports;
    if (step.rejection) return;
    ++accepted[step.entry.message.body.index()];
    for (const auto& [id, node] : step.after.nodes) {
      for (const auto& [boot, death] : node.dead) {
        if (step.newly_dead({id, boot})) ++deaths[death.cause];
      }
    }
    if (report == nullptr || !step.before.vms.contains(report->vm)) return;
    const auto is = step.after.vms.find(report->vm);
    const std::size_t holders = is == step.after.vms.end() ? 0 : is->second.holders.size();
    if (holders < step.before.vms.at(report->vm).holders.size()) ++released_by_report;
  }
};

void take_step(RandomCluster& world, Tally& tally) {
  const LogEntry entry = world.next();
  const Before before(world.state());
  const std::size_t kind = entry.message.body.index();
  CAPTURE(before.position.index.value, kind);
  const std::optional<Notice> rejection = world.deliver(entry);
  CAPTURE(rejection.value_or(Notice{}).code());
  const ClusterState& after = world.state();
  const Step step{world,  entry, rejection,
                  before, after, {after.position.epoch, after.position.index}};
  check_counters(step);
  check_rejected(step);
  check_vms(step);
  check_nodes(step);
  check_view(step);
  check_records(step);
  REQUIRE_FALSE(world.runs_twice());
  REQUIRE_FALSE(world.runs_unheld());
  tally.count(step);
}

// Returns the kinds of log entries that were accepted too rarely for the test to mean much.
std::vector<std::size_t> rare_kinds(Tally& tally) {
  std::vector<std::size_t> rare;
  for (std::size_t kind = 3; kind < std::variant_size_v<Body>; ++kind) {
    if (kind == Body(Ping{}).index() || kind == Body(CopyProgress{}).index()) continue;
    if (kind == Body(ShareReplication{}).index() || kind == Body(ShareLoad{}).index()) continue;
    if (kind == Body(ShareGuests{}).index() || kind == Body(ShareAnswers{}).index()) continue;
    if (kind == Body(AmendHello{}).index()) continue;
    // RandomCluster has no satellites and no secondaries. The simulator's seeds apply these
    // entries.
    if (kind >= Body(AddSatellites{}).index() && kind <= Body(ReportPair{}).index()) continue;
    if (tally.accepted[kind] < 10) rare.push_back(kind);
  }
  return rare;
}

}  // namespace

TEST_CASE("apply property: the invariants hold after every entry of a random log") {
  constexpr std::uint64_t kLogs = 480;
  Tally tally;
  for (std::uint64_t seed = 1; seed <= (rare_kinds(tally).empty() ? kLogs : 2 * kLogs); ++seed) {
    CAPTURE(seed);
    RandomCluster world(seed, seed % 2 == 0 ? kFeatureLevel : 1);
    for (int i = 0; i < 500; ++i) take_step(world, tally);
    REQUIRE_FALSE(validate(world.state()));
  }
  CHECK(rare_kinds(tally) == std::vector<std::size_t>());
  for (const DeathCause cause : {DeathCause::fenced, DeathCause::found_off, DeathCause::new_boot,
                                 DeathCause::operator_confirmation, DeathCause::watchdog}) {
    CAPTURE(cause);
    CHECK(tally.deaths[cause] >= 5);
  }
  CHECK(tally.stale_reports >= 20);
  CHECK(tally.released_by_report >= 20);
}

}  // namespace apply_invariants_test
