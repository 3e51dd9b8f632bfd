// The request that `clusterd-replicator pack` reads from its standard input, and the file that it
// writes. Both have the encoding of base/serialize.h.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "resource-agents/site/delta/delta.h"

namespace clusterd::site {

// A place in the disks of a VM. The end of the last disk is the offset 0 of the one after it.
struct DiskPosition {
  std::uint32_t disk = 0;  // the position in DiskSizes
  std::uint64_t offset = 0;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.disk, s.offset);
  }
  friend bool operator==(const DiskPosition&, const DiskPosition&) = default;
};

struct PackedDisk {
  std::string target;
  std::uint64_t size = 0;
  std::string export_name{};  // these two are as in block::SourceDisk
  std::vector<int> sockets{};
  // The exported bitmap that selects the blocks. Without one, a block is selected if its hash is
  // not the one in `hashes`, where missing hashes stand for zeros.
  std::string bitmap{};
  std::uint64_t first_hash = 0;  // the number of the block
  std::vector<BlockHash> hashes{};

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.target, s.size, s.export_name, s.sockets, s.bitmap, s.first_hash, s.hashes);
  }
};

// Packs the selected blocks from `begin` to `end`, or until the file has `limit` bytes.
struct PackRequest {
  std::vector<PackedDisk> disks;
  DiskPosition begin;
  DiskPosition end;
  std::uint64_t limit = 0;  // is exceeded by at most one part
  int file = -1;            // gets one or more SpooledParts, each after its length in 32 bits

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.disks, s.begin, s.end, s.limit, s.file);
  }
};

struct SpooledPart {
  DeltaPart part;
  DiskPosition next;  // all selected blocks before it are in this part or an earlier one

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.part, s.next);
  }
};

}  // namespace clusterd::site
