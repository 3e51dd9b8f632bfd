#include "resource-agents/volumes/dependents.h"

#include <sys/sysmacros.h>

#include <cerrno>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <string_view>
#include <system_error>

#include "clusterd/os/file.h"
#include "clusterd/os/image_header.h"
#include "clusterd/os/mounts.h"

namespace clusterd::volumes {
namespace {

constexpr int kLongestChain = 1000;  // libvirt opens 200 images
constexpr unsigned kMajorOfDrbd = 147;

template <class Call>
bool retry_as(const StorageUser& user, Call call) {
  if (call()) return true;
  if ((errno != EACCES && errno != EPERM) || !user) return false;
  int error = 0;
  {
    const ActingAs acting(user);
    if (call()) return true;
    error = errno;
  }
  errno = error;
  return false;
}

// No file name has a slash, so this equals none.
std::string inode_key(const struct stat& status) {
  if (S_ISBLK(status.st_mode)) return "/" + std::to_string(status.st_rdev);
  return std::to_string(status.st_dev) + "/" + std::to_string(status.st_ino);
}

// Another mount of a file system may give its files other device and inode numbers. Takes two files
// with one name. A copy that has kept its time counts too, which only spares a volume.
bool may_be_one_file(const struct stat& a, const struct stat& b) {
  return a.st_ino == b.st_ino || (a.st_size == b.st_size && a.st_mtim.tv_sec == b.st_mtim.tv_sec &&
                                  a.st_mtim.tv_nsec == b.st_mtim.tv_nsec);
}

// Returns the file that a name in the header of `image` leads to, or an empty string.
std::string path_of_link(const std::string& image, const std::string& name) {
  if (is_path_in_header(name)) return std::filesystem::path(image).parent_path() / name;
  std::string rest = name.substr(name.find(':') + 1);
  if (name.starts_with("file:") || name.starts_with("host_device:")) return rest;
  if (!name.starts_with("json:")) return "";
  const auto options = nlohmann::json::parse(rest, nullptr, false);
  for (const char* key : {"/filename", "/file.filename", "/file/filename", "/file/file/filename"}) {
    const nlohmann::json::json_pointer at(key);
    if (options.contains(at) && options.at(at).is_string()) return options.at(at);
  }
  return "";
}

}  // namespace

std::optional<DependentFinder::File> DependentFinder::find(const std::string& path) const {
  File file;
  const bool found = retry_as(fallback_, [&] {
    std::error_code error;
    const std::filesystem::path real = std::filesystem::canonical(path, error);
    file.name = real.filename();
    errno = error.value();
    return !error && ::stat(real.c_str(), &file.status) == 0;
  });
  return found ? std::optional(file) : std::nullopt;
}

void DependentFinder::add_volume(const VolumeName& volume, const std::string& path) {
  paths_[volume] = path;
  const auto file = path.empty() ? std::nullopt : find(path);
  if (!file) return;
  wanted_.emplace(inode_key(file->status), Wanted{volume, path, *file});
  if (S_ISREG(file->status.st_mode)) wanted_.emplace(file->name, Wanted{volume, path, *file});
}

void DependentFinder::match(const std::string& label, const File& file, const std::string& except) {
  for (const std::string& key : {inode_key(file.status), file.name}) {
    for (auto [one, end] = wanted_.equal_range(key); one != end; ++one) {
      const Wanted& wanted = one->second;
      if (key == file.name && !may_be_one_file(file.status, wanted.file.status)) continue;
      if (wanted.path != except) dependents_.try_emplace(wanted.volume, label);
    }
  }
}

// QEMU has many ways to name a network disk, and all of them have the name of the image as a word.
void DependentFinder::match_text(const std::string& label, const std::string& text,
                                 const std::string& except) {
  const std::string padded = "/" + text + "/";
  const auto separates = [&](std::size_t at) {
    return std::string_view("/:@\"=?,").find(padded[at]) != std::string_view::npos;
  };
  for (const auto& [volume, path] : paths_) {
    if (path == except) continue;
    const std::string& name = volume.name;
    for (auto at = padded.find(name); at != std::string::npos; at = padded.find(name, at + 1)) {
      if (separates(at - 1) && separates(at + name.size())) dependents_.try_emplace(volume, label);
    }
  }
}

std::optional<std::string> DependentFinder::follow(const std::string& label, std::string path) {
  std::set<std::string> visited;  // a guest can write any header to a raw disk, and so form a loop
  for (int depth = 0; depth < kLongestChain && !path.empty(); ++depth) {
    const std::string image = std::exchange(path, "");
    Descriptor file;
    retry_as(fallback_, [&] { return static_cast<bool>(file = open_image(image)); });
    const auto header = file ? read_image_header(file) : std::nullopt;
    if (!header && errno == EINVAL) break;
    if (!header) return system_error("cannot read " + image, errno).message;
    if (header->is_other_format) return image + " is neither a raw nor a qcow2 image";
    for (const std::string* name : {&header->data_file, &header->backing}) {
      if (name->empty()) continue;
      const std::string link = path_of_link(image, *name);
      const auto found = link.empty() ? std::nullopt : find(link);
      // The directory may be mounted only on other nodes. QEMU resolves a relative data file in
      // its working directory.
      if (!found) match_text(label, *name, image);
      if (found) match(label, *found, image);
      if (name != &header->backing || header->backing_format == "raw") continue;
      if (found && !visited.insert(inode_key(found->status)).second) continue;
      if (!found || major(found->status.st_rdev) != kMajorOfDrbd) path = link;
    }
  }
  return std::nullopt;
}

// The engine knows that a VM has a volume under its own path, and also when that ends.
std::optional<std::string> DependentFinder::add_disk(const std::string& label,
                                                     const std::string& path, bool has_header) {
  examined_.insert(path);
  // Opening a mirror would keep its node from changing its role.
  if (path.starts_with("/dev/drbd")) return std::nullopt;
  const auto file = find(path);
  if (!file && errno != ENOENT) return system_error("cannot find " + path, errno).message;
  if (!file) {
    const Status mounted = check_mounted(path);
    return mounted ? "" : mounted.error().message;
  }
  match(label, *file, label);
  if (!has_header || major(file->status.st_rdev) == kMajorOfDrbd) return std::nullopt;
  return follow(label, path);
}

void DependentFinder::add_file(const std::string& path) {
  if (examined_.contains(path)) return;
  const auto file = find(path);
  if (file && major(file->status.st_rdev) != kMajorOfDrbd) follow(path, path);
}

}  // namespace clusterd::volumes
