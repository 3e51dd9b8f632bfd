// CephLogins keeps the files of ceph_login.h current. It reads the keys on its own thread, because
// libvirt may hang. Main loop only.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/storage.h"
#include "clusterd/os/worker.h"

namespace clusterd::storage {

// Returns the key for an RBD disk, or an empty string if Ceph's keyring has it. May block.
using ReadCephKey = std::function<Result<std::string>(const Need& disk)>;

class CephLogins {
 public:
  // `socket` is that of clusterd-heartbeat.
  CephLogins(Loop& loop, std::string socket, ReadCephKey read_key)
      : loop_(loop), socket_(std::move(socket)), read_key_(std::move(read_key)) {}

  // Writes the logins for these storages soon, and removes all others.
  void configure(const ConfigureHeartbeat& request);
  // Reads the keys again if that is due. `failing` is whether a heartbeat in Ceph has a problem.
  void refresh(Instant now, bool failing);
  // Returns why a file could not be written or removed, or an empty string.
  [[nodiscard]] const std::string& problem() const { return problem_; }

 private:
  void update();

  Loop& loop_;
  const std::string socket_;
  const ReadCephKey read_key_;
  std::map<std::string, Need> disks_;  // by object
  std::string problem_;
  Instant refreshed_;
  bool is_configured_ = false;
  bool is_busy_ = false;
  bool is_complete_ = false;      // the last update has read every key
  std::optional<Worker> worker_;  // a cluster without RBD needs no thread
};

}  // namespace clusterd::storage
