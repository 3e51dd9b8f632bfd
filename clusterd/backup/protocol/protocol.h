// The messages between clusterd-mover and its callers, which are the daemon and clusterctl.
//
// They are JSON, in the framing of clusterd/os/helper/protocol.h.
// docs/reference/man/clusterd-mover.8.md has examples.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/backup/protocol/manifest.h"
#include "clusterd/base/result.h"
#include "clusterd/model/config/backup.h"
#include "clusterd/model/config/utc_offsets.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/os/helper/protocol.h"
#include "resource-agents/block/nbd/source_disk.h"

namespace clusterd::mover {

struct Repository {
  std::string location;  // an absolute path, or any other location that restic accepts
  std::string password_file;
  // Maps an environment variable of restic, such as AWS_ACCESS_KEY_ID, to the file with its value.
  std::map<std::string, std::string> secret_files;
  std::map<std::string, std::string> options;  // restic's --option, such as sftp.command
  std::string ca_file;
  std::uint64_t bandwidth = 0;  // bytes per second in each direction; 0 is unlimited
  // A job fails if restic moves no data and does no work for this long.
  std::uint64_t stall_timeout_ms = 120'000;
  // Host names of machines that are known to be off. Their locks in the repository are stale.
  std::vector<std::string> off_hosts;
  std::string cache_dir = "/var/cache/clusterd";  // local; it may be deleted at any time
};

enum class FailureCode : std::uint8_t {
  internal,  // an invalid request, a missing program, or an unknown error of restic
  cancelled,
  died,  // the mover or restic has crashed or was killed
  secret_unreadable,
  wrong_password,
  repository_missing,      // the location has no repository, for example because it is not mounted
  repository_unreachable,  // includes a server that rejects the credentials
  repository_stalled,
  repository_full,
  repository_locked,
  repository_damaged,
  point_missing,
  source_failed,  // a disk of the capture could not be read
  target_failed,  // a disk could not be written
};

struct Failure {
  static constexpr const char* kKind = "failure";
  FailureCode code = FailureCode::internal;
  std::string message;           // one printable line without secrets
  bool removed_nothing = false;  // a Prune or a Delete has certainly removed no point
};
template <class T>
using Outcome = std::variant<T, Failure>;

// The Point::consistency of a running guest that was not frozen.
inline constexpr const char* kCrashConsistent = "crash-consistent";

// A sealed restore point. Its seal contains all of this, so listing needs no manifest.
struct Point {
  std::string id;
  std::string vm;  // UUID
  std::string vm_name;
  std::string name;          // empty unless an operator has named the point
  std::int64_t time_ms = 0;  // of the capture, since 1970
  std::string consistency;   // the caller's word for the state of the guest, such as "quiesced"
  std::uint64_t size = 0;    // of all disks
  std::uint64_t bytes_read = 0;
  std::uint64_t bytes_added = 0;  // to the repository, before compression
  std::string snapshot;           // restic's id of the snapshot with the data
  // The cluster time of the capture, which never goes back. It identifies the newest point even
  // if the clocks were set back in between. With 0, time_ms is used instead. A Backup raises it
  // above that of the VM's other points.
  std::int64_t order = 0;
  std::string cluster = {};  // the id of the cluster that has made it
  // When it was complete, by the file times of the backup server. Only ServerPrune knows this.
  std::int64_t arrived_ms = 0;
  bool extra = false;     // it can displace only other extra points
  PointDisks disks = {};  // a Backup completes them from Backup::disks
};

// --- Requests. Each names its reply, which is a Failure otherwise. -------------------------------

struct Done {
  static constexpr const char* kKind = "done";
};

// Creates a repository. No other request does. If one exists, this only verifies the password.
struct Initialized {
  static constexpr const char* kKind = "initialized";
  bool created = false;
};
struct Initialize {
  static constexpr const char* kKind = "initialize";
  using Reply = Initialized;
};

struct PasswordSet {
  static constexpr const char* kKind = "password_set";
  std::uint64_t other_keys = 0;  // of the repository, afterwards
};
// Makes the password in Repository::password_file open the repository, unless it already does.
struct SetPassword {
  static constexpr const char* kKind = "set_password";
  using Reply = PasswordSet;
  std::string old_file;     // has the password that was valid so far
  bool remove_old = false;  // needs an exclusive lock; has no effect if the passwords are equal
};

using block::SourceDisk;

// In the place of a stamp, this selects all segments that have a file.
inline constexpr Stamp kEveryStamp = -1;

enum class FullRead : std::uint8_t { no_bitmap, no_parent, resized };
struct BackedUp {
  static constexpr const char* kKind = "backed_up";
  Point point;
  std::string parent;                          // empty if there was none
  std::map<std::string, FullRead> full_reads;  // by target
  std::uint64_t bytes_compared = 0;            // a part of Point::bytes_read
  std::optional<DiskDifference> difference{};  // it is repaired in this point
  Stamp stamp = kEveryStamp;                   // of the segments that this backup has stored
  std::uint64_t new_bytes = 0;                 // their length
  std::uint64_t data_bytes = 0;                // the length of all segments that have a file
};
struct Backup {
  static constexpr const char* kKind = "backup";
  using Reply = BackedUp;
  Point
      point;  // `cluster`, `extra`, `disks` and the members up to `consistency`; the id must be new
  std::vector<SourceDisk> disks;
  std::map<std::string, std::string> files;  // see Manifest
  bool seal = true;                          // otherwise the point does not exist before Seal
  ComparisonSchedule comparison{};           // its times are those of Point::order
};
// Reads the new data of a point back from the repository, and seals the point if that is intact.
struct Seal {
  static constexpr const char* kKind = "seal";
  using Reply = Done;
  Point point;                // from BackedUp
  Stamp stamp = kEveryStamp;  // likewise
  bool has_bitmaps = false;   // the disks record their changes since this point
};

struct Points {
  static constexpr const char* kKind = "points";
  std::vector<Point> points;  // oldest first
  std::string unreadable;     // if this is set, it reports why points may be missing
};
struct List {
  static constexpr const char* kKind = "list";
  using Reply = Points;
  std::string vm;  // a UUID or a name; empty for all VMs
};

struct PointContent {
  static constexpr const char* kKind = "point_content";
  Point point;
  Manifest manifest;
};
struct ReadPoint {
  static constexpr const char* kKind = "read_point";
  using Reply = PointContent;
  std::string vm;     // a UUID or a name
  std::string point;  // see select_point()
};

struct Removed {
  static constexpr const char* kKind = "removed";
  std::vector<std::string> points;  // ids
  Point remaining;  // after a Delete, the newest point of that VM; its id is empty if there is none
};
// Removes one point. The next Prune frees its space. Needs the repository exclusively.
struct Delete {
  static constexpr const char* kKind = "delete";
  using Reply = Removed;
  std::string vm;
  std::string point;  // an id or a name
};

// Applies retention, removes unsealed snapshots and frees space. Named points, the newest point of
// each VM, and the points of other VMs and of other clusters stay. Needs the repository
// exclusively.
struct Prune {
  static constexpr const char* kKind = "prune";
  using Reply = Removed;
  std::map<std::string, Retention> keep;  // by UUID; a Retention without any rule keeps all points
  // A point with a later time comes from a wrong clock. It stays, and counts for no rule, because
  // it would otherwise displace the points that are really the newest.
  std::int64_t now_ms = INT64_MAX;
  UtcOffsets utc_offsets = {};           // of the time zone in which days and longer periods begin
  std::vector<std::string> kept_points;  // ids of points that stay even if they have expired
  std::string cluster = {};  // as in Point; the points of other clusters count for no rule
};

// Verifies the repository's structure and part of its data. Needs the repository exclusively.
struct Check {
  static constexpr const char* kKind = "check";
  using Reply = Done;
  // Reads part number `part % parts` of the data. With 0 parts, it reads no data.
  std::uint32_t part = 0;
  std::uint32_t parts = 1;
};

struct Copied {
  static constexpr const char* kKind = "copied";
  std::vector<std::string> points;  // ids
  std::string target_id;            // with `until_ms`, for the next Copy
  std::int64_t until_ms = 0;
};
// Copies the sealed points that `to` lacks, except those that an earlier Copy has included.
struct Copy {
  static constexpr const char* kKind = "copy";
  using Reply = Copied;
  Repository to;
  std::vector<std::string> vms;  // UUIDs; empty for all VMs
  // From the last Copied of these VMs. If `to` has this id, only later points are copied.
  std::string target_id;
  std::int64_t until_ms = 0;
  // The id of a point that no Copy has included yet, or empty. Its time becomes Copied::until_ms.
  // The latest time in the repository would not do, because it may come from a wrong clock.
  std::string newest;
  // Copies no seal until the data of all points is in `to`, even if that takes several requests.
  // A ServerPrune of `to` then finds that these points have arrived together
  // (docs/design/backups.md#retention-on-the-server).
  bool seals_last = false;
  bool reports_snapshots = false;  // sends progress, which counts snapshots instead of bytes
};

struct BlobCount {
  static constexpr const char* kKind = "blob_count";
  std::uint64_t blobs = 0;
};
// Counts the entries of the repository's index. It takes no lock, and reads one file at a time.
struct CountBlobs {
  static constexpr const char* kKind = "count_blobs";
  using Reply = BlobCount;
};

struct AccessChecked {
  static constexpr const char* kKind = "access_checked";
  // A digest of the attributes of the secret files and, in a directory, of the repository's keys.
  std::uint64_t inputs = 0;
  std::string wrong_password = {};  // the message, if the password does not open the repository
  // These are known only for a directory.
  std::uint64_t free_bytes = 0;
  std::uint64_t total_bytes = 0;
  std::vector<std::uint64_t> file_systems = {};  // see file_systems_beside()
};
// Checks that the secrets are readable, and that a directory has a writable repository. Unless
// AccessChecked::inputs equals `known_inputs`, it also opens the repository.
struct CheckAccess {
  static constexpr const char* kKind = "check_access";
  using Reply = AccessChecked;
  std::uint64_t known_inputs = 0;
};

// Removes stale locks, such as those that a killed mover has left on this host.
struct Unlock {
  static constexpr const char* kKind = "unlock";
  using Reply = Done;
};

struct Probed {
  static constexpr const char* kKind = "probed";
  std::vector<std::string> allowed;  // the requests that the server has not refused
};
// Tries to delete and to overwrite a file on a REST server. It uses a file of its own, which
// restic ignores and the next prune removes.
struct ProbeAppendOnly {
  static constexpr const char* kKind = "probe_append_only";
  using Reply = Probed;
};

// A file on the backup server that an honest node would not have written.
struct Suspicion {
  // The first three can endanger a real point. The others can have a harmless cause.
  enum class Kind : std::uint8_t {
    duplicated,
    misplaced,
    false_index,
    postdated,
    backdated,
    empty,
    added_key
  };
  Kind kind = Kind::duplicated;
  std::string file;  // relative to the repository
  std::int64_t arrived_ms = 0;
  std::string detail = {};  // the id of the point, or restic's message about the index
};
struct ServerPruned {
  static constexpr const char* kKind = "server_pruned";
  std::vector<Point> points;          // that were removed, or would be
  std::vector<Suspicion> suspicions;  // if there are any, nothing was removed
};
// A Prune for the server of an append-only repository, which trusts nothing that a node has written
// (docs/design/backups.md). The location is a directory of an unprivileged user that has no
// process, which means that the REST server is stopped.
struct ServerPrune {
  static constexpr const char* kKind = "server_prune";
  using Reply = ServerPruned;
  // Its progress counts these steps: reading the points, verifying new data, and removing.
  static constexpr std::uint64_t kSteps = 3;
  Retention keep;        // for every VM
  bool accept = false;   // the suspicions that can have a harmless cause end for good
  bool dry_run = false;  // changes nothing, verifies no index, and lets the REST server run
};

struct Quarantined {
  static constexpr const char* kKind = "quarantined";
  std::vector<std::string> files;  // the first ones that were moved, relative to the repository
  std::string directory;           // that now has them; empty if there are none
  std::uint64_t moved = 0;
  std::map<std::string, std::string> problems{};  // why the first unhandled files remain, by path
  std::uint64_t unhandled = 0;                    // files that could not be verified or moved
};
// Moves the snapshots, keys, locks and false index files that have arrived since a time, and all
// misplaced files, to a new directory of root. The location is as for ServerPrune.
struct Quarantine {
  static constexpr const char* kKind = "quarantine";
  using Reply = Quarantined;
  std::int64_t since_ms = INT64_MAX;
};

// Serves each disk of a point read-only over NBD, at served_socket(). The mover replies when all
// sockets accept connections, and then keeps running. Damaged data gives an I/O error, never zeros.
struct Serve {
  static constexpr const char* kKind = "serve";
  using Reply = PointContent;
  std::string vm;  // these two are as in ReadPoint
  std::string point;
  std::string directory;    // it exists, and only root can write to it
  std::uint32_t owner = 0;  // the user id that can connect, apart from root
  // If this is set, the mover keeps this file locked with flock(2), and exits when it is removed.
  std::string lease_file;
  // Each socket admits only one client at a time. All QEMUs usually run as `owner`, and AppArmor on
  // Debian 12 does not restrict their connections, so this keeps the others from the point.
  bool exclusive = false;
};
[[nodiscard]] inline std::string served_socket(const std::string& directory,
                                               const std::string& target) {
  return directory + "/" + target + ".sock";
}

// Maps a point id to the parts of a disk that were written since, each from its begin to its end.
using DiskChanges = std::map<std::string, std::vector<std::pair<std::uint64_t, std::uint64_t>>>;
struct Changes {
  static constexpr const char* kKind = "changes";
  std::map<std::string, DiskChanges> disks;  // by target
};
// Reads the dirty bitmaps of a capture. Does not access the repository.
struct ReadChanges {
  static constexpr const char* kKind = "read_changes";
  using Reply = Changes;
  std::vector<SourceDisk> disks;
};

struct TargetDisk {
  std::string target;
  // Inherited sockets that are connected to a writable default export, before the handshake. The
  // first is used to find the holes, and each of the others gets a thread.
  std::vector<int> sockets;
  bool compare = false;  // each block is read first, and written only if it differs
  // If one of these points is in the repository, the segments that cannot differ are skipped.
  DiskChanges changes;
};
struct Restored {
  static constexpr const char* kKind = "restored";
  std::uint64_t bytes_read = 0;  // of the point
  std::uint64_t bytes_written = 0;
};
// Writes the disks of a point and flushes them.
struct Restore {
  static constexpr const char* kKind = "restore";
  using Reply = Restored;
  std::string vm;  // these two are as in ReadPoint
  std::string point;
  std::vector<TargetDisk> disks;
  // Optional: Point::snapshot from a ReadPoint of the same job, which saves listing the points.
  std::string snapshot = {};
};

struct Verified {
  static constexpr const char* kKind = "verified";
  std::map<std::string, std::uint64_t> allocated;  // by target, the bytes of a sparse restored disk
};
// Reads all data of these disks of a point, and so proves that they can be restored.
struct Verify {
  static constexpr const char* kKind = "verify";
  using Reply = Verified;
  std::string vm;  // these two are as in ReadPoint
  std::string point;
  std::vector<std::string> targets;
  std::string snapshot = {};  // as in Restore
};

struct DataRead {
  static constexpr const char* kKind = "data_read";
  std::string point;        // its id
  std::uint64_t bytes = 0;  // that were compared
  std::uint64_t total = 0;  // the length of all segments that have a file
};
// Reads the segments of a point from the repository, and compares them with their digests.
struct ReadData {
  static constexpr const char* kKind = "read_data";
  using Reply = DataRead;
  std::string vm;  // these two are as in ReadPoint
  std::string point;
  std::int64_t limit_ms = 0;  // no further segment is read after this time; 0: no limit
  std::uint64_t start = 0;    // modulo the number of segments, the first one to read
};

using Action =
    std::variant<Initialize, Backup, Seal, List, ReadPoint, Delete, Prune, Check, Copy, Unlock,
                 Serve, ReadChanges, Restore, Verify, ProbeAppendOnly, ServerPrune, Quarantine,
                 CountBlobs, CheckAccess, SetPassword, ReadData>;
using Reply = std::variant<Failure, Done, Initialized, BackedUp, Points, PointContent, Removed,
                           Copied, Changes, Restored, Verified, Probed, ServerPruned, Quarantined,
                           BlobCount, AccessChecked, PasswordSet, DataRead>;

struct Request {
  Repository repository;
  Action action;
};

using helper::Progress;

// Returns the point of `vm` (a UUID or a name) that has `selector` as its id or name, or the newest
// one if `selector` is empty. A VM name that several VMs have used means the one with the newest
// point. `points` must be sorted as in Points. Fails with point_missing.
[[nodiscard]] Outcome<Point> select_point(const std::vector<Point>& points, std::string_view vm,
                                          std::string_view selector);

// Each encoding is one line without a line break. The decoders accept any input.
[[nodiscard]] std::string encode_request(const Request& request);
[[nodiscard]] Result<Request> decode_request(std::string_view text);
[[nodiscard]] std::string encode_reply(const Reply& reply);
[[nodiscard]] Result<Reply> decode_reply(std::string_view line);

}  // namespace clusterd::mover
