// The request that `clusterd-replicator pack` reads from its standard input, and the file that it
// writes. Both have the encoding of base/serialize.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/site/delta/delta.h"

namespace clusterd::site {

// A place in the disks of a VM. The end of the last disk is the offset 0 of the one after it.
struct DiskPosition {
  std::uint32_t disk = 0;  // the position in DiskSizes
  std::uint64_t offset = 0;

  CLUSTERD_FIELDS(s.disk, s.offset);
  friend bool operator==(const DiskPosition&, const DiskPosition&) = default;
};

struct PackedDisk {
  std::string id;  // as in DiskSizes
  std::uint64_t size = 0;
  std::string export_name{};  // these two are as in block::SourceDisk
  std::vector<int> sockets{};
  // The exported bitmap that selects the data. Without one, a block is selected if its hash is not
  // the one in `replica`.
  std::string bitmap{};
  HashPage replica{};

  CLUSTERD_FIELDS(s.id, s.size, s.export_name, s.sockets, s.bitmap, s.replica);
};

// Blocks that should equal those of the replica, except where the disk's bitmap marks them. They
// are compared before anything is packed, and those that differ are selected too.
struct CheckedSlice {
  std::uint32_t disk = 0;
  HashPage replica;
  Duration time{0};  // after which the comparison ends early

  CLUSTERD_FIELDS(s.disk, s.replica, s.time);
};

// Packs the selected data from `begin` to `end`, or until the file has `limit` bytes.
struct PackRequest {
  std::vector<PackedDisk> disks;
  DiskPosition begin;
  DiskPosition end;
  std::uint64_t limit = 0;  // is exceeded by at most one part
  int file = -1;            // gets one or more SpooledParts from write_part_record()
  std::optional<CheckedSlice> slice{};
  std::optional<DataKey> key{};  // encrypts the file

  CLUSTERD_FIELDS(s.disks, s.begin, s.end, s.limit, s.file, s.slice, s.key);
};

struct SpooledPart {
  DeltaPart part;
  DiskPosition next;  // all selected blocks before it are in this part or an earlier one
  // The blocks from the beginning of the slice that are equal, or repaired by the parts so far.
  std::uint64_t checked = 0;
  std::uint64_t differing = 0;  // the blocks of the slice that differ although they are not marked

  CLUSTERD_FIELDS(s.part, s.next, s.checked, s.differing);
};

}  // namespace clusterd::site
