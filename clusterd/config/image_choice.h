// Which file does the path of an image stand for? It can lead to another one on each host.
#pragma once

#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <variant>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/hardware.h"
#include "clusterd/model/config/image.h"

namespace clusterd::config {

// Returns the answer whose `fingerprint` the order must carry, or why the image cannot be copied.
// `answers` are those of the nodes that have checked `path`, by name. The user means `local`, which
// is the file that clusterctl has found there. Without one, it is that of `origin`, the node that
// has received the command, and otherwise the one that all other nodes with such a file agree on.
//
// The result has the cause `undetermined` if no node has examined that file, although one may have
// it. Its fingerprint is then `local`, if there is one.
[[nodiscard]] std::variant<ImageAnswer, Notice> choose_image(
    const std::string& path, const std::map<std::string, ImageAnswer>& answers, bool all_answered,
    const std::string& origin, const std::optional<ImageFingerprint>& local);

// Returns an absolute path without `.` and `..` to the file that the kernel would open. It keeps
// symbolic links, except for one that `..` follows.
[[nodiscard]] std::string absolute_image_path(const std::filesystem::path& path);

// Returns why the disk cannot have its `format`. Precondition: it has its `volume`, in `pool`.
[[nodiscard]] std::optional<Notice> check_disk_format(const DeclaredDisk& disk,
                                                      const StoragePool& pool);

}  // namespace clusterd::config
