// Remembers the replica disks that QEMU's tools have opened, so that the periodic check of an
// unchanged image need not start them again. An activation always does.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::site {

class OpenedImages {
 public:
  using Date = std::chrono::system_clock::time_point;
  // The tools themselves may break, as in an update of the host.
  static constexpr std::chrono::minutes kLifetime{30};

  // Returns the result of `open`, which is true if the image needs no other file. Skips that call
  // if it has returned true before, and the image is still the same readable, unencrypted file.
  [[nodiscard]] Status check(const block::DiskImage& image, Date now,
                             const std::function<Result<bool>()>& open);

 private:
  struct Opened {
    std::string stamp;
    Date at;
  };
  std::map<std::string, Opened> opened_;  // by path
};

}  // namespace clusterd::site
