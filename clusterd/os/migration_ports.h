// The TCP ports on which QEMU receives the memory of a migrating guest.
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd {

struct MigrationPorts {
  std::uint16_t min = 0;
  std::uint16_t max = 0;
};

// Returns the range of ports in the file `qemu_conf`. A value that is missing or unreadable is
// libvirt's default. The target chooses the port, and is assumed to have the same range.
[[nodiscard]] MigrationPorts read_migration_ports(
    const std::string& qemu_conf = "/etc/libvirt/qemu.conf");

// Fails if the host at `address` gives no reply on its first and last migration port within four
// seconds each, as behind a firewall that drops packets. A migration would wait for two minutes
// then, and could not be aborted. A refused connection is a reply, because no process listens
// between migrations.
[[nodiscard]] Status probe_migration_ports(const std::string& address);

}  // namespace clusterd
