#include "clusterd/web/view_nodes.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/view.h"
#include "clusterd/web/vm_groups.h"

namespace clusterd::web {
namespace {

// Returns the node's load including the pressure, or null if it has no fresh sample.
Json measured_view(const StatusReport& status, const std::string& name) {
  const auto& loads = status.scheduling.load.nodes;
  const auto load = std::ranges::find(loads, name, &LoadReport::Node::name);
  if (load == loads.end()) return nullptr;
  const auto percent = [](double use, double pressure) { return (use + pressure) / 1e4; };
  return {{"overloaded", load->overloaded},
          {"text",
           fmt::format("{:.0f}% CPU, {:.0f}% memory", percent(load->use.cpu, load->pressure.cpu),
                       percent(load->use.memory, load->pressure.memory))}};
}

// An empty `node` selects the VMs that are on no node.
VmGroups vm_groups_on(const StatusReport& status, std::string_view node) {
  VmGroups groups;
  for (const VmReport& vm : status.vms) {
    if (vm.node == node) groups.add(vm);
  }
  for (const UndeclaredReport& vm : status.undeclared) {
    if (vm.node == node) groups.add_undeclared(vm.name);
  }
  return groups;
}

// The reason of the VMs on a lost node includes the node's reason, which is shown only once.
bool shows_own_reason(const NodeReport& node, const VmGroups& groups) {
  return node.reason && !groups.quotes(*node.reason);
}

std::string node_memory_text(const NodeReport& node) {
  if (node.role == NodeRole::quorum) return "runs no VMs";
  if (node.memory_total == 0) return "memory size unknown";
  return fmt::format("{} of {}", format_size(node.memory_used), format_size(node.memory_total));
}

// Returns the variables that the list and the page of the node share.
Json node_row(const StatusReport& status, const NodeReport& node, const VmGroups& groups) {
  const std::uint64_t total = node.memory_total;
  const std::uint64_t percent = total == 0 ? 0 : node.memory_used * 100 / total;
  return {{"name", node.name},
          {"state", name_of(node.state)},
          {"role", name_of(node.role)},
          {"tone", css_class(node_tone(status, node))},
          {"label", node_label(node)},
          {"reason", shows_own_reason(node, groups) ? notice_view(node.reason) : Json()},
          {"degraded", node.degraded},
          {"has_memory", node.role != NodeRole::quorum && total != 0},
          {"memory_percent", std::min<std::uint64_t>(100, percent)},
          {"memory_text", node_memory_text(node)},
          {"vcpus_used", node.vcpus_used},
          {"vcpus_total", node.vcpus_total},
          {"measured", measured_view(status, node.name)},
          {"groups", groups.view()}};
}

Json proofs_view(const NodeReport& node) {
  Json proofs = Json::array();
  const auto add = [&](const std::string& part, const DrillProof& proof) {
    const Tone tone = proof.failure ? Tone::bad : proof.passed ? Tone::ok : Tone::off;
    proofs.push_back({{"part", part},
                      {"tone", css_class(tone)},
                      {"day", proof.passed ? day_of(*proof.passed) : ""},
                      {"failure", notice_view(proof.failure)}});
  };
  if (node.role != NodeRole::quorum) add("VMs", node.vm_proof);
  for (const NodeReport::Device& device : node.fence_devices) add(device.name, device.proof);
  const DrillProof& watchdog = node.watchdog_proof;
  if (watchdog.passed || watchdog.failure || node.watchdog) add("Watchdog", watchdog);
  return proofs;
}

// Only a device that has reported the running node as "on" can confirm a fence.
Tone fence_device_tone(const NodeReport::Device& device, bool current) {
  if (device.fence_failed || device.problem) return Tone::bad;
  if (!current) return Tone::off;
  if (device.checking) return Tone::busy;
  const bool works =
      device.power == Power::on && device.verified && device.unreachable_from.empty();
  return works ? Tone::ok : Tone::warn;
}

Json fence_devices_view(const NodeReport& node, bool current) {
  Json views = Json::array();
  for (const NodeReport::Device& device : node.fence_devices) {
    views.push_back(
        {{"name", device.name},
         {"tone", css_class(fence_device_tone(device, current))},
         {"power", name_of(device.power)},
         {"verified", device.verified},
         {"checking", device.checking},
         {"proven", device.proven},
         {"fence_failed", device.fence_failed},
         {"problem", notice_view(device.problem)},
         {"unreachable", joined(device.unreachable_from)},
         {"took", device.duration == Duration(0) ? "" : format_duration(device.duration)}});
  }
  return views;
}

Json node_watchdog_view(const NodeReport& node) {
  if (!node.watchdog) return nullptr;
  return {{"device", node.watchdog->device},
          {"armed", node.watchdog->armed},
          {"trusted", node.watchdog->trusted},
          {"storage_path", node.watchdog->paths.storage},
          {"problem", notice_view(node.watchdog->problem)}};
}

Json node_conditions_view(const NodeReport& node) {
  Json views = Json::array();
  for (const ConditionReport& condition : node.conditions) {
    views.push_back({{"subject", condition.subject},
                     {"kind", as_words(yaml_value(condition.kind))},
                     {"phase", as_words(yaml_value(condition.phase))},
                     {"policy", as_words(yaml_value(condition.policy))},
                     {"widespread", condition.widespread},
                     {"detail", condition.detail},
                     {"affected", prose_list(condition.vms)}});
  }
  return views;
}

Json node_storages_view(const NodeReport& node) {
  Json views = Json::array();
  for (const NodeReport::Storage& storage : node.storages) {
    views.push_back({{"name", storage.name},
                     {"lost", storage.lost},
                     {"problem", notice_view(storage.problem)},
                     {"missing_heartbeats", storage.missing_heartbeats}});
  }
  return views;
}

}  // namespace

Tone node_tone(const StatusReport& status, const NodeReport& node) {
  // Without sync, "online" shows only that a node is reachable, not that it can act.
  const bool doubtful = node.degraded || !status.synced;
  return doubtful && node.state == NodeStatus::online ? Tone::warn : tone_of(node.state);
}

std::string node_label(const NodeReport& node) {
  std::string label = as_words(name_of(node.state));
  if (node.role != NodeRole::worker) {
    add_to_list(label, node.role == NodeRole::backup ? "spare" : "quorum");
  }
  if (node.kind == NodeKind::satellite) add_to_list(label, "satellite");
  return label;
}

Json nodes_view(const StatusReport& status) {
  std::map<std::string_view, VmGroups> groups;
  for (const VmReport& vm : status.vms) groups[vm.node].add(vm);
  for (const UndeclaredReport& vm : status.undeclared) groups[vm.node].add_undeclared(vm.name);
  Json rows = Json::array();
  for (const NodeReport& node : status.nodes) {
    rows.push_back(node_row(status, node, groups[node.name]));
  }
  return rows;
}

Json unassigned_view(const StatusReport& status) {
  return vm_groups_on(status, "").view();
}

Json node_view(const StatusReport& status, const std::string& name) {
  const NodeReport* found = find_node(status, name);
  if (found == nullptr) return nullptr;
  const NodeReport& node = *found;
  const VmGroups groups = vm_groups_on(status, name);
  const bool current =
      status.synced && (node.state == NodeStatus::online || node.state == NodeStatus::maintenance);
  const AlarmSubject subject{AlarmSubject::Kind::node, name};
  const AlarmsAbout alarms(status, subject);
  std::vector<Notice> reasons;
  if (shows_own_reason(node, groups)) reasons.push_back(*node.reason);
  Json view = node_row(status, node, groups);
  view["alarms"] = alarms.view();
  view["acknowledged"] = acknowledged_view(status, &subject);
  view["further_reasons"] = alarms.unquoted(reasons);
  view["outdated"] = !current;
  view["fenceable"] = node.fenceable;
  view["fence_devices"] = fence_devices_view(node, current);
  view["watchdog"] = node_watchdog_view(node);
  view["proofs"] = proofs_view(node);
  view["has_proofs"] = !view.at("proofs").empty();
  view["cpu_model"] = node.cpu_model;
  view["version"] = node.version;
  view["conditions"] = node_conditions_view(node);
  view["has_conditions"] = !node.conditions.empty();
  view["storages"] = node_storages_view(node);
  view["has_storages"] = !node.storages.empty();
  return view;
}

}  // namespace clusterd::web
