// Mirrored disks (protocol rules M1 to M8): state, log entries, events and requests. A mirror is a
// DRBD resource with one volume, of which two nodes each have a copy.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/keys.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/task.h"

namespace clusterd {

// ---- What a node observes ----

enum class MirrorVolume : std::uint8_t {
  unknown,  // it cannot be examined, for example because the volume group is missing
  absent,
  no_metadata,  // the volume exists and is readable, but has no DRBD metadata
  present,
};
constexpr auto yaml_values(MirrorVolume) {
  return schema::values_up_to<MirrorVolume::present>("unknown", "absent", "no_metadata", "present");
}

// DRBD's disk states. `unknown` includes Attaching and Negotiating. `diskless` includes Failed, and
// the local disk of a resource that is down.
enum class MirrorDisk : std::uint8_t {
  unknown,
  diskless,
  inconsistent,
  outdated,
  consistent,
  up_to_date,
};
constexpr auto yaml_values(MirrorDisk) {
  return schema::values_up_to<MirrorDisk::up_to_date>("unknown", "diskless", "inconsistent",
                                                      "outdated", "consistent", "up_to_date");
}

// DRBD's connection states. All from `connected` on have a connection.
enum class MirrorLink : std::uint8_t {
  standalone,  // also while the resource is down
  connecting,  // every state between StandAlone and Connected
  connected,
  verifying,
  sync_source,  // these two include the preparation and the pauses of a resynchronization
  sync_target,
};
constexpr auto yaml_values(MirrorLink) {
  return schema::values_up_to<MirrorLink::sync_target>("standalone", "connecting", "connected",
                                                       "verifying", "sync_source", "sync_target");
}

// The device UUID in DRBD's metadata. It is drawn when the metadata is created, and never changes.
using VolumeId = StrongId<struct VolumeIdTag>;

// The longest explanation of a failure, in bytes.
inline constexpr std::size_t kMirrorProblemLimit = 256;

// The roles, the disk states, the link and `suspended` are from one instant.
struct MirrorFacts {
  MirrorVolume volume = MirrorVolume::unknown;
  MirrorDisk disk = MirrorDisk::diskless;
  MirrorDisk peer_disk = MirrorDisk::unknown;
  MirrorLink link = MirrorLink::standalone;
  bool primary = false;
  bool peer_primary = false;
  bool suspended = false;  // DRBD holds all I/O
  bool permit = false;     // the fence-peer handler lets this node write without its peer
  // The resource is up, and whatever is attached or connected has the settings of the MirrorSetup.
  bool configured = false;
  bool two_primaries = false;  // the kernel allows them; DRBD copies this setting to the peer
  // DRBD has refused the last connection because of a split brain. The actions that connect or
  // create, and `wipe`, clear it.
  bool split_brain = false;
  bool verified = false;                // the last verification has compared the last block
  std::uint64_t capacity = 0;           // the bytes of data that the local volume can hold
  std::uint64_t size = 0;               // of the DRBD device, in bytes
  std::uint64_t out_of_sync = 0;        // bytes
  std::uint64_t unverified = 0;         // the bytes that a running verification has yet to compare
  DisplayText problem{};                // why the node cannot use DRBD or its volume; empty: it can
  std::optional<VolumeId> volume_id{};  // nullopt: the metadata has not been read
  bool hung = false;                    // a read of the attached disk is overdue (M4)
  // How old the older stamp of the two volumes was when this daemon attached them, or found them
  // attached. It is nullopt unless both were the last that the node has recorded (M8).
  std::optional<Duration> stamp_age{};
  // Changes whenever both volumes have completed another read. It is logged only while the other
  // copy hangs, and is otherwise 0 (M9).
  std::uint64_t reads = 0;
  // The logical sector size in bytes of the local volume, or of its volume group while it is
  // absent. It is 0 if unknown (M10).
  std::uint32_t sector_size = 0;

  [[nodiscard]] bool is_connected() const { return link >= MirrorLink::connected; }
  [[nodiscard]] bool is_syncing() const { return link >= MirrorLink::sync_source; }
  // Returns whether the node is primary and has declared its unconnected peer outdated.
  [[nodiscard]] bool writes_alone() const {
    return primary && !is_connected() && disk == MirrorDisk::up_to_date &&
           peer_disk == MirrorDisk::outdated;
  }

  CLUSTERD_FIELDS(s.volume, s.disk, s.peer_disk, s.link, s.primary, s.peer_primary, s.suspended,
                  s.permit, s.configured, s.two_primaries, s.split_brain, s.verified, s.capacity,
                  s.size, s.out_of_sync, s.unverified, s.problem, s.volume_id, s.hung, s.stamp_age,
                  s.reads, s.sector_size);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 20 : 22; }
  friend bool operator==(const MirrorFacts&, const MirrorFacts&) = default;
};

// Each action succeeds if its result already holds.
enum class MirrorAction : std::uint8_t {
  create,         // creates the volume if it is absent, and then the metadata if there is none
  create_zeroed,  // like `create`, but the volume must be absent, and is zeroed
  // Makes MirrorFacts::configured true. It neither attaches nor connects, and ends a connection
  // only if the addresses have changed.
  configure,
  attach,
  attach_for_rebuild,  // first marks every block as out of sync, which changes no data
  connect,
  connect_discarding,  // this copy loses a split brain; a primary detaches its disk instead
  disconnect,          // by force, which outdates neither copy
  promote,
  force_promote,  // also declares the local data up to date
  demote,
  allow_two_primaries,
  forbid_two_primaries,
  fail_io,  // detaches by force and then resumes I/O, so that the held requests end
  extend,   // enlarges the local volume to MirrorSetup::size
  resize,   // enlarges the DRBD device, after both volumes were extended
  verify,   // begins a verification at the first block
  stop_verify,
  wipe,    // disconnects by force, takes the resource down, and erases the metadata
  remove,  // takes it down likewise, and deletes the permit and the settings, but no data
};
constexpr auto yaml_values(MirrorAction) {
  return schema::values_up_to<MirrorAction::remove>(
      "create", "create_zeroed", "configure", "attach", "attach_for_rebuild", "connect",
      "connect_discarding", "disconnect", "promote", "force_promote", "demote",
      "allow_two_primaries", "forbid_two_primaries", "fail_io", "extend", "resize", "verify",
      "stop_verify", "wipe", "remove");
}

struct MirrorFailure {
  MirrorAction action = MirrorAction::create;
  DisplayText detail{};  // empty for a `connect` that succeeds, but that DRBD keeps undoing
  CLUSTERD_FIELDS(s.action, s.detail);
  friend bool operator==(const MirrorFailure&, const MirrorFailure&) = default;
};

struct CopyObservation {
  OpId revision{};  // the facts were observed after the node had applied this Mirror::revision
  MirrorFacts facts{};
  std::optional<MirrorFailure> failure{};  // of an action that is still needed
  std::optional<TaskId> verification{};    // that the node had begun before it observed the facts
  CLUSTERD_FIELDS(s.revision, s.facts, s.failure, s.verification);
  friend bool operator==(const CopyObservation&, const CopyObservation&) = default;
};

// ---- The replicated state ----

enum class CopyState : std::uint8_t {
  undecided,
  current,    // it has every acknowledged write, provided that DRBD finds it up to date (M1)
  stale,      // it is resynchronized automatically, unless Mirror::mismatch is set
  diverged,   // it is stale and may have writes of its own, so it stays disconnected (M6)
  discarded,  // an operator has given up its data; it becomes stale when its metadata is erased
};
constexpr auto yaml_values(CopyState) {
  return schema::values_up_to<CopyState::discarded>("undecided", "current", "stale", "diverged",
                                                    "discarded");
}

struct MirrorCopy {
  CopyState state = CopyState::undecided;
  std::optional<ClusterTime> stale_since{};  // nullopt: it is current, or its age is unknown
  bool expendable = false;  // it is stale, and may be overwritten even after a split brain (M6)
  // The copy has not been current since it was declared, or since its node last had no volume.
  bool needs_rebuild = true;
  // The volume to which `state` refers (M8). It is nullopt until the node has attached one.
  std::optional<VolumeId> volume_id{};
  // Set while the node is to have DRBD's primary role, to the revision that assigned the role.
  std::optional<OpId> claim{};
  BootId boot{};  // these two identify the daemon that has sent `observed`
  Incarnation reporter{};
  std::optional<CopyObservation> observed{};
  // The volume was attached again, and neither stamps, a verification nor an operator have ruled
  // out that it was rolled back meanwhile (M8).
  bool is_unproven = false;
  std::optional<ClusterTime> stamped{};  // when the stamps of that attachment had been written
  // The evidence for rule M9.
  bool hangs = false;                    // by the last report of the node's present boot
  ClusterTime hang_changed_at{};         // when `hangs` last changed
  std::optional<ClusterTime> read_at{};  // when MirrorFacts::reads last advanced

  // Returns whether the copy must not be connected with the data that it has.
  [[nodiscard]] bool is_isolated() const {
    return state == CopyState::diverged || state == CopyState::discarded;
  }
  // Returns whether a rebuild has yet to attach its volume. The peer's bitmap may then refer to
  // another volume than the one that is attached next (M7).
  [[nodiscard]] bool awaits_volume() const {
    return state == CopyState::stale && needs_rebuild && !volume_id;
  }

  CLUSTERD_FIELDS(s.state, s.stale_since, s.expendable, s.needs_rebuild, s.volume_id, s.claim,
                  s.boot, s.reporter, s.observed, s.is_unproven, s.stamped, s.hangs,
                  s.hang_changed_at, s.read_at);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 11 : 14; }
  friend bool operator==(const MirrorCopy&, const MirrorCopy&) = default;
};

// No copy is current in `undecided`, both are in `mirrored`, and one is in every other phase.
enum class MirrorPhase : std::uint8_t {
  undecided,
  creating,   // the primary creates the first copy
  accepting,  // the primary declares the copy up to date that an operator has accepted
  alone,
  rejoining,  // the copies are equal again, and the primary gives up its permit (M3)
  mirrored,
};
constexpr auto yaml_values(MirrorPhase) {
  return schema::values_up_to<MirrorPhase::mirrored>("undecided", "creating", "accepting", "alone",
                                                     "rejoining", "mirrored");
}

struct MirrorVerification {
  TaskId task{};
  NodeId node{};  // that runs it
  CLUSTERD_FIELDS(s.task, s.node);
  friend bool operator==(const MirrorVerification&, const MirrorVerification&) = default;
};

// Where a copy is stored and reached.
struct MirrorEnd {
  NodeId id{};
  std::string node{};
  std::string address{};
  std::string volume_group{};
  std::string device{};  // these two are set for an adopted copy, which ignores `volume_group`
  std::string metadata{};
  CLUSTERD_FIELDS(s.id, s.node, s.address, s.volume_group, s.device, s.metadata);
  friend bool operator==(const MirrorEnd&, const MirrorEnd&) = default;
};

struct Mirror {
  std::map<NodeId, MirrorCopy> copies{};  // always two
  MirrorPhase phase = MirrorPhase::undecided;
  NodeId primary{};  // a key of `copies`; during a migration, the other copy has a claim too
  OpId revision{};   // the last entry that changed the phase, the primary, a claim or a CopyState
  std::optional<VmId> vm{};        // that has the mirror as a disk
  std::optional<TaskId> resync{};  // the open task
  std::uint64_t resync_bytes = 0;  // the most that was out of sync during that task
  std::optional<MirrorVerification> verification{};
  ClusterTime declared_at{};
  ClusterTime verify_from{};                 // `verify_every` counts from here
  std::optional<ClusterTime> verify_by{};    // one is due then, regardless of `verify_every`
  std::optional<ClusterTime> verified_at{};  // the end of the last complete verification
  // The bytes in which a verification has found the copies to differ. Until an operator gives one
  // of them up, neither is resynchronized (M6).
  std::uint64_t mismatch = 0;
  // The log does not know the history of a copy, and no verification has completed since (M7).
  bool needs_comparison = false;
  // A key of `copies` that is no longer declared, with its last settings. The declared node takes
  // its place when the other copy continues alone (M7).
  std::optional<MirrorEnd> leaving{};
  // The digest of the path of the last overlay that its VM has run with. The domain XML may omit
  // that the mirror is its backing file.
  std::optional<Digest> overlay{};
  // Only reports use the next two (docs/design/interfaces.md#changes-in-progress).
  bool is_new = false;        // its first resynchronization has neither completed nor failed
  ClusterTime advanced_at{};  // of the last revision, or the last progress of a resynchronization

  [[nodiscard]] bool is_leaving(NodeId node) const { return leaving && leaving->id == node; }

  // Returns whether the primary has yet to declare its copy up to date.
  [[nodiscard]] bool awaits_forced_promotion() const {
    return phase == MirrorPhase::creating || phase == MirrorPhase::accepting;
  }

  CLUSTERD_FIELDS(s.copies, s.phase, s.primary, s.revision, s.vm, s.resync, s.resync_bytes,
                  s.verification, s.declared_at, s.verify_from, s.verify_by, s.verified_at,
                  s.mismatch, s.needs_comparison, s.leaving, s.overlay, s.is_new, s.advanced_at);
  friend bool operator==(const Mirror&, const Mirror&) = default;
};

// ---- Log entries and commands ----

// Log entry with the state of the sender's copy.
struct ReportMirror {
  std::string mirror;
  CopyObservation observed{};
  CLUSTERD_FIELDS(s.mirror, s.observed);
};

enum class MirrorCommandKind : std::uint8_t {
  verify,
  accept,  // makes the node's copy the current one, although it may lack writes
  resync,  // discards the node's copy, and copies all data to it again
};
constexpr auto yaml_values(MirrorCommandKind) {
  return schema::values_up_to<MirrorCommandKind::resync>("verify", "accept", "resync");
}

// The request of a client. The reply follows when the command is durable.
struct MirrorCommand {
  std::string mirror;
  MirrorCommandKind kind = MirrorCommandKind::verify;
  std::string node{};  // empty for `verify`
  bool wait = true;    // verify: reply when the task has ended
  CLUSTERD_FIELDS(s.mirror, s.kind, s.node, s.wait);
};

// See model/admin.h for `command` and `by`.
struct MirrorCommandEntry {
  std::string mirror;
  MirrorCommandKind kind = MirrorCommandKind::verify;
  std::string node{};
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.mirror, s.kind, s.node, s.command, s.by);
};

// ---- Requests to the port, and its events (ports/mirrors.h) ----

struct MirrorSetup {
  std::uint32_t minor = 0;
  std::uint32_t port = 0;
  std::uint64_t size = 0;  // bytes
  MirrorEnd local{};
  MirrorEnd peer{};
  // The size of the peer's device if that is larger than the local one, and otherwise 0.
  std::uint64_t peer_size = 0;
  CLUSTERD_FIELDS(s.minor, s.port, s.size, s.local, s.peer, s.peer_size);
  friend bool operator==(const MirrorSetup&, const MirrorSetup&) = default;
};

struct WatchMirror {
  std::string mirror;
  MirrorSetup setup{};
  bool permit = false;
  std::uint64_t serial = 0;  // never 0, and never reused by one daemon
  CLUSTERD_FIELDS(s.mirror, s.setup, s.permit, s.serial);
};

struct RunMirrorAction {
  std::string mirror;
  MirrorAction action = MirrorAction::configure;
  std::optional<VolumeId> volume_id{};  // an action that attaches fails if it finds another one
  CLUSTERD_FIELDS(s.mirror, s.action, s.volume_id);
};

struct MirrorObserved {
  std::string mirror;
  std::uint64_t serial = 0;  // of the last WatchMirror that was applied before the facts were read
  MirrorFacts facts{};
  bool action_ended = false;           // before the facts were read
  std::optional<std::string> error{};  // why that action has failed, without secrets
  CLUSTERD_FIELDS(s.mirror, s.serial, s.facts, s.action_ended, s.error);
};

}  // namespace clusterd
