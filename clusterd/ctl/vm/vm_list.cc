#include "clusterd/ctl/vm/vm_list.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

using VmList = std::vector<const Json*>;

VmList matching_vms(const Json& status, const VmFilter& filter) {
  VmList vms;
  for (const Json& vm : status.at("vms")) {
    if (filter.matches(vm_row(vm))) vms.push_back(&vm);
  }
  return vms;
}

std::string vm_table(const VmList& vms) {
  Table table({"VM", "STATE", "NODE", "HEALTH", "DESIRED", "REASON"});
  for (const Json* vm : vms) {
    table.add({field(*vm, "name"), field(*vm, "state"), field(*vm, "node", "-"),
               field(*vm, "health"), field(*vm, "desired"), field(*vm, "reason")});
  }
  return table.str();
}

std::string shortened_vms(const Json& status) {
  VmList problems = matching_vms(status, {.problems = true});
  const std::size_t count = problems.size();
  // Thousands of VMs may be waiting for their turn to start, and must not hide a failed one.
  std::stable_partition(problems.begin(), problems.end(),
                        [](const Json* vm) { return vm_row(*vm).state != VmStatus::pending; });
  problems.resize(std::min(count, VmSelection::kMaxRows));
  std::string text = problems.empty() ? "" : vm_table(problems);
  if (count > problems.size()) {
    text += fmt::format("... and {} more. --problems lists all of them\n", count - problems.size());
  }
  std::map<VmStatus, std::size_t> counts;
  for (const Json& vm : status.at("vms")) ++counts[vm_row(vm).state];
  std::string states;
  for (const auto& [state, n] : counts) {
    add_to_list(states, fmt::format("{} {}", n, name_of(state)));
  }
  return text + fmt::format("{}: {}. Use --all, --name, --node or --state to list them\n",
                            count_of(status.at("vms").size(), "VM"), states);
}

}  // namespace

// A value from a newer daemon counts as unknown, and thus as a problem.
VmRow vm_row(const Json& vm) {
  const auto text = [&](const char* key) -> std::string_view {
    if (vm.at(key).is_null()) return {};
    return vm.at(key).get_ref<const std::string&>();
  };
  return {text("name"), text("node"),
          value_named<VmStatus>(text("state")).value_or(VmStatus::unknown),
          value_named<Health>(text("health")).value_or(Health::unknown),
          value_named<DesiredState>(text("desired")).value_or(DesiredState::running)};
}

std::optional<ControlReply> check_filter(const Json& status, const VmFilter& filter) {
  std::vector<std::string> nodes;
  for (const Json& node : status.at("nodes")) nodes.push_back(field(node, "name"));
  if (!filter.node.empty() && std::ranges::find(nodes, filter.node) == nodes.end()) {
    return ControlReply{ReplyCode::usage, {notice::unknown_node(filter.node, nodes)}};
  }
  if (!filter.name.empty() && matching_vms(status, {.name = filter.name}).empty()) {
    return ControlReply{ReplyCode::rejected, {notice::ctl_no_vm_name_matches(filter.name)}};
  }
  return std::nullopt;
}

std::vector<Argument> filter_arguments(VmFilter& filter) {
  std::vector<std::string> states;
  for (const VmStatus state : all_values<VmStatus>()) states.emplace_back(name_of(state));
  return {
      {"--name", &filter.name, "List only the VMs whose name contains this text"},
      {"--node", &filter.node, "List only the VMs on this node"},
      {.name = "--state",
       .target = &filter.state,
       .help = "List only the VMs in this state",
       .choices = states},
      {"--problems", &filter.problems, "List only the VMs whose state or health needs attention"}};
}

std::string format_vms(const Json& status, const VmSelection& selection) {
  if (status.at("vms").empty()) return "No VMs are declared\n";
  const bool complete = selection.all || selection.filter.is_set();
  if (!complete && status.at("vms").size() > VmSelection::kMaxRows) return shortened_vms(status);
  const VmList vms = matching_vms(status, selection.filter);
  return vms.empty() ? "No VM matches the filter\n" : vm_table(vms);
}

int print_status(const Options& options, const VmFilter& filter,
                 const std::function<std::string(const Json&)>& format) {
  if (!filter.is_set()) return run_query(options, GetStatus{}, format);
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.payload.empty()) return finish(options, reply);
  Json status = Json::parse(reply.payload);
  if (const auto failed = check_filter(status, filter)) return finish(options, *failed);
  if (options.json) {
    std::erase_if(status.at("vms").get_ref<Json::array_t&>(),
                  [&](const Json& vm) { return !filter.matches(vm_row(vm)); });
  }
  print_text(options.json ? status.dump() + "\n" : format(status));
  return exit_code(reply.code);
}

}  // namespace clusterd::ctl
