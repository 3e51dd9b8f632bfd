// `clusterctl discover`: lists running VMs that are not declared, and writes declarations for them.
#include <fmt/core.h>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/ctl/core/file_set.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/core/table.h"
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

std::string format_discovery(const StatusReport& status) {
  Table vms({"VM", "NODE", "MEMORY", "VCPUS", "OS"});
  for (const UndeclaredReport& vm : status.undeclared) {
    vms.add({vm.name, vm.node, format_size(vm.size.memory), std::to_string(vm.size.vcpus),
             or_dash(vm.os)});
  }
  if (!status.synced) return vms.empty() ? "No undeclared VM is known\n" : vms.str();
  const std::string text =
      vms.empty() ? "All running VMs are declared\n"
                  : vms.str() +
                        "\nThese VMs are not recovered if their node fails. To declare them, "
                        "run `clusterctl discover --adopt --to DIRECTORY`.\n";
  const CoverageReport& coverage = status.coverage;
  const std::size_t active = coverage.active;
  const std::string without = joined(coverage.without_backup);
  const std::string backups =
      without.empty() ? "" : "\nWithout a current backup: " + without + "\n";
  if (active == 0) return text + backups;
  Table table({"PROTECTION", "RUNNING VMS", "SHARE"});
  const auto add = [&](std::size_t count, const char* label) {
    table.add(
        {label, fmt::format("{} of {}", count, active), fmt::format("{}%", count * 100 / active)});
  };
  add(coverage.recovered, "restarted after a host failure");
  add(coverage.checked, "monitored by health checks");
  add(coverage.placed, "capacity reserved for any single host failure");
  add(coverage.backed_up, "backed up on schedule");
  if (!status.disaster_recovery.plans.empty()) {
    add(coverage.replicated, "replicated to another site within the RPO");
  }
  return text + "\n" + table.str() + backups;
}

// Returns the XML of an undeclared VM. Only the VM's node can read it.
Result<std::string> fetch_undeclared_xml(const Options& options, const UndeclaredReport& vm) {
  const std::string& name = vm.name;
  const ControlReply local = send_request(options, DescribeDomain{name});
  std::string xml = local.payload;
  if (local.code != ReplyCode::done) {
    const auto remote = run_over_ssh(
        vm.node, {"clusterctl", "--run-dir", options.run_dir, "discover", "--xml", name},
        options.timeout);
    if (!remote) return remote.error();
    if (remote.value().status != 0) return Error{trimmed(remote.value().errors)};
    xml = remote.value().output;
  }
  if (xml.find("<uuid>" + vm.uuid + "</uuid>") != xml.npos) return xml;
  return Error{"the host returned the XML of another domain"};
}

// Reads the written files back, and prints the next steps.
int report_adoption(const Options& options, const std::map<std::string, UndeclaredReport>& vms,
                    const std::string& directory) {
  Json findings = Json::array();
  std::set<std::string> disks;
  std::vector<std::string> places;
  std::string file;
  for (const auto& [name, vm] : vms) {
    file = fmt::format("{}/{}.yaml", directory, name);
    const config::LoadedDeclarations loaded = config::load_declarations(file, {});
    for (const Json& finding : print_findings(Json::array(), loaded, "")) {
      findings.push_back(finding);
    }
    for (const auto& [key, declared] : loaded.declarations.vms) {
      for (const auto& disk : exclusive_disks(declared.domain.devices)) disks.insert(disk);
    }
    places.push_back(fmt::format("{} on {}", name, vm.node));
  }
  ControlReply result{findings.empty() ? ReplyCode::done : ReplyCode::rejected,
                      {vms.size() == 1 ? notice::ctl_adopt_done(vms.begin()->first, file)
                                       : notice::ctl_adopt_several_done(places, directory)}};
  if (!disks.empty()) result.notices.push_back(notice::ctl_adopt_disks(disks));
  return finish(options, result, {{"findings", findings}});
}

// Writes DIRECTORY/NAME.yaml and DIRECTORY/domains/NAME.xml for each of `names`, or for all
// undeclared VMs if it is empty. Writes all files or none, and changes nothing in the cluster.
int adopt_vms(const Options& options, const std::vector<UndeclaredReport>& undeclared,
              const std::set<std::string>& names, const std::string& directory) {
  std::map<std::string, UndeclaredReport> vms;
  std::vector<Notice> problems;
  for (const UndeclaredReport& vm : undeclared) {
    const std::string& name = vm.name;
    if (!names.empty() && !names.contains(name)) continue;
    if (!is_name(name)) problems.push_back(notice::ctl_adopt_invalid_name(name));
    if (vms.emplace(name, vm).second) continue;
    problems.push_back(notice::ctl_adopt_ambiguous(name, vms.at(name).node, vm.node));
  }
  for (const std::string& name : names) {
    if (!vms.contains(name)) problems.push_back(notice::ctl_adopt_not_found(name));
  }
  if (!problems.empty()) return finish(options, {ReplyCode::rejected, problems});
  if (vms.empty()) return finish(options, {ReplyCode::done, {notice::ctl_adopt_nothing()}});
  std::map<std::string, std::string> files;
  for (const auto& [name, vm] : vms) {
    const std::string& node = vm.node;
    const auto xml = fetch_undeclared_xml(options, vm);
    if (!xml)
      return reject(options, notice::ctl_adopt_on_other_node(name, node, xml.error().message));
    files["domains/" + name + ".xml"] = xml.value();
    files[name + ".yaml"] = fmt::format(kAdoptedVmTemplate, name, node);
  }
  if (const Status written = write_new_files(directory, files); !written) {
    return reject(options, notice::ctl_write_failed(written.error().message));
  }
  return report_adoption(options, vms, directory);
}

int print_running_xml(const Options& options, const std::string& name) {
  const ControlReply reply = send_request(options, DescribeDomain{name});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  if (options.json) {
    print_json({{"xml", reply.payload}});
  } else {
    print_text(reply.payload);
  }
  return 0;
}

}  // namespace

Commands discover_commands() {
  static bool adopt = false;
  static std::set<std::string> names;
  static std::string directory = ".";
  static std::string xml_of;
  const auto discover = [](const Options& options) {
    if (!xml_of.empty()) return print_running_xml(options, xml_of);
    const auto fetched = fetch_status(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
    const auto& status = std::get<StatusReport>(fetched);
    if (adopt) return adopt_vms(options, status.undeclared, names, directory);
    if (options.json) {
      print_json(
          {{"undeclared", json_of(status.undeclared)}, {"coverage", json_of(status.coverage)}});
    } else {
      print_text(format_discovery(status));
    }
    return 0;
  };
  return {{"discover",
           "List running VMs that are not declared in the configuration",
           {{"--adopt", &adopt, "Write the files that `apply` needs to declare the VMs"},
            {.name = "names",
             .target = &names,
             .help = "VMs to adopt (default: all undeclared VMs of all nodes)",
             .needs = "--adopt"},
            {.name = "--to",
             .target = &directory,
             .help = "Output directory (default: the current directory)",
             .needs = "--adopt"},
            {.name = "--xml",
             .target = &xml_of,
             .help = "Print the domain XML of this VM, which runs on this node",
             .excludes = {"--adopt"}}},
           discover}};
}

}  // namespace clusterd::ctl
