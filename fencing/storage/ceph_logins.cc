#include "fencing/storage/ceph_logins.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <set>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"
#include "fencing/storage/ceph_login.h"

namespace clusterd::storage {
namespace {

// Returns whether the key was read. If not, an earlier key stays in use, so that heartbeats do not
// depend on libvirt.
Result<bool> save_login(const std::string& path, const std::string& object, const Need& disk,
                        const ReadCephKey& read_key) {
  CephLogin login{.user = disk.detail(need_detail::kUser),
                  .monitors = disk.detail(need_detail::kHosts),
                  .config_file = disk.detail(need_detail::kConfigFile),
                  .object = object};
  const Result<std::string> key = read_key(disk);
  if (key) {
    login.key = key.value();
  } else {
    const auto saved = read_file(path);
    if (!saved) return saved.error();
    const auto earlier = from_bytes<CephLogin>(saved.value().value_or(""));
    if (earlier && earlier->problem.empty()) return false;
    login.problem = key.error().message;
  }
  const Status written = publish_file(path, path + ".new", to_bytes(login));
  if (!written) return written.error();
  return key.ok();
}

// Returns whether every key was read.
Result<bool> save_logins(const std::string& socket, const std::map<std::string, Need>& disks,
                         const ReadCephKey& read_key) {
  const std::string directory = ceph_login_directory(socket);
  if (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST) {
    return system_error(directory, errno);
  }
  bool is_complete = true;
  std::set<std::string> wanted;
  for (const auto& [object, disk] : disks) {
    const std::string& path = *wanted.insert(ceph_login_path(socket, object)).first;
    const Result<bool> saved = save_login(path, object, disk, read_key);
    if (!saved) return saved.error();
    is_complete = is_complete && saved.value();
  }
  const auto names = list_directory(directory);
  if (!names) return names.error();
  for (const std::string& name : names.value()) {
    std::string path = directory + "/";
    path += name;
    if (!wanted.contains(path) && ::unlink(path.c_str()) != 0) return system_error(path, errno);
  }
  return is_complete;
}

}  // namespace

void CephLogins::configure(const ConfigureHeartbeat& request) {
  std::map<std::string, Need> disks;
  for (const auto& [name, storage] : request.storages) {
    if (storage.rbd) disks.emplace(storage.path, *storage.rbd);
  }
  // An earlier daemon may have left keys that are no longer needed.
  const bool may_have_stale_keys = !std::exchange(is_configured_, true) &&
                                   ::access(ceph_login_directory(socket_).c_str(), F_OK) == 0;
  if (disks == disks_ && !may_have_stale_keys) return;
  disks_ = std::move(disks);
  update();
}

void CephLogins::refresh(Instant now, bool failing) {
  constexpr Duration kRetryInterval{3000};
  constexpr Duration kInterval{600000};  // a helper that restarts should find a replaced key
  const Duration interval = failing || !is_complete_ ? kRetryInterval : kInterval;
  if (disks_.empty() || now < refreshed_ + interval) return;
  refreshed_ = now;
  update();
}

void CephLogins::update() {
  if (std::exchange(is_busy_, true)) return;
  if (!worker_) worker_.emplace(loop_);
  worker_->submit([this, socket = socket_, disks = disks_, read_key = read_key_] {
    const Result<bool> saved = save_logins(socket, disks, read_key);
    return [this, disks, saved] {
      is_busy_ = false;
      is_complete_ = saved && saved.value();
      problem_ = saved ? "" : saved.error().message;
      if (disks != disks_) update();
    };
  });
}

}  // namespace clusterd::storage
