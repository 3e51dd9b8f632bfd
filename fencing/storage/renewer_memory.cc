#include "fencing/storage/renewer_memory.h"

#include <array>
#include <bit>

#include "clusterd/base/fields.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::storage {
namespace {

using AddressBytes = std::array<char, sizeof(sockaddr_storage)>;

struct SavedEndpoint {
  NodeId node;
  std::uint32_t link = 0;
  std::string address;  // the bytes of a sockaddr_storage

  CLUSTERD_FIELDS(s.node, s.link, s.address);
};

struct SavedMemory {
  std::string key;
  std::vector<std::string> alternatives;
  std::vector<SavedEndpoint> endpoints;

  CLUSTERD_FIELDS(s.key, s.alternatives, s.endpoints);
};

}  // namespace

std::string renewer_memory_path(const std::string& socket) {
  return socket + ".corosync";
}

Status save_renewer_memory(const std::string& socket, const RenewerMemory& memory) {
  SavedMemory saved{memory.keys.current, memory.keys.alternatives, {}};
  for (const auto& [node, link, address] : memory.endpoints) {
    const auto bytes = std::bit_cast<AddressBytes>(address);
    saved.endpoints.push_back({node, link, {bytes.begin(), bytes.end()}});
  }
  const std::string bytes = to_bytes(saved);
  const std::string path = renewer_memory_path(socket);
  if (const auto before = read_file(path); before && before.value() == bytes) return ok_status();
  return publish_file(path, path + ".new", bytes);
}

Result<std::optional<RenewerMemory>> load_renewer_memory(const std::string& socket) {
  const std::string path = renewer_memory_path(socket);
  const auto file = read_file(path);
  if (!file) return file.error();
  const std::optional<std::string>& bytes = file.value();
  if (!bytes) return std::optional<RenewerMemory>();
  const auto saved = from_bytes<SavedMemory>(*bytes);
  if (!saved) return Error{path + " is malformed"};
  RenewerMemory memory{{saved->key, saved->alternatives}, {}};
  for (const auto& [node, link, address] : saved->endpoints) {
    AddressBytes raw{};
    address.copy(raw.data(), raw.size());
    memory.endpoints.push_back({node, link, std::bit_cast<sockaddr_storage>(raw)});
  }
  return std::optional(memory);
}

}  // namespace clusterd::storage
