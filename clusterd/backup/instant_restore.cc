#include "clusterd/backup/instant_restore.h"

#include <fmt/core.h>

#include <pugixml.hpp>
#include <sstream>
#include <thread>

#include "clusterd/backup/freeze.h"
#include "clusterd/backup/instant_overlays.h"
#include "clusterd/backup/restore_writer.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/operations/instant_disks.h"

namespace clusterd::backup {
namespace {

// How long the copy waits for the guest's agent. The VM cannot move until the copy has ended, so a
// guest without a working agent must not delay it for long.
constexpr Duration kBootPrecedence{60'000};
constexpr Duration kBootPoll{100};

// The copy would take the repository's bandwidth and the host's processors from the boot.
void await_boot(const block::JobContext& context, VmId vm) {
  const auto deadline = libvirt::Clock::now() + kBootPrecedence;
  while (libvirt::Clock::now() < deadline && !context.cancelled() &&
         agent_is_starting(context.session, vm)) {
    std::this_thread::sleep_for(kBootPoll);
  }
}

// Returns a context whose waits also keep the server of the point running.
block::JobContext while_serving(const block::JobContext& context, const SourcePoint& point) {
  block::JobContext serving = context;
  serving.cancelled = [&context, &point] {
    point.keep_serving();
    return context.cancelled();
  };
  return serving;
}

}  // namespace

RestoreFailure check_take_overlays(const Destinations& disks, const RestoreTask& task) {
  for (const block::Destination& disk : disks) {
    if (task.has_exclusive_resource && !disk.is_file()) {
      return failed_job(
          BackupError::disk_failed,
          fmt::format("the overlay of the disk {} would exist only on this node, and "
                      "the VM has an exclusive resource that can move to another one. "
                      "Restore the VM without --instant",
                      disk.image.target));
    }
    if (disk.takes_overlay) continue;
    return failed_job(BackupError::disk_failed,
                      fmt::format("the disk {} is shareable, passed through, or a raw LUKS "
                                  "disk outside a file. Restore the VM without --instant",
                                  disk.image.target));
  }
  return std::nullopt;
}

RestoreFailure create_overlays(block::JobContext& context, const RunBackupJob& request,
                               const SourcePoint& point, const Destinations& disks) {
  const InstantOverlays overlays(context, request.vm.id, request.restore->since);
  std::ostringstream elements;
  for (const block::Destination& disk : disks) {
    // The second step overwrites, so a disk that must be new is created now (D8).
    if (!disk.overwrite) {
      const auto created = block::prepare_destination(context, disk, point.size_of(disk));
      if (!created) return failure_of(created);
    }
    // QEMU merges an overlay only into a disk of the same size.
    const auto size = block::check_destination(disk, point.size_of(disk));
    if (!size) return failure_of(size);
    const std::string path = overlays.path(disk);
    const auto created = block::create_image(context, disk.as_overlay(path), size.value());
    if (!created) return failure_of(created);
    pugi::xml_document element;
    element.load_string(disk.xml.c_str());
    block::attach_overlay(element.first_child(), path, point.server().socket(point.saved_as(disk)));
    element.print(elements);
  }
  return failure_of(
      libvirt::record_instant_disks(context.options.run_dir, request.vm.id, elements.str()),
      BackupError::other);
}

RestoreFailure complete_instant_restore(block::JobContext& context, const RunBackupJob& request,
                                        SourcePoint& point, const std::string& xml,
                                        const Destinations& disks, bool has_guest) {
  const InstantOverlays overlays(context, request.vm.id, request.restore->since);
  const auto unused = overlays.settle(disks);
  if (!unused) return failure_of(unused);
  Destinations pending;
  Destinations unwritten;
  for (const block::Destination& disk : disks) {
    const auto state = overlays.state(disk);
    if (!state) return failure_of(state);
    if (state.value() == InstantOverlays::State::missing) {
      return failed_job(BackupError::overlay_missing,
                        fmt::format("the guest's writes are in {}, which this node does not have",
                                    overlays.path(disk)));
    }
    if (state.value() == InstantOverlays::State::merged) continue;
    pending.push_back(disk);
    if (unused.value().contains(disk.image.target)) unwritten.emplace_back(disk).overwrite = true;
  }
  if (!pending.empty()) {
    block::JobContext copying = has_guest ? while_serving(context, point) : context;
    const auto access = has_guest ? SourcePoint::Access::served : SourcePoint::Access::direct;
    if (auto failed = point.open(access, xml, disks)) return failed;
    if (has_guest) await_boot(copying, request.vm.id);
    RestoreWriter writer(copying, point, unwritten);
    if (auto failed = writer.stage_replacements()) return failed;
    if (auto failed = writer.overwrite()) return failed;
    const InstantOverlays merging(copying, request.vm.id, request.restore->since);
    if (auto failed = failure_of(merging.merge(pending))) return failed;
  }
  point.release();
  return std::nullopt;
}

}  // namespace clusterd::backup
