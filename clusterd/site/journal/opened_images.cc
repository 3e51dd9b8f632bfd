#include "clusterd/site/journal/opened_images.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>

#include <chrono>
#include <functional>
#include <map>
#include <string>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/storage_user.h"

namespace clusterd::site {
namespace {

// Returns a text that changes with the content and the permissions of the image, or an empty string
// if there is none. Opening the file makes an NFS client ask its server for these times.
std::string opened_image_stamp(const block::DiskImage& image, OpenedImages::Date now) {
  // A file that is written twice within this time may keep its times.
  constexpr std::chrono::seconds kResolution{2};
  if (image.path.empty() || !image.secrets.empty()) return "";
  const ActingAs acting(image.user);
  const Descriptor file(::open(image.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat status{};
  if (!file || ::fstat(file.get(), &status) != 0 || !S_ISREG(status.st_mode)) return "";
  const auto changed = std::chrono::system_clock::from_time_t(status.st_ctim.tv_sec);
  if (now - changed <= kResolution) return "";
  return fmt::format("{} {} {} {}.{} {}", status.st_dev, status.st_ino, status.st_size,
                     status.st_ctim.tv_sec, status.st_ctim.tv_nsec, image.name());
}

}  // namespace

Status OpenedImages::check(const block::DiskImage& image, Date now,
                           const std::function<Result<bool>()>& open) {
  std::erase_if(opened_, [&](const auto& one) {
    return now < one.second.at || now - one.second.at >= kLifetime;
  });
  const std::string stamp = opened_image_stamp(image, now);
  const auto known = opened_.find(image.path);
  if (known != opened_.end() && known->second.stamp == stamp) return ok_status();
  opened_.erase(image.path);
  const Result<bool> is_alone = open();
  if (!is_alone) return is_alone.error();
  if (is_alone.value() && !stamp.empty()) opened_[image.path] = {stamp, now};
  return ok_status();
}

}  // namespace clusterd::site
