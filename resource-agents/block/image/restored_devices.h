// Frees a restored VM from the files that its guest does not need, because they may have been lost
// together with its disks. Every call can block on their storage.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/vm/definition.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::block {

// Returns those of the disks `targets` of the domain `xml` that list a backing chain, without it.
[[nodiscard]] DeviceChanges drop_backing_chains(const std::string& xml,
                                                const std::set<std::string>& targets);

// Both take a result of isolate_disk(). A standalone disk lists an empty backing chain, so it has
// no backing file whatever its header names. Only a disk that lists a chain can be converted.
[[nodiscard]] std::string as_standalone_disk(const std::string& xml);
[[nodiscard]] bool is_standalone_disk(const std::string& xml);

// Returns the CD-ROM and floppy drives of the domain whose media are missing, as empty drives.
[[nodiscard]] DeviceChanges eject_missing_media(const JobContext& context, const std::string& xml);

// Returns the files that the domain's character devices write.
[[nodiscard]] std::set<std::string> log_files_of(const std::string& xml);

// Creates the missing directories of those files. A failure is logged, and does not concern the
// disks.
void provide_log_directories(const JobContext& context, const std::string& xml);

// Takes the result of isolate_disk(). Fails if the disk is not encrypted but one of its backing
// files is, so that an image with all its data would store encrypted data in the clear.
[[nodiscard]] Status check_stays_encrypted(const std::string& xml);

}  // namespace clusterd::block
