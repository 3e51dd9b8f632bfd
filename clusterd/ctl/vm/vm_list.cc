#include "clusterd/ctl/vm/vm_list.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

using VmList = std::vector<const VmReport*>;

VmList matching_vms(const StatusReport& status, const VmFilter& filter) {
  VmList vms;
  for (const VmReport& vm : status.vms) {
    if (filter.matches(row_of(vm))) vms.push_back(&vm);
  }
  return vms;
}

std::string vm_table(const VmList& vms) {
  Table table({"VM", "STATE", "NODE", "HEALTH", "DESIRED", "ADDRESS", "REASON"});
  for (const VmReport* vm : vms) {
    table.add({vm->name, text_of(vm->state), or_dash(vm->node), text_of(vm->health),
               text_of(vm->desired), vm->addresses.empty() ? "-" : vm->addresses.front(),
               render(vm->reason)});
  }
  return table.str();
}

std::string shortened_vms(const StatusReport& status) {
  VmList problems = matching_vms(status, {.problems = true});
  const std::size_t count = problems.size();
  // Thousands of VMs may be waiting for their turn to start, and must not hide a failed one.
  std::stable_partition(problems.begin(), problems.end(),
                        [](const VmReport* vm) { return vm->state != VmStatus::pending; });
  problems.resize(std::min(count, VmSelection::kMaxRows));
  std::string text = problems.empty() ? "" : vm_table(problems);
  if (count > problems.size()) {
    text += fmt::format("... and {} more. --problems lists all of them\n", count - problems.size());
  }
  std::map<VmStatus, std::size_t> counts;
  for (const VmReport& vm : status.vms) ++counts[vm.state];
  std::string states;
  for (const auto& [state, n] : counts) {
    add_to_list(states, fmt::format("{} {}", n, name_of(state)));
  }
  return text + fmt::format("{}: {}. Use --all, --name, --node or --state to list them\n",
                            count_of(status.vms.size(), "VM"), states);
}

}  // namespace

std::optional<ControlReply> check_filter(const StatusReport& status, const VmFilter& filter) {
  const std::vector<std::string> nodes = names_in(status.nodes);
  const std::string node = resolve_typed_name(filter.node, status.nodes);
  if (!filter.node.empty() && std::ranges::find(nodes, node) == nodes.end()) {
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

std::string format_vms(const StatusReport& status, const VmSelection& selection) {
  if (status.vms.empty()) return "No VMs are declared\n";
  const bool complete = selection.all || selection.filter.is_set();
  if (!complete && status.vms.size() > VmSelection::kMaxRows) return shortened_vms(status);
  const VmList vms = matching_vms(status, selection.filter);
  return vms.empty() ? "No VM matches the filter\n" : vm_table(vms);
}

int print_status(const Options& options, const VmFilter& filter,
                 const std::function<std::string(const StatusReport&)>& format) {
  auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  auto& status = std::get<StatusReport>(fetched);
  if (const auto failed = check_filter(status, filter)) return finish(options, *failed);
  if (options.json) {
    std::erase_if(status.vms, [&](const VmReport& vm) { return !filter.matches(row_of(vm)); });
  }
  options.json ? print_json_text(to_json(status)) : print_text(format(status));
  return 0;
}

}  // namespace clusterd::ctl
