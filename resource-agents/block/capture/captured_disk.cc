#include "resource-agents/block/capture/captured_disk.h"

#include <utility>

#include "resource-agents/block/capture/stopped_changes.h"

namespace clusterd::block {

SourceDisk pass_disk(const CapturedDisk& disk, std::vector<int>& descriptors) {
  SourceDisk source{disk.target, disk.export_name, {}, disk.bases};
  for (const Descriptor& connection : disk.connections) {
    source.sockets.push_back(3 + static_cast<int>(descriptors.size()));
    descriptors.push_back(connection.get());
  }
  return source;
}

Status ServedImages::add(const JobContext& context, DiskImage image,
                         std::map<std::string, std::string> bases, const ChangeRecord& record) {
  if (const DiskChanges* changes = bases.empty() ? nullptr : proven_changes(record, image)) {
    auto overlay = with_bitmaps(context, image, *changes);
    if (!overlay) return overlay.error();
    image = std::move(overlay).value();
  }
  image.options["force-share"] = true;
  std::vector<std::string> arguments{"--read-only"};
  for (const auto& [point, bitmap] : bases) arguments.push_back("--bitmap=" + bitmap);
  auto server = DiskServer::start(context, image, arguments);
  if (!server) return server.error();
  servers_.push_back(std::move(server).value());
  disks_.push_back({image.target, "", std::move(bases), {}});
  return ok_status();
}

Result<std::vector<CapturedDisk>> ServedImages::connect(int connections) {
  for (std::size_t i = 0; i < disks_.size(); ++i) {
    for (int made = 0; made < connections; ++made) {
      auto connection = connect_socket(servers_[i].socket());
      if (!connection) return connection.error();
      disks_[i].connections.push_back(std::move(connection).value());
    }
  }
  return Result<std::vector<CapturedDisk>>(std::exchange(disks_, {}));
}

}  // namespace clusterd::block
