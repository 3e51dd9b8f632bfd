#include "clusterd/engine/vm/devices/known_disks.h"

#include <algorithm>
#include <set>

#include "clusterd/model/config/disk_identity.h"

namespace clusterd {
namespace {

KnownDisk& entry_for(KnownDisks& known, const std::string& source) {
  for (KnownDisk& disk : known.disks) {
    if (is_same_disk(disk.source, source)) return disk;
  }
  return known.disks.emplace_back(KnownDisk{new_disk_id(known, source), source});
}

}  // namespace

void adopt_disk_ids(VmState& vm, const DiskIdsBySource& ids) {
  KnownDisks& known = vm.disks.known;
  std::set<DiskId> adopted{DiskId()};
  for (const auto& [source, id] : ids) {
    if (!adopted.insert(id).second) continue;
    entry_for(known, source).id = DiskId();
    for (KnownDisk& other : known.disks) {
      if (other.id == id) other.id = new_disk_id(known, other.source);
    }
    entry_for(known, source).id = id;
  }
}

}  // namespace clusterd
