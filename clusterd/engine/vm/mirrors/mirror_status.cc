#include "clusterd/engine/vm/mirrors/mirror_status.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/mirror_tasks.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

bool reaches_data(const MirrorFacts& facts) {
  return facts.disk == MirrorDisk::up_to_date || facts.peer_disk == MirrorDisk::up_to_date;
}

// Completes the report of a mirror from its record.
class MirrorReporter {
 public:
  MirrorReporter(const ClusterState& state, const LocalView& local, MirrorReport& report)
      : state_(state),
        local_(local),
        name_(report.name),
        mirror_(state.mirrors.at(name_)),
        report_(report) {}

  void run() {
    if (const VmState* vm = vm_of(state_, mirror_)) report_.vm = vm->name;
    report_.primary = node_name(state_, mirror_.primary);
    report_.verified = mirror_.verified_at;
    report_.differing = mirror_.mismatch;
    for (MirrorCopyReport& copy : report_.copies) {
      std::optional<NodeId> node = node_by_name(state_, copy.node);
      if (mirror_.leaving && !(node && mirror_.copies.contains(*node))) {
        node = mirror_.leaving->id;
        copy.node = node_name(state_, *node);
      }
      if (node && mirror_.copies.contains(*node)) fill_copy(*node, copy);
    }
    if (const MirrorFacts* own = facts(mirror_.primary)) {
      report_.writable =
          is_promoted(state_, mirror_, mirror_.primary) && reaches_data(*own) && !own->suspended;
      if (own->size != 0) report_.size = own->size;
    }
    if (!unreported()) {
      if (mirror_.resync) report_.resync = progress(*mirror_.resync);
      if (mirror_.verification) report_.verify = progress(mirror_.verification->task);
    }
    std::optional<Condition> found = outage();
    if (!found) found = missing_copy();
    std::tie(report_.state, report_.reason) = found ? *found : with_both_copies();
  }

 private:
  using Condition = std::pair<MirrorCondition, std::optional<Notice>>;

  [[nodiscard]] const MirrorFacts* facts(NodeId node) const {
    if (!local_.active || local_.unconfirmed.contains(node)) return nullptr;
    return fresh_facts(state_, mirror_, node);
  }

  // Returns a notice that names a node without current facts, if there is one.
  [[nodiscard]] std::optional<Notice> unreported() const {
    for (const NodeId node : {mirror_.primary, peer_of(mirror_, mirror_.primary)}) {
      if (facts(node) == nullptr) return notice::mirror_state_unreported(node_name(state_, node));
    }
    return std::nullopt;
  }

  [[nodiscard]] std::optional<Notice> why_unusable(NodeId node) const {
    std::optional<Notice> reason = unusable_copy(state_, name_, node);
    if (reason != notice::mirror_copy_unreported || member_of(state_, node) != nullptr) {
      return reason;
    }
    return notice::mirror_state_copy_down(node_name(state_, node));
  }

  [[nodiscard]] std::optional<BackupProgress> progress(const TaskId& id) const {
    const Task* task = find_task(state_, id);
    if (task == nullptr || !task->status || task->overdue) return std::nullopt;
    return BackupProgress{task->status->done, task->status->total};
  }

  void fill_copy(NodeId node, MirrorCopyReport& copy) {
    copy.state = mirror_.copies.at(node).state;
    copy.stale_since = mirror_.copies.at(node).stale_since;
    const MirrorFacts* seen = facts(node);
    if (seen != nullptr || (local_.active && copy.state == CopyState::diverged)) {
      copy.problem = copy_problem(state_, name_, node);
    }
    if (seen == nullptr) return;
    copy.usable = is_usable(state_, mirror_, node);
    copy.role = seen->primary ? "primary" : "secondary";
    copy.disk = yaml_value(seen->disk);
    copy.connection = yaml_value(seen->link);
    // DRBD also counts the differences that an incomplete verification has found.
    if (is_redundant(state_, mirror_) && seen->peer_disk == MirrorDisk::up_to_date) {
      report_.differing = std::max(report_.differing, seen->out_of_sync);
    }
  }

  [[nodiscard]] bool serves_guest(NodeId node) const {
    return facts(node) != nullptr && facts(node)->primary && is_in_use_on(state_, mirror_, node);
  }

  // Returns the reason if an undecided copy has data, but cannot be compared with the other one.
  [[nodiscard]] std::optional<Notice> awaited_comparison() const {
    if (mirror_.phase != MirrorPhase::undecided) return std::nullopt;
    for (const auto& [node, copy] : mirror_.copies) {
      const MirrorFacts* seen = facts(node);
      const NodeId peer = peer_of(mirror_, node);
      if (seen == nullptr || seen->volume != MirrorVolume::present) continue;
      if (seen->is_connected() || serves_guest(node) || serves_guest(peer)) continue;
      // A blocked cluster neither connects the copies nor accepts one.
      if (auto blocker = view_blocker(state_)) return blocker;
      return notice::mirror_state_uncompared(name_, node_name(state_, node),
                                             node_name(state_, peer));
    }
    return std::nullopt;
  }

  // Returns the condition if a guest cannot use the mirror.
  [[nodiscard]] std::optional<Condition> outage() const {
    const NodeId primary = mirror_.primary;
    const NodeId peer = peer_of(mirror_, primary);
    for (const MirrorCopyReport& copy : report_.copies) {
      if (copy.problem != notice::mirror_split_brain) continue;
      return Condition{MirrorCondition::conflict, copy.problem};
    }
    if (serves_guest(primary) && facts(primary)->disk != MirrorDisk::unknown &&
        !reaches_data(*facts(primary))) {
      return Condition{MirrorCondition::unavailable,
                       notice::mirror_state_no_data(report_.primary, node_name(state_, peer))};
    }
    if (const MirrorFacts* own = facts(primary); own != nullptr && own->primary && own->suspended) {
      return Condition{MirrorCondition::suspended,
                       notice::mirror_state_suspended(report_.primary, node_name(state_, peer))};
    }
    if (auto reason = awaited_comparison()) return Condition{MirrorCondition::unavailable, reason};
    if (mirror_.phase == MirrorPhase::undecided || mirror_.phase == MirrorPhase::creating) {
      const Notice step = mirror_.phase == MirrorPhase::creating
                              ? notice::mirror_copy_creating(name_, report_.primary)
                              : notice::mirror_undecided(name_);
      return Condition{MirrorCondition::preparing, unreported().value_or(step)};
    }
    for (const auto& [node, copy] : mirror_.copies) {
      // M8: no verification can clear the only copy.
      if (!copy.is_unproven || mirror_.mismatch != 0 || !is_usable(state_, mirror_, node)) continue;
      const NodeId other = peer_of(mirror_, node);
      if (is_usable(state_, mirror_, other) || serves_guest(node) || serves_guest(other)) continue;
      return Condition{MirrorCondition::unavailable,
                       notice::mirror_copy_unverified(name_, node_name(state_, node))};
    }
    if (is_usable(state_, mirror_, primary) || is_usable(state_, mirror_, peer)) {
      return std::nullopt;
    }
    if (auto blocker = view_blocker(state_))
      return Condition{MirrorCondition::unavailable, blocker};
    const std::vector<Notice> reasons{*why_unusable(primary), *why_unusable(peer)};
    return Condition{MirrorCondition::unavailable, notice::mirror_state_unavailable(reasons)};
  }

  // Returns the condition unless both copies are known to be usable.
  [[nodiscard]] std::optional<Condition> missing_copy() const {
    for (const auto& [node, copy] : mirror_.copies) {
      if (facts(node) != nullptr || !is_usable(state_, mirror_, node)) continue;
      return Condition{MirrorCondition::unknown,
                       notice::mirror_state_unreported(node_name(state_, node))};
    }
    if (report_.resync) {
      const Task& task = *find_task(state_, *mirror_.resync);
      return Condition{MirrorCondition::resyncing, kResyncTask.describe(state_, task, state_.time)};
    }
    for (const auto& [node, copy] : mirror_.copies) {
      if (copy.state == CopyState::diverged) {
        return Condition{MirrorCondition::conflict, copy_problem(state_, name_, node)};
      }
      std::optional<Notice> reason = why_unusable(node);
      if (!reason) continue;
      const MirrorFacts* seen = facts(node);
      if (seen != nullptr && seen->disk > MirrorDisk::diskless && !seen->is_connected()) {
        if (mirror_.mismatch != 0) {
          return Condition{MirrorCondition::differing,
                           notice::mirror_state_kept_apart(reason, Bytes{mirror_.mismatch})};
        }
        reason = notice::mirror_state_disconnected(reason);
      }
      return Condition{MirrorCondition::degraded, reason};
    }
    return std::nullopt;
  }

  // Either node may be the first to notice a fault, so both reports must agree.
  [[nodiscard]] Condition with_both_copies() const {
    for (const auto& [node, copy] : mirror_.copies) {
      const MirrorFacts& seen = *facts(node);
      std::optional<Notice> reason;
      if (!seen.is_connected()) {
        reason = notice::mirror_not_connected(name_);
      } else if (seen.peer_disk != MirrorDisk::up_to_date) {
        reason = notice::mirror_copy_not_up_to_date(
            name_, node_name(state_, peer_of(mirror_, node)), yaml_value(seen.peer_disk));
      } else if (!seen.problem.empty()) {
        reason = copy_problem(state_, name_, node);
      } else if (!seen.configured) {
        reason = notice::mirror_state_unconfigured(node_name(state_, node));
      } else {
        reason = sector_conflict(state_, name_, node);
      }
      if (reason) return {MirrorCondition::degraded, reason};
    }
    if (report_.differing == 0) return {MirrorCondition::healthy, std::nullopt};
    return {MirrorCondition::differing, notice::mirror_state_differing(Bytes{report_.differing})};
  }

  const ClusterState& state_;
  const LocalView& local_;
  const std::string& name_;
  const Mirror& mirror_;
  MirrorReport& report_;
};

// Returns the time since the last complete verification if that is overdue. Verifications run one
// at a time, so each has a second period in which to complete.
std::optional<Duration> overdue_verification(const ClusterState& state, const std::string& name,
                                             ClusterTime now) {
  const Mirror& mirror = state.mirrors.at(name);
  const Duration every = state.config.mirrors.at(name).verify_every;
  const Duration age = now - mirror.verified_at.value_or(mirror.declared_at);
  if (every == Duration(0) || mirror.verification || age <= 2 * every) return std::nullopt;
  return age;
}

bool is_being_built(const ClusterState& state, const Mirror& mirror, std::uint64_t size,
                    ClusterTime now) {
  constexpr Duration kLongestBuild = std::chrono::hours(24);
  constexpr std::uint64_t kZeroedPerMs = 20'000;  // bytes; zeroing reports no progress
  Duration timeout = std::chrono::minutes(2);
  if (mirror.phase == MirrorPhase::creating) timeout += Duration(size / kZeroedPerMs);
  const auto takes_part = [&](const auto& copy) {
    return synced_member(state, copy.first) != nullptr ||
           is_expected(state.nodes.at(copy.first), now);
  };
  return mirror.is_new && now - mirror.declared_at <= kLongestBuild &&
         now - mirror.advanced_at <= timeout && std::ranges::all_of(mirror.copies, takes_part);
}

// Returns whether the last reports show two good copies, and the missing ones are not overdue.
bool awaits_reports(const ClusterState& state, const Mirror& mirror, ClusterTime now) {
  constexpr Duration kReportTime = std::chrono::seconds(30);
  if (mirror.phase != MirrorPhase::mirrored) return false;
  bool is_awaited = false;
  for (const auto& [node, copy] : mirror.copies) {
    const CopyObservation* seen = last_observation(state, mirror, node);
    if (seen == nullptr || !is_usable(state, mirror, node) || !seen->facts.is_connected() ||
        seen->facts.peer_disk != MirrorDisk::up_to_date || !seen->facts.problem.empty()) {
      return false;
    }
    if (fresh_facts(state, mirror, node) != nullptr) continue;
    const Member* member = synced_member(state, node);
    const bool follows_change = member != nullptr && member->incarnation == copy.reporter &&
                                now - mirror.advanced_at <= kReportTime;
    if (!follows_change && !is_expected(state.nodes.at(node), now)) return false;
    is_awaited = true;
  }
  return is_awaited;
}

}  // namespace

MirrorReport report_mirror(const ClusterState& state, const LocalView& local,
                           const std::string& name) {
  const MirrorDeclaration& declared = state.config.mirrors.at(name);
  MirrorReport report{.name = name,
                      .state = MirrorCondition::preparing,
                      .device = mirror_device(declared),
                      .size = declared.size.value_or(0)};
  for (const std::string& node : declared.nodes) report.copies.push_back({node});
  if (find_mirror(state, name) != nullptr) {
    MirrorReporter(state, local, report).run();
  } else {
    report.reason = notice::mirror_state_awaits_nodes(declared.nodes);
  }
  if (!local.active) {
    report.state = MirrorCondition::unknown;
    report.reason = notice::mirror_state_not_synced();
  }
  return report;
}

MirrorCondition worst_mirror_condition(const ClusterState& state, const VmState& vm) {
  MirrorCondition worst = MirrorCondition::healthy;
  for (const std::string& name : mirrors_of(state, vm)) {
    worst = std::min(worst, protection_of(report_mirror(state, LocalView{.active = true}, name)));
  }
  return worst;
}

void explain_mirrors(const ClusterState& state, const LocalView& local, const VmState& vm,
                     std::vector<Notice>& reasons) {
  for (const std::string& name : mirrors_of(state, vm)) {
    const MirrorReport mirror = report_mirror(state, local, name);
    if (!mirror.reason) continue;
    reasons.push_back(
        notice::mirror_state_explained(name, yaml_value(mirror.state), mirror.reason));
  }
}

bool is_mirror_settling(const ClusterState& state, const MirrorReport& mirror, ClusterTime now) {
  using enum MirrorCondition;
  const Mirror* record = find_mirror(state, mirror.name);
  const auto has_problem = [](const MirrorCopyReport& copy) { return copy.problem.has_value(); };
  if (record == nullptr || std::ranges::any_of(mirror.copies, has_problem)) return false;
  if (mirror.state == unknown && awaits_reports(state, *record, now)) return true;
  const bool is_incomplete = mirror.state == unknown || mirror.state == preparing ||
                             mirror.state == degraded || mirror.state == resyncing;
  return is_incomplete && is_being_built(state, *record, mirror.size, now);
}

void report_mirror_alarms(const ClusterState& state, const MirrorReport& mirror, ClusterTime now,
                          std::vector<Notice>& alarms) {
  const auto add = [&](const auto& type, const auto&... more) {
    alarms.push_back(type(mirror.name, mirror.vm, more...));
  };
  // The alarm of the node with the missing copy can explain that of the mirror. A copy stays stale
  // while its node comes and goes, so that this label does not restart the delay of the alert.
  std::string absent;
  if (const Mirror* record = find_mirror(state, mirror.name)) {
    for (const auto& [node, copy] : record->copies) {
      const bool is_down =
          member_of(state, node) == nullptr && !state.view.daemon_down.contains(node);
      if (is_down || (absent.empty() && !is_current(*record, node)))
        absent = node_name(state, node);
    }
  }
  switch (protection_of(mirror)) {
    case MirrorCondition::conflict:  // a diverged copy has its alarm below
      if (mirror.reason != notice::mirror_split_brain) break;
      add(notice::alarm_mirror_split_brain, mirror.reason);
      break;
    case MirrorCondition::unavailable:
      add(notice::alarm_mirror_unavailable, absent, mirror.reason);
      break;
    case MirrorCondition::suspended:
      add(notice::alarm_mirror_suspended, absent, mirror.reason);
      break;
    // These share one code, so that a flapping link does not restart the delay of the alert.
    case MirrorCondition::unknown:
    case MirrorCondition::preparing:
    case MirrorCondition::degraded:
    case MirrorCondition::resyncing:
      if (is_mirror_settling(state, mirror, now)) break;
      add(notice::alarm_mirror_degraded, absent, mirror.reason);
      break;
    case MirrorCondition::differing:
      break;
    // The remedy of these alarms needs both copies.
    case MirrorCondition::healthy:
      if (state.mirrors.at(mirror.name).needs_comparison) {
        add(notice::alarm_mirror_uncompared);
      } else if (const auto age = overdue_verification(state, mirror.name, now)) {
        add(notice::alarm_mirror_unverified, *age);
      }
      break;
  }
  if (mirror.differing != 0) add(notice::alarm_mirror_differing, Bytes{mirror.differing});
  for (const MirrorCopyReport& copy : mirror.copies) {
    if (!copy.problem || copy.problem == notice::mirror_split_brain) continue;
    const bool diverged = copy.state == CopyState::diverged;
    add(diverged ? notice::alarm_mirror_diverged : notice::alarm_mirror_problem, copy.node,
        copy.problem);
  }
}

}  // namespace clusterd
