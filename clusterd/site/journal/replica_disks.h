// The replica disks of a standby VM. Every call can block on their storage.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/site/journal/delta_range.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "resource-agents/block/image/destination.h"

namespace clusterd::site {

struct ReplicaDisk {
  block::DiskImage image;
  DiskClaim identity;
  bool is_own = false;      // the home site declares it with this id, so it needs no claim
  bool hides_chain = true;  // as in block::Destination

  [[nodiscard]] block::Destination destination(bool overwrite) const {
    return {.image = image, .xml = "", .overwrite = overwrite, .hides_chain = hides_chain};
  }
  [[nodiscard]] bool lists_backing_chain() const {
    return image.options.contains("backing") && !image.options.at("backing").is_null();
  }
};
using ReplicaDisks = std::map<std::string, ReplicaDisk>;  // as in DiskSizes

// Returns the disk `target` of the domain `xml`. For a received plan, this fails for a disk outside
// of `allow_paths`, for a symbolic link below them except to a device, and for a directory that a
// user other than root or QEMU's can write to.
[[nodiscard]] Result<ReplicaDisk> find_replica_disk(libvirt::Session& session, const KeptPlan& plan,
                                                    const std::string& xml,
                                                    const std::string& target);
// Connects to libvirt, which only disks with secrets and volumes need.
[[nodiscard]] Status connect_for_disks(libvirt::Session& session);

// Returns false for an image that cannot be opened with its backing files and its passphrase.
[[nodiscard]] bool has_whole_chain(const block::JobContext& context, const ReplicaDisk& disk);
// Removes the listed backing chain from the disk's options and from its claim.
void drop_backing_chain(ReplicaDisk& disk);

// Fails unless the other site may write the file or device `path`, as find_replica_disk() does.
// With `create`, this also creates the missing directories below the allowed path.
[[nodiscard]] Status check_allowed(libvirt::Session& session, const Site& site,
                                   const std::string& path, bool create);

// Creates the missing directories above `location` if it is a file. If the other site has declared
// the plan, this fails as check_allowed() does.
[[nodiscard]] Status provide_parent(libvirt::Session& session, const KeptPlan& plan,
                                    const std::string& location);

// Fails if the disk exists, unless it is a block device that begins with 1 MiB of zeros. Also fails
// if its storage is unreachable or not mounted.
[[nodiscard]] Status check_disk_unused(const block::JobContext& context, const ReplicaDisk& disk);

// Creates a disk that is not part of the replica yet, and calls `claim` to record that it is.
// Fails as check_disk_unused() does.
[[nodiscard]] Status create_replica_disk(const block::JobContext& context, const ReplicaDisk& disk,
                                         std::uint64_t size, const std::function<Status()>& claim);

enum class DiskAccess : std::uint8_t { read, write };

// Calls `use` while qemu-nbd serves each of the disks, and then closes them.
[[nodiscard]] Status with_served_disks(const block::JobContext& context, const ReplicaDisks& disks,
                                       DiskAccess access,
                                       const std::function<Status(const DiskSockets&)>& use);

}  // namespace clusterd::site
