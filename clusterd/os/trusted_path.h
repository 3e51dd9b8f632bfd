// Detects programs and files that another local user could replace. Running such a program as root
// would give root to that user. The rule follows OpenSSH's StrictModes.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace clusterd {

struct UntrustedPath {
  enum class Cause : std::uint8_t {
    owner,      // it belongs to another user
    writable,   // its group or all users can write to it
    creatable,  // it is missing from a directory such as /tmp, where any user can create it
  };

  std::string path;       // as it was configured
  std::string component;  // the file, directory or symbolic link that is at fault
  Cause cause = Cause::owner;

  // Returns the condition and the remedy, for people.
  [[nodiscard]] std::string message() const;
};

// Examines every directory and symbolic link on the way from "/" to `path`, and the file
// itself. Each must belong to root or `user` and be writable by its owner only. A directory with
// the sticky bit may be writable. Returns the first violation, or nullopt. A path that cannot be
// resolved for another reason is no violation: using it fails with the same error.
[[nodiscard]] std::optional<UntrustedPath> check_path(const std::string& path, uid_t user);

// Applies check_path() for this process's user. On NFS, that is the user to which root is squashed.
[[nodiscard]] std::optional<UntrustedPath> check_shared_path(const std::string& path);

struct ResolvedPath {
  std::string path;
  // The file system at which the resolution has ended, if other hosts can write to it.
  std::optional<dev_t> shared_device{};
};

// Replaces the symbolic links in the absolute `path` that only root on this host can have made. The
// resolution ends at a missing component, at one that check_path() rejects for root, and at a
// network or cluster file system. The rest is appended as it is. Can block on the storage.
[[nodiscard]] ResolvedPath resolve_trusted_links(const std::string& path);

// Applies check_path() to the program of `command`, to the interpreter in its "#!" line, and, if
// the program is an interpreter such as sh or python3, to the script that it is given. Files that
// the program opens by itself are not examined.
[[nodiscard]] std::optional<UntrustedPath> check_command(const std::vector<std::string>& command,
                                                         uid_t user);

// Splits a command line into words at white space and quotes.
[[nodiscard]] std::vector<std::string> command_words(const std::string& line);

}  // namespace clusterd
