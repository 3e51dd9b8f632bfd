// Restic: runs restic on one repository, with its secrets, limits and timeout, and turns its errors
// into failure codes.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/os/child_process.h"

namespace clusterd::mover {

// Starts a program that the kernel kills when the calling thread ends, so that it cannot outlive a
// killed mover. Call it on the main thread. A name without a slash is searched in the system's
// directories.
[[nodiscard]] Outcome<ChildProcess> spawn_bound(SpawnRequest request);

struct ResticCall {
  std::vector<std::string> arguments;  // the command first; a read-only one should add --no-lock
  std::string directory = "/";
  std::string input;  // at most 64 KiB
  // Receives each line of the standard output, which is then not returned.
  std::function<void(std::string_view)> on_line;
  std::string* warnings = nullptr;  // receives the standard error of a successful run
  // Called ten times a second. A failure interrupts restic and becomes the result.
  std::function<std::optional<Failure>()> supervise;
  // restic repeats a failed request for about 45 s, even if the file does not exist.
  bool may_retry = true;
};

class Restic {
 public:
  // Reads the secret files. Fails with secret_unreadable. `source` is the repository from which the
  // command `copy` reads.
  [[nodiscard]] static Outcome<Restic> open(const Repository& repository,
                                            const Repository* source = nullptr);

  // Returns a copy that uses another cache directory, or none if `directory` is empty.
  [[nodiscard]] Restic with_cache(const std::string& directory) const;

  // Runs restic to its end and returns its standard output. If stale locks are in the way, it
  // removes them and tries again. Fails if restic fails or stalls, or if the job is cancelled.
  [[nodiscard]] Outcome<std::string> run(const ResticCall& call) const;
  // Starts a command that keeps running, such as `mount`. Its output includes the errors.
  [[nodiscard]] Outcome<ChildProcess> start(const std::vector<std::string>& arguments) const;
  // Returns the failure that restic's `messages` describe, without secrets.
  [[nodiscard]] Failure failure_from(std::string_view messages) const;
  // Removes the locks of ended processes on this host, those that are older than 30 minutes, and
  // those of Repository::off_hosts, as far as that is safe (locks.h).
  [[nodiscard]] std::optional<Failure> remove_stale_locks() const;

  // Returns the location with the password of a REST server, which must never be shown.
  [[nodiscard]] const std::string& secret_location() const { return secret_location_; }
  [[nodiscard]] const Repository& repository() const { return repository_; }

 private:
  Restic() = default;
  // Sets `location` to that of the repository, with the password of a REST server.
  [[nodiscard]] std::optional<Failure> add_access(const Repository& repository,
                                                  std::string& location);
  [[nodiscard]] SpawnRequest command(const std::vector<std::string>& arguments) const;
  [[nodiscard]] Outcome<std::string> run_once(const ResticCall& call) const;
  [[nodiscard]] Failure failure(FailureCode code, std::string_view detail) const;

  Repository repository_;
  std::string secret_location_;
  std::vector<std::string> flags_;  // the first one selects the cache
  std::vector<std::string> environment_;
  std::vector<std::string> secrets_;
};

}  // namespace clusterd::mover
