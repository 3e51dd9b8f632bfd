// Volumes: the disks in the declared storage, and the jobs that create and delete them (V13).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/shared_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/image.h"
#include "clusterd/model/config/storage_pool.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/guest_devices.h"

namespace clusterd {

inline constexpr std::size_t kMaxVolumeJobs = 32;
// The limits are in encoded bytes.
inline constexpr std::size_t kVolumeOrderLimit = 128 * 1024;
inline constexpr std::size_t kVolumeRecordsLimit = 8 * 1024 * 1024;
inline constexpr std::size_t kVolumeDetailLimit = 512;
inline constexpr std::size_t kVolumeSurveyLimit = 256 * 1024;        // of one node
inline constexpr std::size_t kVolumeSurveysLimit = 2 * 1024 * 1024;  // of all nodes

// From this feature level on, the nodes report what depends on a volume (V15).
inline constexpr std::uint32_t kVolumeSurveyLevel = 4;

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
  std::optional<ImageFormat> format{};  // as declared, of the image or else of the existing volume
  ImageFingerprint fingerprint{};       // if it is set, no other file is copied as the image

  CLUSTERD_FIELDS(s.action, s.volume, s.vm, s.source, s.size, s.content, s.may_exist, s.format,
                  s.fingerprint);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 7 : 9; }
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
  ImageFingerprint image{};  // of the order; it has a meaning only while `pristine` is set
  bool unclaimed = false;    // a job has found it with data, and no VM has declared it since

  CLUSTERD_FIELDS(s.source, s.vm, s.size, s.since, s.pristine, s.image, s.unclaimed);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 5 : 7; }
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
  // A deletion waits until the nodes have surveyed this VolumeState::revision, or a later one.
  std::uint64_t revision = 0;

  CLUSTERD_FIELDS(s.order, s.since, s.origin, s.run, s.unable, s.detail, s.has_existed, s.resumed,
                  s.cancelled, s.source_lost, s.revision);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 10 : 11; }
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

// What one node has found in the storage and in the headers of the images (V15).
struct VolumeSurvey {
  std::uint64_t revision = 0;  // of its request; 0 if there was no volume to examine
  std::string problem{};       // why the survey has no other results
  // For each volume that is needed, a disk that is another name of it or has it in its chain.
  std::map<VolumeName, std::string> dependents{};
  // The cause for each SurveyedDisk that is `required` and was not read; empty if it is missing.
  std::map<std::string, std::string> unread{};
  std::map<std::string, std::string> unreached{};  // the cause for each storage that was not read
  // The bytes of each file that an interrupted job has left.
  std::map<VolumeName, std::uint64_t> stale_files{};

  CLUSTERD_FIELDS(s.revision, s.problem, s.dependents, s.unread, s.unreached, s.stale_files);
  friend bool operator==(const VolumeSurvey&, const VolumeSurvey&) = default;
};

struct VolumeState {
  SharedMap<VolumeName, Volume> records;
  std::map<OpId, VolumeJob> jobs;  // by the entry that has opened the task; one for each volume
  std::map<NodeId, std::map<std::string, PoolAccess>> access;  // by node and storage

  std::uint64_t revision = 1;  // rises when the surveys have to be repeated
  std::map<NodeId, VolumeSurvey> surveys{};
  // An entry remains after a reboot, as the udev rules of the node do.
  std::map<NodeId, DeviceGuard> guards{};

  CLUSTERD_FIELDS(s.records, s.jobs, s.access, s.revision, s.surveys, s.guards);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 3 : 6; }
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

// Also an event of the port.
struct VolumesSurveyed {
  VolumeSurvey survey{};
  std::map<VolumeName, std::uint64_t> sizes{};  // the bytes of those `unmeasured` that exist
  CLUSTERD_FIELDS(s.survey, s.sizes);
};

// ---- Requests to the port ----

// A disk that a VM or a job uses.
struct SurveyedDisk {
  bool has_header = false;  // it is not known to be raw
  bool required = false;    // only its header can show what it depends on
  CLUSTERD_FIELDS(s.has_header, s.required);
  friend bool operator==(const SurveyedDisk&, const SurveyedDisk&) = default;
};

struct SurveyVolumes {
  std::uint64_t revision = 0;
  StoragePools pools{};
  std::set<VolumeName> volumes{};               // whose dependents are wanted
  std::map<std::string, SurveyedDisk> disks{};  // by identity; empty if `volumes` is
  std::set<VolumeName> unmeasured{};            // whose sizes are wanted
  CLUSTERD_FIELDS(s.revision, s.pools, s.volumes, s.disks, s.unmeasured);
};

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
  bool has_existed = false;             // see VolumeJob
  SurveyVolumes survey{};               // a deletion fails if this finds a dependent
  CLUSTERD_FIELDS(s.op, s.order, s.pool, s.may_create, s.may_exist, s.only_clean_up, s.source,
                  s.has_existed, s.survey);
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
