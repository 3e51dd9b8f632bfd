// The declarations of mirrored disks. A mirror is one DRBD resource with one volume and two copies.
// mirror_queries.h has the queries on them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

inline constexpr std::size_t kMaxMirrors = 256;

// Where a node keeps the copies that clusterd creates, and where it replicates them.
struct NodeMirroring {
  std::string volume_group;
  std::string address;  // an IP address

  CLUSTERD_KEYS(Key("volume_group", s.volume_group, as::kName.required()),
                Key("address", s.address, as::kAddress.required()));
  friend bool operator==(const NodeMirroring&, const NodeMirroring&) = default;
};

// A copy of an adopted resource. clusterd never creates, extends or removes its devices.
struct ExistingCopy {
  std::string device;      // the backing device
  std::string metadata{};  // the device with external metadata; empty: internal metadata
  std::string address{};   // empty: NodeMirroring::address

  CLUSTERD_KEYS(Key("device", s.device, as::kPath.required()),
                Key("metadata", s.metadata, as::kPath), Key("address", s.address, as::kAddress));
  friend bool operator==(const ExistingCopy&, const ExistingCopy&) = default;
};

struct MirrorDeclaration {
  std::vector<std::string> nodes;  // exactly two; a new mirror is first promoted on the first
  // The minimum size of the DRBD device in bytes. It is unset only if both copies are `existing`.
  std::optional<std::uint64_t> size{};
  std::uint32_t minor = 0;  // the device is /dev/drbdMINOR on both nodes
  std::uint16_t port = 0;
  Duration verify_every{30LL * 24 * 3600 * 1000};  // zero: never
  std::map<std::string, ExistingCopy> existing{};  // by node name
  std::string description{};

  CLUSTERD_KEYS(Key("nodes", s.nodes, as::kName.items(2).required()),
                Key("size", s.size, as::size(4ULL << 20, 1ULL << 50)),
                Key("minor", s.minor, as::count(0, (1U << 20) - 1).required()),
                Key("port", s.port, as::count(1, 65535).required()),
                Key("verify_every", s.verify_every, as::duration(Duration(60000)).or_zero()),
                Key("existing", s.existing), Key("description", s.description, as::kDescription));
  friend bool operator==(const MirrorDeclaration&, const MirrorDeclaration&) = default;
};

using MirrorDeclarations = std::map<std::string, MirrorDeclaration>;  // by the resource's name

}  // namespace clusterd
