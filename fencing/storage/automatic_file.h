// The heartbeat file of a shared file system, which clusterd creates itself (R38).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/os/descriptor.h"
#include "fencing/storage/slot_device.h"

namespace clusterd::storage {

// Returns whether the name of the file begins with kAutomaticHeartbeat.
[[nodiscard]] bool is_automatic_file(const std::string& path);

// A file with copies of firmware files (R32) has any size. For `read_copies`, a missing one is not
// created, and leaves the descriptor empty.
enum class AutomaticUse : std::uint8_t { slots, read_copies, write_copies };

// Opens the file for direct I/O, and creates it with the size of all slots if it is missing. Can
// block on the storage. Fails as `unusable` if the directory has no kStorageMarker, as below an
// unmounted file system, if access is denied, or if the path is a link or not a regular file. Other
// errors are an `io_error`. A read-only file system is one only if the file `has_worked` before.
// The problem does not name the path. Where root is squashed, it acts as stand_in_for_root().
[[nodiscard]] std::optional<PollError> open_automatic_file(const std::string& path, bool has_worked,
                                                           Descriptor& file,
                                                           AutomaticUse use = AutomaticUse::slots);

}  // namespace clusterd::storage
