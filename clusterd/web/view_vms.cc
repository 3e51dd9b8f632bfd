// The views of the table of VMs and of the page of one VM.
#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <map>
#include <string_view>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"
#include "clusterd/web/view_points.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kRowsPerPage = 100;

// A column is sorted by these members, and then by the name of the VM. They point into its report.
struct VmSortKey {
  std::uint64_t number = 0;
  std::string_view state{};
  const char* text = "";  // compared like a version number, so that web2 precedes web10
};
struct VmColumn {
  const char* key;
  const char* title;
  VmSortKey (*value)(const VmReport& vm);
};

// A VM that should run but is stopped is a problem, although its state alone is not.
Tone vm_tone(const VmReport& vm) {
  const Tone tone = tone_of(vm.state, vm.health);
  return has_problem(row_of(vm)) ? std::min(tone, Tone::warn) : tone;
}

Tone readiness_tone(const VmReport& vm) {
  if (!vm.readiness) return Tone::off;
  if (vm.readiness->checking) return Tone::busy;
  const Readiness best = vm.readiness->best;
  if (best == Readiness::ready) return vm.state == VmStatus::unknown ? Tone::off : Tone::ok;
  return best == Readiness::unknown ? Tone::warn : Tone::bad;
}

std::string readiness_label(const VmReport& vm) {
  if (!vm.readiness) return "not checked";
  return vm.readiness->checking ? "checking" : as_words(yaml_value(vm.readiness->best));
}

VmSortKey by_tone(Tone tone, std::string_view state = {}) {
  return {static_cast<std::uint64_t>(tone), state};
}

const char* first_address(const VmReport& vm) {
  return vm.addresses.empty() ? "" : vm.addresses.front().c_str();
}

constexpr VmColumn kVmColumns[] = {
    {"name", "Name", [](const VmReport&) { return VmSortKey(); }},
    {"state", "State", [](const VmReport& vm) { return by_tone(vm_tone(vm), name_of(vm.state)); }},
    {"node", "Node", [](const VmReport& vm) { return VmSortKey{.text = vm.node.c_str()}; }},
    {"address", "Address", [](const VmReport& vm) { return VmSortKey{.text = first_address(vm)}; }},
    {"readiness", "Readiness", [](const VmReport& vm) { return by_tone(readiness_tone(vm)); }},
    {"memory", "Memory", [](const VmReport& vm) { return VmSortKey{vm.size.memory}; }},
    {"vcpus", "vCPUs", [](const VmReport& vm) { return VmSortKey{vm.size.vcpus}; }},
    {"priority", "Priority", [](const VmReport& vm) { return VmSortKey{vm.priority}; }}};

struct VmTableEntry {
  VmSortKey key;
  const VmReport* vm = nullptr;
};

bool precedes_in_table(const VmTableEntry& a, const VmTableEntry& b) {
  if (a.key.number != b.key.number) return a.key.number < b.key.number;
  if (a.key.state != b.key.state) return a.key.state < b.key.state;
  const int order = ::strverscmp(a.key.text, b.key.text);
  return (order != 0 ? order : ::strverscmp(a.vm->name.c_str(), b.vm->name.c_str())) < 0;
}

// Puts the entries from `first` to `end` in place, which takes linear time for one page.
void sort_table_page(std::vector<VmTableEntry>& entries, std::size_t first, std::size_t end,
                     bool descending) {
  const auto less = [&](const VmTableEntry& a, const VmTableEntry& b) {
    return descending ? precedes_in_table(b, a) : precedes_in_table(a, b);
  };
  const auto at = [&](std::size_t i) { return entries.begin() + static_cast<std::ptrdiff_t>(i); };
  std::nth_element(entries.begin(), at(end), entries.end(), less);
  std::nth_element(entries.begin(), at(first), at(end), less);
  std::sort(at(first), at(end), less);
}

// `key` is the label as the selector of the link names it.
Json label_link(const std::string& key, const std::string& label, const std::string& value) {
  const std::string term = key + "=" + (value.empty() ? "\"\"" : value);
  return {{"text", label + "=" + value}, {"href", "/vms?selector=" + url_encode(term)}};
}

// The prefix is needed if nodes have the same label.
Json label_links(const VmReport& vm) {
  Json links = Json::array();
  if (!vm.profile.empty()) links.push_back(label_link("profile", "profile", vm.profile));
  for (const auto& [key, value] : vm.labels) links.push_back(label_link("vm/" + key, key, value));
  return links;
}

Json vm_table_row(const VmReport& vm) {
  return {{"name", vm.name},
          {"state", name_of(vm.state)},
          {"tone", css_class(vm_tone(vm))},
          {"label", vm_label(vm.state, vm.health)},
          {"node", vm.node.empty() ? Json() : Json(vm.node)},
          {"reason", notice_view(vm.reason)},
          {"first_address", first_address(vm)},
          {"readiness", {{"tone", css_class(readiness_tone(vm))}, {"label", readiness_label(vm)}}},
          {"memory_text", format_size(vm.size.memory)},
          {"vcpus", vm.size.vcpus},
          {"priority", vm.priority},
          {"labels", vm.labels},
          {"label_links", label_links(vm)}};
}

// Returns the advice for a problem that has not raised an alarm, or null.
Json unalarmed_advice(const VmReport& vm) {
  const std::map<std::string, std::string> arguments{{"vm", vm.name}};
  if (!has_problem(row_of(vm))) {
    return readiness_tone(vm) == Tone::warn ? advice_view("readiness_unverified", arguments)
                                            : Json();
  }
  if (vm.state != VmStatus::running && vm.state != VmStatus::migrating) {
    return advice_view("vms_down", arguments);
  }
  return advice_view("alarm_vm_unhealthy", arguments);
}

Json check_result_view(const ExplainReport::Check& check, const HealthPolicy& health) {
  const std::string kind(check.probe ? yaml_value(*check.probe) : std::string_view("guest_agent"));
  const Tone tone = check.status == CheckStatus::passing   ? Tone::ok
                    : check.status == CheckStatus::failing ? Tone::warn
                                                           : Tone::off;
  Json view{{"title", check.probe ? check.name : std::string("Guest agent")},
            {"kind", kind},
            {"kind_text", as_words(kind)},
            {"result", name_of(check.status)},
            {"tone", css_class(tone)},
            {"detail", check.detail},
            {"declared", check.declared},
            {"port", nullptr}};
  const auto add_settings = [&](const auto& declared) {
    view["interval"] = format_duration(declared.interval);
    view["failure_threshold"] = declared.failure_threshold;
  };
  if (!check.probe && health.guest_agent) add_settings(*health.guest_agent);
  const auto probe = std::ranges::find(health.probes, check.name, &Probe::name);
  if (check.probe && probe != health.probes.end()) {
    add_settings(*probe);
    if (probe->port != 0) view["port"] = probe->port;
  }
  return view;
}

Json vm_disks_view(const InventoryVm& vm) {
  Json views = Json::array();
  for (const VmDiskReport& disk : vm.disks) {
    views.push_back({{"target", disk.target},
                     {"source", disk.source},
                     {"size_text", disk.size ? format_size(*disk.size) : ""},
                     {"storage", disk.storage},
                     {"read_only", disk.read_only},
                     {"shareable", disk.shareable}});
  }
  return views;
}

Json vm_networks_view(const InventoryVm& vm) {
  Json views = Json::array();
  for (const VmNetworkReport& network : vm.networks) {
    views.push_back({{"mac", network.mac},
                     {"name", network.name},
                     {"network", network.network},
                     {"bridge", network.bridge},
                     {"vlan", network.vlan ? Json(*network.vlan) : Json()},
                     {"declared_addresses", joined(network.addresses)}});
  }
  return views;
}

// Adds the declared settings, the devices and the health checks.
void add_vm_declaration(const VmDetails& details, Json& view) {
  view["disk_devices"] = vm_disks_view(details.inventory);
  view["networks"] = vm_networks_view(details.inventory);
  view["check_results"] = Json::array();
  view["declaration"] = nullptr;
  if (!details.declared) return;
  const HealthPolicy& health = details.declared->health;
  for (const ExplainReport::Check& check : details.explanation.checks) {
    view["check_results"].push_back(check_result_view(check, health));
  }
  view["declaration"] = {{"description", details.declared->description.value_or("")},
                         {"address", health.address},
                         {"has_checks", health.guest_agent.has_value() || !health.probes.empty()},
                         {"on_unhealthy", as_words(yaml_value(health.on_unhealthy))}};
}

Json fault_tolerance_view(const VmReport& vm) {
  if (!vm.fault_tolerance) return nullptr;
  const FaultToleranceReport& pair = *vm.fault_tolerance;
  const auto number = [](const auto& value) { return value ? Json(*value) : Json(); };
  return {{"state", std::string(yaml_value(pair.state))},
          {"secondary", pair.secondary},
          {"reason", notice_view(pair.reason)},
          {"checkpoints_per_minute", number(pair.checkpoints_per_minute)},
          {"paused_percent", number(pair.paused_percent)}};
}

// Adds what would happen if the host of the VM failed.
void add_vm_failover(const ExplainReport& explanation, Json& view) {
  const VmReport& vm = explanation.vm;
  view["downtime"] = vm.downtime ? format_duration(vm.downtime->total()) : "";
  view["rto"] = vm.rto ? format_duration(*vm.rto) : "";
  view["nfs_locks"] = notices_view(vm.disks.nfs_locks);
  view["fault_tolerance"] = fault_tolerance_view(vm);
  Json problems = Json::array();
  if (vm.readiness) {
    for (const ReadinessReport::Problem& problem : vm.readiness->problems) {
      problems.push_back({{"node", problem.node}, {"reason", notice_view(problem.reason)}});
    }
  }
  view["readiness_problems"] = std::move(problems);
  Json nodes = Json::array();
  for (const ExplainReport::Candidate& one : explanation.nodes) {
    nodes.push_back({{"node", one.node}, {"fits", one.fits}, {"reason", notice_view(one.reason)}});
  }
  view["nodes"] = std::move(nodes);
}

Json vm_load_view(const std::optional<MeasuredUse>& load) {
  if (!load) return nullptr;
  return {{"cpus", fmt::format("{:.2f}", load->cpu / 1e3)},
          {"resident", format_size(std::uint64_t{load->memory} << 20)}};
}

}  // namespace

Json filter_view(const StatusReport& status, const VmFilter& filter) {
  std::array<std::size_t, all_values<VmStatus>().size()> counts{};
  for (const VmReport& vm : status.vms) ++counts.at(static_cast<std::size_t>(vm.state));
  std::string totals;
  Json states = Json::array();
  for (const VmStatus state : all_values<VmStatus>()) {
    const std::string_view name = name_of(state);
    states.push_back({{"name", name}, {"selected", is_typed_name(filter.state, name)}});
    const std::size_t count = counts.at(static_cast<std::size_t>(state));
    if (count > 0) add_to_list(totals, fmt::format("{} {}", count, name));
  }
  const std::string chosen = resolve_typed_name(filter.node, status.nodes);
  Json nodes = Json::array();
  for (const NodeReport& node : status.nodes) {
    nodes.push_back({{"name", node.name}, {"selected", node.name == chosen}});
  }
  const std::size_t all = status.vms.size();
  return {{"totals", count_text(all, "VM", "VMs") + (all == 0 ? "" : ": " + totals)},
          {"part", filter.name},
          {"states", states},
          {"hosts", nodes},
          {"only_problems", filter.problems}};
}

Json vm_table_view(const StatusReport& status, const VmFilter& filter,
                   const std::set<std::string>* names, const VmOrder& order) {
  const VmColumn* column = &kVmColumns[1];
  for (const VmColumn& one : kVmColumns) {
    if (order.column == one.key) column = &one;
  }
  std::vector<VmTableEntry> entries;
  for (const VmReport& vm : status.vms) {
    if (!filter.matches(row_of(vm)) || (names != nullptr && !names->contains(vm.name))) continue;
    entries.push_back({column->value(vm), &vm});
  }
  const std::size_t matches = entries.size();
  const std::size_t pages = std::max<std::size_t>(1, (matches + kRowsPerPage - 1) / kRowsPerPage);
  const std::size_t page = std::clamp<std::size_t>(order.page, 1, pages);
  const std::size_t first = (page - 1) * kRowsPerPage;
  const std::size_t end = std::min(matches, first + kRowsPerPage);
  sort_table_page(entries, first, end, order.descending);
  Json rows = Json::array();
  for (std::size_t i = first; i < end; ++i) rows.push_back(vm_table_row(*entries[i].vm));
  Json columns = Json::array();
  for (const VmColumn& one : kVmColumns) {
    const char* direction = order.descending ? "descending" : "ascending";
    columns.push_back({{"key", one.key},
                       {"title", one.title},
                       {"sorted", &one == column ? direction : ""},
                       {"reverses", &one == column && !order.descending}});
  }
  return {{"columns", std::move(columns)},
          {"rows", std::move(rows)},
          {"matches", matches},
          {"range", matches == 0 ? "No VM matches the filter"
                                 : fmt::format("{} to {} of {}", first + 1, end, matches)},
          {"sort", column->key},
          {"descending", order.descending},
          {"previous", page > 1 ? Json(page - 1) : Json()},
          {"next", page < pages ? Json(page + 1) : Json()}};
}

Json vm_view(const StatusReport& status, const VmDetails& vm) {
  const ExplainReport& explanation = vm.explanation;
  const VmReport& report = explanation.vm;
  const AlarmSubject subject{AlarmSubject::Kind::vm, report.name};
  const AlarmsAbout alarms(status, subject);
  Json view = vm_table_row(report);
  view["alarms"] = alarms.view();
  view["acknowledged"] = acknowledged_view(status, &subject);
  view["advice"] = view.at("alarms").is_null() ? unalarmed_advice(report) : Json();
  view["reasons"] = notices_view(explanation.reasons);
  view["further_reasons"] = alarms.unquoted(explanation.reasons);
  view["uuid"] = report.uuid;
  view["desired"] = name_of(report.desired);
  view["hold"] = report.hold ? Json(code_of(report.hold->cause)) : Json();
  view["preemptible"] = report.preemptible;
  view["group"] = report.group;
  view["has_labels"] = !view.at("label_links").empty();
  view["has_health"] = report.health != Health::none;
  view["health_text"] = as_words(name_of(report.health));
  view["address_list"] = joined(report.addresses);
  view["vm_load"] = vm_load_view(explanation.load);
  add_vm_declaration(vm, view);
  add_vm_failover(explanation, view);
  view["mirrors"] = mirrors_view(status, report.name);
  view["backup"] = vm_backup_view(status, report.name);
  view["point_listings"] = point_listings(status, report.name);
  view["replica"] = vm_replica_view(status, report.name);
  return view;
}

}  // namespace clusterd::web
