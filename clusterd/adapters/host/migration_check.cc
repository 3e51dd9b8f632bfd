#include "clusterd/adapters/host/migration_check.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <future>
#include <map>
#include <system_error>
#include <tuple>

#include "clusterd/adapters/host/virsh.h"
#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/os/deferred_signals.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/migration_ports.h"
#include "clusterd/os/settings_file.h"

namespace clusterd::host {
namespace {

bool exists(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::exists(path, ignored);
}

// Returns the attribute for the newest machine type of that libvirt, or nothing if it is unknown.
std::string newest_machine(const std::string& uri) {
  const auto xml = run_virsh(uri, {"domcapabilities", "--virttype", "qemu"});
  if (!xml) return "";
  constexpr std::string_view kTag = "<machine>";
  const std::size_t tag = xml.value().find(kTag);
  if (tag == std::string::npos) return "";
  const std::size_t begin = tag + kTag.size();
  const std::string machine = xml.value().substr(begin, xml.value().find('<', begin) - begin);
  return is_plain_text(machine) ? fmt::format(" machine='{}'", machine) : "";
}

// A helper domain (helper_domains.h), which the daemons ignore. libvirt does not migrate a domain
// that ends with its connection. The name is therefore the same each time, so that the next
// rehearsal removes what a killed one has left.
struct TestDomain {
  std::string id;  // twelve hexadecimal digits

  [[nodiscard]] std::string name() const { return "clusterd-rehearsal-" + id; }

  [[nodiscard]] Result<std::string> create(const std::string& uri,
                                           const std::string& machine) const {
    const Descriptor file = file_in_memory(fmt::format(
        "<domain type='qemu'><name>{}</name><uuid>636c7573-7465-7264-0000-{}</uuid>"
        "<memory unit='MiB'>16</memory><os><type{}>hvm</type></os><devices>"
        "<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>",
        name(), id, machine));
    const std::string path = fmt::format("/proc/{}/fd/{}", ::getpid(), file.get());
    return run_virsh(uri, {"create", "--paused", path});
  }

  // Normally fails, because the domain exists on at most one host.
  [[nodiscard]] Result<std::string> destroy(const std::string& uri) const {
    return run_virsh(uri, {"destroy", name()});
  }
};

Status rehearse_migration(MigrationTransport transport, const std::string& source_uri,
                          const std::string& address, const TestDomain& domain) {
  if (Status connected = check_libvirt_connection(transport, address); !connected) return connected;
  if (Status open = probe_migration_ports(address); !open) return open;
  const std::string target_uri = libvirt_uri(transport, address);
  for (const std::string& uri : {source_uri, target_uri}) std::ignore = domain.destroy(uri);
  // Both hosts support the newest machine type of the older QEMU.
  auto done = domain.create(source_uri, newest_machine(target_uri));
  if (!done) done = domain.create(source_uri, "");
  if (!done) return done.error().in("cannot start the test domain");
  std::vector<std::string> words{
      "migrate",   "--p2p",    "--suspend",    domain.name(),
      "--desturi", target_uri, "--migrateuri", migration_data_uri(address)};
  // As in clusterd's migrations, QEMU itself then connects to the target, and not libvirt.
  words.insert(words.end(), {"--parallel", "--parallel-connections", "1"});
  if (transport == MigrationTransport::tls) words.emplace_back("--tls");
  done = run_virsh(source_uri, std::move(words));
  if (!done) {
    for (const std::string& uri : {source_uri, target_uri}) std::ignore = domain.destroy(uri);
    return done.error();
  }
  done = domain.destroy(target_uri);
  return done ? ok_status() : done.error().in("cannot destroy the test domain " + domain.name());
}

// Waits for other rehearsals on this host, which use the same test domains. Without the directory,
// no daemon has run since the boot, and the result is empty.
Descriptor lock_rehearsals() {
  Descriptor file(::open("/run/clusterd/rehearsal.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (file && ::flock(file.get(), LOCK_EX) != 0) file.reset();
  return file;
}

}  // namespace

Status check_libvirt_connection(MigrationTransport transport, const std::string& address) {
  // Other characters can have a special meaning in a URI.
  if (!is_plain_text(address) && !IpAddress::parse(address)) {
    return Error{fmt::format("invalid address \"{}\"", sanitize_text(address, 40))};
  }
  const auto name = run_virsh(libvirt_uri(transport, address), {"hostname"}, Duration(5000));
  return name ? ok_status() : name.error();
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

MigrationPaths check_migration_paths(const Configuration& config, const std::string& self,
                                     const std::string& source,
                                     const std::set<std::string>& targets) {
  if (targets.empty() || !config.nodes.contains(source)) return {};
  const MigrationTransport transport = config.cluster.migration.transport;
  const auto address_of = [&](const std::string& name) {
    const std::string& address = config.nodes.at(name).address;
    return address.empty() ? name : address;
  };
  std::string source_uri = "qemu:///system";
  if (source != self) {
    if (!check_libvirt_connection(transport, address_of(source))) return {.tested = false};
    source_uri = libvirt_uri(transport, address_of(source));
  } else if (const auto path = missing_certificate();
             path && transport == MigrationTransport::tls) {
    return {{}, {notice::doctor_migration_certificate_missing(*path)}};
  }
  constexpr std::size_t kParallel = 4;
  const Descriptor lock = lock_rehearsals();
  const DeferredSignals signals;
  std::vector<std::pair<std::string, std::future<Status>>> rehearsals;
  for (const std::string& name : targets) {
    if (!config.nodes.contains(name)) continue;
    if (rehearsals.size() >= kParallel) rehearsals[rehearsals.size() - kParallel].second.wait();
    if (signals.is_pending()) break;
    const Digest id = digest_of(fmt::format("{} {} {}", self, source, name));
    rehearsals.emplace_back(
        name, std::async(std::launch::async, rehearse_migration, transport, source_uri,
                         address_of(name), TestDomain{fmt::format("{:012x}", id.value >> 16)}));
  }
  MigrationPaths paths;
  std::map<std::string, std::vector<std::string>> nodes_by_error;
  for (auto& [name, rehearsal] : rehearsals) {
    const Status migrated = rehearsal.get();
    (migrated ? paths.reachable : nodes_by_error[migrated.error().message]).push_back(name);
  }
  for (const auto& [error, nodes] : nodes_by_error) {
    paths.problems.push_back(notice::doctor_migration_unreachable(source, nodes, error));
  }
  return paths;
}

}  // namespace clusterd::host
