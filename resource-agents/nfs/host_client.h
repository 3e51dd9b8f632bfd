// Reads the NFSv4 mounts of this host, and the client owners that its kernel has sent for them.
// No function accesses a mount, because that may hang.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/nfs.h"

namespace clusterd::nfs {

// etc/setup/nfs-owner uses the last three too, so they do not follow the daemon's settings.
struct HostFiles {
  std::string mounts = "/proc/self/mounts";
  std::string boot_id = "/proc/sys/kernel/random/boot_id";
  std::string unique_id = "/sys/module/nfs/parameters/nfs4_unique_id";  // only root may read it
  std::string identifier = "/sys/fs/nfs/net/nfs_client/identifier";     // overrides unique_id
  std::string static_name = "/etc/hostname";
  std::string keytab = "/etc/krb5.keytab";
  std::string host_names = "/run/clusterd/nfs-host-names";  // those of this boot, one on each line
  std::string usual_owner = "/var/lib/clusterd/nfs-usual-owner";  // if it exists, keep that owner
};

struct Mount {
  std::string point;
  NfsMount nfs;  // without an owner; the server is empty unless the mount is NFSv4
};

struct HostClient {
  BootId kernel;
  std::vector<Mount> mounts;  // all of them, in the order of mounting
  std::string unique_id;      // the part of the owner that precedes the host name, if any
  // An owner has the name that the host had when it mounted, and the kernel does not show which.
  std::vector<std::string> host_names;
  bool has_keytab = false;

  [[nodiscard]] bool has_owner_of_boot() const { return unique_id == kernel.str(); }
};

[[nodiscard]] Result<std::vector<Mount>> read_mounts(const std::string& table);
// Returns the NfsMount::server that has the absolute `path`, or an empty string. Follows no link.
[[nodiscard]] std::string server_of(const std::vector<Mount>& mounts, const std::string& path);

// `host_names` are the recorded names and that of this process. Fails if a file is unreadable.
[[nodiscard]] Result<HostClient> read_host_client(const HostFiles& files);
// Returns one mount for each server, minor version and possible owner.
[[nodiscard]] ReportNfsClient report_of(const HostClient& client);

}  // namespace clusterd::nfs
