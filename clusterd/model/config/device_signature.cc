#include "clusterd/model/config/device_signature.h"

#include <algorithm>

#include "clusterd/model/config/disk_identity.h"

namespace clusterd {

bool is_same_device(const DeviceSignature& a, const DeviceSignature& b) {
  if (a.written != b.written || !is_same_disk(a.source, b.source)) return false;
  return std::ranges::all_of(a.details, [&](const auto& detail) {
    const auto other = b.details.find(detail.first);
    return other == b.details.end() || is_same_disk(other->second, detail.second);
  });
}

bool is_same_device(const DeviceSignature* a, const DeviceSignature* b) {
  return a == nullptr || b == nullptr ? a == b : is_same_device(*a, *b);
}

const DeviceSignature* find_device(const Signatures& devices, const std::string& key) {
  const auto found = devices.find(key);
  return found == devices.end() ? nullptr : &found->second;
}

}  // namespace clusterd
