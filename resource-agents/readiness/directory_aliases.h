// DirectoryAliases recognizes one directory under separate mounts, such as those of two names of a
// server, which give the same file different device numbers (R33).
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <utility>

#include "clusterd/base/digest.h"

namespace clusterd::readiness {

// Any thread may call identify().
class DirectoryAliases {
 public:
  // Returns whether two paths lead to the same directory. It may block.
  using Probe = std::function<bool(const std::string& one, const std::string& other)>;

  // Returns a value that is equal for the file `path` under all mounts: `own`, which identifies it
  // under this mount, or else the one from the mount where it was first checked. `marker` is the
  // content of the directory's marker. A copy has that too, so `probe` decides.
  [[nodiscard]] Digest identify(const std::string& path, Digest marker, Digest own,
                                const Probe& probe);

 private:
  std::mutex mutex_;
  // By marker and directory: the first directory that is the same one.
  std::map<Digest, std::map<std::string, std::string>> directories_;
  // By the path in that first directory: the path that was first checked, and its latest value.
  std::map<std::string, std::pair<std::string, Digest>> files_;
};

// A Probe that creates a file in `one` and checks for it in `other`. Returns false with the cause
// in errno if it cannot create the file, and with errno 0 if the directories differ.
[[nodiscard]] bool shows_new_file(const std::string& one, const std::string& other);

}  // namespace clusterd::readiness
