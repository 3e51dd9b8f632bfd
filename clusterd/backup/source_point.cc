#include "clusterd/backup/source_point.h"

#include <utility>

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/restore_destination.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/operations/instant_disks.h"

namespace clusterd::backup {

SourcePoint::SourcePoint(block::JobContext& context, const RunBackupJob& request)
    : context_(context),
      vm_(request.vm),
      order_(request.restore->order),
      repository_(mover::repository_of(request.repository)),
      server_(context.options, vm_.id, order_.point) {}

RestoreFailure SourcePoint::open(Access access, const std::string& xml, const Destinations& disks) {
  const auto owner = block::qemu_uid(context_.session, xml);
  if (!owner) return failure_of(owner, BackupError::other);
  serve_ = {
      .vm = order_.origin.str(), .point = order_.point, .owner = owner.value(), .exclusive = true};
  auto read = access == Access::served
                  ? server_.ensure(context_, repository_, serve_)
                  : mover::run_mover(repository_, mover::ReadPoint{serve_.vm, serve_.point},
                                     mover_options(context_), context_.cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&read)) return failed_job(*failure);
  content_ = std::move(std::get<mover::PointContent>(read));
  for (const block::Destination& disk : disks) {
    if (content_.manifest.find_disk(saved_as(disk)) != nullptr) continue;
    return failed_job(BackupError::point_not_found,
                      "the restore point has no disk " + saved_as(disk));
  }
  return std::nullopt;
}

const std::string& SourcePoint::saved_as(const block::Destination& disk) const {
  const auto ordered = order_.disks.find(disk.image.target);
  return ordered->second.from.empty() ? ordered->first : ordered->second.from;
}

std::uint64_t SourcePoint::size_of(const block::Destination& disk) const {
  return content_.manifest.find_disk(saved_as(disk))->size;
}

std::uint64_t SourcePoint::space_for(const block::Destination& disk) const {
  if (disk.image.is_raw_luks()) return size_of(disk);
  return content_.manifest.find_disk(saved_as(disk))->data_bytes() +
         block::table_bytes(disk, size_of(disk));
}

mover::Outcome<mover::Verified> SourcePoint::verify(const Destinations& disks) const {
  mover::Verify request{
      .vm = serve_.vm, .point = content_.point.id, .snapshot = content_.point.snapshot};
  for (const block::Destination& disk : disks) request.targets.push_back(saved_as(disk));
  return mover::run_mover(repository_, request, mover_options(context_), context_.cancelled);
}

RestoreFailure SourcePoint::copy_to(const block::JobContext& context, const Destinations& disks,
                                    std::vector<mover::TargetDisk> targets) {
  if (disks.empty()) return std::nullopt;
  const auto written =
      write_point(context, repository_, disks,
                  {serve_.vm, content_.point.id, std::move(targets), content_.point.snapshot});
  if (const auto* failure = std::get_if<mover::Failure>(&written)) return failed_job(*failure);
  copied_.bytes_read += std::get<mover::Restored>(written).bytes_read;
  copied_.bytes_written += std::get<mover::Restored>(written).bytes_written;
  return std::nullopt;
}

void SourcePoint::keep_serving() const {
  if (server_.alive()) return;
  context_.log("Restarting the server of the restore point of " + vm_.name);
  const auto served = server_.ensure(context_, repository_, serve_);
  if (const auto* failure = std::get_if<mover::Failure>(&served)) context_.log(failure->message);
}

void SourcePoint::release() const {
  for (const Status& done :
       {libvirt::forget_instant_disks(context_.options.run_dir, vm_.id), server_.stop()}) {
    if (!done) context_.log(done.error().message);
  }
}

}  // namespace clusterd::backup
