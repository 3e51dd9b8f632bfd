// Rehearses live migration for `doctor` and `node drain --dry-run`. The caller
// must be root, because libvirtd uses root's certificates and SSH keys.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/result.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::host {

// Connects to libvirt at `address` as a migration would. Fails if the address is invalid or the
// connection is not established within five seconds.
[[nodiscard]] Status check_libvirt_connection(MigrationTransport transport,
                                              const std::string& address);

// With the `tls` transport, QEMU sends the memory itself and needs its own certificates. Returns
// their folder. Source: the comments in /etc/libvirt/qemu.conf.
[[nodiscard]] std::string qemu_certificate_folder(const std::string& etc);

// Returns the first file in that folder that is missing, or nullopt.
[[nodiscard]] std::optional<std::string> missing_certificate(const std::string& etc = "/etc");

struct MigrationPaths {
  std::vector<std::string> reachable;
  std::vector<Notice> problems;
  bool tested = true;  // false if this host cannot reach the libvirt of the source
};

// Migrates a paused test domain without devices from the node `source` to each of `targets`, four
// at a time, and destroys it there. Each takes about three seconds. `self` is the name of this
// host's node. Ignores a node that is not declared. A signal that would end the process takes
// effect when the test domains are gone.
[[nodiscard]] MigrationPaths check_migration_paths(const Configuration& config,
                                                   const std::string& self,
                                                   const std::string& source,
                                                   const std::set<std::string>& targets);

}  // namespace clusterd::host
