// StorageAdapter runs the executable of a plan whose storage replicates by itself, for the disks of
// one VM. docs/reference/storage-adapters.md defines the contract.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::site {

struct AdapterReply {
  std::optional<ClusterTime> point;
  std::map<std::string, std::string> disks;  // pin: the new path or RBD image name, by target
};

// Accepts any input. Fails unless `text` is empty or a valid reply. A point that is later than
// `now` by more than the clocks of two sites may differ is invalid.
[[nodiscard]] Result<AdapterReply> parse_adapter_reply(std::string_view text, ClusterTime now);

// Returns the element of a request's `disks`. It may contain a secret.
[[nodiscard]] nlohmann::json describe_disk(const block::DiskImage& image);

// Returns the targets of the images that the domain `running` writes, but the domain `next` does
// not. `running` may be empty.
[[nodiscard]] std::set<std::string> outgoing_disks(const std::string& running,
                                                   const std::string& next);

struct AdapterSubject {
  std::string adapter;  // its name
  std::string plan;
  std::string vm;
  std::string xml;  // of the domain, with its device changes
  bool owner = false;
  // The live XML of the owner's guest, or empty. Its disks are replicated too, because a pending
  // change may omit one that the guest still writes.
  std::string running{};
};

class StorageAdapter {
 public:
  // Fails if the executable is not installed, or if a disk of the domain cannot be described.
  [[nodiscard]] static Result<StorageAdapter> open(const block::JobContext& context,
                                                   const AdapterSubject& subject);

  // Runs one action, and blocks until it has ended. It is killed if `context` is cancelled or the
  // time limit passes. The error contains the end of the program's standard error.
  [[nodiscard]] Result<AdapterReply> call(const block::JobContext& context,
                                          const std::string& action, bool force = false) const;

  // The writable disks of the VM's next start, by target.
  [[nodiscard]] const std::map<std::string, block::DiskImage>& images() const { return images_; }

 private:
  std::string program_;
  nlohmann::json request_;
  std::map<std::string, block::DiskImage> images_;
};

}  // namespace clusterd::site
