// PointFiles: the file systems of a restore point, for as long as this object exists.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/backup/files/guest_filesystem.h"
#include "clusterd/backup/protocol/point_server.h"

namespace clusterd::files {

// Moves the calling thread into a mount namespace of its own, and returns an empty directory in
// memory that only this namespace has. Nothing in it outlives the process. Needs root.
[[nodiscard]] Result<std::string> enter_private_directory();

class PointFiles {
 public:
  // `directory` is the result of enter_private_directory(), and `server` has its sockets there,
  // owned by kParserId. A parser that is silent for `timeout` fails.
  PointFiles(const mover::PointServer& server, const std::string& directory, Duration timeout);

  // Finds the file systems, or only the one with the name `only`. The Sleuth Kit reads those that
  // it can, unless `replay_journal` is set. guestfish is started only if another one is needed.
  [[nodiscard]] Status open(const std::string& only, bool replay_journal);

  [[nodiscard]] const GuestFilesystems& filesystems() const { return found_.readable; }
  // Returns the type, by name, of each volume that may have files but cannot be read.
  [[nodiscard]] const std::map<std::string, std::string>& unreadable() const {
    return found_.others;
  }

 private:
  [[nodiscard]] Result<DiskPaths> attach_images();
  [[nodiscard]] Status add_guestfish();

  const std::string directory_;
  const ParserOptions options_;
  DiskPaths sockets_;
  std::vector<ChildProcess> images_;  // nbdfuse
  FoundVolumes found_;
};

}  // namespace clusterd::files
