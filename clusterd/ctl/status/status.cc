#include "clusterd/ctl/status/status.h"

#include <fmt/core.h>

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
#include "clusterd/ctl/site/site_status.h"
#include "clusterd/ctl/status/watch.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

std::string format_cluster_summary(const Json& cluster, bool colour) {
  const auto warning = [&](std::string_view text) {
    return colourize(text, Colour::yellow, colour);
  };
  const std::string blocker = field(cluster, "blocked_by");
  if (!cluster.at("initialized").get<bool>()) {
    return fmt::format("{}: {}\n", warning("No cluster"), blocker);
  }
  std::string text = fmt::format(
      "Cluster {}: {}, epoch {}, coordinator {}, members {}{}\n", field(cluster, "name"),
      cluster.at("quorate").get<bool>() ? colourize("quorate", Colour::green, colour)
                                        : colourize("NOT QUORATE", Colour::red, colour),
      field(cluster, "epoch"), field(cluster, "coordinator", "-"),
      joined(cluster.at("members").get<std::vector<std::string>>(), " "),
      cluster.at("armed").get<bool>() ? "" : ", " + warning("DISARMED"));
  if (!cluster.at("synced").get<bool>()) {
    text += warning("This node is not synced") + ": the following information may be outdated\n";
  }
  if (!blocker.empty()) text += fmt::format("{}: {}\n", warning("Blocked"), blocker);
  return text;
}

// Returns, for example, "bmc-n1:ok watchdog:off".
std::string format_fence_methods(const Json& node) {
  std::string text;
  for (const Json& device : node.at("fence_devices")) {
    const bool verified = device.at("verified").get<bool>();
    const std::string state = device.value("fence_failed", false) ? "failed"
                              : verified                          ? "ok"
                                                                  : field(device, "power");
    add_to_list(text, field(device, "name") + ":" + state, " ");
    for (const Json& other : device.at("unreachable_from")) {
      text += ",unreachable-from-" + other.get<std::string>();
    }
  }
  if (const Json& watchdog = node.at("watchdog"); !watchdog.is_null()) {
    const char* state = !watchdog.at("trusted").get<bool>() ? "watchdog:off"
                        : watchdog.at("problem").is_null()  ? "watchdog:ok"
                                                            : "watchdog:unsafe";
    add_to_list(text, state, " ");
  }
  return text.empty() ? "-" : text;
}

// Returns an empty string if no node has a measured load.
std::string format_load(const Json& status) {
  Table table(
      {"NODE", "MEASURED CPU", "MEASURED MEMORY", "CPU PRESSURE", "MEMORY PRESSURE", "LOAD"});
  for (const Json& node : status.at("load").at("nodes")) {
    const auto percent = [&](const char* key) {
      return fmt::format("{:.0f}%", node.at(key).get<double>() * 100);
    };
    table.add({field(node, "name"), percent("cpu"), percent("memory"), percent("cpu_pressure"),
               percent("memory_pressure"),
               node.at("overloaded").get<bool>() ? "overloaded" : "ok"});
  }
  return table.empty() ? "" : "\n" + table.str();
}

std::string format_nodes(const Json& status, bool with_cpu) {
  std::vector<std::string> header{"NODE", "STATE", "ROLE", "VMS", "MEMORY", "FENCING"};
  if (with_cpu) header.emplace_back("CPU POOL");
  header.emplace_back("REASON");
  Table table(header);
  for (const Json& node : status.at("nodes")) {
    std::vector<std::string> row{
        field(node, "name"),
        field(node, "state"),
        field(node, "role"),
        field(node, "vms"),
        fmt::format("{} of {}", format_size(node.at("memory_used").get<std::uint64_t>()),
                    format_size(node.at("memory_total").get<std::uint64_t>())),
        format_fence_methods(node)};
    if (with_cpu) {
      const std::string cpu = field(node, "cpu_pool", field(node, "cpu_model"));
      row.push_back(cpu.empty() ? "-" : cpu);
    }
    row.push_back(field(node, "reason"));
    table.add(std::move(row));
  }
  return table.str();
}

// Returns a table with a leading empty line, or nothing if no resource is declared.
std::string format_resources(const Json& status) {
  Table table({"RESOURCE", "AGENT", "STATE"});
  for (const Json& resource : status.value("resources", Json::array())) {
    std::string holders;
    for (const Json& holder : resource.at("holders")) {
      add_to_list(holders, field(holder, "state") + " on " + field(holder, "node"), ", ");
    }
    table.add({field(resource, "name"), field(resource, "agent"),
               holders.empty() ? "inactive" : holders});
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

std::string format_explanation(const Json& explanation) {
  const Json& vm = explanation.at("vm");
  const std::string node = field(vm, "node");
  std::string text = fmt::format("{}: {}{} (desired state: {}, health: {})\n", field(vm, "name"),
                                 field(vm, "state"), node.empty() ? "" : " on " + node,
                                 field(vm, "desired"), field(vm, "health"));
  text += format_annotations(explanation.at("declaration"));
  for (const Json& reason : explanation.at("reasons"))
    text += "  " + field(reason, "message") + "\n";
  Table table({"NODE", "ELIGIBLE", "REASON"});
  for (const Json& candidate : explanation.at("nodes")) {
    table.add({field(candidate, "node"), candidate.at("fits").get<bool>() ? "yes" : "no",
               field(candidate, "reason")});
  }
  const std::string events = format_events(explanation.at("history"));
  return text + "\n" + table.str() + (events.empty() ? "" : "\n" + events);
}

// Prints the selected VMs or nodes as a table, as JSON or as their declarations.
int get_selected(const Options& options, const std::string& section, const NameSelection& selection,
                 bool yaml) {
  const Selectable kind = section == "vms" ? Selectable::vms : Selectable::nodes;
  auto selected = query_selected(options, kind, selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  Json& status = std::get<Json>(selected);
  ExportScope scope{section, {}};
  for (const Json& object : objects_in(status, kind)) scope.names.insert(field(object, "name"));
  if (scope.names.empty())
    return reject(options, notice::ctl_selector_no_match(selection.selector));
  if (yaml) return print_declarations(options, scope);
  if (options.json) {
    print_json(status);
  } else {
    print_text(kind == Selectable::vms ? format_vms(status, {{}, true})
                                       : format_nodes(status, true));
  }
  return 0;
}

int run_get(Options options, std::string kind, const VmFilter& filter, const NameSelection& named,
            const std::string& output) {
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
  return print_status(options, filter, [&](const Json& status) {
    return kind == "nodes" ? format_nodes(status, true) + format_load(status)
                           : format_vms(status, {filter, true});
  });
}

}  // namespace

std::string format_status(const Json& status, bool colour, const VmSelection& selection) {
  const Json& cluster = status.at("cluster");
  std::string text = format_cluster_summary(cluster, colour);
  const std::size_t limit = selection.all ? SIZE_MAX : VmSelection::kMaxRows;
  const auto omitted = [&](const char* key) -> std::string {
    const std::size_t count = status.at(key).size();
    if (count <= limit) return "";
    return fmt::format("... and {} more {}. --all lists all of them\n", count - limit, key);
  };
  std::size_t alarms = 0;
  for (const Json& alarm : status.at("alarms")) {
    if (++alarms > limit) break;
    text +=
        fmt::format("{}: {}\n", colourize("Alarm", Colour::red, colour), field(alarm, "message"));
  }
  text += omitted("alarms");
  if (!cluster.at("initialized").get<bool>()) return text;
  if (const std::string violations = format_violations(status.at("violations"));
      !violations.empty()) {
    text += "\n" + violations;
  }
  text += format_reserve("Reserve", cluster.at("reserve"), colour);
  text += format_backup_summary(status, colour);
  text += format_plan_summaries(status, colour);
  text += "\n" + format_nodes(status, false) + format_load(status) + "\n" +
          format_vms(status, selection);
  text += format_resources(status);
  if (const Json& undeclared = status.at("undeclared"); !undeclared.empty()) {
    text += fmt::format("\nNot protected: {}. Run `clusterctl discover` for details\n",
                        count_of(undeclared.size(), "undeclared VM"));
  }
  Table operations({"OPERATION", "KIND", "VM", "NODE", "EXECUTOR", "SINCE", "CAUSE"});
  std::size_t listed = 0;
  for (const Json& operation : status.at("operations")) {
    if (++listed > limit) break;
    operations.add({field(operation, "id"), field(operation, "kind"), field(operation, "vm", "-"),
                    field(operation, "node"), field(operation, "executor"),
                    field(operation, "since"), field(operation, "cause")});
  }
  return operations.empty() ? text : text + "\n" + operations.str() + omitted("operations");
}

Commands status_commands() {
  static bool watch = false;
  static VmSelection selection;
  static std::string kind;
  static std::string vm;
  static NameSelection named;
  static std::string output;
  const auto status = [](const Options& options) {
    if (watch) return watch_status(options, selection);
    return print_status(options, selection.filter, [&](const Json& json) {
      return format_status(json, options.terminal, selection);
    });
  };
  const auto with_filters = [](std::vector<Argument> arguments) {
    for (Argument& one : filter_arguments(selection.filter)) arguments.push_back(std::move(one));
    return arguments;
  };
  // From version 2.4 on, CLI11 rejects an argument `name` beside the option --name.
  Argument selector = selector_argument(named);
  selector.excludes = {"names"};
  const Command explain_vm{
      "vm",
      "Explain the state and the placement of a VM",
      {{.name = "name", .target = &vm, .help = "Name of the VM", .required = true}},
      [](const Options& options) { return run_query(options, ExplainVm{vm}, format_explanation); }};
  return {{"status", "Show the cluster, its nodes, VMs, alarms and operations in progress",
           with_filters({{"--watch", &watch, "Refresh every second"},
                         {"--all", &selection.all, "Do not shorten long lists"}}),
           status},
          {"get", "List the nodes or the VMs, or print the stored configuration",
           with_filters({{.name = "kind",
                          .target = &kind,
                          .help = "Kind of object",
                          .required = true,
                          .choices = {"nodes", "node", "vms", "vm", "config"}},
                         {"names", &named.names, "Names of the nodes or VMs (default: all)"},
                         selector,
                         {.name = "-o,--output",
                          .target = &output,
                          .help = "Print the declarations as YAML, or the state as JSON",
                          .choices = {"yaml", "json"}}}),
           [](const Options& options) {
             return run_get(options, kind, selection.filter, named, output);
           }},
          {.name = "explain",
           .help = "Explain why a VM runs on its node, or why it does not run",
           .subcommands = {explain_vm}}};
}

}  // namespace clusterd::ctl
