#include "clusterd/os/migration_ports.h"

#include <fmt/core.h>
#include <netdb.h>
#include <sys/socket.h>

#include <cerrno>
#include <memory>
#include <sstream>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/settings_file.h"

namespace clusterd {
namespace {

// Returns true only after a timeout. The migration itself reports all other errors.
bool is_port_silent(const std::string& host, std::uint16_t port) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(host.c_str(), std::to_string(port).c_str(), &hints, &found) != 0) return false;
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> addresses(found, ::freeaddrinfo);
  for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
    const Descriptor socket(::socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const timeval timeout{4, 0};  // the kernel sends the request three times
    if (::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) != 0 ||
        ::connect(socket.get(), at->ai_addr, at->ai_addrlen) == 0 || errno != EINPROGRESS) {
      return false;
    }
  }
  return true;
}

}  // namespace

MigrationPorts read_migration_ports(const std::string& qemu_conf) {
  auto keys = read_keys(qemu_conf);
  const auto port = [&](const char* key, std::uint16_t otherwise) {
    std::uint16_t value = 0;
    return std::istringstream(keys[key]) >> value ? value : otherwise;
  };
  return {port("migration_port_min", 49152), port("migration_port_max", 49215)};
}

// libvirt uses the lowest free port, where a QEMU that waits for another migration would accept the
// probe instead. That port is therefore probed only if the highest one is silent.
Status probe_migration_ports(const std::string& address) {
  const MigrationPorts ports = read_migration_ports();
  std::string host = address;
  std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
  if (!is_port_silent(host, ports.max) || !is_port_silent(host, ports.min)) return ok_status();
  return Error{fmt::format("{0} does not reply on TCP port {1}. Its firewall must admit {1} to {2}",
                           address, ports.min, ports.max)};
}

}  // namespace clusterd
