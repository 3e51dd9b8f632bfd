// The configuration of backups: repositories, and the policy of a VM or a profile.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/time.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

// The key in Repository::secrets of the file with the repository's password.
inline constexpr const char* kPasswordSecret = "password";
// The key of the file with the password of the user in a `rest:` location.
inline constexpr const char* kRestPasswordSecret = "RESTIC_REST_PASSWORD";

// A restic repository that every node can reach.
struct Repository {
  std::string location;  // in restic's syntax, without credentials
  // Maps kPasswordSecret, or an environment variable of restic such as AWS_ACCESS_KEY_ID, to a file
  // on each node.
  std::map<std::string, std::string> secrets;
  std::uint32_t parallel_jobs = 2;
  std::optional<std::uint32_t> bandwidth;         // MiB/s for all jobs together; nullopt: unlimited
  std::string copy_to;                            // another repository; empty: none
  Duration prune_every = std::chrono::hours(24);  // 0: only on request
  Duration check_every = std::chrono::hours(168);  // 0: only on request
  std::uint32_t check_percent = 10;                // of the stored data, which a check reads
  std::string window;  // for scheduled prunes and checks (time_window.h); empty: any time
  Duration stall_timeout = std::chrono::minutes(10);  // ends a job that makes no progress
  Duration job_timeout = std::chrono::hours(24);      // ends any job except a restore
  std::map<std::string, std::string> options;         // restic's --option, such as sftp.command
  std::string ca_file;                                // verifies the certificate of the server
  std::string description{};
  // The server rejects deletions, and applies the retention rules itself (D8).
  bool append_only = false;
  Duration scan_every = std::chrono::hours(1);  // 0: only on request

  // Returns the interval of the scheduled prunes, or 0 if there are none.
  [[nodiscard]] Duration prune_interval() const { return append_only ? Duration(0) : prune_every; }

  CLUSTERD_KEYS(Key("location", s.location, as::text(limits::kDetail).required()),
                Key("secrets", s.secrets, as::kPath),
                Key("parallel_jobs", s.parallel_jobs, as::count(1, limits::kTries)),
                Key("bandwidth", s.bandwidth, as::kLimit), Key("copy_to", s.copy_to, as::kName),
                Key("prune_every", s.prune_every, as::duration(Duration(1000)).or_zero()),
                Key("check_every", s.check_every, as::duration(Duration(1000)).or_zero()),
                Key("check_data", s.check_percent, as::kPercent),
                Key("window", s.window, as::text(limits::kName)),
                Key("stall_timeout", s.stall_timeout, as::duration(Duration(1000))),
                Key("job_timeout", s.job_timeout, as::duration(Duration(1000))),
                Key("options", s.options, as::text(limits::kDetail).confidential()),
                Key("ca_file", s.ca_file, as::kPath),
                Key("description", s.description, as::kDescription),
                Key("append_only", s.append_only),
                Key("scan_every", s.scan_every, as::duration(Duration(1000)).or_zero()));
  friend bool operator==(const Repository&, const Repository&) = default;
};

// The restore points of a VM that a prune keeps: the newest `last`, and the newest one of each of
// that many hours, days and so on (in the cluster's time zone) that have a point. If every count is
// 0, all are kept. The newest point and named points are always kept (D8).
struct Retention {
  std::uint32_t last = 0;
  std::uint32_t hourly = 0;
  std::uint32_t daily = 0;
  std::uint32_t weekly = 0;
  std::uint32_t monthly = 0;
  std::uint32_t yearly = 0;
  Duration min_age{0};  // a younger point stays, however many newer ones there are

  [[nodiscard]] bool keeps_all() const { return *this == Retention{.min_age = min_age}; }

  CLUSTERD_KEYS(Key("last", s.last, as::count(0, limits::kElements)),
                Key("hourly", s.hourly, as::count(0, limits::kElements)),
                Key("daily", s.daily, as::count(0, limits::kElements)),
                Key("weekly", s.weekly, as::count(0, limits::kElements)),
                Key("monthly", s.monthly, as::count(0, limits::kElements)),
                Key("yearly", s.yearly, as::count(0, limits::kElements)),
                Key("min_age", s.min_age, as::kDelay));
  friend bool operator==(const Retention&, const Retention&) = default;
};

// Whether a backup freezes the guest's file systems. With `attempt`, it continues if that fails.
enum class Quiesce : std::uint8_t { attempt, require, never };
constexpr auto yaml_values(Quiesce) {
  return schema::values_up_to<Quiesce::never>("try", "require", "never");
}

struct BackupPolicy {
  std::string repository;  // empty: no backups, which overrides the policy of a profile
  Duration every = std::chrono::hours(24);  // 0: only on request
  std::string
      window;  // in which scheduled backups and tests begin (time_window.h); empty: any time
  Retention keep;
  Quiesce quiesce = Quiesce::attempt;
  std::set<std::string> exclude_disks;               // by target, such as vdb
  std::string copy_to;                               // overrides Repository::copy_to
  Duration test_every{0};                            // 0: `auto_test_every` applies
  Duration test_timeout = std::chrono::minutes(10);  // for the copy to boot and pass its checks
  // Incremental backups compare all unchanged data with the disks within this time. 0: never.
  Duration compare_every = std::chrono::hours(720);
  // The interval of the automatic restore tests of a VM without `test_every`. 0: there are none.
  Duration auto_test_every = std::chrono::hours(720);

  CLUSTERD_KEYS(Key("repository", s.repository, as::kName),
                Key("every", s.every, as::duration(Duration(1000)).or_zero()),
                Key("window", s.window, as::text(limits::kName)), Key("keep", s.keep),
                Key("quiesce", s.quiesce), Key("exclude_disks", s.exclude_disks, as::kName),
                Key("copy_to", s.copy_to, as::kName),
                Key("test_every", s.test_every, as::duration(Duration(1000)).or_zero()),
                Key("test_timeout", s.test_timeout, as::duration(Duration(1000))),
                Key("compare_every", s.compare_every, as::duration(Duration(1000)).or_zero()),
                Key("auto_test_every", s.auto_test_every, as::duration(Duration(1000)).or_zero()));
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 10 : 11; }
  friend bool operator==(const BackupPolicy&, const BackupPolicy&) = default;
};

}  // namespace clusterd
