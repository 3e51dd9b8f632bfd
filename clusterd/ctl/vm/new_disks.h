// Examines and creates the disks of a new VM. An image may come from anywhere, so qemu-img runs in
// a sandbox that has only the system's programs and the files of that call. This needs root.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/result.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

struct ImageFile {
  std::string path;  // absolute; a link such as /dev/VG/LV is kept, because its target varies
  std::string format = "qcow2";
  std::uint64_t size = 0;  // as the guest sees it
  bool block_device = false;
};

enum class ImageAccess : std::uint8_t { read, write };

// Examines `argument`, which is a path with an optional prefix "raw:" or "qcow2:". Rejects other
// formats, an image that refers to another file, and one whose current use excludes `access`.
[[nodiscard]] std::variant<ImageFile, Notice> examine_image(const std::string& argument,
                                                            ImageAccess access);

// Returns whether both paths exist on this node and lead to the same file or block device.
[[nodiscard]] bool is_same_image(const std::string& first, const std::string& second);

// The paths of the user's files. Each is optional.
struct CloudInitFiles {
  std::string user_data;
  std::string network_config;
  std::string ssh_keys;
};

// Returns the content of an ISO image for cloud-init's NoCloud data source. Fails if a file is
// unreadable, if `ssh_keys` has a private key or no key, or if xorriso fails.
[[nodiscard]] std::variant<std::string, Notice> make_cloud_init_seed(const CloudInitFiles& files,
                                                                     const std::string& host_name,
                                                                     const std::string& instance);

// Creates files durably with mode 0600, and records them for removal. It never opens an existing
// regular file for writing. A file whose creation has failed midway is also recorded.
class CreatedFiles {
 public:
  // Writes a file, and creates its missing directories.
  [[nodiscard]] Status write(const std::string& path, std::string_view content);
  // Creates the qcow2 image `disk`, as a copy of `source` or else empty, and shows the progress.
  // Also fails if the copy stalls, or on SIGINT, SIGTERM or SIGHUP. If `disk` is a block device,
  // it must contain only zeros. It receives the raw data, and is not recorded.
  [[nodiscard]] Status create_disk(const Options& options, const ImageFile& disk,
                                   const std::optional<ImageFile>& source);
  // Removes the recorded files, and returns a notice for each one that remains.
  [[nodiscard]] std::vector<Notice> remove_all();

 private:
  std::vector<std::string> paths_;
};

}  // namespace clusterd::ctl
