// ServerDirectory: the files of a repository, as root sees them on the backup server.
//
// A node chooses the name and the content of each file that it adds, but neither its time nor its
// extended attributes. The attribute trusted.clusterd.accepted marks an index file that was
// verified, and a snapshot or a key that an operator has accepted. On a file system without such
// attributes, every prune therefore reads all data.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

struct ServerFile {
  std::string folder;  // data, index, keys, locks or snapshots
  std::string path;    // relative to the repository
  std::int64_t arrived_ms = 0;
  bool accepted = false;
  // Its name is an id, but is in upper case or in the wrong directory. restic lists it as a second
  // file with that id, and a prune would remove the real one in its place. Also set for a
  // directory or a special file that restic does not create, and for a file that is too large.
  bool misplaced = false;
};

class ServerDirectory {
 public:
  // Fails unless `location` is a directory that belongs to another user than root.
  [[nodiscard]] static Outcome<ServerDirectory> open(const std::string& location);

  // Fails with repository_locked while the owner has a process. A running REST server could add a
  // file after the verification, or replace one whose upload a node has kept open.
  [[nodiscard]] std::optional<Failure> check_server_stopped() const;
  // Returns the misplaced entries, and the files outside of `data` whose names are ids, in the
  // order of their arrival. It does not enter a misplaced directory.
  [[nodiscard]] Outcome<std::vector<ServerFile>> list() const;
  // Marks a file as accepted.
  [[nodiscard]] std::optional<Failure> accept(const std::string& path) const;
  // Gives the files that restic has created as root to the owner.
  [[nodiscard]] std::optional<Failure> restore_ownership() const;
  // Moves a file or a whole directory to `directory`. If that is empty, it first becomes a new
  // directory in the repository, which only root can enter.
  [[nodiscard]] std::optional<Failure> move_aside(const std::string& path,
                                                  std::string& directory) const;
  // Returns the location of a repository in kPrivateDirectory that has all data, no snapshots, and
  // only these index files. It replaces the one of the previous call.
  [[nodiscard]] Outcome<std::string> view_with(const std::vector<ServerFile>& indexes) const;

 private:
  ServerDirectory() = default;

  std::string root_;
  uid_t owner_ = 0;
  gid_t group_ = 0;
};

}  // namespace clusterd::mover
