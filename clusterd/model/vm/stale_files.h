// The names of files and RBD images in a storage. A stale file is a temporary one that a volume
// job, a restore or a secondary has created, and has not removed because it was interrupted (V15).
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace clusterd {

inline constexpr std::string_view kPartialFileSuffix = ".partial";  // the name begins with a dot
inline constexpr std::string_view kPartialImageSuffix = "+partial";
inline constexpr std::string_view kStagedFileSuffix = ".clusterd-restore";
inline constexpr std::string_view kSecondaryFilePrefix = ".clusterd-secondary-";

// Returns whether a file or an RBD image of this name can be listed and deleted as a volume. Only
// the names for which is_name() holds can also be created.
[[nodiscard]] bool is_volume_name(std::string_view name);

// Returns the name of the volume for which the temporary file `name` was created, or the UUID of
// the VM for the copy of a secondary. Returns nullopt if `name` is not that of a temporary file.
[[nodiscard]] std::optional<std::string> subject_of_stale_file(std::string_view name);

}  // namespace clusterd
