// Reads files of `key = value` lines, as libvirt and Debian's /etc/default use them.
#pragma once

#include <map>
#include <string>

namespace clusterd {

// Returns the values without their quotes. Ignores other lines. A missing file has no keys.
[[nodiscard]] std::map<std::string, std::string> read_keys(const std::string& path);

}  // namespace clusterd
