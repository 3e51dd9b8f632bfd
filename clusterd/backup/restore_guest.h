// What a restore does to the guest whose disks it replaces. Every call can block.
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/base/result.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/ids.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Destroys the guest, and succeeds once it is not active. Of the disks `tracked`, it returns the
// changes since earlier restore points, for which it pauses the guest first. A disk whose changes
// cannot be read is omitted. Fails if another program is migrating the guest, or has done so.
[[nodiscard]] Result<mover::Changes> end_guest(block::JobContext& context,
                                               const mover::Repository& repository, VmId vm,
                                               const std::set<std::string>& tracked);

// Writes `files` to this node's firmware files of the domain `xml`, and `replicated` to the others,
// so that none is outdated. Fails if a file cannot be decrypted or written.
[[nodiscard]] Status replace_firmware(const block::JobContext& context,
                                      libvirt::FirmwareStore& store, const BackupSubject& vm,
                                      const std::string& xml, FirmwareFiles replicated,
                                      const block::FirmwareContents& files);

}  // namespace clusterd::backup
