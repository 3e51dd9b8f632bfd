#include "clusterd/ctl/update/update_checks.h"

#include <algorithm>
#include <map>

#include "clusterd/ctl/core/format.h"
#include "clusterd/model/vm/run_failures.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/update.h"

namespace clusterd::ctl::update {
namespace {

Notice reported(const Json& cause) {
  return notice::external_message(field(cause, "message"));
}

bool is_up(const Json& node) {
  return field(node, "state") == "online" || field(node, "state") == "maintenance";
}

// Returns why the status does not prove that all these nodes are up.
std::vector<Notice> absences(const Json& status, const std::set<std::string>& names) {
  const Json& cluster = status.at("cluster");
  if (!cluster.at("synced").get<bool>() || !cluster.at("quorate").get<bool>()) {
    return {notice::ctl_wait_state_outdated()};
  }
  std::vector<Notice> causes;
  for (const std::string& name : names) {
    const Json* node = find_named(status.at("nodes"), name);
    if (node == nullptr) {
      causes.push_back(notice::ctl_wait_pending(name, "unknown", ""));
    } else if (!is_up(*node)) {
      causes.push_back(
          notice::ctl_wait_pending(name, field(*node, "state"), field(*node, "reason")));
    }
  }
  return causes;
}

void add_unsafe_mirrors(std::vector<Notice>& causes, const Json& status, const std::string& node) {
  for (const Json& mirror : status.at("mirrors")) {
    const std::string name = field(mirror, "name");
    const auto is_here = [&](const Json& copy) { return field(copy, "node") == node; };
    const auto is_uncompared = [&](const Json& alarm) {
      return field(alarm, "code") == notice::alarm_mirror_uncompared.name &&
             field(alarm.at("args"), "mirror") == name;
    };
    const Json& copies = mirror.at("copies");
    const Json& alarms = status.at("alarms");
    if (std::none_of(copies.begin(), copies.end(), is_here)) continue;
    if (field(mirror, "state") != "healthy" ||
        std::any_of(alarms.begin(), alarms.end(), is_uncompared)) {
      causes.push_back(notice::update_mirror_unsafe(name));
    }
  }
}

// A drain does not check the quorum if the node is already drained, or with --force.
bool has_quorum_without(const Json& status, const std::string& name) {
  std::uint64_t votes = 0;
  std::uint64_t needed = 1;
  std::optional<std::uint64_t> device;
  for (const Json& node : status.at("nodes")) {
    const Json& reported_votes = node.at("votes");
    if (field(node, "name") == name || !is_up(node) || reported_votes.is_null()) continue;
    const auto number = [&](const char* key) {
      return reported_votes.at(key).get<std::uint64_t>();
    };
    votes += number("own");
    needed = std::max(needed, number("quorum"));
    device = std::min(device.value_or(number("device")), number("device"));
  }
  return votes + device.value_or(0) >= needed;
}

using Faults = std::map<std::string, Notice>;

// The status of version 0.1.0 has no `other_nodes`.
bool concerns(const Json& problem, const Json& node) {
  for (const Json& range : problem.value("other_nodes", Json::array())) {
    if (range.at("first") <= node.at("id") && node.at("id") <= range.at("last")) return true;
  }
  return problem.at("node") == node.at("name");
}

void add_vm_faults(Faults& faults, const Json& status, const Json& node) {
  for (const Json& vm : status.at("vms")) {
    if (vm.at("readiness").is_null()) continue;
    for (const Json& problem : vm.at("readiness").at("problems")) {
      // Other unknown results can last, and depend on the placement of the VMs.
      const bool is_pending = problem.at("kind").is_null() || field(problem, "cause") == "timeout";
      if (!concerns(problem, node)) continue;
      if (field(problem, "readiness") == "unknown" && !is_pending) continue;
      faults["vm " + field(vm, "name")] =
          notice::update_vm_unready(field(vm, "name"), field(problem, "reason"));
    }
  }
}

// Returns the faults by their identifiers, which later releases read from the hosts' records.
Faults faults_of(const Json& status, const std::string& name) {
  Faults faults;
  const Json* found = find_named(status.at("nodes"), name);
  if (found == nullptr) return faults;
  const Json& node = *found;
  for (const Json& device : node.at("fence_devices")) {
    if (device.at("verified").get<bool>()) continue;
    faults["device " + field(device, "name")] =
        notice::update_device_unverified(field(device, "name"));
  }
  for (const Json& storage : node.at("storages")) {
    if (!storage.at("lost").get<bool>()) continue;
    faults["storage " + field(storage, "name")] =
        notice::update_storage_lost(field(storage, "name"));
  }
  for (const Json& condition : node.at("conditions")) {
    if (field(condition, "phase") == "recovering" && field(condition, "policy") == "alert")
      continue;
    const std::string kind = field(condition, "kind");
    const std::string subject = field(condition, "subject");
    faults["condition " + kind + " " + subject] = notice::update_condition(kind, subject);
  }
  if (node.at("votes").is_null() || node.at("votes").at("device").get<std::uint64_t>() == 0) {
    faults["quorum device"] = notice::update_no_device_vote();
  }
  if (is_drained(status, name)) return faults;
  if (!node.at("fenceable").get<bool>()) faults["fencing"] = notice::update_not_fenceable();
  if (node.at("watchdog").is_null() || !node.at("watchdog").at("trusted").get<bool>()) {
    faults["watchdog"] = notice::update_watchdog_untrusted();
  }
  const Json& reason = node.at("reason");
  if (!reason.is_null() && field(reason, "code") != notice::node_in_quarantine.name) {
    faults["hypervisor"] = reported(reason);
  }
  add_vm_faults(faults, status, node);
  return faults;
}

}  // namespace

const Json* find_named(const Json& list, const std::string& name) {
  for (const Json& element : list) {
    if (field(element, "name") == name) return &element;
  }
  return nullptr;
}

bool is_drained(const Json& status, const std::string& node) {
  const Json* found = find_named(status.at("nodes"), node);
  return found != nullptr && field(*found, "state") == "maintenance";
}

bool has_test_guest(const Json& status, const std::string& node) {
  const Json* found = find_named(status.at("nodes"), node);
  return found != nullptr && found->at("feature_level") >= kRunFailuresLevel;
}

std::vector<Notice> outage_obstacles(const Json& status, const Json& forecast,
                                     const Outage& outage) {
  std::set<std::string> needed = outage.members;
  needed.insert(outage.node);
  std::vector<Notice> causes = absences(status, needed);
  if (causes.empty()) {
    const auto add = [&](const Json& cause) {
      if (!cause.is_null()) causes.push_back(reported(cause));
    };
    add(status.at("cluster").at("blocked_by"));
    add(find_named(status.at("nodes"), outage.node)->at("restart_blocked_by"));
    if (!has_quorum_without(status, outage.node)) causes.push_back(notice::update_no_quorum());
    add_unsafe_mirrors(causes, status, outage.node);
    if (!outage.force) add(forecast.at("drain_rejected"));
    for (const Json& problem : forecast.at("drain_problems")) add(problem);
    for (const Json& vm : forecast.at("staying")) {
      if (!outage.may_reboot || field(vm, "node") != outage.node) continue;
      if (forecast.at("drain_problems").empty()) {
        causes.push_back(notice::update_vm_stays(field(vm, "vm")));
      }
    }
  }
  return causes;
}

std::vector<Notice> outage_blockers(const Json& status, const Json& forecast,
                                    const Outage& outage) {
  std::vector<Notice> causes = outage_obstacles(status, forecast, outage);
  for (Notice& cause : causes) cause = notice::update_node_blocked(outage.node, cause);
  return causes;
}

std::set<std::string> known_faults(const Json& status, const std::string& node) {
  std::set<std::string> known;
  for (const auto& [id, cause] : faults_of(status, node)) known.insert(id);
  // These cannot be observed now, so they must not be required if the drain ends with a reboot.
  if (is_drained(status, node)) known.insert({"fencing", "watchdog"});
  return known;
}

std::vector<Notice> readiness_problems(const Json& status, const std::string& node,
                                       const std::set<std::string>& known) {
  std::vector<Notice> causes = absences(status, {node});
  if (causes.empty()) {
    add_unsafe_mirrors(causes, status, node);
    for (const auto& [id, cause] : faults_of(status, node)) {
      if (!known.contains(id)) causes.push_back(cause);
    }
  }
  for (Notice& cause : causes) cause = notice::update_node_not_ready(node, cause);
  return causes;
}

}  // namespace clusterd::ctl::update
