// The URIs of libvirt.
#pragma once

#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// The value of `libvirt_uri` in clusterd.yaml on a quorum node.
inline constexpr const char* kNoLibvirt = "none";

// Returns a host name or an IP address as it is written in a URI.
[[nodiscard]] inline std::string uri_host(const std::string& address) {
  return address.find(':') == address.npos ? address : "[" + address + "]";
}

// Returns the URI to which QEMU sends the memory of a migrating VM. libvirt adds the port.
[[nodiscard]] inline std::string migration_data_uri(const std::string& address) {
  return "tcp://" + uri_host(address);
}

// Returns the URI that a migration uses to connect to libvirt on the target node.
[[nodiscard]] inline std::string libvirt_uri(MigrationTransport transport,
                                             const std::string& address) {
  switch (transport) {
    case MigrationTransport::tls:
      return "qemu+tls://" + uri_host(address) + "/system";
    case MigrationTransport::ssh:
      return "qemu+ssh://root@" + uri_host(address) + "/system?no_tty=1";
    case MigrationTransport::tcp:
      return "qemu+tcp://" + uri_host(address) + "/system";
  }
  return {};
}

}  // namespace clusterd
