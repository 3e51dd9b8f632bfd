// Starting and stopping VMs: state, log entries, events and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cause.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/hold.h"
#include "clusterd/model/vm/start_error.h"

namespace clusterd {

// A live migration is one operation with two phases (R24). In `migrate`, the source copies the
// guest. The target then resumes its copy if the transfer is complete (`migrate_finish`), and
// destroys it otherwise (`migrate_cleanup`). The same two phases make the secondary of a
// fault-tolerant VM take over, and remove one that is void.
//
// In `restore`, a job writes the disks (model/data/restore.h). Afterwards, the executor reports the
// state of the domain (`restore_cleanup`), and also new firmware files (`restore_finish`).
// In `snapshot`, a job changes the snapshots of a stopped VM. `restore_cleanup` also follows it.
enum class VmOpKind : std::uint8_t {
  start,
  stop,
  migrate,
  migrate_finish,
  migrate_cleanup,
  restore,
  restore_finish,
  restore_cleanup,
  snapshot,
};
constexpr VmOpKind enum_last(VmOpKind) {
  return VmOpKind::snapshot;
}
// Returns whether a job writes the disks in this operation, or has just done so.
[[nodiscard]] constexpr bool is_disk_job(VmOpKind kind) {
  return kind == VmOpKind::restore || kind == VmOpKind::restore_finish ||
         kind == VmOpKind::restore_cleanup || kind == VmOpKind::snapshot;
}

// The part of an operation that only a migration has.
struct MigrationOperation {
  NodeBoot target;
  bool admitted = false;                        // the target is ready to receive the guest
  bool cancelled = false;                       // by `vm migrate-cancel`
  std::optional<ClusterTime> first_deadline{};  // set if the copy has been extended beyond it

  CLUSTERD_FIELDS(s.target, s.admitted, s.cancelled, s.first_deadline);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 3 : 4; }
  friend bool operator==(const MigrationOperation&, const MigrationOperation&) = default;
};

// An open operation on a VM.
struct VmOperation {
  OpId id;
  VmOpKind kind = VmOpKind::start;
  NodeBoot executor;
  Incarnation executor_incarnation;
  Cause cause = Cause::desired;
  ClusterTime since;
  ClusterTime deadline;  // after this time the VM is shown as stuck; the operation stays open
  bool unknown = false;  // the executor could not determine the outcome and keeps querying
  std::optional<Notice> detail;                 // why the outcome is unknown
  std::optional<MigrationOperation> migration;  // set in all phases of a migration, and only then

  CLUSTERD_FIELDS(s.id, s.kind, s.executor, s.executor_incarnation, s.cause, s.since, s.deadline,
                  s.unknown, s.detail, s.migration);
  friend bool operator==(const VmOperation&, const VmOperation&) = default;
};

// The last report about a VM from one holder, a boot on which the VM may be active.
struct ObservedState {
  DomainState state = DomainState::absent;
  bool agent = false;  // the guest agent has responded since this start
  ClusterTime at;
  Health health = Health::none;
  std::optional<Notice> health_reason;  // which check failed, and how
  std::set<std::string> passed_checks;  // since the guest booted
  bool migrating_out = false;           // an external migration is in progress (model/vm/hold.h)
  // `agent` has been set since this start. A migration or a restart of the daemon resets only that.
  bool had_agent = false;

  CLUSTERD_FIELDS(s.state, s.agent, s.at, s.health, s.health_reason, s.passed_checks,
                  s.migrating_out, s.had_agent);
  friend bool operator==(const ObservedState&, const ObservedState&) = default;
};

// The failures that count against a VM's restart policy.
struct FailureRecord {
  std::vector<ClusterTime> recent;           // failures within the restart window
  std::uint32_t relocations = 0;             // made within the restart window
  FlatMap<NodeId, ClusterTime> avoid_until;  // nodes where it failed too often
  std::uint32_t backoff = 0;                 // doublings of the delay before the next try
  ClusterTime next_try;                      // the earliest time of the next start
  bool given_up = false;                     // shown as `failed`, and retried slowly
  std::optional<Notice> reason;              // of the last failure
  StartFailures starts;                      // counted separately from all of the above

  CLUSTERD_FIELDS(s.recent, s.relocations, s.avoid_until, s.backoff, s.next_try, s.given_up,
                  s.reason, s.starts);
  friend bool operator==(const FailureRecord&, const FailureRecord&) = default;
};

// The sender's observation of one VM. `generation` is the VM's when the libvirt query began, so
// that a delayed "absent" is ignored if the VM has been started since (R7).
struct ReportVm {
  VmId vm;
  Generation generation;
  DomainState state = DomainState::absent;
  StopCause cause = StopCause::none;
  bool agent = false;
  Health health = Health::none;
  std::optional<Notice> health_reason;
  std::set<std::string> passed_checks;  // since the guest booted
  ExternalMigration external = ExternalMigration::none;
  std::string machine{};                // replaces VmDefinition::machine unless it is empty
  std::optional<CoreFlag> core_flag{};  // replaces VmDefinition::core_flag
  bool saved = false;                   // the departure in `external` was a save to a file

  CLUSTERD_FIELDS(s.vm, s.generation, s.state, s.cause, s.agent, s.health, s.health_reason,
                  s.passed_checks, s.external, s.machine, s.core_flag, s.saved);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 10 : 12; }
};

// Log entry: the sender has no domain for any of these VMs, which await its report. It stands for
// one ReportVm for each, but never removes a holder.
struct ReportAbsent {
  std::set<VmId> vms;  // at most kAbsentLimit

  CLUSTERD_FIELDS(s.vms);
};
inline constexpr std::size_t kAbsentLimit = 2000;

struct StartVm {
  VmId vm;
  Generation generation;  // on which the start was planned (R6)
  NodeBoot on;
  Cause cause = Cause::desired;

  CLUSTERD_FIELDS(s.vm, s.generation, s.on, s.cause);
};

struct StopVm {
  VmId vm;
  Generation generation;
  NodeBoot on;
  Cause cause = Cause::desired;

  CLUSTERD_FIELDS(s.vm, s.generation, s.on, s.cause);
};

// The outcome of an operation. Its executor sends it, or a later daemon on the same boot.
struct VmOperationResult {
  OpId op;
  VmId vm;
  Outcome outcome = Outcome::unknown;
  DomainState state = DomainState::absent;  // found by the final query; valid unless unknown
  std::string detail;                       // the hypervisor's message; may be empty
  StopCause cause = StopCause::none;        // why the guest is gone from the source of a migration
  std::string diagnostics{};  // the name of the diagnostics saved before a stop; empty: none
  StartError start_error = StartError::interrupted;      // valid for a start that ended as absent
  ExternalMigration external = ExternalMigration::none;  // valid unless unknown
  std::optional<Notice>
      reason{};  // the daemon's own explanation, which is shown instead of `detail`
  ChangeRecord changed_blocks{};  // of a stop or a migration that is done
  bool outpaced = false;          // a migration was cancelled because its guest is too busy

  CLUSTERD_FIELDS(s.op, s.vm, s.outcome, s.state, s.detail, s.cause, s.diagnostics, s.start_error,
                  s.external, s.reason, s.changed_blocks, s.outpaced);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 11 : 12; }
};

// The hypervisor has finished an operation. After `unknown` it takes no further action, and the
// engine settles the operation with RevokeAndQuery.
struct VmOperationEnded {
  OpId op;
  VmId vm;
  Outcome outcome = Outcome::unknown;
  DomainState state = DomainState::absent;
  std::string detail;
  std::string diagnostics{};  // see VmOperationResult
  // For a start that is not `done`: the error that libvirt returned, if it returned in time. For a
  // failed migration: `unrecognized` if QEMU has exited on the target.
  StartError start_error = StartError::timeout;
  ExternalMigration external = ExternalMigration::none;  // valid unless unknown
  std::optional<ObservedDevices> devices{};  // those that were saved, if the domain is absent
  ChangeRecord changed_blocks{};             // see VmOperationResult

  CLUSTERD_FIELDS(s.op, s.vm, s.outcome, s.state, s.detail, s.diagnostics, s.start_error,
                  s.external, s.devices, s.changed_blocks);
};

// The reply to ResumeGuest: the call has returned or will never be made. Only a query shows whether
// the guest runs.
struct GuestResumed {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

struct DispatchStart {
  OpId op;
  VmId vm;
  std::string name;
  Generation generation;
  std::string xml;      // as declared; the hypervisor adds metadata and creates a transient domain
  Duration timeout{0};  // after this time the outcome is unknown
  FirmwareFiles firmware{};       // restored first; the start fails if that is impossible
  DeviceChanges changes{};        // the hypervisor applies them to `xml`
  bool instant = false;           // the guest boots from the overlays of an instant restore
  ChangeRecord changed_blocks{};  // from the last stop
  bool reports_panics = false;    // the hypervisor adds a panic device if `xml` has none
  std::string replicated_disk{};  // ReplicableRun::disk; empty for an ordinary run
  // The disk copies of former secondaries are removed first, so that none can replace a disk (F4).
  bool removes_copies = false;
  // If set, both sites have this point on their disks, and replication continues from it.
  std::string final_point{};

  CLUSTERD_FIELDS(s.op, s.vm, s.name, s.generation, s.xml, s.timeout, s.firmware, s.changes,
                  s.instant, s.changed_blocks, s.reports_panics, s.replicated_disk,
                  s.removes_copies, s.final_point);
};

// Why the diagnostics of a guest are saved. Its node stores this with them.
struct DiagnosticsRequest {
  std::string name;  // of the VM
  std::optional<Notice> summary;
  std::vector<Notice> checks;  // the failing checks, each with its last result
  bool agent = false;          // the guest agent is believed to respond
  Duration memory_dump{0};     // the time limit for a memory dump; 0: no dump

  CLUSTERD_FIELDS(s.name, s.summary, s.checks, s.agent, s.memory_dump);
};

// Saves the diagnostics of a guest that keeps running. The reply is DiagnosticsSaved.
struct SaveDiagnostics {
  VmId vm;
  DiagnosticsRequest request;

  CLUSTERD_FIELDS(s.vm, s.request);
};

struct DiagnosticsSaved {
  VmId vm;
  std::string name;  // empty if nothing was saved

  CLUSTERD_FIELDS(s.vm, s.name);
};

struct DispatchStop {
  OpId op;
  VmId vm;
  Duration shutdown_timeout{0};  // for a graceful shutdown; 0: destroy immediately
  Duration destroy_timeout{0};
  Cause cause = Cause::desired;
  std::optional<DiagnosticsRequest> diagnostics{};  // if set, they are saved before the stop
  bool records_changes = false;                     // the result should have a change record
  bool kill = false;  // QEMU hangs, so it receives SIGKILL without a request to terminate
  bool for_switchover = false;  // the change record may have DiskStamps

  CLUSTERD_FIELDS(s.op, s.vm, s.shutdown_timeout, s.destroy_timeout, s.cause, s.diagnostics,
                  s.records_changes, s.kill, s.for_switchover);
};

// Makes the stop `op` destroy the guest now, instead of waiting for the rest of its shutdown
// timeout. It has no reply of its own, and no effect if that stop has ended.
struct SkipShutdown {
  OpId op;
  VmId vm;

  CLUSTERD_FIELDS(s.op, s.vm);
};

// Resumes a guest that was paused by an I/O error, and ignores a guest that is paused for another
// reason. The reply is GuestResumed.
struct ResumeGuest {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

// Revokes the start grant, aborts an outgoing migration, and then queries the domain. The operation
// can no longer take effect afterwards, so the reply, DomainQueried, decides its outcome (R23).
struct RevokeAndQuery {
  OpId op;
  VmId vm;
  std::uint64_t query_id = 0;  // repeated in the reply
  // The operation is a migration from this node. If libvirtd died during the transfer, the guest
  // would stay paused forever, so this flag resumes it here. That is safe because the copy on the
  // target runs only after this node has logged a complete transfer.
  bool outgoing_migration = false;

  CLUSTERD_FIELDS(s.op, s.vm, s.query_id, s.outgoing_migration);
};

}  // namespace clusterd
