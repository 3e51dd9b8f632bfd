// What a renewer has read from Corosync, kept in a file beside its socket. A restarted
// clusterd-heartbeat could otherwise exchange no ping until Corosync runs again (R20).
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "fencing/storage/slots.h"

namespace clusterd::storage {

// Where the renewer of a node receives datagrams on one link.
struct RenewerEndpoint {
  NodeId node;
  std::uint32_t link = 0;
  sockaddr_storage address{};
};

// All that a renewer needs from Corosync.
struct RenewerMemory {
  SlotKeys keys;
  std::vector<RenewerEndpoint> endpoints;
};

// Returns the path of the file. It is in memory like the socket, and only its owner can read it.
[[nodiscard]] std::string renewer_memory_path(const std::string& socket);
// Replaces the file, unless it has this content. Fails if it cannot be written.
[[nodiscard]] Status save_renewer_memory(const std::string& socket, const RenewerMemory& memory);
// Returns nullopt if there is no file. Fails if it is unreadable or malformed.
[[nodiscard]] Result<std::optional<RenewerMemory>> load_renewer_memory(const std::string& socket);

}  // namespace clusterd::storage
