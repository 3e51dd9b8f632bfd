// Volumes: the disks in the declared storage, and the jobs that create and delete them (V13).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/shared_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/storage_pool.h"
#include "clusterd/model/ids.h"

namespace clusterd {

inline constexpr std::size_t kMaxVolumeJobs = 32;
// The limits are in encoded bytes.
inline constexpr std::size_t kVolumeOrderLimit = 128 * 1024;
inline constexpr std::size_t kVolumeRecordsLimit = 8 * 1024 * 1024;
inline constexpr std::size_t kVolumeDetailLimit = 512;

struct VolumeName {
  std::string storage;
  std::string name;  // of a file, an RBD image, a LUN or a mirror

  [[nodiscard]] std::string str() const { return storage + "/" + name; }

  CLUSTERD_FIELDS(s.storage, s.name);
  friend auto operator<=>(const VolumeName&, const VolumeName&) = default;
};

// One disk of a snapshot (disk_snapshot.h).
struct ClonedDisk {
  std::string vm;
  std::string snapshot;  // its name
  std::string target;
  std::string id{};  // a later snapshot of the same name has another one

  CLUSTERD_FIELDS(s.vm, s.snapshot, s.target, s.id);
  friend bool operator==(const ClonedDisk&, const ClonedDisk&) = default;
};

// What a new volume is filled with. At most one member is set.
struct VolumeContent {
  std::string image{};                        // an absolute path on the executing node
  std::map<std::string, std::string> seed{};  // cloud-init's files, by name; may contain secrets
  std::optional<ClonedDisk> clone{};

  [[nodiscard]] bool is_empty() const { return image.empty() && seed.empty() && !clone; }

  CLUSTERD_FIELDS(s.image, s.seed, s.clone);
  friend bool operator==(const VolumeContent&, const VolumeContent&) = default;
};

enum class VolumeAction : std::uint8_t { create, remove };
constexpr auto yaml_values(VolumeAction) {
  return schema::values_up_to<VolumeAction::remove>("create", "delete");
}

// A deletion needs only the first two members.
struct VolumeOrder {
  VolumeAction action = VolumeAction::create;
  VolumeName volume{};
  std::string vm{};        // the name of the VM that will have the volume
  std::string source{};    // its identity (disk_identity.h); for a mirror, that is its device
  std::uint64_t size = 0;  // the minimum bytes; 0: that of the image, or of the existing volume
  VolumeContent content{};
  bool may_exist = false;  // the operator accepts a volume of that name of which there is no record

  CLUSTERD_FIELDS(s.action, s.volume, s.vm, s.source, s.size, s.content, s.may_exist);
  friend bool operator==(const VolumeOrder&, const VolumeOrder&) = default;
};

// The record that a volume exists. It outlives the declaration of its VM.
struct Volume {
  std::string source;
  std::string vm;          // the last one that has declared it, or for which it was created
  std::uint64_t size = 0;  // the most bytes that it was found or declared with
  ClusterTime since{};
  // The digest of the VolumeContent that a job has written. It is reset when a VM declares the
  // volume, and is unset for one that existed before.
  std::optional<Digest> pristine{};

  CLUSTERD_FIELDS(s.source, s.vm, s.size, s.since, s.pristine);
  friend bool operator==(const Volume&, const Volume&) = default;
};

// No other node begins an attempt before the result of this one, or the death of its boot.
struct VolumeAttempt {
  OpId op;
  NodeBoot executor;
  Incarnation incarnation;  // of the daemon that the attempt was given to
  std::uint32_t percent = 0;

  CLUSTERD_FIELDS(s.op, s.executor, s.incarnation, s.percent);
  friend bool operator==(const VolumeAttempt&, const VolumeAttempt&) = default;
};

struct VolumeJob {
  VolumeOrder order;
  ClusterTime since{};
  NodeId origin{};  // has received the command, and so is the likeliest to have the image
  std::optional<VolumeAttempt> run{};
  FlatSet<NodeId> unable{};  // the nodes that lack the storage or the image
  std::string detail{};      // why the first of them was unable
  bool has_existed = false;  // the cluster knows this disk, so it must not be created
  bool resumed = false;      // an earlier attempt has ended without a result
  bool cancelled = false;
  bool source_lost = false;  // the snapshot that it copies may have been overwritten

  CLUSTERD_FIELDS(s.order, s.since, s.origin, s.run, s.unable, s.detail, s.has_existed, s.resumed,
                  s.cancelled, s.source_lost);
  friend bool operator==(const VolumeJob&, const VolumeJob&) = default;
};

// The result of one node's check of one storage.
struct PoolAccess {
  std::string problem{};   // empty if the node can use the storage
  std::uint64_t size = 0;  // bytes; 0 if unknown
  std::uint64_t free = 0;

  CLUSTERD_FIELDS(s.problem, s.size, s.free);
  friend bool operator==(const PoolAccess&, const PoolAccess&) = default;
};

struct VolumeState {
  SharedMap<VolumeName, Volume> records;
  std::map<OpId, VolumeJob> jobs;  // by the entry that has opened the task; one for each volume
  std::map<NodeId, std::map<std::string, PoolAccess>> access;  // by node and storage

  CLUSTERD_FIELDS(s.records, s.jobs, s.access);
  friend bool operator==(const VolumeState&, const VolumeState&) = default;
};

// ---- Requests of clients ----

// Opens a task, or joins the open one with the same order. The reply is that of the task.
struct VolumeCommand {
  VolumeOrder order;
  bool wait = true;
  CLUSTERD_FIELDS(s.order, s.wait);
};

// The payload of the reply is a StorageReport (model/api/storage_report.h).
struct GetStorage {
  bool binary = false;  // its encoding instead of its JSON
  CLUSTERD_FIELDS(s.binary);
};

// ---- Log entries ----

// See model/admin.h for `command` and `by`.
struct VolumeCommandEntry {
  VolumeOrder order;
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.order, s.command, s.by);
};

// The coordinator's intent to make an attempt.
struct StartVolumeJob {
  OpId job;
  NodeBoot on;
  CLUSTERD_FIELDS(s.job, s.on);
};

// The next three are also the events of the port (ports/volumes.h).
struct VolumeJobProgressed {
  OpId op;
  std::uint32_t percent = 0;
  CLUSTERD_FIELDS(s.op, s.percent);
};

// Unless the outcome is `created` or `deleted`, the volume is as it was before the job.
enum class VolumeOutcome : std::uint8_t {
  created,
  found,  // it existed already
  deleted,
  unexpected,  // it exists, but the job may not use an existing volume
  missing,     // it does not exist, and the job may not create it
  unable,      // this node lacks the storage or the image
  failed,      // which includes a cancellation
};
constexpr auto yaml_values(VolumeOutcome) {
  return schema::values_up_to<VolumeOutcome::failed>("created", "found", "deleted", "unexpected",
                                                     "missing", "unable", "failed");
}

struct VolumeJobEnded {
  OpId op;
  VolumeOutcome outcome = VolumeOutcome::failed;
  std::uint64_t size = 0;  // bytes, if it was created or found
  std::string detail{};    // the cause of `unable` or `failed`
  CLUSTERD_FIELDS(s.op, s.outcome, s.size, s.detail);
};

struct PoolChecked {
  std::string storage;
  PoolAccess access{};
  CLUSTERD_FIELDS(s.storage, s.access);
};

// ---- Requests to the port ----

// Where the data of a ClonedDisk is. A guest on any node may be writing to that volume.
struct CloneSource {
  VolumeName volume;
  StoragePool pool;
  std::string tag;         // DiskSnapshot::tag()
  std::uint64_t size = 0;  // SnapshotDisk::size
  CLUSTERD_FIELDS(s.volume, s.pool, s.tag, s.size);
};

struct RunVolumeJob {
  OpId op;
  VolumeOrder order;
  StoragePool pool{};
  bool may_create = true;
  bool may_exist = false;
  bool only_clean_up = false;           // removes what an earlier attempt has left, and then fails
  std::optional<CloneSource> source{};  // for `order.content.clone`, unless `only_clean_up` is set
  CLUSTERD_FIELDS(s.op, s.order, s.pool, s.may_create, s.may_exist, s.only_clean_up, s.source);
};

struct CancelVolumeJob {
  OpId op;
  CLUSTERD_FIELDS(s.op);
};

struct CheckPool {
  std::string storage;
  StoragePool pool{};
  // For LUNs, those that are taken. For a directory, at most one file that it must have.
  std::set<std::string> volumes{};
  std::string volume_group{};  // for mirrors
  CLUSTERD_FIELDS(s.storage, s.pool, s.volumes, s.volume_group);
  friend bool operator==(const CheckPool&, const CheckPool&) = default;
};

}  // namespace clusterd
