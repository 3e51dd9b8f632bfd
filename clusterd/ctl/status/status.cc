#include "clusterd/ctl/status/status.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdint>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/backup/backup_status.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/config_yaml.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/mirror/mirror_output.h"
#include "clusterd/ctl/site/site_status.h"
#include "clusterd/ctl/status/alarm_text.h"
#include "clusterd/ctl/status/proofs.h"
#include "clusterd/ctl/status/recovery_text.h"
#include "clusterd/ctl/status/watch.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/ctl/vm/vm_devices_text.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

// Returns, for example, "3 of 4 nodes online, 9 of 9 VMs running". A count is coloured if it lacks
// an object that should be part of it.
std::string format_counts(const StatusReport& status, bool colour) {
  const auto share = [&](std::size_t count, std::size_t all, bool lacks, const char* noun) {
    return colourize(fmt::format("{} of {}", count, count_of(all, noun)), Colour::yellow,
                     colour && lacks);
  };
  const auto online = static_cast<std::size_t>(
      std::ranges::count(status.nodes, NodeStatus::online, &NodeReport::state));
  if (!status.synced) {
    const auto unreachable =
        std::ranges::count(status.nodes, NodeStatus::unknown, &NodeReport::state);
    return fmt::format("the state of {} and {} is unknown",
                       count_of(static_cast<std::size_t>(unreachable), "node"),
                       count_of(status.vms.size(), "VM"));
  }
  std::size_t running = 0;
  std::size_t unknown = 0;
  bool lacks_vm = false;
  for (const VmReport& vm : status.vms) {
    const bool runs = vm.state == VmStatus::running || vm.state == VmStatus::migrating;
    running += runs ? 1 : 0;
    unknown += vm.state == VmStatus::unknown ? 1 : 0;
    lacks_vm = lacks_vm || (!runs && vm.desired == DesiredState::running);
  }
  const std::size_t nodes = status.nodes.size();
  const std::string text = share(online, nodes, online < nodes, "node") + " online, ";
  if (status.vms.empty()) return text + "no VMs declared";
  return text + share(running, status.vms.size(), lacks_vm, "VM") + " running" +
         (unknown == 0 ? "" : fmt::format(" ({} unknown)", unknown));
}

std::string format_cluster_summary(const StatusReport& status, bool colour, bool verbose) {
  const auto warning = [&](std::string_view text) {
    return colourize(text, Colour::yellow, colour);
  };
  const std::string blocker = render(status.blocked_by);
  if (!status.initialized) return fmt::format("{}: {}\n", warning("No cluster"), blocker);
  std::string text =
      fmt::format("Cluster {}: {}{}{}\n", status.name,
                  status.quorate ? "" : colourize("NOT QUORATE", Colour::red, colour) + ", ",
                  format_counts(status, colour), status.armed ? "" : ", " + warning("DISARMED"));
  if (verbose) {
    text += fmt::format("Membership: epoch {}, coordinator {}, members {}\n", status.epoch,
                        or_dash(status.coordinator), joined(status.members, " "));
  }
  if (!status.synced) text += warning("Outdated") + ": the following are last known values\n";
  if (!blocker.empty()) text += fmt::format("{}: {}\n", warning("Blocked"), blocker);
  return text;
}

// Returns, for example, "bmc-n1:ok watchdog:off".
std::string format_fence_methods(const NodeReport& node) {
  std::string text;
  for (const NodeReport::Device& device : node.fence_devices) {
    const std::string unverified = device.checking ? "checking" : text_of(device.power);
    const std::string verified = device.proven ? "ok" : "unproven";
    const std::string state = device.problem ? "unusable" : device.verified ? verified : unverified;
    add_to_list(text, device.name + ":" + (device.fence_failed ? "failed" : state), " ");
    for (const std::string& other : device.unreachable_from) text += ",unreachable-from-" + other;
  }
  if (node.watchdog) {
    const char* state = node.watchdog->problem ? "watchdog:unsafe" : "watchdog:ok";
    add_to_list(text, node.watchdog->trusted ? state : "watchdog:off", " ");
  }
  return or_dash(text);
}

// Returns an empty string if no node has a measured load.
std::string format_load(const StatusReport& status) {
  Table table(
      {"NODE", "MEASURED CPU", "MEASURED MEMORY", "CPU PRESSURE", "MEMORY PRESSURE", "LOAD"});
  const auto percent = [](double share) { return fmt::format("{:.0f}%", share / 1e6 * 100); };
  for (const LoadReport::Node& node : status.scheduling.load.nodes) {
    table.add({node.name, percent(node.use.cpu), percent(node.use.memory),
               percent(node.pressure.cpu), percent(node.pressure.memory),
               node.overloaded ? "overloaded" : "ok"});
  }
  return table.empty() ? "" : "\n" + table.str();
}

// Returns a table with a leading empty line, or nothing if no node has a condition.
std::string format_node_conditions(const StatusReport& status) {
  Table table({"NODE", "CONDITION", "SUBJECT", "PHASE", "POLICY", "VMS", "DETAIL"});
  for (const NodeReport& node : status.nodes) {
    for (const ConditionReport& one : node.conditions) {
      table.add({node.name, text_of(one.kind), one.subject, text_of(one.phase),
                 text_of(one.policy) + (one.widespread ? " (suspended: widespread)" : ""),
                 std::to_string(one.vms.size()), one.detail});
    }
  }
  return table.empty() ? "" : "\n" + table.str();
}

std::string format_nodes(const StatusReport& status, bool with_cpu) {
  std::vector<std::string> header{"NODE", "STATE", "ROLE", "VMS", "MEMORY", "FENCING"};
  const bool with_kind =
      std::ranges::count(status.nodes, NodeKind::satellite, &NodeReport::kind) != 0;
  if (with_kind) {
    header.emplace_back("KIND");
    header.emplace_back("RELAY");
  }
  if (with_cpu) header.emplace_back("CPU POOL");
  header.emplace_back("REASON");
  Table table(header);
  for (const NodeReport& node : status.nodes) {
    const std::string memory =
        node.role == NodeRole::quorum
            ? "-"
            : format_size(node.memory_used) + " of " + format_size(node.memory_total);
    std::vector<std::string> row{
        node.name, text_of(node.state),       text_of(node.role), std::to_string(node.vms),
        memory,    format_fence_methods(node)};
    if (with_kind) {
      row.push_back(text_of(node.kind));
      row.push_back(or_dash(node.relay));
    }
    if (with_cpu) row.push_back(or_dash(node.cpu_pool.empty() ? node.cpu_model : node.cpu_pool));
    row.push_back(render(node.reason));
    table.add(std::move(row));
  }
  return table.str() + format_node_conditions(status);
}

// Returns a table with a leading empty line, or nothing if no resource is declared.
std::string format_resources(const StatusReport& status) {
  Table table({"RESOURCE", "AGENT", "STATE"});
  for (const ResourceReport& resource : status.resources) {
    std::string holders;
    for (const ResourceReport::Holder& holder : resource.holders) {
      add_to_list(holders, text_of(holder.state) + " on " + holder.node);
    }
    table.add({resource.name, resource.agent, holders.empty() ? "inactive" : holders});
  }
  return table.empty() ? "" : "\n" + table.str();
}

// Returns a table of at most `limit` rows with a leading empty line, or nothing if it has none.
std::string format_operations(const StatusReport& status, std::size_t limit, bool verbose) {
  std::vector<std::string> header{"OPERATION", "VM", "NODE", "SINCE", "CAUSE"};
  if (verbose) header.insert(header.end() - 1, {"ID", "EXECUTOR"});
  Table table(header);
  std::size_t listed = 0;
  for (const OperationReport& one : status.operations) {
    if (++listed > limit) break;
    std::vector<std::string> row{text_of(one.kind), or_dash(one.vm), one.node,
                                 format_time(one.since), render(one.cause)};
    if (verbose) row.insert(row.end() - 1, {one.id, one.executor});
    table.add(std::move(row));
  }
  return table.empty() ? "" : "\n" + table.str();
}

// Returns a line for the description and one for the labels, if the VM has them.
std::string format_annotations(const Json& declaration) {
  if (declaration.is_null()) return "";
  std::string labels;
  for (const auto& label : declaration.at("labels").items()) {
    add_to_list(labels, label.key() + "=" + label.value().get<std::string>());
  }
  const auto line = [](const char* title, const std::string& text) {
    return text.empty() ? "" : fmt::format("  {}: {}\n", title, sanitize_line(text));
  };
  return line("Description", field(declaration, "description")) + line("Labels", labels);
}

std::string format_vm_heading(const VmReport& vm, const Json& declaration) {
  return fmt::format("{}: {}{} (desired state: {}, health: {})\n", vm.name, text_of(vm.state),
                     vm.node.empty() ? "" : " on " + vm.node, text_of(vm.desired),
                     text_of(vm.health)) +
         format_annotations(declaration);
}

// Returns a line for each difference between the declaration and the running VM.
std::string format_vm_changes(const VmReport& vm) {
  std::string text;
  const auto add = [&](const std::string& title, const std::string& value) {
    text += fmt::format("  {}: {}\n", sanitize_line(title), or_dash(sanitize_line(value)));
  };
  for (const auto& change : vm.definition.drift) {
    add("Changed " + change.device, change.running.value_or("removed"));
  }
  for (const auto& change : vm.definition.pending) add("Pending", render(change.reason));
  return text;
}

// Returns, for example, "protected by a secondary on n2, 300 checkpoints a minute, paused 48% of
// the time".
std::string describe_fault_tolerance(const FaultToleranceReport& pair) {
  std::string text(yaml_value(pair.state));
  std::ranges::replace(text, '_', ' ');
  if (pair.reason) return text + ": " + render(pair.reason);
  if (!pair.checkpoints_per_minute || !pair.paused_percent) return text;
  return fmt::format("{} by a secondary on {}, {} checkpoints a minute, paused {}% of the time",
                     text, pair.secondary, *pair.checkpoints_per_minute, *pair.paused_percent);
}

std::string format_fault_tolerance(const StatusReport& status) {
  std::string text;
  for (const VmReport& vm : status.vms) {
    if (!vm.fault_tolerance) continue;
    text += fmt::format("  {}: {}\n", vm.name, describe_fault_tolerance(*vm.fault_tolerance));
  }
  return text.empty() ? "" : "\nFault tolerance:\n" + text;
}

std::string format_vm_details(const Json& json) {
  const auto report = read_report<ExplainReport>(json);
  const VmReport& vm = report.vm;
  std::string text = format_vm_heading(vm, json.at("declaration"));
  if (vm.reason) text += "  Reason: " + render(vm.reason) + "\n";
  text +=
      fmt::format("  Size: {}, {}\n", count_of(vm.size.vcpus, "vCPU"), format_size(vm.size.memory));
  text += format_vm_changes(vm);
  if (vm.fault_tolerance) {
    text += "  Fault tolerance: " + describe_fault_tolerance(*vm.fault_tolerance) + "\n";
  }
  const Json& load = json.at("load");
  text += load.is_null()
              ? "  Load: not measured\n"
              : fmt::format("  Load: {:.2f} CPUs, {} resident\n", load.at("cpus").get<double>(),
                            format_size(load.at("memory").get<std::uint64_t>()));
  text += fmt::format("  Addresses: {}\n",
                      vm.addresses.empty() ? "none reported" : sanitize_line(joined(vm.addresses)));
  Table table({"CHECK", "KIND", "RESULT", "DETAIL"});
  for (const ExplainReport::Check& check : report.checks) {
    const char* agent = check.declared ? "ping" : "ping (default, alarm only)";
    table.add({check.name, check.probe ? std::string(yaml_value(*check.probe)) : agent,
               text_of(check.status), check.detail});
  }
  text += table.empty() ? "  Health checks: none\n" : "\n" + table.str();
  return text + format_device_tables(json);
}

int show_vm_details(const Options& options, const std::string& vm) {
  const ControlReply reply = send_request(options, ExplainVm{vm});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  Json json = Json::parse(reply.payload);
  const ControlReply added = add_vm_devices(options, vm, json);
  if (added.code != ReplyCode::done) return finish(options, added);
  options.json ? print_json(json) : print_text(format_vm_details(json));
  return 0;
}

std::string format_explanation(const Json& json) {
  const auto report = read_report<ExplainReport>(json);
  std::string text = format_vm_heading(report.vm, json.at("declaration"));
  for (const Notice& reason : report.reasons) text += "  " + render(reason) + "\n";
  for (const Notice& locks : report.vm.disks.nfs_locks) text += "  " + render(locks) + "\n";
  Table table({"NODE", "ELIGIBLE", "REASON"});
  for (const ExplainReport::Candidate& candidate : report.nodes) {
    table.add({candidate.node, candidate.fits ? "yes" : "no", render(candidate.reason)});
  }
  std::string events;
  for (const HistoryEvent& event : report.history) events += format_event_line(event);
  if (!table.empty()) text += "\n" + table.str();
  return text + (events.empty() ? "" : "\n" + events);
}

// Prints the selected VMs or nodes as a table, as JSON or as their declarations.
int get_selected(const Options& options, const std::string& section, const NameSelection& selection,
                 bool yaml) {
  const Selectable kind = section == "vms" ? Selectable::vms : Selectable::nodes;
  const bool shows_cluster = kind == Selectable::nodes || (options.json && !yaml);
  auto selected =
      shows_cluster ? query_selected(options, kind, selection) : query_vms(options, selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(selected);
  const config::ExportScope scope{section, selected_names(status, kind)};
  if (scope.names.empty())
    return reject(options, notice::ctl_selector_no_match(selection.selector));
  if (yaml) return print_declarations(options, scope);
  if (options.json) {
    print_json_text(to_json(status));
  } else {
    print_text(kind == Selectable::vms ? format_vms(status, {{}, true})
                                       : format_nodes(status, true));
  }
  return 0;
}

struct ListingArguments {
  VmFilter filter;
  NameSelection named;
  std::string output;
};
ListingArguments given_listing;

// Returns the arguments that fill in `given_listing`.
std::vector<Argument> listing_arguments(bool with_filters) {
  // From version 2.4 on, CLI11 rejects an argument `name` beside the option --name.
  Argument selector = selector_argument(given_listing.named);
  selector.excludes = {"names"};
  std::vector<Argument> arguments{
      {"names", &given_listing.named.names, "Names of the objects (default: all)"},
      selector,
      {.name = "-o,--output",
       .target = &given_listing.output,
       .help = "Print the declarations as YAML, or the state as JSON",
       .choices = {"yaml", "json"}}};
  if (!with_filters) return arguments;
  for (Argument& one : filter_arguments(given_listing.filter)) arguments.push_back(std::move(one));
  return arguments;
}

int run_get(Options options, std::string kind) {
  const auto& [filter, named, output] = given_listing;
  if (kind == "vm" || kind == "node") kind += 's';
  options.json = options.json || output == "json";
  const bool yaml = output == "yaml";
  if (kind != "vms" && filter.is_set()) {
    return finish(options, {ReplyCode::usage, {notice::ctl_filter_needs_vms()}});
  }
  if (kind == "config" ? named.is_set() : filter.is_set() && (yaml || named.is_set())) {
    return finish(options, {ReplyCode::usage, {notice::ctl_get_arguments_conflict()}});
  }
  if (named.is_set()) return get_selected(options, kind, named, yaml);
  if (yaml) return print_declarations(options, {kind == "config" ? "" : kind, {}});
  if (kind == "config") return run_query(options, GetConfiguration{}, format_configuration);
  return print_status(options, filter, [&](const StatusReport& status) {
    return kind == "nodes"
               ? format_nodes(status, true) + format_proofs(status) + format_load(status)
               : format_vms(status, {given_listing.filter, true});
  });
}

}  // namespace

std::string format_status(const StatusReport& status, bool colour, const VmSelection& selection,
                          bool verbose) {
  std::string text = format_cluster_summary(status, colour, verbose);
  const std::size_t limit = selection.all ? SIZE_MAX : VmSelection::kMaxRows;
  const auto omitted = [&](std::size_t count, const char* noun) -> std::string {
    if (count <= limit) return "";
    return fmt::format("... and {} more {}. --all lists all of them\n", count - limit, noun);
  };
  text += format_alarms(status.alarms, colour, selection.all);
  text += format_acknowledged(status.acknowledged);
  if (!status.initialized) return text;
  if (const auto& violations = status.scheduling.violations; !violations.empty()) {
    text += "\n" + format_violations(violations);
  }
  text += format_recoveries(status, colour);
  text += format_reserve("Reserve", status.reserve, colour, verbose);
  text += format_mirror_summary(status, colour);
  text += format_backup_summary(status, colour);
  text += format_plan_summaries(status, colour);
  text += format_drill_summary(status, colour);
  text += "\n" + format_nodes(status, false) + format_proofs(status) + format_load(status) + "\n" +
          format_vms(status, selection);
  std::size_t changes = 0;
  for (const VmReport& vm : status.vms) {
    for (const auto& change : vm.definition.pending) {
      if (++changes == 1) text += "\nPending changes:\n";
      if (changes <= limit) text += fmt::format("  {}: {}\n", vm.name, render(change.reason));
    }
  }
  text += omitted(changes, "changes");
  text += format_fault_tolerance(status);
  text += format_resources(status);
  if (!status.undeclared.empty()) {
    text += fmt::format("\nNot protected: {}. Run `clusterctl discover` for details\n",
                        count_of(status.undeclared.size(), "undeclared VM"));
  }
  return text + format_operations(status, limit, verbose) +
         omitted(status.operations.size(), "operations");
}

Command list_command(Selectable kind) {
  const bool vms = kind == Selectable::vms;
  return {"list", vms ? "List the VMs" : "List the nodes", listing_arguments(vms),
          [vms](const Options& options) { return run_get(options, vms ? "vms" : "nodes"); }};
}

Command vm_show_command() {
  static std::string vm;
  return {"show",
          "Show the addresses, load, health checks, disks, networks and snapshots of a VM",
          {{.name = "name", .target = &vm, .help = "Name of the VM", .required = true}},
          [](const Options& options) { return show_vm_details(options, vm); }};
}

Commands status_commands() {
  static bool watch = false;
  static VmSelection selection;
  static std::string kind;
  static std::string vm;
  const auto status = [](const Options& options) {
    if (watch) return watch_status(options, selection);
    return print_status(options, selection.filter, [&](const StatusReport& report) {
      return format_status(report, options.terminal, selection, options.verbose);
    });
  };
  std::vector<Argument> status_arguments{{"--watch", &watch, "Refresh every second"},
                                         {"--all", &selection.all, "Do not shorten long lists"}};
  for (Argument& one : filter_arguments(selection.filter))
    status_arguments.push_back(std::move(one));
  std::vector<Argument> get_arguments = listing_arguments(true);
  get_arguments.insert(get_arguments.begin(),
                       Argument{.name = "kind",
                                .target = &kind,
                                .help = "Kind of object",
                                .required = true,
                                .choices = {"nodes", "node", "vms", "vm", "config"}});
  const Command explain_vm{
      "vm",
      "Explain the state and the placement of a VM",
      {{.name = "name", .target = &vm, .help = "Name of the VM", .required = true}},
      [](const Options& options) { return run_query(options, ExplainVm{vm}, format_explanation); }};
  return {{"status", "Show the cluster, its nodes, VMs, alarms and operations in progress",
           status_arguments, status},
          {"get", "List the nodes or the VMs, or print the stored configuration", get_arguments,
           [](const Options& options) { return run_get(options, kind); }},
          {.name = "explain",
           .help = "Explain why a VM runs on its node, or why it does not run",
           .subcommands = {for_each_vm(explain_vm)}}};
}

}  // namespace clusterd::ctl
