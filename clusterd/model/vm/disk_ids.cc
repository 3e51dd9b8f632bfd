#include "clusterd/model/vm/disk_ids.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>

#include "clusterd/model/config/devices.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/data/restore.h"

namespace clusterd {
namespace {

template <class Predicate>
const KnownDisk* find_known_if(const KnownDisks& known, Predicate predicate) {
  const auto found = std::ranges::find_if(known.disks, predicate);
  return found == known.disks.end() ? nullptr : &*found;
}

}  // namespace

std::string to_string(DiskId id) {
  return fmt::format("{:016x}", id.value);
}

std::optional<DiskId> parse_disk_id(std::string_view text) {
  DiskId id;
  std::from_chars(text.data(), text.data() + text.size(), id.value, 16);
  return id != DiskId() && to_string(id) == text ? std::optional(id) : std::nullopt;
}

const KnownDisk* find_disk(const KnownDisks& known, DiskId id) {
  return find_known_if(known, [&](const KnownDisk& disk) { return disk.id == id; });
}

const KnownDisk* find_disk(const KnownDisks& known, const std::string& source) {
  return find_known_if(known,
                       [&](const KnownDisk& disk) { return is_same_disk(disk.source, source); });
}

DiskId new_disk_id(const KnownDisks& known, const std::string& source) {
  DiskId id(digest_of(fmt::format("{} {}", known.seed.value, source)).value);
  while (id == DiskId() || find_disk(known, id) != nullptr) id = id.next();
  return id;
}

std::map<std::string, KnownDisk> identify_disks(const KnownDisks& known,
                                                const Signatures& devices) {
  std::map<std::string, KnownDisk> found;
  for (const auto& [key, device] : devices) {
    if (!device.written || !key.starts_with(kDiskKey)) continue;
    const std::string target = key.substr(kDiskKey.size());
    const KnownDisk* same = find_disk(known, device.source);
    KnownDisk& disk = found[target] = same != nullptr ? *same : KnownDisk{};
    disk.source = device.source;
    disk.target = target;
    disk.attached = true;
  }
  const auto is_taken = [&](DiskId id, const KnownDisk* except) {
    return std::ranges::any_of(
        found, [&](const auto& one) { return &one.second != except && one.second.id == id; });
  };
  for (auto& entry : found) {
    KnownDisk& disk = entry.second;
    if (disk.id != DiskId() && !is_taken(disk.id, &disk)) continue;
    const KnownDisk* before = find_known_if(known, [&](const KnownDisk& one) {
      return one.attached && one.target == disk.target && !is_taken(one.id, nullptr);
    });
    if (before == nullptr) {
      disk = {new_disk_id(known, disk.source), disk.source, disk.target, true};
      while (is_taken(disk.id, &disk)) disk.id = disk.id.next();  // one source under two targets
      continue;
    }
    const DeviceSignature& device = devices.at(std::string(kDiskKey) + disk.target);
    disk.id = before->id;
    disk.expected = before->expected;
    disk.excluded = before->excluded &&
                    (disk.source.ends_with(kOverlaySuffix) || is_backed_by(device, before->source));
  }
  return found;
}

std::vector<KnownDisk> missing_disks(const KnownDisks& known,
                                     const std::map<std::string, KnownDisk>& present) {
  std::vector<KnownDisk> missing;
  for (const KnownDisk& disk : known.disks) {
    const auto is_it = [&](const auto& one) { return one.second.id == disk.id; };
    if (disk.expected && std::ranges::none_of(present, is_it)) missing.push_back(disk);
  }
  return missing;
}

bool is_backed_by(const DeviceSignature& disk, const std::string& source) {
  return std::ranges::any_of(disk.details, [&](const auto& detail) {
    return detail.first.starts_with("backing") && is_same_disk(detail.second, source);
  });
}

}  // namespace clusterd
