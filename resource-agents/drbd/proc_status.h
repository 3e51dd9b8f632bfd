// Reads the state of the DRBD devices from /proc/drbd. Unlike a netlink request, this takes no
// lock, so it also works while a request waits for held I/O or for a hung disk.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"

namespace clusterd::drbd {

inline constexpr const char* kProcStatus = "/proc/drbd";

// By minor. The facts have only the roles, the disk states, `link`, `suspended`, `out_of_sync` and
// `unverified`.
using DeviceStates = std::map<std::uint32_t, MirrorFacts>;

// Fails unless `text` is from DRBD 8.4 and every state in it is known.
[[nodiscard]] Result<DeviceStates> parse_proc_status(std::string_view text);

// Also fails if the module is not loaded.
[[nodiscard]] Result<DeviceStates> read_proc_status();

// Returns the size of a DRBD device in bytes, without opening it. Returns 0 if it does not exist.
[[nodiscard]] std::uint64_t device_size(std::uint32_t minor);

}  // namespace clusterd::drbd
