// The URIs of libvirt.
#pragma once

#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// The value of `libvirt_uri` in clusterd.yaml on a quorum node.
inline constexpr const char* kNoLibvirt = "none";

// Returns the URI that a migration uses to connect to libvirt on the target node.
[[nodiscard]] inline std::string libvirt_uri(MigrationTransport transport,
                                             const std::string& address) {
  switch (transport) {
    case MigrationTransport::tls:
      return "qemu+tls://" + address + "/system";
    case MigrationTransport::ssh:
      return "qemu+ssh://root@" + address + "/system?no_tty=1";
    case MigrationTransport::tcp:
      return "qemu+tcp://" + address + "/system";
  }
  return {};
}

}  // namespace clusterd
