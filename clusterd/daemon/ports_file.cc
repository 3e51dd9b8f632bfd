#include "clusterd/daemon/ports_file.h"

#include <systemd/sd-daemon.h>

#include <string>
#include <variant>
#include <vector>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/base/time.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/daemon/node_ports.h"
#include "clusterd/os/file.h"
#include "clusterd/os/port_reservation.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::node_daemon {
namespace {

std::string ports_path() {
  return config::NodeSettings().state_dir + "/ports";
}

Result<ReservedPorts> read_stored_ports() {
  const auto text = read_file(ports_path());
  if (!text) return text.error();
  auto ports = parse_ports(text.value().value_or(""));
  if (!ports) return ports.error().in(ports_path());
  return ports;
}

}  // namespace

Status publish_ports(const config::NodeSettings& settings, ReservedPorts declared) {
  const auto satellites = corosync::read_satellite_section();
  if (!satellites) return satellites.error();
  declared.merge(local_ports(settings, satellites.value()));
  const std::string text = format_ports(declared);
  if (const auto stored = read_file(ports_path()); !stored || stored.value() != text) {
    if (Status written = replace_file(ports_path(), text); !written) return written;
  }
  if (::sd_booted() <= 0) return ok_status();
  const auto ran = run_tool({"systemctl", "restart", "clusterd-ports.service"}, Duration(100'000),
                            ToolStderr::captured);
  if (!ran) return ran.error();
  return ran.value().succeeded ? ok_status() : Error{last_lines(ran.value().output, 512)};
}

Status reserve_node_ports(const std::string& settings_file) {
  std::vector<std::string> problems;
  ReservedPorts ports;
  if (const auto stored = read_stored_ports()) {
    ports = stored.value();
  } else {
    problems.push_back(stored.error().message);
  }
  const auto satellites = corosync::read_satellite_section();
  if (!satellites) problems.push_back(satellites.error().message);
  const auto loaded = config::load_node_settings(settings_file);
  if (const auto* settings = std::get_if<config::NodeSettings>(&loaded)) {
    ports.merge(
        local_ports(*settings, satellites ? satellites.value() : corosync::SatelliteSection{}));
  } else {
    problems.push_back(settings_file + " is invalid; run `clusterd --check-config`");
  }
  // Without any valid source, the present reservation is better than none.
  if (!ports.empty() || problems.empty()) {
    if (const Status done = reserve_ports(ports); !done) problems.push_back(done.error().message);
  }
  return problems.empty() ? ok_status() : Error{joined(problems, "; ")};
}

}  // namespace clusterd::node_daemon
