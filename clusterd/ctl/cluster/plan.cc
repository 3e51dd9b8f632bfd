// `clusterctl plan`, which runs the scheduler on files and needs no daemon, and `what-if`, which
// requests the same prediction for the running cluster.
#include <fmt/core.h>

#include <algorithm>

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_status.h"
#include "clusterd/codec/validate.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/rebalance.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

struct PlanArguments {
  std::set<std::string> declarations;
  std::string status_file;  // empty: no VM runs yet
  std::set<std::string> down;
  bool skip_schema = false;
  std::string quorum_device;  // if set, overrides the Corosync votes in the saved status
  bool rebalance = false;
};

// Returns nullopt if `file` is empty, or after appending to `errors`.
std::optional<StatusReport> load_saved_status(const std::string& file,
                                              config::ConfigErrors& errors) {
  if (file.empty()) return std::nullopt;
  const auto text = config::read_text_file(file, limits::kSnapshot, errors);
  if (!text) return std::nullopt;
  auto status = read_status(*text);
  if (auto* report = std::get_if<StatusReport>(&status)) return std::move(*report);
  for (const auto& problem : std::get<std::vector<StatusProblem>>(status)) {
    errors.push_back({config::place_of(file, *text, problem.offset), problem.message});
  }
  return std::nullopt;
}

// Builds the cluster state from the files. Appends to `loaded.errors`.
OfflineState load_offline_state(const PlanArguments& arguments,
                                config::LoadedDeclarations& loaded) {
  // The daemon enforces some limits that the loader does not.
  if (loaded.errors.empty()) {
    if (const auto invalid = validate(ApplyConfiguration{{}, loaded.declarations})) {
      loaded.errors.push_back({{joined(arguments.declarations)},
                               "the daemon would reject this configuration: " + render(invalid)});
    }
  }
  const auto saved = load_saved_status(arguments.status_file, loaded.errors);
  const QuorumDevice device = arguments.quorum_device.empty()    ? QuorumDevice::none
                              : arguments.quorum_device == "lms" ? QuorumDevice::lms
                                                                 : QuorumDevice::ffsplit;
  OfflineState offline =
      offline_state(merge(Configuration{}, loaded.declarations), saved ? &*saved : nullptr, device);
  if (saved) offline.load = measured_load(offline.state, saved->scheduling.load);
  // A VM with an invalid `domain` or `memory` has no size. The loader has reported the cause.
  std::erase_if(offline.findings, [&](const Finding& finding) {
    return finding.notice == notice::config_size_unknown &&
           (loaded.places.contains(finding.path + ".domain") ||
            loaded.places.contains(finding.path + ".memory"));
  });
  return offline;
}

std::vector<ForecastReport::Place> active_placements(const ClusterState& state) {
  std::vector<ForecastReport::Place> placements;
  for (const auto& [name, declaration] : state.config.vms) {
    const auto host = active_on(state.vms.at(declaration.domain.uuid));
    if (host) placements.push_back({name, node_name(state, host->node)});
  }
  return placements;
}

void print_assumptions(const OfflineState& offline, const PlanArguments& arguments) {
  if (offline.votes_assumed && arguments.quorum_device.empty()) {
    print_text(fmt::format(
        "Assumed: one Corosync vote for each node, {} (see --quorum-device and --state)\n",
        offline.state.nodes.size() == 2 ? "two_node" : "no quorum device"));
  }
  if (offline.fencing_assumed) {
    print_text("Assumed: every node can be fenced, although the files declare no fencing\n");
  }
}

int run_plan(const Options& options, const PlanArguments& arguments) {
  config::LoadedDeclarations loaded =
      config::load_declarations(arguments.declarations, {}, Purpose::plan);
  const std::vector<Finding> generated = config::generate_domains(loaded.declarations, {}, {});
  OfflineState offline = load_offline_state(arguments, loaded);
  offline.findings.insert(offline.findings.end(), generated.begin(), generated.end());
  if (!arguments.skip_schema) {
    for (Finding& finding : check_domain_schema(loaded)) offline.findings.push_back(finding);
  }
  const Json findings = print_findings(offline.findings, loaded, "saved status");
  if (contains_error(findings)) {
    return finish(options, {ReplyCode::rejected, {notice::ctl_plan_invalid()}},
                  {{"findings", findings}});
  }
  ClusterState& state = offline.state;
  const auto named = nodes_named(state, arguments.down);
  if (const auto* unknown = std::get_if<Notice>(&named)) return reject(options, *unknown);
  const auto& down = std::get<FlatSet<NodeId>>(named);
  // --down and --rebalance need running VMs. Without a saved status, the scheduler places them.
  const bool place_first = (!down.empty() || arguments.rebalance) && arguments.status_file.empty();
  if (place_first) state = forecast(state, {}, state.time).after;
  if (arguments.rebalance) {
    const Rebalance found = rebalance(state, state.time, {}, offline.load);
    const RebalanceReport report = report_rebalance(state, found);
    print_text(options.json ? to_json(report) + "\n" : format_rebalance(report));
    return 0;
  }
  ForecastReport report = report_forecast(state, forecast_failure(state, down, state.time));
  report.reserve_before = report_reserve(state, reserve_of(state, state.time), state.time);
  if (place_first) report.assumed = active_placements(state);
  print_text(options.json ? to_json(report) + "\n" : format_forecast(report, options));
  const bool violated =
      std::ranges::count(report.violations, Repair::impossible, &ViolationReport::repair) != 0;
  if (!options.json && violated) print_text("RULES VIOLATED: no live migration repairs them\n");
  if (!options.json) print_assumptions(offline, arguments);
  return report.feasible && !violated ? 0 : exit_code(ReplyCode::rejected);
}

int run_what_if(const Options& options, const WhatIf& request) {
  if (request.down.empty() && request.drain.empty() && request.site.empty()) {
    return finish(options, {ReplyCode::usage, {notice::ctl_what_if_no_node()}});
  }
  return run_query(options, request, [&](const Json& json) {
    return format_forecast(read_report<ForecastReport>(json), options);
  });
}

}  // namespace

Commands plan_commands() {
  static PlanArguments plan;
  static WhatIf what_if;
  const char* down_help = "Assume that this node, or all nodes with LABEL=VALUE, fail (repeatable)";
  return {{"plan",
           "Compute the VM placement from configuration files, without a cluster",
           {{.name = "-f,--file",
             .target = &plan.declarations,
             .help = config::kDeclarationPathsHelp,
             .required = true,
             .positional = "paths"},
            {"--state", &plan.status_file, "Start from this saved output of `status --json`"},
            {"--down", &plan.down, down_help},
            {"--skip-schema", &plan.skip_schema, kSkipSchemaHelp},
            {.name = "--quorum-device",
             .target = &plan.quorum_device,
             .help = "Assume a quorum device with this algorithm",
             .choices = {"ffsplit", "lms"}},
            {.name = "--rebalance",
             .target = &plan.rebalance,
             .help = "Show the recommended migrations instead",
             .excludes = {"--down"}}},
           [](const Options& options) { return run_plan(options, plan); }},
          {"what-if",
           "Predict what the cluster would do if nodes failed or were drained now",
           {{"--down", &what_if.down, down_help},
            {"--drain", &what_if.drain, "Assume that this node is drained (repeatable)"},
            {"--site", &what_if.site, "Assume that this site is lost, and its plans fail over"}},
           [](const Options& options) { return run_what_if(options, what_if); }}};
}

}  // namespace clusterd::ctl
