// What the primary and the secondary both do with their QEMU. Every function can throw Failure.
// The ids of all objects, devices and block nodes that this module adds begin with "pair-".
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "resource-agents/colo/pair_qemu.h"

namespace clusterd::colo {

inline constexpr const char* kDiskExport = "disk";
inline constexpr const char* kCredentials = "pair-tls";

// The one disk that the guest writes.
struct GuestDisk {
  std::string device;             // its path in QEMU's object tree
  std::string node;               // the block node that is attached to it
  std::uint64_t size = 0;         // bytes
  bool is_self_contained = true;  // its image has no backing file and no internal snapshot
};
[[nodiscard]] GuestDisk guest_disk(PairQemu& qemu);

// Attaches another block node to the disk. The guest must be paused.
void attach_node(PairQemu& qemu, const GuestDisk& disk, const std::string& node);
// Returns the names of all block nodes, each with those of its children.
[[nodiscard]] std::map<std::string, std::vector<std::string>> block_graph(PairQemu& qemu);
// Waits until the job has concluded, dismisses it, and returns its error if it has one.
[[nodiscard]] std::optional<std::string> finish_job(PairQemu& qemu, const std::string& id);

// Returns the id of the backend of the guest's network interface, or nullopt if it has none.
[[nodiscard]] std::optional<std::string> guest_netdev(PairQemu& qemu);

// Lets QEMU use the pre-shared `key` as kCredentials, and enables COLO for its next migration.
// `endpoint` is "client" or "server".
void enable_colo(PairQemu& qemu, const char* endpoint, const std::string& key);

// Deletes those of the objects that exist, in this order, then the credentials, and then all
// character devices of the pair.
void delete_objects(PairQemu& qemu, std::vector<std::string> ids);

}  // namespace clusterd::colo
