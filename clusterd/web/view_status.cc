#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxExpandedNames = 24;
constexpr std::size_t kMaxNames = 200;  // in one list; the table of VMs has the others
constexpr std::size_t kMaxProseNames = 8;
constexpr std::size_t kMaxReasonsPerNode = 12;  // further VMs are listed without a reason

using Names = std::vector<std::string>;

// Groups the VMs of one node by state and reason, the worst state first.
class VmGroups {
 public:
  void add(const Json& vm) {
    const auto state = enum_at<VmStatus>(vm, "state");
    const auto health = enum_at<Health>(vm, "health");
    const Json& reason = vm.at("reason");
    Key key{tone_of(state, health), vm_label(state, health), reason.is_null() ? "" : reason.dump()};
    std::string& reason_key = std::get<2>(key);
    if (groups_.size() >= kMaxReasonsPerNode && !groups_.contains(key)) reason_key.clear();
    Group& group = groups_[key];
    if (group.names.empty() && !reason_key.empty()) group.reason = reason;
    group.state = state;
    group.names.push_back(vm.at("name"));
  }

  void add_undeclared(const std::string& name) { undeclared_.push_back(name); }

  [[nodiscard]] Json view() const {
    Json views = Json::array();
    if (!undeclared_.empty()) {
      // These names are not links, because `explain vm` works only for declared VMs.
      views.push_back({{"tone", css_class(Tone::warn)},
                       {"state", "undeclared"},
                       {"count", undeclared_.size()},
                       {"label", "undeclared, not protected by the cluster"},
                       {"reason", nullptr},
                       {"advice", advice_view("alarm_vm_undeclared")},
                       {"unlinked", joined(undeclared_)}});
    }
    for (const auto& [key, group] : groups_) {
      Json one = vm_group(std::get<1>(key), group.names);
      one["tone"] = css_class(std::get<0>(key));
      one["state"] = name_of(group.state);
      one["reason"] = group.reason;
      one["advice"] = nullptr;
      views.push_back(std::move(one));
    }
    return views;
  }

 private:
  using Key = std::tuple<Tone, std::string, std::string>;  // tone, label and encoded reason
  struct Group {
    VmStatus state = VmStatus::unknown;
    Json reason;
    Json::array_t names;
  };
  std::map<Key, Group> groups_;
  Names undeclared_;
};

// Returns the node's load including the pressure, or null if it has no fresh sample.
Json measured_view(const Json& status, const Json& name) {
  for (const Json& load : status.at("load").at("nodes")) {
    if (load.at("name") != name) continue;
    const auto percent = [&](const std::string& key) {
      return (load.at(key).get<double>() + load.at(key + "_pressure").get<double>()) * 100;
    };
    const auto text = fmt::format("{:.0f}% CPU, {:.0f}% memory", percent("cpu"), percent("memory"));
    return {{"overloaded", load.at("overloaded")}, {"text", text}};
  }
  return nullptr;
}

// The empty key holds the VMs that are on no node.
std::map<std::string, VmGroups> groups_by_node(const Json& status) {
  std::map<std::string, VmGroups> groups;
  for (const Json& vm : status.at("vms")) {
    groups[text_at(vm, "node")].add(vm);
  }
  for (const Json& vm : status.at("undeclared")) {
    groups[text_at(vm, "node")].add_undeclared(text_at(vm, "name"));
  }
  return groups;
}

// Returns "a", "a and b" or "a, b and c". A long list ends with "and 5 more".
std::string prose_list(Names names) {
  if (const std::size_t count = names.size(); count > kMaxProseNames) {
    names.resize(kMaxProseNames);
    names.back() = fmt::format("{} more", count - kMaxProseNames + 1);
  }
  std::string text;
  for (std::size_t i = 0; i < names.size(); ++i) {
    add_to_list(text, names[i], i + 1 == names.size() ? " and " : ", ");
  }
  return text;
}

struct Totals {
  Names duplicate_vms;
  Names held_vms;
  Names unverified_vms;  // running, and no other node is verified to have their resources
  Names lost_nodes;      // not yet confirmed dead
  Names dead_nodes;
  std::size_t online_nodes = 0;
  std::size_t running_vms = 0;
  Names down_vms;     // should be running, but are not
  Names booting_vms;  // run after a failover, and have not answered yet
  Names silent_vms;   // the same after their boot_grace
};

Totals totals_of(const Json& status) {
  Totals totals;
  for (const Json& vm : status.at("vms")) {
    const auto state = enum_at<VmStatus>(vm, "state");
    const auto desired = enum_at<DesiredState>(vm, "desired");
    if (state == VmStatus::duplicate) totals.duplicate_vms.push_back(vm.at("name"));
    if (state == VmStatus::held && desired != DesiredState::unmanaged) {
      totals.held_vms.push_back(vm.at("name"));
    }
    if (state == VmStatus::running) ++totals.running_vms;
    const Json& readiness = vm.at("readiness");
    if (state == VmStatus::running && desired == DesiredState::running && !readiness.is_null() &&
        text_at(readiness, "best") == yaml_value(Readiness::unknown)) {
      totals.unverified_vms.push_back(vm.at("name"));
    }
    const bool active =
        state == VmStatus::running || state == VmStatus::duplicate || state == VmStatus::migrating;
    if (!active && desired == DesiredState::running) totals.down_vms.push_back(vm.at("name"));
    if (active && !vm.at("recovery").is_null()) {
      const auto guest = enum_at<RecoveryState>(vm.at("recovery"), "state");
      if (guest == RecoveryState::booting) totals.booting_vms.push_back(vm.at("name"));
      if (guest == RecoveryState::not_healthy) totals.silent_vms.push_back(vm.at("name"));
    }
  }
  for (const Json& node : status.at("nodes")) {
    const auto state = enum_at<NodeStatus>(node, "state");
    if (state == NodeStatus::lost || state == NodeStatus::fencing) {
      totals.lost_nodes.push_back(node.at("name"));
    }
    if (state == NodeStatus::dead) totals.dead_nodes.push_back(node.at("name"));
    if (state == NodeStatus::online) ++totals.online_nodes;
  }
  return totals;
}

struct Headline {
  Tone tone;
  const char* code;  // identifies the condition in the page's `data-code` attribute
  std::string text;
  Names subjects = {};  // the nodes or VMs that the text names
};

Headline headline_about(const Names& names, Tone tone, const char* code, const char* condition) {
  const char* verb = names.size() == 1 ? "is" : "are";
  return {tone, code, fmt::format("{} {} {}", prose_list(names), verb, condition), names};
}

Headline alarms_headline(const Json& alarms) {
  std::set<std::int64_t> groups;
  Tone tone = Tone::warn;
  for (const Json& alarm : alarms) {
    groups.insert(alarm.at("group").get<std::int64_t>());
    if (alarm.at("severity") == "critical") tone = Tone::bad;
  }
  return {tone, "alarms",
          count_text(groups.size(), "problem needs", "problems need") + " attention"};
}

// Returns null if an alarm already leads to the same runbook.
Json headline_advice(const Headline& headline, const Json& alarms) {
  // Only a headline about a single node or VM can name it in the command.
  const Json subject = headline.subjects.size() == 1 ? Json(headline.subjects.front()) : Json();
  const Json advice = advice_view(headline.code, {{"vm", subject}, {"node", subject}});
  const bool repeats =
      !advice.is_null() && std::any_of(alarms.begin(), alarms.end(), [&](const Json& alarm) {
        return alarm.at("runbook") == advice.at("runbook");
      });
  return repeats ? Json() : advice;
}

std::size_t count_acknowledged(const Json& status, const std::string& runbook) {
  std::size_t count = 0;
  for (const Json& problem : status.at("acknowledged")) {
    for (const Json& alarm : problem.at("alarms")) {
      if (alarm.at("runbook") == "Clusterd" + runbook) ++count;
    }
  }
  return count;
}

// Describes a change that raises no alarm, although it has not given its protection yet.
std::optional<std::string> change_in_progress(const Json& status) {
  for (const Json& node : status.at("nodes")) {
    if (node.at("state") == "joining") return "Node " + text_at(node, "name") + " is joining";
  }
  for (const Json& mirror : status.at("mirrors")) {
    if (mirror.at("state") == "healthy") continue;
    return "Mirror " + text_at(mirror, "name") + " has no confirmed second copy yet";
  }
  for (const Json& site : status.at("disaster_recovery").at("sites")) {
    if (site.at("pairing") == true) return "Site " + text_at(site, "name") + " is being paired";
  }
  for (const Json& plan : status.at("disaster_recovery").at("plans")) {
    if (plan.at("state") != "ok") return "Plan " + text_at(plan, "name") + " is not protected yet";
  }
  return std::nullopt;
}

// Returns the check on which the reserve still depends, or an empty string.
std::string pending_check(const Json& reserve) {
  const Json check = reserve.is_null() ? Json() : reserve.value("checking", Json());
  return check.is_null() ? "" : text_at(check, "message");
}

// Returns the most urgent condition.
Headline cluster_headline(const Json& status, const Totals& totals) {
  using enum Tone;
  const Json& cluster = status.at("cluster");
  if (!totals.duplicate_vms.empty()) {
    return headline_about(totals.duplicate_vms, bad, "vm_duplicate",
                          "active on more than one host");
  }
  if (!cluster.at("initialized")) {
    return {warn, "not_initialized", "The cluster has not been initialized"};
  }
  if (!cluster.at("quorate")) {
    return {bad, "no_quorum", "This node has no quorum and cannot start VMs"};
  }
  for (const Json& alarm : status.at("alarms")) {
    if (alarm.at("code") == "alarm_ring_stalled" || alarm.at("code") == "alarm_ring_unconfirmed") {
      return {bad, "ring_stalled", "Corosync messages are not being delivered"};
    }
  }
  if (!cluster.at("synced")) {
    return {warn, "not_synced", "This node is not synced with the cluster"};
  }
  if (!cluster.at("armed")) {
    return {warn, "disarmed", "The cluster is disarmed: automatic actions are suspended"};
  }
  if (!totals.lost_nodes.empty())
    return headline_about(totals.lost_nodes, bad, "node_lost", "lost");
  if (!totals.held_vms.empty()) {
    return headline_about(totals.held_vms, bad, "vm_held", "held, and must be released");
  }
  if (!totals.down_vms.empty()) {
    const std::string vms = count_text(totals.down_vms.size(), "VM is", "VMs are");
    if (status.at("operations").empty()) return {bad, "vms_down", vms + " not running"};
    return {busy, "vms_starting", vms + " not running yet"};
  }
  if (!totals.silent_vms.empty()) {
    return headline_about(totals.silent_vms, bad, "guests_silent", "not healthy after a failover");
  }
  if (!totals.booting_vms.empty()) {
    return headline_about(totals.booting_vms, busy, "guests_booting", "not answering yet");
  }
  if (!totals.dead_nodes.empty()) {
    return headline_about(totals.dead_nodes, warn, "node_dead", "dead; all VMs are running");
  }
  if (!status.at("alarms").empty()) return alarms_headline(status.at("alarms"));
  if (const std::size_t violated = status.at("violations").size();
      violated > count_acknowledged(status, "VmRuleViolated")) {
    return {warn, "rules_violated",
            count_text(violated, "violation of a placement rule is",
                       "violations of placement rules are") +
                " not repaired yet"};
  }
  if (const std::string check = pending_check(cluster.at("reserve")); !check.empty()) {
    return {busy, "checking", "The cluster is " + check};
  }
  if (!totals.unverified_vms.empty() && count_acknowledged(status, "VmReadinessUnknown") == 0) {
    return headline_about(totals.unverified_vms, warn, "readiness_unverified",
                          "not verified to start on another node");
  }
  for (const Json& problem : status.at("acknowledged")) {
    if (!problem.at("alarms").empty()) return {ok, "acknowledged", "All warnings are acknowledged"};
  }
  if (const auto change = change_in_progress(status)) return {busy, "changing", *change};
  return {ok, "healthy", "The cluster is healthy"};
}

std::string operation_label(const Json& operation) {
  const std::string node = operation.at("node");
  const std::string executor = operation.at("executor");
  switch (enum_at<OperationKind>(operation, "kind")) {
    case OperationKind::start:
      return "Starting on " + node;
    case OperationKind::stop:
      return "Stopping on " + node;
    case OperationKind::migrate:
      return "Migrating from " + node;
    case OperationKind::migrate_finish:
      return "Finishing the migration on " + node;
    case OperationKind::migrate_cleanup:
      return "Removing an unused migration copy on " + node;
    case OperationKind::fence:
      return fmt::format("{} is fencing {}", executor, node);
    case OperationKind::power_status:
      return fmt::format("{} is querying the power status of {}", executor, node);
    case OperationKind::power_on:
      break;
  }
  return fmt::format("{} is powering on {}", executor, node);
}

}  // namespace

bool contains_notice(const Json& json, const Json& wanted) {
  if (!json.is_structured() || wanted.is_null()) return false;
  // An alarm has more keys than other notices.
  const auto same = [&](const char* key) {
    return json.contains(key) && json.at(key) == wanted.at(key);
  };
  return (same("code") && same("args")) ||
         std::any_of(json.begin(), json.end(),
                     [&](const Json& part) { return contains_notice(part, wanted); });
}

std::string vm_label(VmStatus state, Health health) {
  if (health == Health::none || health == Health::healthy || health == Health::unchecked)
    return std::string(name_of(state));
  if (health == Health::agent_silent) return fmt::format("{}, agent silent", name_of(state));
  if (health == Health::boot_overdue) return fmt::format("{}, boot overdue", name_of(state));
  if (health != Health::unknown) return fmt::format("{}, {}", name_of(state), name_of(health));
  return fmt::format("{}{}", name_of(state), state == VmStatus::unknown ? "" : ", health unknown");
}

VmRow row_of(const Json& vm) {
  const Json& node = vm.at("node");
  return {vm.at("name").get_ref<const std::string&>(),
          node.is_null() ? std::string_view() : node.get_ref<const std::string&>(),
          enum_at<VmStatus>(vm, "state"), enum_at<Health>(vm, "health"),
          enum_at<DesiredState>(vm, "desired")};
}

Json vm_group(const std::string& label, Json names) {
  const std::size_t count = names.size();
  if (count > kMaxNames) names.get_ref<Json::array_t&>().resize(kMaxNames);
  return {{"label", label},
          {"count", count},
          {"listed", names.size()},
          {"omitted_names", count > kMaxNames ? Json(count - kMaxNames) : Json()},
          {"collapsed", count > kMaxExpandedNames},
          {"names", std::move(names)}};
}

Json summary_view(const Json& status) {
  const Json& cluster = status.at("cluster");
  const Totals totals = totals_of(status);
  const Headline headline = cluster_headline(status, totals);
  std::string detail;
  if (cluster.at("initialized") && !cluster.at("synced")) {
    detail = "This node cannot determine the current state of the VMs or of unreachable nodes.";
  } else if (!status.at("vms").empty()) {
    detail = fmt::format("{} running, and {} online.",
                         count_text(totals.running_vms, "VM is", "VMs are"),
                         count_text(totals.online_nodes, "node is", "nodes are"));
    if (!totals.down_vms.empty()) detail += fmt::format(" Down: {}.", prose_list(totals.down_vms));
  }
  const Json& alarms = status.at("alarms");
  const Json& blocker = cluster.at("blocked_by");
  return {{"tone", css_class(headline.tone)},
          {"code", headline.code},
          {"subjects", joined(headline.subjects, " ")},
          {"headline", headline.text},
          {"blocked_by", contains_notice(alarms, blocker) ? Json() : blocker},
          {"detail", detail},
          {"advice", headline_advice(headline, alarms)},
          {"alarms", alarms_view(alarms)},
          {"acknowledged", acknowledged_view(status)}};
}

Json operations_view(const Json& status) {
  struct Group {
    const Json* oldest = nullptr;
    Json::array_t names;
  };
  std::map<std::pair<std::string, std::string>, Group> groups;  // by label and encoded cause
  for (const Json& operation : status.at("operations")) {
    Group& group = groups[{operation_label(operation), operation.at("cause").dump()}];
    if (group.oldest == nullptr || operation.at("since") < group.oldest->at("since")) {
      group.oldest = &operation;
    }
    if (!operation.at("vm").is_null()) group.names.push_back(operation.at("vm"));
  }
  Json views = Json::array();
  for (const auto& [key, group] : groups) {
    Json view = vm_group(key.first, group.names);
    for (const char* name : {"kind", "node", "cause"}) view[name] = group.oldest->at(name);
    view["clock"] = clock_of(text_at(*group.oldest, "since"));
    views.push_back(std::move(view));
  }
  return views;
}

Json nodes_view(const Json& status) {
  auto groups = groups_by_node(status);
  Json nodes = status.at("nodes");
  for (Json& node : nodes) {
    const std::uint64_t total = node.at("memory_total");
    const std::uint64_t used = node.at("memory_used");
    const auto state = enum_at<NodeStatus>(node, "state");
    // Without sync, "online" shows only that a node is reachable, not that it can act.
    const bool doubtful = node.at("degraded") || !status.at("cluster").at("synced");
    node["tone"] = css_class(doubtful && state == NodeStatus::online ? Tone::warn : tone_of(state));
    std::string label(name_of(state));
    std::replace(label.begin(), label.end(), '_', ' ');
    const auto role = enum_at<NodeRole>(node, "role");
    if (role != NodeRole::worker) add_to_list(label, role == NodeRole::backup ? "spare" : "quorum");
    if (enum_at<NodeKind>(node, "kind") == NodeKind::satellite) add_to_list(label, "satellite");
    node["label"] = label;
    node["memory_percent"] = total == 0 ? 0 : std::min<std::uint64_t>(100, used * 100 / total);
    node["memory_text"] = role == NodeRole::quorum ? "runs no VMs"
                          : total == 0
                              ? "memory size unknown"
                              : fmt::format("{} of {}", format_size(used), format_size(total));
    node["measured"] = measured_view(status, node.at("name"));
    node["groups"] = groups[node.at("name")].view();
    // The reason of the VMs on a lost node includes the node's reason. Show it only once.
    for (const Json& group : node.at("groups")) {
      if (contains_notice(group.at("reason"), node.at("reason"))) node["reason"] = nullptr;
    }
  }
  return nodes;
}

Json violations_view(const Json& status) {
  const Json& all = status.at("violations");
  if (all.empty()) return nullptr;
  const std::size_t shown = std::min(all.size(), kMaxExpandedNames);
  const std::size_t omitted = all.size() - shown;
  return {{"shown", Json(all.begin(), all.begin() + static_cast<std::ptrdiff_t>(shown))},
          {"advice", advice_view("rules_violated")},
          {"omitted", omitted == 0 ? Json() : Json(count_text(omitted, "more is", "more are"))}};
}

Json unassigned_view(const Json& status) {
  return groups_by_node(status)[""].view();
}

Json problems_view(const Json& status, std::size_t limit) {
  std::set<std::string> alarmed;
  for (const Json& alarm : status.at("alarms")) {
    const Json vm = alarm.at("args").value("vm", Json());
    const bool explains = alarm.at("severity") == "critical" ||
                          alarm.at("code") == "alarm_vm_stuck" ||
                          alarm.at("code") == "alarm_vm_shut_down";
    if (vm.is_string() && explains) alarmed.insert(vm.get<std::string>());
  }
  VmGroups problems;
  for (const Json& vm : status.at("vms")) {
    // A running VM has an alarm about its health as soon as that is certain.
    const VmRow row = row_of(vm);
    const bool runs = row.state == VmStatus::running || row.state == VmStatus::migrating;
    if (has_problem(row) && !runs && !alarmed.contains(text_at(vm, "name"))) problems.add(vm);
  }
  Json::array_t groups = problems.view().get<Json::array_t>();
  groups.resize(std::min(groups.size(), limit));
  return groups.empty() ? Json() : Json{{"groups", groups}};
}

Json filter_view(const Json& status, const VmFilter& filter) {
  const Json& vms = status.at("vms");
  std::map<VmStatus, std::size_t> counts;
  for (const Json& vm : vms) ++counts[enum_at<VmStatus>(vm, "state")];
  std::string totals;
  Json states = Json::array();
  for (const VmStatus state : all_values<VmStatus>()) {
    const std::string_view name = name_of(state);
    states.push_back({{"name", name}, {"selected", name == filter.state}});
    if (counts[state] > 0) add_to_list(totals, fmt::format("{} {}", counts[state], name));
  }
  Json nodes = Json::array();
  for (const Json& node : status.at("nodes")) {
    nodes.push_back({{"name", node.at("name")}, {"selected", node.at("name") == filter.node}});
  }
  return {{"totals", count_text(vms.size(), "VM", "VMs") + (vms.empty() ? "" : ": " + totals)},
          {"part", filter.name},
          {"states", states},
          {"hosts", nodes},
          {"only_problems", filter.problems}};
}

Json reserve_view(const Json& reserve) {
  if (reserve.is_null()) return nullptr;
  if (const std::string check = pending_check(reserve); !check.empty()) {
    const Json none;  // hides the keys of the enclosing view
    return {{"text", "The cluster is " + check + "."},
            {"checking", true},
            {"limit", none},
            {"blocking", none},
            {"remedy", none},
            {"advice", none}};
  }
  const std::size_t required = reserve.at("required");
  const std::size_t tolerated = reserve.at("tolerated");
  const auto failures = [](const Json& result) {
    return (result.at("at_least") ? "at least " : "") +
           count_text(result.at("tolerated"), "host failure", "host failures");
  };
  const std::string brief = fmt::format("{} ({}\u00a0required)", failures(reserve), required);
  std::string text = fmt::format("The cluster tolerates {}.", brief);
  if (!reserve.at("ok") && enum_at<Proof>(reserve, "proof") != Proof::exact) {
    text += " The search for a failover plan reached its work limit.";
  }
  const Json& limit = reserve.at("limit");
  const Json& capacity = reserve.at("capacity");
  const bool has_more_capacity = capacity.at("tolerated") > tolerated;
  Json pips = Json::array();
  for (std::size_t i = 0; i < std::max(required, tolerated); ++i) {
    pips.push_back(i < tolerated ? "have" : "lack");
  }
  Json blocking = Json::array();
  for (const Json& one : reserve.at("blocking")) {
    if (capacity.at("ok")) break;  // only sets of more failures than required are listed then
    const std::string down = prose_list(one.at("down"));
    const std::string vm = text_at(one, "vm");
    blocking.push_back(vm.empty() ? fmt::format("The result without {} is undecided.", down)
                                  : fmt::format("Without {}, {} fits on no node.", down, vm));
  }
  if (const Json margin = reserve.value("margin", Json());
      !blocking.empty() && !margin.is_null() && margin.at("per_vm") != 0) {
    blocking.push_back("The reserve keeps a margin of memory for each host and each QEMU process.");
  }
  if (const Json& nodes = reserve.at("power_loss"); !nodes.empty()) {
    text += fmt::format(" A loss of all power on {} needs an operator.", prose_list(nodes));
  }
  for (const Json& domain : reserve.at("failure_domains")) {
    const std::string name = text_at(domain, "label") + "=" + text_at(domain, "value");
    if (domain.at("ok")) {
      text += fmt::format(" The loss of {} is tolerated.", name);
    } else {
      blocking.push_back(fmt::format("The loss of {} is not tolerated: {}.", name,
                                     text_at(domain.at("limit").at("reason"), "message")));
    }
  }
  return {
      {"text", text},
      {"brief", brief},
      {"sufficient", reserve.at("ok")},
      {"needs_power", tolerated > 0 && !reserve.at("power_loss").empty()},
      {"pips", pips},
      {"limit", limit},
      // The reason includes advice, and every cluster has some limit.
      {"limit_text", tolerated < required ? limit.at("reason").at("message") : limit.at("code")},
      {"capacity_text", has_more_capacity ? failures(capacity) : ""},
      {"blocking", blocking},
      {"remedy", reserve.at("remedy")},
      {"advice", reserve.at("ok") ? Json() : advice_view("alarm_reserve_insufficient")}};
}

}  // namespace clusterd::web
