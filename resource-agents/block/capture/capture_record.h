// CaptureRecord: the file from which end_capture() learns what a capture may have created. It is
// written before the first change in QEMU.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::block {

inline constexpr int kConnectionsPerDisk = 4;
inline constexpr const char* kCaptureNameStem = "clusterd-";  // of all names of captures in QEMU

struct CaptureRecord {
  VmId domain;
  std::string prefix;  // these three are as in CaptureRequest
  std::string point;
  std::set<std::string> targets;
  std::vector<std::string> images;  // libvirt's indexes; each precedes its backing file
  std::string socket;               // of the NBD server, once the capture may use it
  bool confirmed = false;
  int connections = kConnectionsPerDisk;

  CLUSTERD_FIELDS(s.domain, s.prefix, s.point, s.targets, s.images, s.socket, s.confirmed,
                  s.connections);
};

// Replaces the record atomically.
[[nodiscard]] Status write_capture_record(const std::string& directory,
                                          const CaptureRecord& record);
// Returns nullopt if there is no record, and fails if it cannot be read.
[[nodiscard]] Result<std::optional<CaptureRecord>> read_capture_record(
    const std::string& directory);

// These return names in QEMU. They are derived from the directory, which belongs to one capture.
[[nodiscard]] std::string scratch_name(const std::string& directory, std::size_t disk);
[[nodiscard]] std::string export_name(const std::string& directory, const std::string& target);
[[nodiscard]] std::string parked_name(const std::string& directory, const std::string& target,
                                      int connection);

}  // namespace clusterd::block
