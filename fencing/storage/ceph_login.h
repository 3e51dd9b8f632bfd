// How clusterd-heartbeat learns the credentials for the heartbeats in a Ceph pool (R38). The daemon
// keeps them in a file that only root can read, so they survive a restart of either process.
#pragma once

#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"

namespace clusterd::storage {

// An empty member selects Ceph's default, as it does in QEMU.
struct CephLogin {
  std::string user{};
  std::string monitors{};
  std::string config_file{};
  std::string key{};
  std::string object{};   // POOL/[NAMESPACE/]NAME
  std::string problem{};  // why the key is not known; empty if it is

  CLUSTERD_FIELDS(s.user, s.monitors, s.config_file, s.key, s.object, s.problem);
};

// Returns whether this WatchedStorage::path is POOL/[NAMESPACE/]NAME. All others are absolute.
[[nodiscard]] inline bool is_ceph_object(const std::string& path) {
  return !path.starts_with('/');
}

// `socket` is that of clusterd-heartbeat.
[[nodiscard]] inline std::string ceph_login_directory(const std::string& socket) {
  return socket + ".ceph";
}

// Returns the file with the encoded CephLogin for an object.
[[nodiscard]] inline std::string ceph_login_path(const std::string& socket,
                                                 const std::string& object) {
  return ceph_login_directory(socket) + "/" + std::to_string(digest_of(object).value);
}

}  // namespace clusterd::storage
