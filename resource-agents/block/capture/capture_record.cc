#include "resource-agents/block/capture/capture_record.h"

#include <fmt/core.h>

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::block {

Status write_capture_record(const std::string& directory, const CaptureRecord& record) {
  return replace_file(directory + "/capture", to_bytes(record));
}

Result<std::optional<CaptureRecord>> read_capture_record(const std::string& directory) {
  const auto content = read_stable(directory + "/capture");
  if (!content) return content.error();
  if (!content.value()) return std::optional<CaptureRecord>();
  auto record = from_bytes<CaptureRecord>(content.value()->bytes);
  if (!record) return Error{directory + "/capture is damaged"};
  return record;
}

// The name of a node has at most 31 characters, so it has a number in place of the target.
std::string scratch_name(const std::string& directory, std::size_t disk) {
  return export_name(directory, std::to_string(disk));
}

std::string export_name(const std::string& directory, const std::string& target) {
  return fmt::format("{}{:016x}-{}", kCaptureNameStem, digest_of(directory).value, target);
}

std::string parked_name(const std::string& directory, const std::string& target, int connection) {
  return fmt::format("{}-{}", export_name(directory, target), connection);
}

}  // namespace clusterd::block
