// The disks of a VM as NBD exports, in the form in which a child process reads them.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/block/nbd/source_disk.h"

namespace clusterd::block {

struct CapturedDisk {
  std::string target;
  std::string export_name;
  // Maps an earlier point to NAME. The context qemu:dirty-bitmap:NAME has the changes since then.
  std::map<std::string, std::string> bases;
  std::vector<Descriptor> connections;  // before the handshake, which must follow within 10 s
};

// Appends the disk's connections to the descriptors that a child inherits as 3, 4 and so on, and
// describes the disk for that child.
[[nodiscard]] SourceDisk pass_disk(const CapturedDisk& disk, std::vector<int>& descriptors);

// The images of a stopped VM, each served read-only by a qemu-nbd that the destructor kills. Takes
// no lock and writes nothing, because another node may start the VM at any time (D7).
class ServedImages {
 public:
  // `bases` are as in CapturedDisk, and are in the image or in `record`. Fails if the image or one
  // of these bitmaps cannot be opened.
  [[nodiscard]] Status add(const JobContext& context, DiskImage image,
                           std::map<std::string, std::string> bases, const ChangeRecord& record);
  // Call this once, right before the reader starts.
  [[nodiscard]] Result<std::vector<CapturedDisk>> connect(int connections);

 private:
  std::vector<DiskServer> servers_;  // one for each of `disks_`
  std::vector<CapturedDisk> disks_;
};

}  // namespace clusterd::block
