// Takes the census of this host (R22) from /proc and from the files of libvirt and of the hook. It
// needs neither the daemon nor libvirtd, and it reads no shared storage.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/census.h"
#include "resource-agents/libvirt/files/external_migration.h"

namespace clusterd::census {

struct HostPaths {
  std::string proc = "/proc";
  std::string domains = libvirt::kStatusDirectory;
  std::string state_dir = "/var/lib/clusterd";
  std::string run_dir = "/run/clusterd";
  std::string dpkg = "/var/lib/dpkg";
};

// Fills all members but `stopped`. Fails if anything is unreadable, because it may be a guest.
[[nodiscard]] Result<Census> count_guests(const HostPaths& paths);

// Returns the whole census. Also fails if systemd runs this host and does not respond.
[[nodiscard]] Result<Census> take_local_census();

}  // namespace clusterd::census
