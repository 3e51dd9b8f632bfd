// `clusterctl discover`: lists running VMs that are not declared, and writes declarations for them.
#include <fmt/core.h>

#include <algorithm>
#include <filesystem>

#include "clusterd/base/units.h"
#include "clusterd/ctl/command.h"
#include "clusterd/ctl/config_errors.h"
#include "clusterd/ctl/format.h"
#include "clusterd/ctl/new_file.h"
#include "clusterd/ctl/table.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

constexpr std::string_view kAdoptedVmTemplate =
    R"(# Written by `clusterctl discover --adopt {0}`.
# The configuration reference describes all keys.
vms:
  {0}:
    domain: domains/{0}.xml
    placement: {{ prefer: [{1}] }}
    # priority: 500
    # health: {{ guest_agent: {{}} }}
)";

std::string format_discovery(const Json& status) {
  Table vms({"VM", "NODE", "MEMORY", "VCPUS", "OS"});
  for (const Json& vm : status.at("undeclared")) {
    vms.add({field(vm, "name"), field(vm, "node"),
             format_size(vm.at("memory").get<std::uint64_t>()), field(vm, "vcpus"),
             field(vm, "os", "-")});
  }
  const std::string text =
      vms.empty() ? "All running VMs are declared\n"
                  : vms.str() +
                        "\nThese VMs are not recovered if their node fails. To declare one, "
                        "run `clusterctl discover --adopt NAME` on its node.\n";
  const Json& coverage = status.at("coverage");
  const auto active = coverage.at("active").get<std::size_t>();
  const std::string without = join_names(coverage.at("without_backup"));
  const std::string backups =
      without.empty() ? "" : "\nWithout a current backup: " + without + "\n";
  if (active == 0) return text + backups;
  Table table({"PROTECTION", "RUNNING VMS", "SHARE"});
  const auto add = [&](const char* key, const char* label) {
    const auto count = coverage.at(key).get<std::size_t>();
    table.add(
        {label, fmt::format("{} of {}", count, active), fmt::format("{}%", count * 100 / active)});
  };
  add("recovered", "restarted after a host failure");
  add("checked", "monitored by health checks");
  add("placed", "capacity reserved for any single host failure");
  add("backed_up", "backed up on schedule");
  if (!status.at("disaster_recovery").at("plans").empty()) {
    add("replicated", "replicated to another site within the RPO");
  }
  return text + "\n" + table.str() + backups;
}

// Writes DIRECTORY/NAME.yaml and DIRECTORY/domains/NAME.xml. Changes nothing in the cluster.
int adopt_vm(const Options& options, const Json& undeclared, const std::string& name,
             const std::string& directory) {
  const auto vm = std::find_if(undeclared.begin(), undeclared.end(),
                               [&](const Json& candidate) { return candidate.at("name") == name; });
  if (vm == undeclared.end()) return reject(options, notice::ctl_adopt_not_found(name));
  if (!is_name(name)) return reject(options, notice::ctl_adopt_invalid_name(name));
  const std::string node = field(*vm, "node");
  ControlReply xml = send_request(options, DescribeDomain{name});
  if (xml.code != ReplyCode::done) {
    xml.notices.push_back(notice::ctl_adopt_on_other_node(name, node));
    return finish(options, {ReplyCode::rejected, xml.notices});
  }
  std::error_code ignored;  // writing the files reports the failure
  std::filesystem::create_directories(directory + "/domains", ignored);
  const std::string file = fmt::format("{}/{}.yaml", directory, name);
  Status written = write_new_file(fmt::format("{}/domains/{}.xml", directory, name), xml.payload);
  if (written) written = write_new_file(file, fmt::format(kAdoptedVmTemplate, name, node));
  if (!written) return reject(options, notice::ctl_write_failed(written.error().message));

  const LoadedDeclarations loaded = load_declarations(file, {});
  const Json findings = print_findings(Json::array(), loaded, "");
  ControlReply result{findings.empty() ? ReplyCode::done : ReplyCode::rejected,
                      {notice::ctl_adopt_done(name, file)}};
  const auto declared = loaded.declarations.vms.find(name);
  if (declared != loaded.declarations.vms.end()) {
    const auto disks = exclusive_disks(declared->second.domain.devices);
    if (!disks.empty()) result.notices.push_back(notice::ctl_adopt_disks(disks));
  }
  return finish(options, result, {{"findings", findings}});
}

}  // namespace

Commands discover_commands() {
  static std::string name;
  static std::string directory = ".";
  const auto discover = [](const Options& options) {
    const ControlReply reply = send_request(options, GetStatus{});
    if (reply.code != ReplyCode::done) return finish(options, reply);
    const Json status = Json::parse(reply.payload);
    if (!name.empty()) return adopt_vm(options, status.at("undeclared"), name, directory);
    if (options.json) {
      print_json({{"undeclared", status.at("undeclared")}, {"coverage", status.at("coverage")}});
    } else {
      print_text(format_discovery(status));
    }
    return 0;
  };
  return {{"discover",
           "List running VMs that are not declared in the configuration",
           {{"--adopt", &name, "Write the files that `apply` needs to declare this VM"},
            {.name = "--to",
             .target = &directory,
             .help = "Output directory (default: the current directory)",
             .needs = "--adopt"}},
           discover}};
}

}  // namespace clusterd::ctl
