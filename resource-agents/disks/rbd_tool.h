// RbdTool runs clusterd-rbd with the credentials of a disk. Its calls block until a deadline.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/disks.h"
#include "clusterd/model/vm/readiness.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::disks {

struct RbdInspection {
  bool may_blocklist = false;
  bool uses_lock = true;
  std::set<std::string> clients{};  // that have the image open for writing from this host's address
};

// Returns true if one connection to Ceph serves both disks.
[[nodiscard]] bool has_same_credentials(const Need& one, const Need& other);

// Returns the lock status of a disk that a running QEMU has open; `io` is the default. A client is
// attributed to that QEMU only if it is the only one, or if `before` already names it.
[[nodiscard]] DiskStatus identify_client(const Need& disk, const RbdInspection& found,
                                         const DiskStatus& before);

// Returns the meaning of a line that `clusterd-rbd open` has printed. Any other text is unknown.
// `min_free` decides whether the pool has a shortage, as in describe_shortage().
[[nodiscard]] ResourceResult parse_open_result(const std::string& line,
                                               std::optional<std::uint64_t> min_free);

class RbdTool {
 public:
  // `secrets` is the directory in which libvirt stores the values of its secrets.
  RbdTool(std::string program, std::string secrets)
      : program_(std::move(program)), secrets_(std::move(secrets)) {}

  // Returns one result for each disk. There is at least one, and all have the same credentials.
  [[nodiscard]] std::vector<Result<RbdInspection>> inspect(libvirt::Session& session,
                                                           const std::vector<Need>& disks) const;
  // Logs in and opens each image read-only. Has the same contract as inspect(). A result is a
  // definite failure only if Ceph has rejected the key, denied the access or lacks the image.
  // Only a writable disk has a shortage.
  [[nodiscard]] std::vector<ResourceResult> open(libvirt::Session& session,
                                                 const std::vector<Need>& disks,
                                                 std::optional<std::uint64_t> min_free) const;
  // Writes the use records, which are given by the keys of some of `disks`. Logs in only if there
  // are any. Fails with the first error, after it has tried all of them.
  [[nodiscard]] Status write_records(libvirt::Session& session, const std::vector<Need>& disks,
                                     const std::map<Digest, UseRecord>& records) const;
  // Returns true if the client had the lock, which is now removed, and false if it had none.
  [[nodiscard]] Result<bool> release(libvirt::Session& session, const RbdClient& client) const;
  // Runs any action with the arguments `more`, and returns at least one line of output. Fails with
  // the program's message, or after `timeout`, whose default suits a query.
  [[nodiscard]] Result<std::vector<std::string>> run(libvirt::Session& session, const char* action,
                                                     const Need& disk,
                                                     const std::vector<std::string>& more,
                                                     std::optional<Duration> timeout = {}) const;
  // Returns the key in Ceph's format, or an empty string if the disk has no libvirt secret.
  [[nodiscard]] Result<std::string> key_of(libvirt::Session& session, const Need& disk) const;

 private:
  std::string program_;
  std::string secrets_;
};

}  // namespace clusterd::disks
