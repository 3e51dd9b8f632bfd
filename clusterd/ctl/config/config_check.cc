#include "clusterd/ctl/config/config_check.h"

#include <map>

#include "clusterd/codec/validate.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/config/guest_checks.h"
#include "clusterd/config/nat_networks.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/config_check.h"
#include "clusterd/notices/fault_tolerance.h"
#include "fencing/agent/agent_metadata.h"

namespace clusterd::ctl {
namespace {

struct ConfigCheckArguments {
  std::set<std::string> paths;
  bool skip_schema = false;
  bool skip_agents = false;
};

// Runs the daemon's own validation on a newly initialized cluster that has the declared name and
// nodes. A rule that is added to `apply` therefore also applies here.
std::vector<Finding> findings_of_first_apply(const Declarations& declared) {
  ClusterState state;
  state.cluster.uuid.bytes[0] = 1;
  state.feature_level = kFeatureLevel;
  if (declared.cluster) state.name = declared.cluster->name;
  std::uint32_t id = 0;
  for (const auto& [name, node] : declared.nodes) state.nodes[NodeId(++id)].name = name;
  ChangeConfiguration change;
  change.upsert = declared;
  change.existed = true;  // only the cluster knows what is new
  std::vector<Finding> findings = validate_change(state, change).findings;
  std::erase_if(findings, [](const Finding& finding) {  // only the cluster knows its hosts
    return finding.notice == notice::config_fault_tolerance_needs_qemu;
  });
  // The limits of a request have no position, and would only repeat a more precise error.
  if (first_error(findings) != nullptr) return findings;
  if (auto invalid = validate(ApplyConfiguration{{}, declared})) {
    findings.push_back({"", std::move(*invalid)});
  }
  return findings;
}

int run_config_check(const Options& options, const ConfigCheckArguments& arguments) {
  config::LoadedDeclarations loaded = config::load_declarations(
      arguments.paths, arguments.skip_agents ? config::AgentMetadata() : agent::agent_metadata);
  const Declarations& declared = loaded.declarations;
  std::vector<Finding> found = config::generate_domains(loaded.declarations, {}, {});
  // The daemon's checks would only add that these VMs have no XML.
  if (first_error(found) == nullptr) {
    for (Finding& finding : findings_of_first_apply(declared)) found.push_back(std::move(finding));
  }
  for (Finding& finding : config::check_guests(declared)) found.push_back(std::move(finding));
  for (const auto& [name, vm] : declared.vms) {
    for (Finding& warning : config::check_nat_networks(declared, name)) {
      found.push_back(std::move(warning));
    }
  }
  if (!arguments.skip_schema) {
    for (Finding& warning : check_domain_schema(loaded)) found.push_back(std::move(warning));
  }
  if (arguments.skip_agents && !declared.fence_devices.empty()) {
    found.push_back({"fence_devices", notice::ctl_check_agents_skipped(), Severity::warning});
  }
  const Json findings = print_findings(std::move(found), loaded, "configuration");
  const Notice passed = notice::ctl_check_passed(declared.nodes.size(), declared.vms.size());
  const ControlReply result = contains_error(findings)
                                  ? ControlReply{ReplyCode::rejected, {notice::ctl_check_invalid()}}
                                  : ControlReply{ReplyCode::done, {passed}};
  return finish(options, result, {{"findings", findings}});
}

}  // namespace

Command config_check_command() {
  static ConfigCheckArguments arguments;
  return {"check",
          "Check configuration files with the rules of `apply`, without a cluster",
          {{.name = "-f,--file",
            .target = &arguments.paths,
            .help = config::kDeclarationPathsHelp,
            .required = true,
            .positional = "paths"},
           {"--skip-schema", &arguments.skip_schema, kSkipSchemaHelp},
           {"--skip-agents", &arguments.skip_agents,
            "Do not check fence devices against their agents, which then need not be installed"}},
          [](const Options& options) { return run_config_check(options, arguments); }};
}

}  // namespace clusterd::ctl
