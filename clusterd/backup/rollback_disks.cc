#include "clusterd/backup/rollback_disks.h"

#include <algorithm>
#include <cstdint>

#include "resource-agents/block/guest/active_domain.h"

namespace clusterd::backup {
namespace {

bool can_roll_back(const block::JobContext& context, const block::Destination& disk,
                   const block::DiskImage& running, std::uint64_t size) {
  for (const char* option : {"driver", "file"}) {
    if (running.options.at(option) != disk.image.options.at(option)) return false;
  }
  // The declaration may have a passphrase that the running image lacks.
  if (running.passphrase_id() != disk.image.passphrase_id() ||
      !std::ranges::includes(running.secrets, disk.image.secrets)) {
    return false;
  }
  const auto found = block::inspect_image(context, running);
  return found && found.value().size == size && block::check_readable(context, running);
}

}  // namespace

// A bitmap does not know of damage that the storage has caused. Bitmaps are therefore used only to
// roll a running guest back to a named point. Only there is an image's header trusted, because QEMU
// has the image open in that format.
std::set<std::string> select_rollbacks(block::JobContext& context, const RunBackupJob& request,
                                       const SourcePoint& point, const std::string& guest_xml,
                                       Destinations& disks) {
  std::set<std::string> targets;
  const RestoreTask& task = *request.restore;
  const bool is_named = !point.content().point.name.empty();
  if (!is_named || task.order.origin != request.vm.id || task.was_partial) return targets;
  for (const block::WritableDisk& running : block::writable_disks(guest_xml)) {
    const auto disk = std::ranges::find_if(
        disks, [&](const block::Destination& one) { return one.image.target == running.target; });
    if (running.shared || running.passthrough || disk == disks.end()) continue;
    // Points can be compared with each other only under one target.
    if (point.saved_as(*disk) != running.target) continue;
    const auto image = block::find_disk_image(context.session, guest_xml, running.target);
    if (!image || !can_roll_back(context, *disk, image.value(), point.size_of(*disk))) continue;
    disk->image = image.value();
    targets.insert(running.target);
  }
  return targets;
}

}  // namespace clusterd::backup
