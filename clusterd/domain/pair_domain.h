// The domain XML of the primary and the secondary of a fault-tolerant VM. An element in the
// metadata records the role and the disk copy, so that a later daemon finds both in libvirt.
#pragma once

#include <cstdint>
#include <optional>
#include <pugixml.hpp>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::domain {

inline constexpr const char* kPairNamespace = "urn:clusterd:pair:1";
inline constexpr const char* kPairPrefix = "clusterd-pair";

struct PairMetadata {
  bool is_secondary = false;  // it has not taken over
  std::string disk{};         // the target of the replicated disk, such as vda
  std::string declared{};     // its path in the declaration
  std::string format{};       // of that file, such as qcow2
  std::string seed{};         // the target of a disk that is only declared as writable; or empty
  // These four are set if the domain was started as a secondary.
  std::string copy{};                // the path of its own disk until it takes over
  std::string replaces{};            // `declared` without symbolic links
  std::uint64_t inode = 0;           // of the copy
  std::uint64_t replaced_inode = 0;  // of the primary's file
};

// Returns the XML of a primary whose replicated disk has the target `disk`. Every other writable
// disk becomes read-only, the disk pauses the guest on an error, and the interfaces have one queue
// and neither vhost nor tunnel offloads, as QEMU's filters require. Fails if `xml` has no such disk
// in a file.
[[nodiscard]] Result<std::string> primary_domain(const std::string& xml, const std::string& disk);

// Returns the XML of a secondary, which uses `metadata.copy` and waits for an incoming migration.
// `primary` is a result of primary_domain(). An empty `machine` keeps the machine type.
[[nodiscard]] std::string secondary_domain(const std::string& primary, const PairMetadata& metadata,
                                           const std::string& machine);

// Returns the metadata of a <domain>, or nullopt if it belongs to no pair.
[[nodiscard]] std::optional<PairMetadata> read_pair_metadata(const pugi::xml_node& domain);
[[nodiscard]] std::optional<PairMetadata> read_pair_metadata(const std::string& xml);
// Returns the element for virDomainSetMetadata(), which adds the namespace.
[[nodiscard]] std::string pair_element(const PairMetadata& metadata);

// Gives the disks of a <domain> in a pair their declared paths and modes. After a takeover, QEMU
// has the declared file open, although libvirt still shows the copy's former name.
void show_declared_disks(pugi::xml_node domain);

}  // namespace clusterd::domain
