// The request that `clusterd-replicator apply` reads from its standard input, in the encoding of
// base/serialize.h. The program can read the deltas, and otherwise has only its descriptors.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "resource-agents/site/delta/delta.h"

namespace clusterd::site {

// A file that begins with `length` bytes of encoded parts, each after its length in 32 bits.
struct DeltaFile {
  std::string name;
  std::uint64_t length = 0;
  DiskSizes disks;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.length, s.disks);
  }
};

struct ApplyTarget {
  int socket = -1;  // connected to an NBD server, before the handshake
  // If this is set, the disk is only read. This empty file gets the HashPage that `range` of the
  // disk would have after the deltas.
  int hashes = -1;
  HashRange range{};

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.socket, s.hashes, s.range);
  }
};

// Applying is idempotent, so an interrupted request may be repeated, also with further deltas.
// Writes beyond the end of a disk are dropped. Without targets, the deltas are only verified.
struct ApplyRequest {
  std::string directory;  // of the deltas
  DiskSizes base;         // before the first delta
  std::vector<DeltaFile> deltas;
  std::map<std::string, ApplyTarget> targets;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.directory, s.base, s.deltas, s.targets);
  }
};

}  // namespace clusterd::site
