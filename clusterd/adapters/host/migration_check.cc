#include "clusterd/adapters/host/migration_check.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <future>
#include <map>
#include <system_error>

#include "clusterd/base/text.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/os/settings_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::host {
namespace {

bool exists(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::exists(path, ignored);
}

}  // namespace

Status check_libvirt_connection(MigrationTransport transport, const std::string& address) {
  // Other characters can have a special meaning in a URI.
  if (!is_plain_text(address)) {
    return Error{fmt::format("invalid address \"{}\"", sanitize_text(address, 40))};
  }
  // libvirt has no connection timeout, so the attempt runs in a process that can be killed.
  const std::string uri = libvirt_uri(transport, address);
  const auto virsh =
      run_tool({"virsh", "--connect", uri, "hostname"}, Duration(5000), ToolStderr::captured);
  if (!virsh) return virsh.error();
  if (virsh.value().succeeded) return ok_status();
  const std::string last = last_lines(virsh.value().output, 300);
  const std::string prefix = "error: ";  // the last such line has the cause
  const std::size_t cause = last.rfind(prefix);
  if (cause != std::string::npos) return Error{last.substr(cause + prefix.size())};
  return Error{fmt::format("`virsh --connect \"{}\" hostname` failed", uri)};
}

std::string qemu_certificate_folder(const std::string& etc) {
  auto keys = read_keys(etc + "/libvirt/qemu.conf");
  std::string folder = keys["migrate_tls_x509_cert_dir"];
  if (folder.empty() && exists(etc + "/pki/libvirt-migrate")) folder = etc + "/pki/libvirt-migrate";
  if (folder.empty()) folder = keys["default_tls_x509_cert_dir"];
  return folder.empty() ? etc + "/pki/qemu" : folder;
}

std::optional<std::string> missing_certificate(const std::string& etc) {
  const std::string folder = qemu_certificate_folder(etc);
  for (const char* name : {"/ca-cert.pem", "/server-cert.pem", "/server-key.pem"}) {
    if (!exists(folder + name)) return folder + name;
  }
  return std::nullopt;
}

MigrationPaths check_migration_paths(const Configuration& config,
                                     const std::set<std::string>& targets) {
  const MigrationTransport transport = config.cluster.migration.transport;
  if (transport == MigrationTransport::tls && !targets.empty()) {
    if (const auto path = missing_certificate()) {
      return {{}, {notice::doctor_migration_certificate_missing(*path)}};
    }
  }
  std::map<std::string, std::future<Status>> connections;
  for (const auto& [name, node] : config.nodes) {
    if (!targets.contains(name)) continue;
    connections[name] = std::async(std::launch::async, check_libvirt_connection, transport,
                                   node.address.empty() ? name : node.address);
  }
  MigrationPaths paths;
  std::map<std::string, std::vector<std::string>> nodes_by_error;
  for (auto& [name, connection] : connections) {
    const Status connected = connection.get();
    (connected ? paths.reachable : nodes_by_error[connected.error().message]).push_back(name);
  }
  for (const auto& [error, nodes] : nodes_by_error) {
    paths.problems.push_back(notice::doctor_migration_unreachable(nodes, error));
  }
  return paths;
}

}  // namespace clusterd::host
