// `clusterctl vm console`: runs `virsh console` against the node on which the VM is active.
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/viewer.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/console.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {

std::optional<std::string> local_uri_of_domain(const Options& options, const std::string& uuid) {
  const auto loaded = config::load_node_settings(config::kNodeSettingsFile);
  const auto* settings = std::get_if<config::NodeSettings>(&loaded);
  const std::string uri =
      settings != nullptr ? settings->libvirt_uri : config::NodeSettings{}.libvirt_uri;
  const auto active = run_tool({"virsh", "--readonly", "--connect", uri, "list", "--uuid"},
                               options.timeout, ToolStderr::discarded);
  if (active && active.value().output.find(uuid) != std::string::npos) return uri;
  return std::nullopt;
}

namespace {

int open_console(const Options& options, const std::string& name, bool force) {
  const auto selected = query_vms(options, {{name}, ""});
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const VmReport& vm = std::get<StatusReport>(selected).vms.at(0);
  const std::string& node = vm.node;
  if (node.empty()) return reject(options, notice::ctl_console_inactive(name, name_of(vm.state)));
  if (options.json || ::isatty(STDIN_FILENO) != 1) {
    return finish(options, {ReplyCode::usage, {notice::ctl_console_needs_terminal()}});
  }
  if (::geteuid() != 0) print_error(render(notice::console_serial_needs_libvirt()));
  auto uri = local_uri_of_domain(options, vm.uuid);
  if (!uri) {
    const auto stored = fetch_configuration_of(options, {name});
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
    const auto& config = std::get<Configuration>(stored);
    const auto declared = config.nodes.find(node);
    const bool has_address = declared != config.nodes.end() && !declared->second.address.empty();
    uri = libvirt_uri(config.cluster.migration.transport,
                      has_address ? declared->second.address : node);
  }
  ::execlp("virsh", "virsh", "--connect", uri->c_str(), "console", vm.uuid.c_str(),
           force ? "--force" : "--safe", static_cast<char*>(nullptr));
  return reject(options, notice::ctl_console_no_virsh(std::string(std::strerror(errno))));
}

}  // namespace

Command vm_console_command() {
  static std::string name;
  static bool force = false;
  static bool graphical = false;
  return {"console",
          "Connect to the serial console or the screen of a VM, on whichever node it runs",
          {{.name = "name", .target = &name, .help = "Name of the VM", .required = true},
           {"--force", &force, "Disconnect another user of the serial console"},
           {.name = "--graphical",
            .target = &graphical,
            .help = "Show the screen in remote-viewer",
            .excludes = {"--force"}}},
          [](const Options& options) {
            return graphical ? view_screen(options, name) : open_console(options, name, force);
          }};
}

}  // namespace clusterd::ctl
