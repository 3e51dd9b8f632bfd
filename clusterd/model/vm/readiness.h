// Failover readiness (protocol rule R33): state, log entry, event and request.
//
// Each node checks the needs of all VMs (model/config/devices.h) and evaluates the results itself.
// Only its conclusion for each VM is replicated.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/compressed_text.h"
#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/id_set.h"
#include "clusterd/model/cluster/calendar.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/disk_ids.h"
#include "clusterd/model/vm/use_record.h"

namespace clusterd {

// A check that has taken this long has the result CheckCause::timeout until it returns.
inline constexpr Duration kResourceCheckTimeout{3000};
inline constexpr Duration kResourceCheckInterval{30000};
// Admission control rejects the start of a restored VM until the other nodes have found its disks.
// The node that wrote them records their storage in the first round of checks, and the others
// compare theirs in the second one (R33).
inline constexpr int kRechecksAfterRestore = 2;
inline constexpr std::size_t kMaxNeedProblems = 3;     // that a node reports for one VM
inline constexpr std::size_t kMaxDiskAliases = 8;      // that a node reports for one VM
inline constexpr std::size_t kMaxUplinks = 8;          // that are compared for one VM
inline constexpr std::size_t kNeedDetail = 200;        // bytes
inline constexpr std::size_t kMaxDiskDirectory = 200;  // bytes of StorageIdentity::directory

// The file beside a writable disk that identifies its directory.
inline constexpr const char* kStorageMarker = ".clusterd-storage";

// Whether a node could start a VM, from the best to the worst.
enum class Readiness : std::uint8_t {
  ready,
  unknown,            // the node ranks last
  failed,             // the node is tried only if no other node can take the VM
  different_storage,  // the VM never starts on the node
};
constexpr auto yaml_values(Readiness) {
  return schema::values_up_to<Readiness::different_storage>("ready", "unknown", "failed",
                                                            "different_storage");
}

// Why a node is not ready, in the order of Readiness.
enum class CheckCause : std::uint8_t {
  none,
  // unknown
  storage_unproven,
  contended,  // the huge pages suffice for this VM, but not for all VMs of its node
  undetermined,
  timeout,
  // failed
  rejected,  // by libvirt, for NeedKind::definition
  in_use,
  insufficient,
  unreachable,
  read_only,
  no_access,
  inactive,
  missing,
  no_uplink,  // the VM would start, but could not reach the network
  // different_storage
  different_storage,
  // The same, by the use record of a disk (V19). These do not prevent a restore.
  lacks_plan,  // another cluster had the VM in the recovery plan that the detail names
  replaced,    // by the disk that the detail names
  partly_restored,
  outdated_copy,
};
constexpr auto yaml_values(CheckCause) {
  return schema::values_up_to<CheckCause::outdated_copy>(
      "none", "storage_unproven", "contended", "undetermined", "timeout", "rejected", "in_use",
      "insufficient", "unreachable", "read_only", "no_access", "inactive", "missing", "no_uplink",
      "different_storage", "lacks_plan", "replaced", "partly_restored", "outdated_copy");
}
[[nodiscard]] Readiness readiness_of(CheckCause cause);
[[nodiscard]] constexpr bool is_from_use_record(CheckCause cause) {
  return cause > CheckCause::different_storage;
}

// Identifies a need in results and in the state.
[[nodiscard]] Digest key_of(const Need& need);
// Returns whether the guest writes to a file, device or volume that each host resolves by itself.
[[nodiscard]] bool needs_same_storage(const Need& need);

// What identifies the storage below a writable disk. Identities of two schemes are not comparable.
enum class IdentityScheme : std::uint8_t { marker_file, wwid, device_mapper, volume_key };
constexpr IdentityScheme enum_last(IdentityScheme) {
  return IdentityScheme::volume_key;
}

struct StorageIdentity {
  IdentityScheme scheme = IdentityScheme::marker_file;
  Digest name;  // of the marker file's random content, the WWID, the UUID or the key
  // Attributes of the marker file that a copy does not preserve; 0 if there is no reliable value.
  std::uint64_t inode = 0;
  std::uint64_t born = 0;
  // The marker's change time. Each daemon renews it once, so equal values prove that a write of one
  // node has reached the other.
  std::uint64_t changed = 0;
  Digest place{};  // of the disk on one node; it stays equal if only the marker is replaced
  // The directory of the marker file, without symbolic links. It is empty for another scheme, and
  // if the path is too long or is not printable.
  std::string directory{};
  std::uint32_t mount_length = 0;  // this prefix of `directory` is its mount point

  [[nodiscard]] std::string_view mount_point() const {
    return std::string_view(directory).substr(0, mount_length);
  }

  CLUSTERD_FIELDS(s.scheme, s.name, s.inode, s.born, s.changed, s.place, s.directory,
                  s.mount_length);
  friend bool operator==(const StorageIdentity&, const StorageIdentity&) = default;
};

// Returns `none` for the same storage, `different_storage`, or else `storage_unproven`.
[[nodiscard]] CheckCause compare_storage(const StorageIdentity& a, const StorageIdentity& b);

struct NeedProblem {
  Digest need;
  CheckCause cause = CheckCause::undetermined;
  DisplayText detail{};  // may be empty

  CLUSTERD_FIELDS(s.need, s.cause, s.detail);
  friend bool operator==(const NeedProblem&, const NeedProblem&) = default;
};
using NeedProblems = std::vector<NeedProblem>;  // the worst first; empty if the node is ready

// On one node, a need of a VM leads to a file or device that another VM uses under another name. At
// least one of them writes to it without <shareable/>.
struct DiskAlias {
  Digest need;
  VmId other;
  bool written = false;  // by this VM; otherwise it is a read-only disk or a backing file

  CLUSTERD_FIELDS(s.need, s.other, s.written);
  friend bool operator==(const DiskAlias&, const DiskAlias&) = default;
};
using DiskAliases = std::vector<DiskAlias>;

// The storage on which a VM last ran. It remains when the VM stops and when its node dies.
struct StorageReference {
  // The node that keeps the identities current. The boot is nil until that node has recorded them
  // for the VM's present run.
  NodeBoot recorder;
  FlatMap<Digest, StorageIdentity> disks;  // by the digest of Need::name

  CLUSTERD_FIELDS(s.recorder, s.disks);
  friend bool operator==(const StorageReference&, const StorageReference&) = default;
};

// What the cluster knew about the storage of one writable disk when its VM was deleted.
struct FormerStorage {
  NodeId recorder;
  std::optional<StorageIdentity> identity;
  bool accepted = false;   // see VmReadiness
  FlatSet<NodeId> barred;  // the nodes that had different storage
  ClusterTime since;

  CLUSTERD_FIELDS(s.recorder, s.identity, s.accepted, s.barred, s.since);
  friend bool operator==(const FormerStorage&, const FormerStorage&) = default;
};
// By the digest of Need::name, because the disk may return in a VM with another UUID.
using FormerStorages = std::map<Digest, FormerStorage>;

inline constexpr std::size_t kFormerStorageLimit = 1024 * 1024;  // encoded; about 8,000 disks

// What the nodes have last reported about one bridge. It remains when a node dies or reboots.
struct BridgeUplinks {
  IdSet<NodeId> connected;  // their bridge has a working uplink
  IdSet<NodeId> isolated;

  CLUSTERD_FIELDS(s.connected, s.isolated);
  friend bool operator==(const BridgeUplinks&, const BridgeUplinks&) = default;
};

// A node that is in neither `ready` nor `unready` has not reported on these needs since it booted.
struct VmReadiness {
  Digest needs;               // of all needs; zero if there are none, so that every node is ready
  std::uint32_t version = 0;  // counts the changes of `needs` and `storage`
  StorageReference storage;
  bool accepted = false;  // by `vm accept-storage`: the recorder is to record its present storage
  IdSet<NodeId> ready;
  GroupedMap<NodeId, NeedProblems> unready;
  GroupedMap<NodeId, DiskAliases> aliases{};  // only of the nodes that have found some

  FlatMap<Digest, BridgeUplinks> uplinks{};  // by need
  Digest definition{};                       // the key of the need for the VM's present XML
  IdSet<NodeId> validating{};                // their libvirt has not validated that XML yet
  KnownUses uses{};

  CLUSTERD_FIELDS(s.needs, s.version, s.storage, s.accepted, s.ready, s.unready, s.aliases,
                  s.uplinks, s.definition, s.validating, s.uses);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 7 : 11; }
  friend bool operator==(const VmReadiness&, const VmReadiness&) = default;
};

struct NodeChecks {
  BootId boot;                               // to which the node's entries in VmReadiness belong
  std::uint32_t requested = 0;               // counts the requests to check everything again
  std::uint32_t completed = 0;               // the last one whose results the node has reported
  ReportCalendar calendar{};                 // the latest report of its clock and certificates
  std::uint32_t repositories_completed = 0;  // like `completed`, for the backup repositories
  bool revalidating = false;                 // libvirt has definitions left to validate

  CLUSTERD_FIELDS(s.boot, s.requested, s.completed, s.calendar, s.repositories_completed,
                  s.revalidating);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 5 : 6; }
  friend bool operator==(const NodeChecks&, const NodeChecks&) = default;
};

// Log entry with those conclusions of the sender that differ from the state.
struct ReportReadiness {
  struct Vm {
    std::uint32_t version = 0;  // VmReadiness::version; an outdated conclusion is ignored
    NeedProblems problems{};
    std::optional<StorageReference> storage{};  // set if the sender changes the reference
    DiskAliases aliases{};
    DiskFiles files{};                // those that differ from DiskRecord::files
    FlatMap<Digest, bool> uplinks{};  // by need; see ResourceResult::uplink
    bool validating = false;
    std::optional<KnownUses> uses{};  // set if the sender changes them

    CLUSTERD_FIELDS(s.version, s.problems, s.storage, s.aliases, s.files, s.uplinks, s.validating,
                    s.uses);
    static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 5 : 8; }
  };
  std::map<VmId, Vm> vms;
  std::uint32_t completed = 0;  // see NodeChecks
  bool revalidating = false;

  CLUSTERD_FIELDS(s.vms, s.completed, s.revalidating);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 2 : 3; }
};

// A file system or a Ceph pool that is almost full.
struct SpaceShortage {
  std::string mount_point;  // or rbd:POOL
  std::string detail;

  CLUSTERD_FIELDS(s.mount_point, s.detail);
  friend bool operator==(const SpaceShortage&, const SpaceShortage&) = default;
};

struct ResourceResult {
  CheckCause cause = CheckCause::none;
  std::string detail{};
  std::optional<StorageIdentity> identity{};  // see needs_same_storage
  std::uint64_t available = 0;                // bytes of free huge pages
  // The file or device that the guest writes, and those that it only reads, such as backing files.
  // These values can be compared only on one node, and may be reused after a disk is deleted.
  std::optional<Digest> writes{};
  std::set<Digest> reads{};
  std::uint64_t file_system = 0;  // the device number (st_dev) of a written file; otherwise 0
  std::optional<SpaceShortage> shortage{};  // of a written file, an RBD image or a directory
  // Identifies a written file or device under any name, and is not reused after its deletion.
  std::optional<Digest> file{};
  // Whether a bridge that passes its check leads off the host; nullopt if that is not known.
  std::optional<bool> uplink{};
  bool validating = false;  // libvirt has not validated the definition yet
  bool uses_nat = false;    // a libvirt network that hides its guests behind the host's address
  // Of a writable disk, even a missing one; nullopt if it can carry none, or that is unreadable.
  std::optional<UseRecord> use{};

  CLUSTERD_FIELDS(s.cause, s.detail, s.identity, s.available, s.writes, s.reads, s.file_system,
                  s.shortage, s.file, s.uplink, s.validating, s.uses_nat, s.use);
  friend bool operator==(const ResourceResult&, const ResourceResult&) = default;
};

// Event with requested results, and with results that have changed.
struct ResourcesChecked {
  std::map<Digest, ResourceResult> results;  // by need

  CLUSTERD_FIELDS(s.results);
};

// The XML with which a VM would start next.
struct DomainDefinition {
  VmId vm;
  CompressedText declared;
  DeviceChanges changes{};

  CLUSTERD_FIELDS(s.vm, s.declared, s.changes);
};

// Checks the needs in `check` now, and then repeatedly until they are listed in `forget`.
struct CheckResources {
  std::set<Need> check;
  std::set<Digest> forget;
  // For each need of the kind `definition` in `check`, by its key.
  std::map<Digest, DomainDefinition> definitions{};

  std::set<Digest> revalidate{};  // those definitions for which an earlier result does not suffice

  // For needs in `check`. Both precede the check once, and only its result shows their effect.
  std::map<Digest, UseRecordWrite> records{};
  std::set<Digest> overlays{};  // an overlay that is newer than the file becomes its successor

  CLUSTERD_FIELDS(s.check, s.forget, s.definitions, s.revalidate, s.records, s.overlays);
};

}  // namespace clusterd
