// Fault-tolerant VMs (protocol rules F1 to F5, docs/design/fault-tolerance.md#colo): state, log
// entries and requests. The primary is the QEMU process on the VM's holder. The secondary is a QEMU
// process on another node, which receives the primary's checkpoints and disk writes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/compressed_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

// QEMU 11.1.0, as HostFacts::qemu_version encodes it. COLO deadlocks in QEMU 7.2, and makes no
// progress in 10.0.
inline constexpr std::uint32_t kFaultTolerantQemu = 11'001'000;
// The primary reports the rate of its checkpoints at this interval.
inline constexpr Duration kCheckpointReportInterval{30000};

// Each phase follows the one before it. A secondary that is void has no record.
enum class SecondaryPhase : std::uint8_t {
  starting,       // its node starts QEMU
  synchronizing,  // the primary copies the disk and the memory
  synchronized,   // it has every state of the guest that a client has seen
  taking_over,    // the VM's operation `migrate_finish` makes it the primary
};
constexpr SecondaryPhase enum_last(SecondaryPhase) {
  return SecondaryPhase::taking_over;
}

// Where a secondary accepts its primary.
struct SecondaryEndpoint {
  std::uint16_t memory_port = 0;
  std::uint16_t disk_port = 0;
  FirmwareKeyId sealed_with{};
  Ciphertext key{};  // the pre-shared TLS key of both connections

  CLUSTERD_FIELDS(s.memory_port, s.disk_port, s.sealed_with, s.key);
  friend bool operator==(const SecondaryEndpoint&, const SecondaryEndpoint&) = default;
};

// What the primary has measured.
struct PairMeasurement {
  std::uint64_t copied = 0;  // bytes of the disk and the memory, while it synchronizes
  std::uint64_t total = 0;
  std::uint32_t checkpoints_per_minute = 0;
  std::uint32_t paused_permille = 0;  // the share of the time for which they pause the guest

  CLUSTERD_FIELDS(s.copied, s.total, s.checkpoints_per_minute, s.paused_permille);
  friend bool operator==(const PairMeasurement&, const PairMeasurement&) = default;
};

struct Secondary {
  OpId id;  // the log entry that has added it, which also names its task and its disk copy
  NodeBoot host;
  NodeBoot primary;
  Generation generation;  // of the VM; any other operation on the VM voids the secondary
  Incarnation driver;     // the daemon that executes the phase `starting` or `synchronizing`
  SecondaryPhase phase = SecondaryPhase::starting;
  ClusterTime since;  // the beginning of the phase
  SecondaryEndpoint endpoint{};
  PairMeasurement measured{};
  ClusterTime measured_at{};

  CLUSTERD_FIELDS(s.id, s.host, s.primary, s.generation, s.driver, s.phase, s.since, s.endpoint,
                  s.measured, s.measured_at);
  friend bool operator==(const Secondary&, const Secondary&) = default;
};

// A run of the guest that can have a secondary. It lasts through takeovers.
struct ReplicableRun {
  // The domain as it was declared at the start, because a secondary needs the same devices. It is
  // empty once the running devices have changed.
  CompressedText xml;
  std::string disk;  // the target of the disk that the guest writes, such as vda
  bool reports_panics = false;
  ClusterTime since;
  CpuMode cpu = CpuMode::none;  // the mode in `xml`
  bool paired = false;          // it has had a secondary

  CLUSTERD_FIELDS(s.xml, s.disk, s.reports_panics, s.since, s.cpu, s.paired);
  friend bool operator==(const ReplicableRun&, const ReplicableRun&) = default;
};

struct FaultTolerance {
  bool declared = false;
  std::optional<ReplicableRun> run{};
  std::optional<Secondary> secondary{};  // implies `run`
  // The log entry that has voided the last secondary. It stays set, because a copy of the disk may
  // remain beside the declared one.
  std::optional<OpId> voided{};
  std::optional<Notice> problem{};  // why the last secondary has ended
  std::uint32_t failures = 0;       // of consecutive secondaries
  ClusterTime next{};               // the earliest time of the next secondary
  std::optional<NodeId> failed_on{};

  CLUSTERD_FIELDS(s.declared, s.run, s.secondary, s.voided, s.problem, s.failures, s.next,
                  s.failed_on);
  friend bool operator==(const FaultTolerance&, const FaultTolerance&) = default;
};

// Log entry: the node `on` is to start a secondary.
struct AddSecondary {
  VmId vm;
  Generation generation;
  NodeBoot on;

  CLUSTERD_FIELDS(s.vm, s.generation, s.on);
};

// Log entry: the coordinator gives up a secondary that has not failed.
struct VoidSecondary {
  VmId vm;
  OpId secondary;
  Notice reason;

  CLUSTERD_FIELDS(s.vm, s.secondary, s.reason);
};

// Log entry: the secondary is to continue the guest, whose primary has ended.
struct TakeOver {
  VmId vm;
  OpId secondary;

  CLUSTERD_FIELDS(s.vm, s.secondary);
};

enum class PairStatus : std::uint8_t {
  listening,     // the secondary waits at `endpoint`
  copying,       // the primary synchronizes it
  synchronized,  // the primary holds all output until the secondary has confirmed a checkpoint
  failed,
  disconnected,  // the primary runs alone; this is never logged
};
constexpr PairStatus enum_last(PairStatus) {
  return PairStatus::disconnected;
}

// The reply to StartSecondary and ControlPrimary, and the log entry that reports it.
struct ReportPair {
  VmId vm;
  OpId secondary;  // as in the request
  PairStatus status = PairStatus::failed;
  std::string problem{};  // with `failed`
  SecondaryEndpoint endpoint{};
  PairMeasurement measured{};

  CLUSTERD_FIELDS(s.vm, s.secondary, s.status, s.problem, s.endpoint, s.measured);
};

// Starts a secondary with an empty copy of the disk. The one reply is `listening` or `failed`. A
// DispatchStop with the same `op` removes the secondary and its copy.
struct StartSecondary {
  OpId op;
  VmId vm;
  std::string name;
  Generation generation;
  std::string xml;      // as the primary was declared
  std::string disk;     // see ReplicableRun
  std::string machine;  // the primary's machine type with its version
  bool reports_panics = false;
  Duration timeout{0};

  CLUSTERD_FIELDS(s.op, s.vm, s.name, s.generation, s.xml, s.disk, s.machine, s.reports_panics,
                  s.timeout);
};

enum class PrimaryAction : std::uint8_t {
  // Disconnects from any earlier secondary, synchronizes this one, and then watches it. The replies
  // are `copying` and `synchronized`, each repeatedly, until `failed` ends them.
  connect,
  watch,  // only watches a secondary that an earlier daemon has synchronized
  // Lets the guest continue alone, and releases its output. The one reply is `disconnected` or
  // `failed`. A repetition has no further effect.
  disconnect,
};
constexpr PrimaryAction enum_last(PrimaryAction) {
  return PrimaryAction::disconnect;
}

// Replaces the earlier request for this VM. After a failure, the primary keeps holding its output.
// The end of its own QEMU is not reported here.
struct ControlPrimary {
  VmId vm;
  OpId secondary;
  PrimaryAction action = PrimaryAction::disconnect;
  std::string name{};
  // These are for `connect`.
  std::string address{};
  SecondaryEndpoint endpoint{};
  std::optional<std::uint32_t> bandwidth{};  // MiB/s for the first copy; nullopt: unlimited

  CLUSTERD_FIELDS(s.vm, s.secondary, s.action, s.name, s.address, s.endpoint, s.bandwidth);
};

}  // namespace clusterd
