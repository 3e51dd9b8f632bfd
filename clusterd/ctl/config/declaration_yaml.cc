// `clusterctl get -o yaml`.
#include <yaml-cpp/yaml.h>
#include <string>
#include <vector>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {

std::variant<std::map<std::string, std::string>, ControlReply> export_scope(
    const Configuration& config, const config::ExportScope& scope) {
  auto files = config::write_declarations(config, scope);
  const YAML::Node written = YAML::Load(files.at("cluster.yaml"));
  for (const std::string& name : scope.names) {
    if (written[scope.section][name]) continue;
    return ControlReply{ReplyCode::rejected, {notice::ctl_not_declared(scope.section, name)}};
  }
  return files;
}

int print_declarations(const Options& options, const config::ExportScope& scope) {
  std::vector<std::string> vms;
  if (scope.section == "vms") vms.assign(scope.names.begin(), scope.names.end());
  const auto stored = fetch_configuration_of(options, vms);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  const auto files = export_scope(std::get<Configuration>(stored), scope);
  if (const auto* failed = std::get_if<ControlReply>(&files)) return finish(options, *failed);
  const std::string& yaml = std::get<0>(files).at("cluster.yaml");
  if (options.json) {
    print_json({{"yaml", yaml}});
  } else {
    print_text(yaml);
  }
  return 0;
}

}  // namespace clusterd::ctl
