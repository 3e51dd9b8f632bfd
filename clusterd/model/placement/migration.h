// Live migration (protocol rule R24): state, log entries and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cause.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

// From this feature level on, a migration needs no timeout.
inline constexpr std::uint32_t kCopyProgressLevel = 4;
// The default timeout of lower levels. A migration without a timeout also gets this much time at
// once, and its source asks for more with ExtendMigration.
inline constexpr Duration kMigrationPeriod{600000};

// A `vm migrate` command that has not been carried out yet.
struct MigrationRequest {
  std::optional<NodeId> to;  // nullopt: any suitable node

  CLUSTERD_FIELDS(s.to);
  friend bool operator==(const MigrationRequest&, const MigrationRequest&) = default;
};

// The migrations of other VMs that have begun in order to make room for a waiting VM.
struct RoomClaim {
  std::uint32_t migrations = 0;
  ClusterTime until;  // the claim expires at this time, or when the VM has found a node

  CLUSTERD_FIELDS(s.migrations, s.until);
  friend bool operator==(const RoomClaim&, const RoomClaim&) = default;
};

// The pending and past migrations of one VM.
struct MigrationState {
  std::optional<MigrationRequest> requested;
  std::uint32_t failed = 0;       // consecutive failures
  ClusterTime next;               // the earliest time of the next attempt
  std::optional<Notice> problem;  // why the last attempt failed
  std::optional<NodeId> home;     // for failback: the node it left, or its start in a lower tier
  ClusterTime cooldown_until;     // automatic balancing does not migrate the VM before this time
  RoomClaim room{};
  // The distinct targets of the consecutive failures, the least recently tried first.
  std::vector<NodeId> failed_targets{};
  // The cause of the last attempt, if the guest was too busy for it. It is then not repeated.
  std::optional<Cause> abandoned{};

  CLUSTERD_FIELDS(s.requested, s.failed, s.next, s.problem, s.home, s.cooldown_until, s.room,
                  s.failed_targets, s.abandoned);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 8 : 9; }
  friend bool operator==(const MigrationState&, const MigrationState&) = default;
};

// The progress of a memory transfer. The source sends it to the others for display only; it is not
// a log entry.
struct CopyProgress {
  OpId op;
  VmId vm;
  std::uint64_t total = 0;  // bytes
  // bytes; grows if the guest writes to its memory faster than it is copied
  std::uint64_t left = 0;
  std::uint64_t transferred = 0;  // bytes, in all passes
  std::uint64_t pass = 0;         // 1 while all memory is copied for the first time
  std::uint32_t throttle = 0;     // the percentage of the time in which QEMU stops the vCPUs

  CLUSTERD_FIELDS(s.op, s.vm, s.total, s.left, s.transferred, s.pass, s.throttle);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 4 : 7; }
};

// Opens a live migration. The source begins the transfer after the target has sent AdmitVm.
struct MigrateVm {
  VmId vm;
  Generation generation;
  NodeBoot from;
  NodeBoot to;
  Cause cause = Cause::maintenance;
  std::optional<VmId> room_for{};  // with Cause::make_room: the VM that waits for the room

  CLUSTERD_FIELDS(s.vm, s.generation, s.from, s.to, s.cause, s.room_for);
};

// Sent by the target of a migration once its libvirt hook will accept the guest.
struct AdmitVm {
  OpId op;
  VmId vm;

  CLUSTERD_FIELDS(s.op, s.vm);
};

// Sent by the source of a migration that makes progress, before the operation's deadline.
struct ExtendMigration {
  OpId op;
  VmId vm;

  CLUSTERD_FIELDS(s.op, s.vm);
};

// Copies a guest to a node that has admitted it, and leaves the copy paused there. The reply is
// VmOperationEnded: `done` if the guest has left this node, `failed_without_effect` if it still
// runs here.
struct DispatchMigration {
  OpId op;
  VmId vm;
  NodeId target;
  std::string address;  // of the target's libvirt
  MigrationSettings settings;
  bool records_changes = false;  // the result should have a change record
  // The target has a synchronized secondary, so the primary only ends after its next checkpoint.
  bool hands_over = false;

  CLUSTERD_FIELDS(s.op, s.vm, s.target, s.address, s.settings, s.records_changes, s.hands_over);
};

// Aborts an outgoing migration. The only reply is the one to its DispatchMigration.
struct CancelMigration {
  OpId op;
  VmId vm;

  CLUSTERD_FIELDS(s.op, s.vm);
};

// Makes the libvirt hook accept an incoming guest. Precedes AdmitVm in the same batch of effects.
struct AdmitMigration {
  OpId op;
  VmId vm;
  FirmwareFiles firmware{};  // without content; copies of local files that differ are kept

  CLUSTERD_FIELDS(s.op, s.vm, s.firmware);
};

// Resumes the copy of a guest that has arrived here, or destroys it if it is incomplete. The reply
// is VmOperationEnded: `done` if the guest runs, `failed_without_effect` if no domain remains here.
struct FinishMigration {
  OpId op;
  VmId vm;
  Duration timeout{0};
  ChangeRecord changed_blocks{};  // from the source
  // The copy is a secondary. Its disk replaces the declared one before it sends a packet (F4).
  bool takes_over = false;

  CLUSTERD_FIELDS(s.op, s.vm, s.timeout, s.changed_blocks, s.takes_over);
};

}  // namespace clusterd
