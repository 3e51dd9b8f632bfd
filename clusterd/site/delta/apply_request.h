// The request that `clusterd-replicator apply` reads from its standard input, in the encoding of
// base/serialize.h. The program can read the deltas, and otherwise has only its descriptors.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/site/delta/delta.h"

namespace clusterd::site {

struct ApplyTarget {
  int socket = -1;  // connected to an NBD server, before the handshake
  // If this is set, the disk is only read. This empty file gets the HashPage that `range` of the
  // disk would have after the deltas.
  int hashes = -1;
  HashRange range{};

  CLUSTERD_FIELDS(s.socket, s.hashes, s.range);
};

// Applying is idempotent, so an interrupted request may be repeated, also with further deltas.
// Writes beyond the end of a disk are dropped. Without targets, the deltas are only verified.
struct ApplyRequest {
  std::string directory;  // of the deltas
  DiskSizes base;         // before the first delta
  std::vector<DeltaFile> deltas;
  std::map<std::string, ApplyTarget> targets;
  // If there are any, the disks are only read. Each delta then has an empty file, which gets the
  // parts that undo it. All disks of the deltas must be targets.
  std::vector<int> undo{};
  std::uint64_t undo_limit = 0;  // bytes in all of these files
  std::optional<DataKey> key{};  // decrypts the deltas, and encrypts those files

  CLUSTERD_FIELDS(s.directory, s.base, s.deltas, s.targets, s.undo, s.undo_limit, s.key);
};

}  // namespace clusterd::site
