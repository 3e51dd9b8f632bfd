// The use record beside a writable file or RBD image (protocol rule V19). It is the only knowledge
// about a disk that is copied with the disk, outlives the cluster state, and needs no quorum.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The directory beside a disk file that has its record, under the name of the file.
inline constexpr const char* kUseRecordDirectory = ".clusterd-records";
inline constexpr std::size_t kUseRecordSize = 512;  // one sector, so that a write is atomic
inline constexpr std::size_t kUseRecordText = 200;  // bytes of `plan` and of `successor`

struct UseRecord {
  ClusterId cluster{};    // of the node that has written it
  ClusterTime written{};  // rises with each write, whatever the clocks show; zero: no record
  bool partial = false;   // a restore has begun to write the disk, and has not succeeded
  std::string plan{};     // the VM's recovery plan, whose other site may have newer data
  // The disk that has, or may have, taken the place of this one and has the newer data.
  std::string successor{};
  bool damaged = false;  // something else is stored there, which proves nothing

  CLUSTERD_FIELDS(s.cluster, s.written, s.partial, s.plan, s.successor, s.damaged);
  friend bool operator==(const UseRecord&, const UseRecord&) = default;
};

// What the cluster knows about the use records of one VM.
struct KnownUses {
  // By the digest of Need::name. A disk with an earlier record, or with none, is an outdated copy.
  FlatMap<Digest, ClusterTime> written{};
  bool accepted = false;  // the disks are current whatever their records show, until rewritten

  CLUSTERD_FIELDS(s.written, s.accepted);
  friend bool operator==(const KnownUses&, const KnownUses&) = default;
};

// Replaces the record of a disk, unless that is a later one.
struct UseRecordWrite {
  UseRecord record{};
  Digest place{};  // the StorageIdentity::place that the disk must still have; zero: any

  CLUSTERD_FIELDS(s.record, s.place);
};

// Returns the stored form: one line without its end, shorter than kUseRecordSize. It begins with a
// name and `written` in a fixed width, so that a later record sorts after an earlier one.
[[nodiscard]] std::string to_text(const UseRecord& record);
// Returns an empty record for an empty text, and a `damaged` one for an invalid text. Ignores
// further fields, which a later release may append.
[[nodiscard]] UseRecord parse_use_record(std::string_view text);

// Returns the path of the record of the disk file `disk`, whose last part is no symbolic link.
[[nodiscard]] std::string use_record_path(const std::string& disk);

}  // namespace clusterd
