#include "clusterd/backup/files/point_files.h"

#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::files {
namespace {

constexpr const char* kPrivateDirectory = "/run/clusterd-files";
constexpr Duration kMountPoll{10};

bool has_filesystem(const GuestFilesystems& filesystems, const std::string& name) {
  return std::any_of(filesystems.begin(), filesystems.end(),
                     [&](const auto& filesystem) { return filesystem->name == name; });
}

}  // namespace

Result<std::string> enter_private_directory() {
  const std::string options = "mode=0750,gid=" + std::to_string(kParserId);
  if (::unshare(CLONE_NEWNS) != 0 ||
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
      (::mkdir(kPrivateDirectory, 0755) != 0 && errno != EEXIST) ||
      ::mount("tmpfs", kPrivateDirectory, "tmpfs", MS_NOSUID | MS_NODEV, options.c_str()) != 0) {
    return system_error("cannot create a private mount, which needs root", errno);
  }
  return std::string(kPrivateDirectory);
}

PointFiles::PointFiles(const mover::PointServer& server, const std::string& directory,
                       Duration timeout)
    : directory_(directory), options_{directory, directory + "/home", timeout} {
  for (const auto& disk : server.manifest().disks)
    sockets_[disk.target] = server.socket(disk.target);
}

Status PointFiles::open(const std::string& only, bool replay_journal) {
  if (::mkdir(options_.home.c_str(), 0700) != 0 ||
      ::chown(options_.home.c_str(), kParserId, kParserId) != 0) {
    return system_error("cannot create " + options_.home, errno);
  }
  const auto images = attach_images();
  if (!images) return images.error();
  auto found = open_with_sleuthkit(options_, images.value());
  if (!found) return found.error();
  found_ = std::move(found).value();
  if (replay_journal || !is_installed("fls")) {
    for (const auto& filesystem : std::exchange(found_.readable, {})) {
      found_.others[filesystem->name] = filesystem->type;
    }
  }
  if (has_filesystem(found_.readable, only)) found_.others.clear();
  if (!found_.others.empty() && is_installed("guestfish")) {
    if (Status added = add_guestfish(); !added) return added;
  }
  if (has_filesystem(found_.readable, only)) {
    std::erase_if(found_.readable, [&](const auto& each) { return each->name != only; });
    found_.others.clear();
  }
  return ok_status();
}

// nbdfuse only passes blocks on, so it may run as root, which a mount needs.
Result<DiskPaths> PointFiles::attach_images() {
  DiskPaths images;
  for (const auto& [target, socket] : sockets_) {
    const std::string folder = directory_ + "/" + target + ".mount";
    const std::string ready = directory_ + "/" + target + ".pid";
    if (::mkdir(folder.c_str(), 0755) != 0) return system_error("cannot create " + folder, errno);
    images[target] = folder + "/disk";
    auto launched =
        helper::launch(helper::mounting_sandbox(),
                       {.command = {"/usr/bin/nbdfuse", "--readonly", "-o", "allow_other",
                                    "--pidfile", ready, images[target], "--unix", socket}});
    if (!launched) return launched.error();
    images_.push_back(std::move(launched).value());
    std::string output;
    for (Duration waited{0}; ::access(ready.c_str(), F_OK) != 0; waited += kMountPoll) {
      if (images_.back().wait(kMountPoll, [&](std::string_view more) { output += more; }) ||
          waited > options_.timeout) {
        return Error{"nbdfuse (package libnbd-bin) has not started: " + last_lines(output, 300)};
      }
    }
  }
  return images;
}

Status PointFiles::add_guestfish() {
  auto found = open_with_guestfish(options_, sockets_);
  if (!found) return found.error();
  GuestFilesystems filesystems = std::move(found).value();
  for (auto& filesystem : filesystems) {
    if (has_filesystem(found_.readable, filesystem->name) || filesystem->type == "crypto_LUKS") {
      continue;
    }
    found_.others.erase(filesystem->name);
    found_.readable.push_back(std::move(filesystem));
  }
  // The file systems of these volumes have other names.
  std::erase_if(found_.others, [](const auto& volume) {
    return volume.second == "LVM2_member" || volume.second == "linux_raid_member";
  });
  return ok_status();
}

}  // namespace clusterd::files
