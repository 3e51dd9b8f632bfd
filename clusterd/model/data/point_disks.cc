#include "clusterd/model/data/point_disks.h"

#include <algorithm>

#include "clusterd/model/config/disk_identity.h"
#include "clusterd/notices/restore.h"

namespace clusterd {
namespace {

using DisksByTarget = std::map<std::string, DeviceSignature>;
using TargetMap = std::map<std::string, std::string>;

// Returns the writable disks, or else the read-only ones that are not drives for media.
DisksByTarget disks_by_target(const Signatures& devices, bool written) {
  DisksByTarget disks;
  for (const auto& [key, device] : devices) {
    if (key.starts_with(kDiskKey) && device.written == written &&
        device.hotplug != Hotplug::medium) {
      disks[key.substr(kDiskKey.size())] = device;
    }
  }
  return disks;
}

// Returns the target in the point that is matched with the VM's `target`, or nullptr.
const std::string* matched_with(const TargetMap& matches, const std::string& target) {
  const auto found = std::ranges::find(matches, target, &TargetMap::value_type::second);
  return found == matches.end() ? nullptr : &found->first;
}

// Returns the targets of the VM that the operator has chosen, by target of the point.
std::variant<TargetMap, Notice> resolve_choice(const std::string& vm, const PointDisks& saved,
                                               const DisksByTarget& now, const DiskChoice& choice) {
  const std::set<std::string> stored = targets_of(saved, PointDiskState::stored);
  for (const std::string& target : choice.skip) {
    if (stored.contains(target) || now.contains(target)) continue;
    return notice::ctl_restore_unknown_target(target);
  }
  TargetMap given;
  for (const auto& named : choice.named) {
    const auto disk = std::ranges::find_if(
        now, [&](const auto& one) { return is_same_disk(one.second.source, named.second); });
    if (!stored.contains(named.first) || choice.skip.contains(named.first) || disk == now.end() ||
        matched_with(given, disk->first) != nullptr) {
      return notice::ctl_restore_declared(vm);
    }
    given[named.first] = disk->first;
  }
  return given;
}

void add_read_only_differences(const SavedDisks& saved, const CurrentDisks& current,
                               std::vector<Notice>& differences) {
  std::map<std::string, std::pair<std::string, std::string>> sources;
  for (const auto& [target, disk] : disks_by_target(saved.devices, false)) {
    sources[target].first = disk.source;
  }
  for (const auto& [target, disk] : disks_by_target(current.devices, false)) {
    sources[target].second = disk.source;
  }
  for (const auto& [target, both] : sources) {
    if (is_same_disk(both.first, both.second)) continue;
    differences.push_back(notice::ctl_restore_read_only_differs(target));
  }
}

}  // namespace

PointDisks disks_of_point(const KnownDisks& known, const std::map<std::string, KnownDisk>& present,
                          const std::set<std::string>& exclude_disks) {
  PointDisks disks;
  for (const auto& [target, disk] : present) {
    const bool excluded = disk.excluded || (disk.source.empty() && exclude_disks.contains(target));
    disks.push_back(
        {disk.id, target, 0, excluded ? PointDiskState::excluded : PointDiskState::stored});
  }
  for (const KnownDisk& disk : missing_disks(known, present)) {
    if (!disk.excluded) disks.push_back({disk.id, disk.target, 0, PointDiskState::missing});
  }
  return disks;
}

std::set<std::string> targets_of(const PointDisks& disks, PointDiskState state) {
  std::set<std::string> targets;
  for (const PointDisk& disk : disks) {
    if (disk.state == state) targets.insert(disk.target);
  }
  return targets;
}

bool can_displace(const PointDisks& other, const PointDisks& point) {
  return std::ranges::all_of(other, [&](const PointDisk& lacked) {
    return lacked.state != PointDiskState::missing ||
           std::ranges::any_of(point, [&](const PointDisk& disk) {
             return disk.state == PointDiskState::missing && disk.id == lacked.id;
           });
  });
}

TargetMap match_disks(const SavedDisks& saved, const CurrentDisks& current, TargetMap given) {
  const DisksByTarget now = disks_by_target(current.devices, true);
  const DisksByTarget then = disks_by_target(saved.devices, true);
  const auto match_by = [&](const auto& is_match) {
    for (const PointDisk& disk : saved.disks) {
      if (disk.state == PointDiskState::missing || !then.contains(disk.target)) continue;
      // The cluster has followed a disk that it still knows, and its old path may have been reused.
      DeviceSignature last = then.at(disk.target);
      if (const KnownDisk* known = find_disk(current.known, disk.id)) last.source = known->source;
      for (const auto& [target, device] : now) {
        if (given.contains(disk.target) || matched_with(given, target) != nullptr) continue;
        if (is_match(disk, last, target == disk.target, device)) given[disk.target] = target;
      }
    }
  };
  match_by([&](const PointDisk& disk, const DeviceSignature&, bool, const DeviceSignature& device) {
    const KnownDisk* known = find_disk(current.known, device.source);
    return known != nullptr && known->id == disk.id;
  });
  // A VM that was deleted and declared again, or declared in another cluster, has other ids.
  match_by([](const PointDisk&, const DeviceSignature& last, bool, const DeviceSignature& device) {
    return is_same_disk(last.source, device.source);
  });
  // A snapshot or a commit of a stopped VM is known only from its next declaration.
  match_by([](const PointDisk&, const DeviceSignature& last, bool is_in_its_place,
              const DeviceSignature& device) {
    return is_in_its_place &&
           (is_backed_by(device, last.source) || is_backed_by(last, device.source));
  });
  return given;
}

std::variant<InPlacePlan, Notice> plan_restore_in_place(const std::string& vm,
                                                        const SavedDisks& saved,
                                                        const CurrentDisks& current,
                                                        const DiskChoice& choice) {
  const DisksByTarget now = disks_by_target(current.devices, true);
  const auto given = resolve_choice(vm, saved.disks, now, choice);
  if (const auto* problem = std::get_if<Notice>(&given)) return *problem;
  const TargetMap matches = match_disks(saved, current, std::get<TargetMap>(given));
  InPlacePlan plan;
  for (const PointDisk& disk : saved.disks) {
    if (disk.state == PointDiskState::missing) continue;
    const bool is_stored = disk.state == PointDiskState::stored;
    const bool is_wanted = is_stored && !choice.skip.contains(disk.target);
    plan.skips_disk |= is_stored && !is_wanted;
    if (const auto match = matches.find(disk.target); match != matches.end()) {
      const std::string& target = match->second;
      if (is_wanted) plan.disks[target] = {now.at(target).source, false, disk.target, disk.id};
      if (target == disk.target) continue;
      plan.differences.push_back(notice::ctl_restore_disk_retargeted(disk.target, target));
    } else if (!is_wanted) {
      plan.differences.push_back(notice::ctl_restore_disk_omitted(disk.target));
    } else if (now.contains(disk.target) && matched_with(matches, disk.target) == nullptr) {
      const DeviceSignature* original =
          find_device(saved.devices, std::string(kDiskKey) + disk.target);
      return notice::ctl_restore_other_disk(
          vm, disk.target, std::string(without_servers(now.at(disk.target).source)),
          original != nullptr ? original->source : "another disk");
    } else {
      return notice::ctl_restore_disk_missing(vm, disk.target);
    }
  }
  if (plan.disks.empty()) return notice::ctl_restore_no_disk();
  for (const auto& [target, disk] : now) {
    if (plan.disks.contains(target)) continue;
    plan.differences.push_back(notice::ctl_restore_disk_kept(target, disk.source));
    if (matched_with(matches, target) != nullptr) continue;  // it is skipped or excluded
    if (!choice.keep.contains(target) && !choice.skip.contains(target)) {
      plan.unconfirmed.insert(target);
    }
  }
  for (const std::string& target : choice.keep) {
    if (now.contains(target) && !plan.disks.contains(target)) continue;
    return notice::ctl_restore_cannot_keep(vm, target);
  }
  add_read_only_differences(saved, current, plan.differences);
  return plan;
}

}  // namespace clusterd
