#include "resource-agents/site/journal/delta_range.h"

#include <fcntl.h>

#include <algorithm>
#include <charconv>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/memory_file.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::site {
namespace {

constexpr Duration kApplierPoll{50};
constexpr std::size_t kMaxApplierOutput = 4096;

std::uint64_t leading_number(const std::string& text) {
  std::uint64_t number = UINT64_MAX;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

}  // namespace

DeltaRange::DeltaRange(const DeltaLog& log, std::uint64_t last)
    : directory_(log.delta_directory()) {
  const JournalContent& content = log.content();
  request_.base = content.record.base.disks;
  for (std::uint64_t number = content.record.applied + 1; number <= last; ++number) {
    const PointRecord& delta = content.at(number);
    if (delta.length == 0 && delta.disks == content.at(number - 1).disks) continue;
    request_.deltas.push_back({std::to_string(number), delta.length, delta.disks});
  }
}

bool DeltaRange::resizes(const std::string& target) const {
  const auto size_in = [&](const DiskSizes& disks) {
    return disks.contains(target) ? disks.at(target) : 0;
  };
  return std::ranges::any_of(request_.deltas, [&](const DeltaFile& delta) {
    return size_in(delta.disks) != size_in(request_.base);
  });
}

Result<std::optional<std::uint64_t>> DeltaRange::find_damage(
    const block::JobContext& context) const {
  if (!changes_disks()) return std::optional<std::uint64_t>();
  const auto ended = run(context, {}, {});
  if (ended && ended.value().status == kDamagedDeltaStatus) {
    const std::uint64_t position = leading_number(ended.value().output);
    if (position < request_.deltas.size()) {
      return std::optional(leading_number(request_.deltas[position].name));
    }
  }
  if (const Status sound = succeeded(ended); !sound) return sound.error();
  return std::optional<std::uint64_t>();
}

Status DeltaRange::apply(const block::JobContext& context, const DiskSockets& disks) const {
  return changes_disks() ? succeeded(run(context, disks, {})) : ok_status();
}

Result<HashFiles> DeltaRange::hash(const block::JobContext& context,
                                   const DiskSockets& disks) const {
  HashFiles files;
  for (const auto& disk : disks) {
    std::string path = context.directory + "/hashes-XXXXXX";
    const Descriptor& file = files[disk.first] = Descriptor(::mkostemp(path.data(), O_CLOEXEC));
    if (!file || ::unlink(path.c_str()) != 0) return system_error("cannot create " + path, errno);
  }
  if (const Status done = succeeded(run(context, disks, files)); !done) return done.error();
  return Result<HashFiles>(std::move(files));
}

Status DeltaRange::succeeded(const Result<Ended>& ended) {
  if (!ended) return ended.error();
  if (ended.value().status == 0) return ok_status();
  return Error{sanitize_line(ended.value().output)}.in("clusterd-replicator has failed");
}

Result<DeltaRange::Ended> DeltaRange::run(const block::JobContext& context,
                                          const DiskSockets& disks, const HashFiles& hashes) const {
  SpawnRequest spawn{.command = {sibling_program("clusterd-replicator"), "apply"}};
  const auto pass = [&](int descriptor) {
    spawn.pass_fds.push_back(descriptor);
    return 2 + static_cast<int>(spawn.pass_fds.size());
  };
  if (context.lock_fd >= 0) pass(context.lock_fd);
  const Descriptor directory(::open(directory_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!directory) return system_error("cannot open " + directory_, errno);
  ApplyRequest request = request_;
  request.directory = pass(directory.get());
  std::vector<Descriptor> connections;
  for (const auto& [target, socket] : disks) {
    auto connection = block::connect_socket(socket);
    if (!connection) return connection.error();
    ApplyTarget& passed = request.targets[target];
    passed.socket = pass(connections.emplace_back(std::move(connection).value()).get());
    if (hashes.contains(target)) passed.hashes = pass(hashes.at(target).get());
  }
  const Descriptor input = file_in_memory(to_bytes(request));
  if (!input) return system_error("cannot pass a request to clusterd-replicator", errno);
  spawn.input_fd = input.get();
  auto spawned = ChildProcess::spawn(spawn);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  ChildProcess& process = std::get<ChildProcess>(spawned);
  std::string output;
  const auto collect = [&](std::string_view more) {
    output += more.substr(0, kMaxApplierOutput - output.size());
  };
  while (!context.cancelled() && process.exit_fd() >= 0) {
    const auto ended = process.wait(kApplierPoll, collect);
    if (!ended) continue;
    if (!ended->by_signal) return Ended{ended->code, output};
    return Error{"clusterd-replicator was killed by the signal " + std::to_string(ended->code)};
  }
  return Error{"clusterd-replicator was interrupted"};
}

}  // namespace clusterd::site
