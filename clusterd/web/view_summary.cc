// The headline of the cluster, which every page shows, and the overview's list of alarms.
#include <fmt/core.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/model/drill.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

struct ClusterTotals {
  using Names = std::vector<std::string>;
  Names duplicate_vms;
  Names held_vms;
  Names unverified_vms;  // running, and no other node is verified to have their resources
  Names lost_nodes;      // not yet confirmed dead
  Names dead_nodes;
  std::size_t online_nodes = 0;
  std::size_t running_vms = 0;
  Names down_vms;               // should be running, but are not known to be
  bool has_unknown_vm = false;  // one of `down_vms` may be running
  bool has_stalled_vm = false;  // one of `down_vms` is not about to start
  Names booting_vms;            // run after a failover, and have not answered yet
  Names silent_vms;             // the same after their boot_grace
  Names problem_vms;            // see has_problem()
};

void add_to_totals(const VmReport& vm, ClusterTotals& totals) {
  const VmStatus state = vm.state;
  const bool should_run = vm.desired == DesiredState::running;
  if (state == VmStatus::duplicate) totals.duplicate_vms.push_back(vm.name);
  if (state == VmStatus::held && vm.desired != DesiredState::unmanaged) {
    totals.held_vms.push_back(vm.name);
  }
  if (state == VmStatus::running && should_run && vm.readiness &&
      vm.readiness->best == Readiness::unknown) {
    totals.unverified_vms.push_back(vm.name);
  }
  const bool active =
      state == VmStatus::running || state == VmStatus::duplicate || state == VmStatus::migrating;
  if (active) ++totals.running_vms;
  if (!active && should_run) {
    totals.down_vms.push_back(vm.name);
    if (state == VmStatus::unknown) totals.has_unknown_vm = true;
    if (state == VmStatus::failed || state == VmStatus::stuck || state == VmStatus::paused ||
        is_shut_down_by_guest(vm)) {
      totals.has_stalled_vm = true;
    }
  }
  if (active && vm.recovery) {
    if (vm.recovery->state == RecoveryState::booting) totals.booting_vms.push_back(vm.name);
    if (vm.recovery->state == RecoveryState::not_healthy) totals.silent_vms.push_back(vm.name);
  }
}

ClusterTotals cluster_totals(const StatusReport& status) {
  ClusterTotals totals;
  // A drill stops its canary on purpose.
  const std::string canary = status.drill.run ? canary_name(status.drill.run->canary) : "";
  for (const VmReport& vm : status.vms) {
    add_to_totals(vm, totals);
    if (has_problem(row_of(vm)) && vm.name != canary) totals.problem_vms.push_back(vm.name);
  }
  for (const NodeReport& node : status.nodes) {
    if (node.state == NodeStatus::lost || node.state == NodeStatus::fencing) {
      totals.lost_nodes.push_back(node.name);
    }
    if (node.state == NodeStatus::dead) totals.dead_nodes.push_back(node.name);
    if (node.state == NodeStatus::online) ++totals.online_nodes;
  }
  return totals;
}

// Groups the alarms when they are first needed.
class LazyAlarmGroups {
 public:
  explicit LazyAlarmGroups(const StatusReport& status) : status_(status) {}

  [[nodiscard]] const std::vector<AlarmGroup>& get() {
    if (!groups_) groups_ = group_alarms(status_.alarms);
    return *groups_;
  }

 private:
  const StatusReport& status_;
  std::optional<std::vector<AlarmGroup>> groups_;
};

struct ClusterHeadline {
  Tone tone = Tone::ok;
  const char* code = "";  // identifies the condition in the page's `data-code` attribute
  std::string text;
  std::vector<std::string> subjects = {};  // the nodes or VMs that the text names
};

ClusterHeadline headline_about(const std::vector<std::string>& names, Tone tone, const char* code,
                               const char* condition) {
  const char* verb = names.size() == 1 ? "is" : "are";
  return {tone, code, fmt::format("{} {} {}", prose_list(names), verb, condition), names};
}

ClusterHeadline down_vms_headline(const StatusReport& status, const ClusterTotals& totals) {
  const std::string vms = count_text(totals.down_vms.size(), "VM is", "VMs are");
  if (totals.has_unknown_vm) return {Tone::bad, "vms_down", vms + " not known to be running"};
  if (totals.has_stalled_vm || status.operations.empty()) {
    return {Tone::bad, "vms_down", vms + " not running"};
  }
  return {Tone::busy, "vms_starting", vms + " not running yet"};
}

// The critical groups come first.
ClusterHeadline alarms_headline(const std::vector<AlarmGroup>& groups) {
  return {groups.front().severity == AlarmSeverity::critical ? Tone::bad : Tone::warn, "alarms",
          count_text(groups.size(), "problem needs", "problems need") + " attention"};
}

// Returns null if an alarm already leads to the same runbook.
Json headline_advice(const ClusterHeadline& headline, const StatusReport& status) {
  const AlarmType* type = find_alarm_type(headline.code);
  if (type == nullptr) return nullptr;
  const auto repeats = [&](const Notice& alarm) {
    return std::string_view(alarm_type(alarm).runbook) == type->runbook;
  };
  if (std::ranges::any_of(status.alarms, repeats)) return nullptr;
  // Only a headline about a single node or VM can name it in the command.
  if (headline.subjects.size() != 1) return advice_view(headline.code);
  const std::string& subject = headline.subjects.front();
  return advice_view(headline.code, {{"vm", subject}, {"node", subject}});
}

std::size_t count_acknowledged(const StatusReport& status, std::string_view runbook) {
  std::size_t count = 0;
  for (const AcknowledgedProblem& problem : status.acknowledged) {
    for (const Notice& alarm : problem.alarms) {
      if (alarm_type(alarm).runbook == runbook) ++count;
    }
  }
  return count;
}

// Describes a change that raises no alarm, although it has not given its protection yet.
std::optional<std::string> change_in_progress(const StatusReport& status) {
  for (const NodeReport& node : status.nodes) {
    if (node.state == NodeStatus::joining) return "Node " + node.name + " is joining";
  }
  for (const MirrorReport& mirror : status.mirrors) {
    if (mirror.state == MirrorCondition::healthy) continue;
    return "Mirror " + mirror.name + " has no confirmed second copy yet";
  }
  for (const PeerSiteReport& site : status.disaster_recovery.sites) {
    if (site.is_new) return "Site " + site.name + " is being paired";
  }
  for (const RecoveryPlanReport& plan : status.disaster_recovery.plans) {
    if (plan.state != ReplicaCondition::ok) return "Plan " + plan.name + " is not protected yet";
  }
  return std::nullopt;
}

// Returns the most urgent condition that affects the availability of the VMs, if there is one.
std::optional<ClusterHeadline> outage_headline(const StatusReport& status,
                                               const ClusterTotals& totals) {
  using enum Tone;
  if (!totals.duplicate_vms.empty()) {
    return headline_about(totals.duplicate_vms, bad, "vm_duplicate",
                          "active on more than one host");
  }
  if (!status.initialized) {
    return ClusterHeadline{warn, "not_initialized", "The cluster has not been initialized"};
  }
  if (!status.quorate) {
    return ClusterHeadline{bad, "no_quorum", "This node has no quorum and cannot start VMs"};
  }
  for (const Notice& alarm : status.alarms) {
    if (alarm.code() == "alarm_ring_stalled" || alarm.code() == "alarm_ring_unconfirmed") {
      return ClusterHeadline{bad, "ring_stalled", "Corosync messages are not being delivered"};
    }
  }
  if (!status.synced) {
    return ClusterHeadline{warn, "not_synced", "This node is not synced with the cluster"};
  }
  if (!status.armed) {
    return ClusterHeadline{warn, "disarmed",
                           "The cluster is disarmed: automatic actions are suspended"};
  }
  if (!totals.lost_nodes.empty()) {
    return headline_about(totals.lost_nodes, bad, "node_lost", "lost");
  }
  if (!totals.held_vms.empty()) {
    return headline_about(totals.held_vms, bad, "vm_held", "held, and must be released");
  }
  if (!totals.down_vms.empty()) return down_vms_headline(status, totals);
  if (!totals.silent_vms.empty()) {
    return headline_about(totals.silent_vms, bad, "guests_silent", "not healthy after a failover");
  }
  if (!totals.booting_vms.empty()) {
    return headline_about(totals.booting_vms, busy, "guests_booting", "not answering yet");
  }
  if (totals.dead_nodes.empty()) return std::nullopt;
  const bool all_run = !status.vms.empty() && totals.running_vms == status.vms.size();
  return headline_about(totals.dead_nodes, warn, "node_dead",
                        all_run ? "dead; all VMs are running" : "dead");
}

// Returns the most urgent condition.
ClusterHeadline cluster_headline(const StatusReport& status, const ClusterTotals& totals,
                                 LazyAlarmGroups& groups) {
  using enum Tone;
  if (const auto outage = outage_headline(status, totals)) return *outage;
  if (!status.alarms.empty()) return alarms_headline(groups.get());
  if (const std::size_t violated = status.scheduling.violations.size();
      violated > count_acknowledged(status, "VmRuleViolated")) {
    return {warn, "rules_violated",
            count_text(violated, "violation of a placement rule is",
                       "violations of placement rules are") +
                " not repaired yet"};
  }
  if (status.reserve && status.reserve->checking) {
    return {busy, "checking", "The cluster is " + render(*status.reserve->checking)};
  }
  if (!totals.unverified_vms.empty() && count_acknowledged(status, "VmReadinessUnknown") == 0) {
    return headline_about(totals.unverified_vms, warn, "readiness_unverified",
                          "not verified to start on another node");
  }
  for (const AcknowledgedProblem& problem : status.acknowledged) {
    if (!problem.alarms.empty()) return {ok, "acknowledged", "All warnings are acknowledged"};
  }
  if (const auto change = change_in_progress(status)) return {busy, "changing", *change};
  if (!totals.problem_vms.empty()) {
    return headline_about(totals.problem_vms, warn, "vms_doubtful", "not known to be healthy");
  }
  return {ok, "healthy", "The cluster is healthy"};
}

std::string summary_detail(const StatusReport& status, const ClusterTotals& totals) {
  if (status.initialized && !status.synced) {
    return "This node cannot determine the current state of the VMs or of unreachable nodes.";
  }
  const std::size_t all = status.vms.size();
  if (all == 0) return "";
  std::string detail = totals.running_vms == all ? "" : fmt::format("{} of ", totals.running_vms);
  detail += fmt::format("{} running, and {} online.", count_text(all, "VM is", "VMs are"),
                        count_text(totals.online_nodes, "node is", "nodes are"));
  if (!totals.down_vms.empty()) detail += fmt::format(" Down: {}.", prose_list(totals.down_vms));
  return detail;
}

// Returns null if an alarm quotes the blocker.
Json unalarmed_blocker(const StatusReport& status) {
  if (!status.blocked_by) return nullptr;
  const auto quotes = [&](const Notice& one) { return contains_notice(one, *status.blocked_by); };
  return std::ranges::any_of(status.alarms, quotes) ? Json() : notice_view(*status.blocked_by);
}

}  // namespace

Json summary_view(const StatusReport& status, bool with_alarms) {
  const ClusterTotals totals = cluster_totals(status);
  LazyAlarmGroups groups(status);
  const ClusterHeadline headline = cluster_headline(status, totals, groups);
  return {{"tone", css_class(headline.tone)},
          {"code", headline.code},
          {"subjects", joined(headline.subjects, " ")},
          {"headline", headline.text},
          {"blocked_by", unalarmed_blocker(status)},
          {"detail", summary_detail(status, totals)},
          {"advice", with_alarms ? headline_advice(headline, status) : Json()},
          {"alarms", with_alarms ? alarms_view(groups.get()) : Json()},
          {"acknowledged", with_alarms ? acknowledged_view(status) : Json()}};
}

}  // namespace clusterd::web
