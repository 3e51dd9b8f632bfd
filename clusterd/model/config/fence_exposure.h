// Finds the fence devices whose secrets would be in the arguments of a process, which every local
// user can read. fencing/helpers/fencing.py hides the secrets of all others.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the path of the file with the device's IPMI key, or an empty string if it has none.
[[nodiscard]] std::string kg_file_of(const FenceDevice& device);

// `key` is the content of that file, in hexadecimal digits.
[[nodiscard]] KgInput kg_input_of(std::string_view key);

// Returns why a secret of the device is exposed, or nullopt. `key` describes its kg_file_of().
[[nodiscard]] std::optional<Notice> exposed_secret(const FenceDevice& device, KgInput key);

}  // namespace clusterd
