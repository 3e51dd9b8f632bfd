#include "clusterd/config/disk_places.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/config/volume_keys.h"
#include "clusterd/config/volume_names.h"
#include "clusterd/config/volume_orders.h"
#include "clusterd/model/config/inherited_keys.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/change_plan.h"
#include "clusterd/notices/disk_moves.h"
#include "clusterd/notices/identity.h"
#include "clusterd/notices/storage_config.h"

namespace clusterd::config {
namespace {

class DiskPlacer {
 public:
  DiskPlacer(const Declarations& files, const Configuration& stored, const StorageReport& storage,
             const PlacingHints& hints)
      : stored_(stored), storage_(storage), hints_(hints), pools_(files.storage) {
    for (const auto& [name, pool] : files.storage) {
      const auto old = stored.storage.find(name);
      const bool is_old = old != stored.storage.end() && old->second.move_to == pool.move_to;
      if (!pool.move_to.empty() && !(hints.is_derived && is_old)) retired_.insert(name);
    }
    pools_.insert(stored.storage.begin(), stored.storage.end());
  }

  [[nodiscard]] bool retires_disk_of(const VmDeclaration& vm) const {
    return !retired_.empty() &&
           std::ranges::any_of(stored_disks(vm, storage_), [&](const auto& disk) {
             return retired_.contains(disk.second.declared.storage) ||
                    retired_.contains(disk.second.current().storage);
           });
  }

  void place_vm(const std::string& name, VmDeclaration& vm, bool is_derived) {
    VmHardware& hardware = vm.hardware;
    if (has_addresses(hardware) && !hardware.cloud_init) hardware.cloud_init.emplace();
    const auto old = stored_.vms.find(name);
    const bool is_stored =
        old != stored_.vms.end() &&
        (hardware.uuid.empty() || Uuid::parse(hardware.uuid) == old->second.domain.uuid.uuid);
    const auto disks =
        is_stored ? stored_disks(old->second, storage_) : std::map<std::string, StoredDisk>();
    // The declared and the wanted storage of the first disk, unless that is replaced.
    std::optional<std::pair<std::string, std::string>> first;
    const bool reuses = hints_.reusing.contains(name);
    const auto all = volume_keys(hardware);
    for (const Keys& keys : all) {
      const std::string given = keys.storage;
      const auto disk = disks.find(keys.target);
      if (disk == disks.end()) {
        place_new(name, keys);
      } else {
        const std::string& declared = disk->second.declared.storage;
        const DiskSituation& situation = disk->second.situation;
        const bool is_kept = keys.volume.empty() || disk->second.is_named(keys.volume);
        if (keys.role == kSeedRole && given.empty() && is_kept && first &&
            first->first == declared && !reuses && !situation.obstacle) {
          keys.storage = first->second;
        }
        follow_disk(keys, disk->second, is_derived, reuses);
        is_kept ? place_kept(name, keys, disk->second) : place_new(name, keys);
        if (is_kept && &keys == &all.front() && situation.switched_to.empty()) {
          first.emplace(declared, keys.storage);
        }
      }
      const bool is_redirected = !given.empty() && given != keys.storage;
      if (is_redirected) relocate_disks(vm, {{keys.target, {keys.storage, keys.volume}}});
    }
  }

  // `apply` cannot change the XML that a user has written.
  void report_own_xml(const ApplyConfiguration& request) {
    for (const VolumeReport& volume : storage_.volumes) {
      const std::string& vm = volume.used_by;
      if (!retired_.contains(volume.name.storage) || !stored_.vms.contains(vm) ||
          stored_.vms.at(vm).hardware.is_set() ||
          request.deletions.contains({ConfigSection::vms, vm})) {
        continue;
      }
      warn("vms." + vm, notice::change_disk_stays(volume.name.str(), notice::change_own_xml(vm)));
    }
  }

  [[nodiscard]] std::vector<Finding> findings() && { return std::move(findings_); }

 private:
  using Keys = VolumeKeys<std::string>;

  void warn(const std::string& path, Notice problem) {
    findings_.push_back({path, std::move(problem), Severity::warning});
  }

  // A default name gets the suffix of its storage, which determines the format of a file.
  [[nodiscard]] VolumeName named_in(const std::string& storage, const std::string& volume) const {
    const auto parts = DefaultVolumeName::parse(volume);
    return {storage, parts && pools_.contains(storage) ? parts->in(pools_.at(storage)) : volume};
  }

  // Rewrites the keys that mean the place where the disk is now.
  void follow_disk(const Keys& keys, const StoredDisk& disk, bool is_derived, bool reuses) const {
    const VolumeName& current = disk.current();
    const bool has_old_name = keys.volume == disk.declared.name;
    const bool is_inherited = keys.storage.empty() ||
                              (is_derived && has_old_name && keys.storage == disk.declared.storage);
    // A file may keep the name that the volume had in a retired storage.
    const bool may_be_other = reuses || storage_.find({keys.storage, keys.volume}) != nullptr;
    const bool is_forwarded =
        (keys.storage != current.storage || !may_be_other) &&
        (keys.volume.empty() || disk.is_named(keys.volume)) &&
        std::ranges::count(retirement_chain(pools_, keys.storage), current.storage) != 0;
    if (!is_inherited && !is_forwarded) return;
    keys.storage = current.storage;
    if (has_old_name || (is_forwarded && !keys.volume.empty())) keys.volume = current.name;
  }

  void place_kept(const std::string& vm, const Keys& keys, const StoredDisk& disk) {
    const VolumeName& current = disk.current();
    const DiskSituation& situation = disk.situation;
    VolumeName wanted{destination_of(pools_, keys.storage), keys.volume};
    if (wanted.storage != keys.storage) wanted = named_in(wanted.storage, keys.volume);
    if (situation.moving_to && situation.moving_to->storage == wanted.storage &&
        (keys.volume.empty() || wanted.storage != keys.storage)) {
      wanted = *situation.moving_to;
    }
    if (keys.storage == current.storage) {
      const bool is_retired = retired_.contains(current.storage);
      const auto obstacle =
          is_retired ? move_obstacle(vm, wanted, situation, storage_) : std::nullopt;
      if (obstacle) {
        warn("vms." + vm + "." + keys.path, notice::change_disk_stays(current.str(), *obstacle));
      }
      if (!is_retired || obstacle) {
        wanted = {current.storage, keys.volume.empty() ? current.name : keys.volume};
      }
    }
    keys.storage = wanted.storage;
    keys.volume = wanted.name;
  }

  // Returns the volumes of this name that exist in the storages, and are not known to be outdated.
  [[nodiscard]] std::vector<VolumeName> copies_of(const std::string& volume,
                                                  const std::vector<std::string>& storages) const {
    std::vector<VolumeName> copies;
    for (const std::string& storage : storages) {
      const bool is_lun = pools_.contains(storage) && pools_.at(storage).luns.contains(volume);
      for (const VolumeName& one :
           std::set{VolumeName{storage, volume}, named_in(storage, volume)}) {
        const VolumeReport* known = storage_.find(one);
        const bool exists = hints_.listed.contains(one) || (is_lun && one.name == volume);
        if (known != nullptr ? !known->record.successor : exists) copies.push_back(one);
      }
    }
    return copies;
  }

  // A disk that exists must not be created blank in another storage (V16). Returns why it might be.
  [[nodiscard]] std::optional<Notice> find_elsewhere(const std::string& vm, const Keys& keys,
                                                     const std::vector<std::string>& chain) const {
    const bool reuses = hints_.reusing.contains(vm);
    const bool is_anywhere =
        reuses && keys.storage.empty() && (keys.role != kSeedRole || !keys.volume.empty());
    if (is_anywhere || (reuses && DefaultVolumeName::parse(keys.volume))) {
      std::vector<std::string> all;
      for (const auto& [name, pool] : pools_) all.push_back(name);
      const std::vector<VolumeName> copies = copies_of(keys.volume, all);
      std::set<std::string> names;
      for (const VolumeName& copy : copies) names.insert(copy.str());
      if (copies.size() > 1) return notice::config_volume_in_two_places(names);
      if (!copies.empty() && !is_anywhere) return notice::config_disk_elsewhere(copies[0].str());
      if (!copies.empty()) {
        keys.storage = copies[0].storage;
        keys.volume = copies[0].name;
        return std::nullopt;
      }
    }
    for (const auto& [storage, problem] : hints_.unlisted) {
      if (is_anywhere || (chain.size() > 1 && std::ranges::count(chain, storage) != 0)) {
        return notice::identity_storage_unlisted(vm, storage, problem);
      }
    }
    return std::nullopt;
  }

  // A volume that exists is declared where it is, because only a declared disk can move. Without a
  // record, the copy that has come furthest is the likeliest to be current.
  void place_new(const std::string& vm, const Keys& keys) {
    const std::string path = "vms." + vm + "." + keys.path;
    const bool is_named = !keys.storage.empty();
    const auto chain = retirement_chain(pools_, is_named ? keys.storage : default_storage(pools_));
    const std::vector<VolumeName> copies = copies_of(keys.volume, chain);
    if (copies.empty()) {
      if (auto problem = find_elsewhere(vm, keys, chain))
        findings_.push_back({path, std::move(*problem)});
      if (!is_named || chain.size() == 1) return;
    } else if (chain.size() == 1) {
      return;
    }
    const auto recorded = std::ranges::find_if(
        copies, [&](const auto& one) { return storage_.find(one) != nullptr; });
    VolumeName place = copies.empty() ? named_in(chain.back(), keys.volume) : copies.back();
    if (recorded != copies.end()) {
      place = *recorded;
    } else if (copies.size() > 1) {
      warn(path, notice::change_copy_assumed(place.str(), copies.front().str()));
    }
    if (place.storage != chain.back()) {
      warn(path, notice::change_disk_stays(place.str(), notice::change_declared_first()));
    }
    keys.storage = place.storage;
    keys.volume = place.name;
  }

  const Configuration& stored_;
  const StorageReport& storage_;
  const PlacingHints& hints_;
  StoragePools pools_;             // after the change
  std::set<std::string> retired_;  // the storages whose disks this change moves
  std::vector<Finding> findings_;
};

bool leaves_vm_alone(const ApplyConfiguration& request, const std::string& name) {
  return !request.upsert.vms.contains(name) &&
         !request.deletions.contains({ConfigSection::vms, name});
}

}  // namespace

bool StoredDisk::is_named(const std::string& volume) const {
  const auto parts = DefaultVolumeName::parse(volume);
  return volume == declared.name || volume == current().name ||
         (parts && parts == DefaultVolumeName::parse(current().name));
}

std::map<std::string, StoredDisk> stored_disks(const VmDeclaration& vm,
                                               const StorageReport& storage) {
  std::map<std::string, StoredDisk> disks;
  for (const DeclaredVolume& volume : declared_volumes(vm)) {
    const auto found = storage.disks.find({vm.domain.uuid, volume.target});
    disks[volume.target] = {volume.name,
                            found == storage.disks.end() ? DiskSituation{} : found->second};
  }
  return disks;
}

std::optional<Notice> move_obstacle(const std::string& vm, const VolumeName& volume,
                                    const DiskSituation& disk, const StorageReport& storage) {
  if (disk.moving_to == volume) return std::nullopt;
  if (disk.moving_to) return notice::vm_is_moving_disk(vm, disk.task.str());
  if (disk.obstacle) return disk.obstacle;
  const VolumeReport* known = storage.find(volume);
  if (known == nullptr || (known->record.successor && known->record.vm == vm &&
                           known->dependent.empty() && !known->deleting)) {
    return std::nullopt;
  }
  return notice::disk_move_volume_exists(volume.str());
}

void relocate_disks(VmDeclaration& vm, const DiskPlaces& places) {
  for (const auto& keys : volume_keys(vm.hardware)) {
    const auto place = places.find(keys.target);
    if (place == places.end()) continue;
    keys.storage = place->second.storage;
    keys.volume = place->second.name;
    // An export must name the new storage, which the profile may not.
    const std::string key = keys.path + ".storage";
    if (vm.inherited.erase(key) != 0) vm.inherited.insert(kChosenKeyMark + key);
    // Without an image, `format` has described the old volume.
    const auto disk = vm.hardware.disks.find(keys.target);
    if (disk != vm.hardware.disks.end() && disk->second.image.empty()) disk->second.format.reset();
  }
}

bool follow_ended_moves(VmDeclaration& vm, const StorageReport& storage) {
  DiskPlaces places;
  for (const auto& [target, disk] : stored_disks(vm, storage)) {
    if (disk.situation.moved_to) places[target] = disk.current();
  }
  relocate_disks(vm, places);
  return !places.empty();
}

std::vector<Finding> place_disks(ApplyConfiguration& request, const Configuration& stored,
                                 const StorageReport& storage, const PlacingHints& hints) {
  Declarations& files = request.upsert;
  DiskPlacer placer(files, stored, storage, hints);
  // After edit_all(), each copy of the request would duplicate all VMs.
  const VmDeclarations given = files.vms;
  for (const auto& [name, declared] : given) {
    if (declared.hardware == VmHardware{}) continue;
    VmDeclaration vm = declared;
    placer.place_vm(name, vm, hints.is_derived || hints.derived_vms.contains(name));
    if (vm != declared) files.vms.insert_or_assign(name, std::move(vm));
  }
  for (const auto& [name, declared] : stored.vms) {
    if (!leaves_vm_alone(request, name) || !placer.retires_disk_of(declared)) continue;
    VmDeclaration vm = declared;
    placer.place_vm(name, vm, true);
    if (vm != declared) files.vms.insert_or_assign(name, std::move(vm));
  }
  placer.report_own_xml(request);
  return std::move(placer).findings();
}

void add_moved_vms(ApplyConfiguration& request, const Configuration& stored,
                   const StorageReport& storage, const std::set<VmId>& vms) {
  if (vms.empty()) return;
  for (const auto& [name, declared] : stored.vms) {
    if (!vms.contains(declared.domain.uuid) || !leaves_vm_alone(request, name)) continue;
    VmDeclaration vm = declared;
    if (follow_ended_moves(vm, storage)) request.upsert.vms.insert_or_assign(name, std::move(vm));
  }
}

std::vector<std::string> retirement_chain(const StoragePools& pools, const std::string& name) {
  std::vector<std::string> chain{name};
  for (auto pool = pools.find(name); pool != pools.end(); pool = pools.find(chain.back())) {
    const std::string& next = pool->second.move_to;
    if (next.empty() || std::ranges::count(chain, next) != 0) break;
    chain.push_back(next);
  }
  return chain;
}

}  // namespace clusterd::config
