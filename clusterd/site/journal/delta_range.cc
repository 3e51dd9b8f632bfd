#include "clusterd/site/journal/delta_range.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::site {

DeltaRange::DeltaRange(const DeltaLog& log, std::uint64_t point) {
  const JournalContent& content = log.content();
  request_.directory = log.delta_directory();
  request_.key = log.part_key();
  request_.base = content.record.base.disks;
  if (point < content.record.touched && content.record.reversal) {
    request_.base = content.record.reversal->from;
    request_.deltas = content.record.reversal->deltas;
  }
  for (std::uint64_t from = content.record.applied, to = from; from != point; from = to) {
    to = from < point ? from + 1 : from - 1;
    const PointRecord& next = content.at(to);
    if (next.length == 0 && next.disks == content.at(from).disks) continue;
    const std::string name = to > from ? std::to_string(to) : undo_name(from);
    request_.deltas.push_back({name, next.length, next.disks});
  }
}

bool DeltaRange::resizes(const std::string& id) const {
  const auto size_in = [&](const DiskSizes& disks) {
    return disks.contains(id) ? disks.at(id) : 0;
  };
  return std::ranges::any_of(request_.deltas, [&](const DeltaFile& delta) {
    return size_in(delta.disks) != size_in(request_.base);
  });
}

std::uint64_t DeltaRange::last_size(const std::string& id) const {
  std::uint64_t size = 0;
  for (const DeltaFile& delta : request_.deltas) {
    if (delta.disks.contains(id)) size = delta.disks.at(id);
  }
  return size;
}

Result<std::optional<std::uint64_t>> DeltaRange::find_damage(
    const block::JobContext& context) const {
  if (!changes_disks()) return std::optional<std::uint64_t>();
  const ReplicatorResult result = run(context, {});
  if (result.damaged && *result.damaged < request_.deltas.size()) {
    return std::optional<std::uint64_t>(std::stoull(request_.deltas[*result.damaged].name));
  }
  if (!result.status) return result.status.error();
  return std::optional<std::uint64_t>();
}

Result<bool> DeltaRange::record_undo(const block::JobContext& context, const DiskSockets& disks,
                                     std::uint64_t applied, const std::vector<Descriptor>& files,
                                     std::uint64_t limit) const {
  DeltaRange recording = *this;
  recording.request_.undo_limit = limit;
  for (const DeltaFile& delta : request_.deltas) {
    recording.request_.undo.push_back(files.at(std::stoull(delta.name) - applied - 1).get());
  }
  const ReplicatorResult result = recording.run(context, disks);
  if (result.status || result.exceeds_limit) return result.status.ok();
  return result.status.error();
}

Status DeltaRange::apply(const block::JobContext& context, const DiskSockets& disks) const {
  return changes_disks() ? run(context, disks).status : ok_status();
}

Result<HashPage> DeltaRange::hash(const block::JobContext& context, const DiskSockets& disk,
                                  const HashRange& range) const {
  const Descriptor file(::memfd_create("hashes", MFD_CLOEXEC));
  if (!file) return system_error("cannot create a file for hashes", errno);
  if (const Status done = run(context, disk, file.get(), range).status; !done) return done.error();
  std::string bytes(2 * kHashesPerPage * sizeof(BlockHash), '\0');
  const ssize_t count = ::pread(file.get(), bytes.data(), bytes.size(), 0);
  if (count < 0) return system_error("cannot read the hashes", errno);
  bytes.resize(static_cast<std::size_t>(count));
  auto page = from_bytes<HashPage>(bytes);
  if (!page) return Error{"clusterd-replicator has written invalid hashes"};
  return std::move(*page);
}

ReplicatorResult DeltaRange::run(const block::JobContext& context, const DiskSockets& disks,
                                 int hashes, const HashRange& range) const {
  std::vector<int> descriptors;
  const auto pass = [&](int descriptor) {
    descriptors.push_back(descriptor);
    return 2 + static_cast<int>(descriptors.size());
  };
  if (context.lock_fd >= 0) pass(context.lock_fd);
  ApplyRequest request = request_;
  for (int& file : request.undo) file = pass(file);
  std::vector<Descriptor> connections;
  for (const auto& [id, socket] : disks) {
    auto connection = block::connect_socket(socket);
    if (!connection) return {connection.error()};
    ApplyTarget& passed = request.targets[id];
    passed.socket = pass(connections.emplace_back(std::move(connection).value()).get());
    if (hashes >= 0) passed.hashes = pass(hashes);
    passed.range = range;
  }
  return run_replicator(
      "apply", to_bytes(request), descriptors, context.options.stall_timeout, [&] {
        return context.cancelled() ? Error{"clusterd-replicator was interrupted"} : ok_status();
      });
}

}  // namespace clusterd::site
