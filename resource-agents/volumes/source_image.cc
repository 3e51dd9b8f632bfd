#include "resource-agents/volumes/source_image.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/volumes/volume_store.h"

namespace clusterd::volumes {
namespace {

constexpr Duration kSeedTimeout = std::chrono::minutes(1);
constexpr Duration kShortestSpacePause{100};
// Measuring the free space takes at most this fraction of the time, because it is slow on Ceph.
constexpr int kSpaceDutyDivisor = 10;

// Returns the file as a raw image, with the user that may read it.
Result<block::DiskImage> locate_image(const block::JobContext& context, const std::string& path) {
  const std::filesystem::path file(path);
  auto found = find_volume(context.session, {.directory = file.parent_path()}, "image", "");
  if (!found) return found;
  block::DiskImage image = std::move(found).value();
  const block::ActingAs acting(image.user);
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0) {
    const Error error = system_error("cannot find " + path, errno);
    if (!path.starts_with("/tmp/") && !path.starts_with("/var/tmp/")) return error;
    return Error{error.message + ". The daemon has its own /tmp and /var/tmp"};
  }
  if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
    return Error{path + " is neither a file nor a block device"};
  }
  image.path = path;
  image.options["file"] = {{"driver", S_ISBLK(status.st_mode) ? "host_device" : "file"},
                           {"filename", path}};
  image.confinement = block::Confinement::read_only;
  return image;
}

// Sets the format of the image, and returns its size.
Result<std::uint64_t> probe_image(const block::JobContext& context, block::DiskImage& image) {
  const std::string& path = image.path;
  // QEMU would take these for raw disks.
  for (const char* suffix : {".bz2", ".gz", ".ova", ".tar", ".vma", ".xz", ".zip", ".zst"}) {
    if (path.ends_with(suffix)) return Error{path + " is an archive. Unpack it first"};
  }
  const auto info =
      block::query_qemu_img(context, image, "info", {path.ends_with(".raw") ? image.name() : path});
  if (!info) return info.error();
  try {
    image.format = info.value().at("format").get<std::string>();
    if (image.format != "raw" && image.format != "qcow2") {
      return Error{path + " has the format " + image.format +
                   ". Convert it with `qemu-img convert -O qcow2`"};
    }
    if (const Status alone = check_standalone(info.value(), path); !alone) return alone.error();
    image.options["driver"] = image.format;
    if (image.format == "qcow2") image.options["backing"] = nullptr;
    return info.value().at("virtual-size").get<std::uint64_t>();
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()}.in("qemu-img info has an invalid output");
  }
}

std::string part_of(const nlohmann::json& options, std::uint64_t begin, std::uint64_t end) {
  const nlohmann::json part = {
      {"driver", "raw"}, {"offset", begin}, {"size", end - begin}, {"file", options}};
  return "json:" + part.dump();
}

}  // namespace

Status check_image_present(const block::JobContext& context, const std::string& path) {
  const auto image = locate_image(context, path);
  return image ? ok_status() : image.error();
}

Status check_standalone(const nlohmann::json& info, const std::string& path) {
  for (const char* key : {"/backing-filename", "/format-specific/data/data-file"}) {
    const nlohmann::json::json_pointer other(key);
    if (info.contains(other)) return Error{path + " refers to the file " + info.at(other).dump()};
  }
  return ok_status();
}

Result<SourceImage> SourceImage::open(const block::JobContext& context, const std::string& path) {
  auto located = locate_image(context, path);
  if (!located) return located.error();
  block::DiskImage image = std::move(located).value();
  if (const Status idle = block::check_not_written(image); !idle) return idle.error();
  const auto size = probe_image(context, image);
  if (!size) return size.error();
  if (size.value() == 0) return Error{path + " is empty"};
  auto server = block::DiskServer::start(context, image, {"--read-only"});
  if (!server) return server.error();
  return SourceImage(context, std::move(server).value(), size.value());
}

Result<SourceImage> SourceImage::pack_seed(const block::JobContext& context,
                                           const std::map<std::string, std::string>& files) {
  // Other users can enter the job's directory.
  const std::string directory = context.directory + "/seed";
  const std::string image = directory + "/seed.raw";
  if (::mkdir(directory.c_str(), 0700) != 0)
    return system_error("cannot create " + directory, errno);
  std::vector<std::string> command{"xorriso", "-no_rc",  "-as",   "mkisofs", "-quiet", "-volid",
                                   "cidata",  "-joliet", "-rock", "-output", image};
  for (const auto& [name, content] : files) {
    const std::string& path = command.emplace_back(directory + "/" + name);
    auto file = File::open(path, O_WRONLY | O_CREAT | O_EXCL);
    if (!file) return file.error();
    if (const Status written = file.value().write_at(0, content); !written) return written.error();
  }
  const auto packed = run_tool(command, kSeedTimeout, ToolStderr::captured, {context.lock_fd});
  if (!packed) return packed.error().in("cloud-init data needs the package xorriso");
  if (!packed.value().succeeded) return Error{last_lines(packed.value().output, 300)};
  return open(context, image);
}

// The clusters of a qcow2 snapshot and its tables stay in place while the guest writes.
Result<SourceImage> SourceImage::open_snapshot(const block::JobContext& context,
                                               const CloneSource& source) {
  auto found = find_volume(context.session, source.pool, source.volume.name, "");
  if (!found) return found.error();
  block::DiskImage image = std::move(found).value();
  std::vector<std::string> arguments{"--read-only"};
  if (source.pool.rbd) {
    image.options["file"]["snapshot"] = source.tag;
  } else {
    image.options["backing"] = nullptr;
    image.options["force-share"] = true;
    image.confinement = block::Confinement::read_only;
    arguments.push_back("--load-snapshot=snapshot.name=" + source.tag);
  }
  auto server = block::DiskServer::start(context, image, arguments);
  const auto served =
      server ? block::inspect_image(context, server.value().as_image()) : server.error();
  if (!served) return served.error().in("cannot read the snapshot of " + source.volume.str());
  // QEMU serves a qcow2 snapshot with the present size of the image.
  if (served.value().size < source.size) {
    return Error{source.volume.str() + " is now smaller than its snapshot. Start its VM once, so " +
                 "that the disk grows to its declared size"};
  }
  SourceImage opened(context, std::move(server).value(), source.size);
  opened.snapshot_ = source;
  if (!source.pool.rbd && served.value().size == source.size) opened.file_ = std::move(image);
  return Result<SourceImage>(std::move(opened));
}

Status SourceImage::copy(const block::DiskImage& device, std::uint64_t begin,
                         std::uint64_t end) const {
  if (begin >= end) return ok_status();
  // The page cache of a shared device would be outdated on the next node.
  return convert(context_, {"-t", "none", part_of(server_.as_image().options, begin, end)}, device,
                 begin, end);
}

Status SourceImage::fill(const block::DiskImage& target,
                         const std::function<Result<FreeSpace>()>& measure) const {
  Status room = ok_status();
  libvirt::Clock::time_point due;
  const auto check_room = [&] {
    const auto begun = libvirt::Clock::now();
    const auto space = measure();
    if (!space) {
      room = space.error();
    } else if (const auto shortage =
                   describe_shortage(space.value(), context_.options.min_free_space)) {
      room = Error{"the storage has too little space for the image: " + *shortage +
                   ". Add space, or lower min_free_space in clusterd.yaml"};
    }
    const auto now = libvirt::Clock::now();
    due = now + std::max(kShortestSpacePause,
                         std::chrono::ceil<Duration>(kSpaceDutyDivisor * (now - begun)));
  };
  block::JobContext watched = context_;
  watched.cancelled = [&] {
    if (room && libvirt::Clock::now() >= due) check_room();
    return !room || context_.cancelled();
  };
  const auto uid_of = [](const block::DiskImage& image) {
    return image.user ? image.user->uid : 0;
  };
  block::DiskImage written = target;
  std::vector<std::string> arguments{"-t", "writeback", "--target-is-zero"};
  // The file may have changed since it was checked, so root opens it again only in a sandbox.
  if (file_ && target.confinement == block::Confinement::writable &&
      uid_of(*file_) == uid_of(target)) {
    // With -C, a file system that has reflinks shares the blocks between both files.
    arguments.insert(arguments.end(),
                     {"-C", "-l", "snapshot.name=" + snapshot_->tag, file_->name()});
    written.inputs.push_back(file_->path);
  } else {
    arguments.push_back(part_of(server_.as_image().options, 0, size_));
  }
  check_room();
  const Status copied = room ? convert(watched, std::move(arguments), written, 0, size_) : room;
  if (copied) check_room();
  return room ? copied : room;
}

Status SourceImage::convert(const block::JobContext& context, std::vector<std::string> arguments,
                            const block::DiskImage& target, std::uint64_t begin,
                            std::uint64_t end) const {
  const std::string directory = std::filesystem::path(server_.socket()).parent_path();
  for (const std::string& path : {server_.socket(), directory}) {
    if (!target.user || ::chown(path.c_str(), target.user->uid, target.user->gid) == 0) continue;
    return system_error("cannot give " + path + " to QEMU's user", errno);
  }
  arguments.insert(arguments.begin(), {"-p", "-n", "-O", "raw"});
  arguments.push_back(part_of(target.options, begin, end));
  const auto show = [&](std::string_view output) {
    unsigned percent = 0;
    if (std::sscanf(std::string(output).c_str(), " (%3u", &percent) != 1) return;
    context.progress(begin + (end - begin) / 100 * percent, size_);
  };
  const auto copied = block::run_qemu_img(context, target, "convert", arguments, show);
  return copied ? ok_status() : copied.error();
}

}  // namespace clusterd::volumes
