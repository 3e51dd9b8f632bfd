#include "clusterd/backup/restore_destination.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <map>
#include <pugixml.hpp>
#include <sstream>

#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/domain/device.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/source.h"
#include "resource-agents/block/image/restored_devices.h"

namespace clusterd::backup {
namespace {

constexpr int kRestoreConnections = 5;  // see mover::TargetDisk::sockets

// Returns the <disk> as the destination of libvirt's block copy, which does not accept a volume.
std::string copy_destination(pugi::xml_node disk, const block::DiskImage& image) {
  // Unless the engine is named, libvirt 11.3 and 12.9 open a raw LUKS image without its cipher.
  pugi::xml_node encryption = domain::encryption_of(disk);
  if (!encryption.attribute("engine")) encryption.append_attribute("engine") = "qemu";
  if (std::string_view(disk.attribute("type").value()) == "volume") {
    disk.attribute("type") = block::is_block_device(image) ? "block" : "file";
    disk.child("source").remove_attributes();
    disk.child("source").append_attribute(block::is_block_device(image) ? "dev" : "file") =
        image.path.c_str();
  }
  std::ostringstream text;
  disk.print(text, "", pugi::format_raw);
  return text.str();
}

}  // namespace

Result<std::vector<block::Destination>> find_destinations(libvirt::Session& session,
                                                          const std::string& xml,
                                                          const RestoreOrder& order) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  const pugi::xml_node root = document.child("domain");
  auto signatures = domain::read_signatures(root);
  std::vector<block::Destination> found;
  for (const block::WritableDisk& disk : block::writable_disks(xml)) {
    const auto ordered = order.disks.find(disk.target);
    if (ordered == order.disks.end()) continue;
    pugi::xml_node element = root.child("devices").find_child([&](pugi::xml_node node) {
      return std::string_view(node.name()) == "disk" &&
             node.child("target").attribute("dev").value() == disk.target;
    });
    const auto device = domain::read_device(element);
    if (!device || signatures[device->key].source != ordered->second.source) {
      return Error{fmt::format("the disk {} is no longer {}", disk.target, ordered->second.source)};
    }
    if (const Status safe = block::check_stays_encrypted(block::isolate_disk(xml, disk.target));
        !safe) {
      return Error{safe.error().message + ", or restore a copy with --as"};
    }
    element.remove_child("backingStore");
    std::ostringstream unchained;
    root.print(unchained, "", pugi::format_raw);
    auto image = block::find_disk_image(session, unchained.str(), disk.target);
    if (!image) return image.error();
    found.push_back(
        {image.value(), copy_destination(element, image.value()), ordered->second.overwrite});
    found.back().takes_overlay = !disk.shared && !disk.passthrough &&
                                 (found.back().is_file() || !image.value().is_raw_luks());
  }
  if (found.size() != order.disks.size()) return Error{"the VM no longer has all disks to restore"};
  return found;
}

Status check_room_in_place(const std::vector<block::Destination>& disks,
                           const mover::Verified& data) {
  constexpr std::uint64_t kDataPerMetadataByte = 4096;
  struct Room {
    std::string path;
    std::uint64_t available = 0;
    std::uint64_t needed = 0;
  };
  std::map<dev_t, Room> rooms;  // the disks may share one file system
  for (const block::Destination& disk : disks) {
    const auto bytes = data.allocated.find(disk.image.target);
    if (disk.image.format == "raw" || bytes == data.allocated.end()) continue;
    const block::ActingAs acting(disk.image.user);
    const Descriptor file(::open(disk.image.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    struct stat status {};
    struct statvfs space {};
    if (!file || ::fstat(file.get(), &status) != 0 || ::fstatvfs(file.get(), &space) != 0) continue;
    Room& room = rooms[disk.is_file() ? status.st_dev : status.st_rdev];
    if (disk.is_file()) {
      if (room.path.empty()) room.available = space.f_bavail * space.f_frsize;
      room.available += static_cast<std::uint64_t>(status.st_blocks) * 512;
    } else {
      room.available = static_cast<std::uint64_t>(::lseek(file.get(), 0, SEEK_END));
    }
    room.path = disk.image.path;
    room.needed += bytes->second + bytes->second / kDataPerMetadataByte;
  }
  for (const auto& [device, room] : rooms) {
    if (room.available >= room.needed) continue;
    return Error{
        fmt::format("the storage of {} has room for {} bytes, but the restore point needs {}. "
                    "Provide more space, or restore to another disk",
                    room.path, room.available, room.needed)};
  }
  return ok_status();
}

mover::Outcome<mover::Restored> write_point(const block::JobContext& context,
                                            const mover::Repository& repository,
                                            const std::vector<block::Destination>& disks,
                                            mover::Restore request) {
  const auto failed = [](const Error& error) {
    return mover::Failure{mover::FailureCode::target_failed, error.message};
  };
  std::vector<block::DiskServer> servers;
  for (const block::Destination& disk : disks) {
    auto server = block::DiskServer::start(context, disk.image, {"--discard=unmap"});
    if (!server) return failed(server.error());
    servers.push_back(std::move(server).value());
  }
  mover::MoverOptions options = mover_options(context);
  std::vector<Descriptor> connections;
  for (std::size_t disk = 0; disk < disks.size(); ++disk) {
    for (int count = 0; count < kRestoreConnections; ++count) {
      auto connection = block::connect_socket(servers[disk].socket());
      if (!connection) return failed(connection.error());
      request.disks[disk].sockets.push_back(3 + static_cast<int>(options.descriptors.size()));
      options.descriptors.push_back(connections.emplace_back(std::move(connection).value()).get());
    }
  }
  auto outcome = mover::run_mover(repository, std::move(request), options, context.cancelled);
  if (std::holds_alternative<mover::Failure>(outcome)) return outcome;
  connections.clear();
  for (block::DiskServer& server : servers) {
    if (const Status closed = server.stop(); !closed) return failed(closed.error());
  }
  return outcome;
}

Result<bool> seed_disks(const block::JobContext& context, const RepositoryAccess& access, VmId vm,
                        const block::ProvideDisk& provide) {
  const mover::Repository repository = mover::repository_of(access);
  const auto read = mover::run_mover(repository, mover::ReadPoint{vm.str(), ""},
                                     mover_options(context), context.cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&read)) {
    if (failure->code == mover::FailureCode::point_missing) return false;
    return Error{failure->message};
  }
  const auto& point = std::get<mover::PointContent>(read);
  mover::Restore request{vm.str(), point.point.id, {}, point.point.snapshot};
  std::vector<block::Destination> destinations;
  for (const mover::ManifestDisk& disk : point.manifest.disks) {
    const auto listed = std::ranges::find_if(point.point.disks, [&](const PointDisk& one) {
      return one.state == PointDiskState::stored && one.target == disk.target;
    });
    const DiskId id = listed == point.point.disks.end() ? DiskId() : listed->id;
    const auto destination = provide(id, disk.target, disk.size);
    if (!destination) return destination.error();
    if (!destination.value()) continue;
    destinations.push_back(*destination.value());
    request.disks.push_back({disk.target, {}, true, {}});
  }
  if (destinations.empty()) return true;
  const auto written = write_point(context, repository, destinations, request);
  if (const auto* failure = std::get_if<mover::Failure>(&written)) return Error{failure->message};
  return true;
}

}  // namespace clusterd::backup
