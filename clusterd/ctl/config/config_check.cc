#include "clusterd/ctl/config/config_check.h"

#include <map>
#include <pugixml.hpp>

#include "clusterd/codec/validate.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/config_check.h"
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
  // The limits of a request have no position, and would only repeat a more precise error.
  if (first_error(findings) != nullptr) return findings;
  if (auto invalid = validate(ApplyConfiguration{{}, declared})) {
    findings.push_back({"", std::move(*invalid)});
  }
  return findings;
}

bool is_libvirt_bridge(std::string_view name) {
  constexpr std::string_view kPrefix = "virbr";
  return name.starts_with(kPrefix) && name.size() > kPrefix.size() &&
         name.find_first_not_of("0123456789", kPrefix.size()) == name.npos;
}

bool forwards_by_nat(const std::string& network, const NetworkXml& network_xml) {
  const auto xml = network_xml ? network_xml(network) : std::nullopt;
  pugi::xml_document document;
  if (!xml || !document.load_string(xml->c_str())) return network == "default";
  const pugi::xml_node forward = document.child("network").child("forward");
  return forward && std::string_view(forward.attribute("mode").as_string("nat")) == "nat";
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
  for (Finding& warning : check_nat_networks(declared)) found.push_back(std::move(warning));
  if (!arguments.skip_schema) {
    for (Finding& warning : check_domain_schema(loaded)) found.push_back(std::move(warning));
  }
  if (arguments.skip_agents && !declared.fence_devices.empty()) {
    found.push_back({"fence_devices", notice::ctl_check_agents_skipped(), Severity::warning});
  }
  const Json findings = print_findings(json_of(found), loaded, "configuration");
  const Notice passed = notice::ctl_check_passed(declared.nodes.size(), declared.vms.size());
  const ControlReply result = contains_error(findings)
                                  ? ControlReply{ReplyCode::rejected, {notice::ctl_check_invalid()}}
                                  : ControlReply{ReplyCode::done, {passed}};
  return finish(options, result, {{"findings", findings}});
}

}  // namespace

std::vector<Finding> check_nat_networks(const Declarations& declared,
                                        const NetworkXml& network_xml) {
  std::vector<Finding> warnings;
  std::map<std::string, bool> uses_nat;
  for (const auto& [name, vm] : declared.vms) {
    const auto warn = [&, path = "vms." + name](const std::string& key, Notice problem) {
      warnings.push_back({path + key, std::move(problem), Severity::warning});
    };
    for (const auto& [key, network] : vm.hardware.networks) {
      if (!is_libvirt_bridge(network.bridge)) continue;
      warn(".networks." + key + ".bridge", notice::config_nat_network(network.bridge));
    }
    const auto xml = declared.domain_xml.find(vm.domain.xml);
    if (vm.hardware.is_set() || xml == declared.domain_xml.end()) continue;
    pugi::xml_document document;
    if (!document.load_string(xml->second.text().c_str())) continue;  // the loader reports it
    for (const auto& nic : document.child("domain").child("devices").children("interface")) {
      const std::string network = nic.child("source").attribute("network").value();
      const std::string bridge = nic.child("source").attribute("bridge").value();
      if (std::string_view(nic.attribute("type").value()) == "user") {
        const std::string mac = nic.child("mac").attribute("address").value();
        warn(".domain", notice::config_user_network(mac));
      } else if (!network.empty()) {
        const auto [known, is_new] = uses_nat.try_emplace(network);
        if (is_new) known->second = forwards_by_nat(network, network_xml);
        if (known->second) warn(".domain", notice::config_nat_network(network));
      } else if (is_libvirt_bridge(bridge)) {
        warn(".domain", notice::config_nat_network(bridge));
      }
    }
  }
  return warnings;
}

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
