// Replication to another site: the values that the engine exchanges with the Replication port
// (ports/replication.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/model/data/replica_check.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/data/site.h"
#include "clusterd/model/vm/change_record.h"

namespace clusterd {

// A VM at this site. `xml`, `changes` and `firmware` are those of DispatchStart.
struct ReplicatedVm {
  std::string name;
  std::string xml;
  DeviceChanges changes;
  FirmwareFiles firmware;
  KnownDisks disks{};

  CLUSTERD_FIELDS(s.name, s.xml, s.changes, s.firmware, s.disks);
  friend bool operator==(const ReplicatedVm&, const ReplicatedVm&) = default;
};

struct SentVm {
  ReplicatedVm vm;
  // Whether the VM is active on this node. A stopped VM is read without locks, because any node may
  // start it. What was read counts only after AcceptRead.
  bool active = false;
  Generation run;
  ChangeRecord changed_blocks{};    // of a stopped VM
  bool pending = false;             // an active VM lacks a declared change
  std::set<std::string> ejected{};  // of an active VM, as in LiveChanges

  CLUSTERD_FIELDS(s.vm, s.active, s.run, s.changed_blocks, s.pending, s.ejected);
  friend bool operator==(const SentVm&, const SentVm&) = default;
};

struct SentPlan {
  RecoveryPlan declaration;  // `site` is a key of ConfigureReplication::peers
  PlanGeneration generation;
  std::uint64_t bandwidth = 0;  // this node's share for all plans of that site, in KiB/s; 0: all
  std::map<VmId, SentVm> vms;   // those that this node sends

  CLUSTERD_FIELDS(s.declaration, s.generation, s.bandwidth, s.vms);
  friend bool operator==(const SentPlan&, const SentPlan&) = default;
};

// How the disks of a VM became a replica.
enum class ReplicaOrigin : std::uint8_t {
  created,      // they have never been live here; an existing file that is not ours is foreign
  handed_over,  // they are a recovery point as they are, of the time KeptVm::since
  reprotected,  // an operator has agreed to overwrite them (D8); they are no recovery point
};
constexpr ReplicaOrigin enum_last(ReplicaOrigin) {
  return ReplicaOrigin::reprotected;
}

struct KeptVm {
  ReplicatedVm vm;
  ReplicaOrigin origin = ReplicaOrigin::created;
  // The plan's generation when the disks became a replica. A journal of an earlier term is
  // obsolete. Disks that were activated in this term or a later one must not be written.
  PlanGeneration term;
  ClusterTime since;
  bool receives = true;    // false: deltas are refused, and the VM waits for its activation
  bool has_point = false;  // as in PlanVm; it is in a journal unless the origin is `handed_over`
  std::set<std::string> live_disks{};  // the sources of its disks when this site last lost the plan
  std::string final_point{};           // if set, the disks that were handed over have this point

  CLUSTERD_FIELDS(s.vm, s.origin, s.term, s.since, s.receives, s.has_point, s.live_disks,
                  s.final_point);
  friend bool operator==(const KeptVm&, const KeptVm&) = default;
};

struct KeptPlan {
  RecoveryPlan declaration;
  Site site;                  // also if that site is not paired
  PlanGeneration generation;  // deltas of another generation are refused
  std::optional<RepositoryAccess> seed;
  std::map<VmId, KeptVm> vms;  // the only disks that this node may write
  std::uint32_t sharing = 1;   // the number of plans that share `site.journal_size`
  // What the VMs outside of the plan write, so that no replica may. It has only the locations that
  // the site allows, or at the home site those that the plan's VMs have had.
  std::set<std::string> foreign_disks{};

  CLUSTERD_FIELDS(s.declaration, s.site, s.generation, s.seed, s.vms, s.sharing, s.foreign_disks);
};

// Replaces the standing work of this node. The reply is ReplicationConfigured.
struct ConfigureReplication {
  std::uint64_t revision = 0;  // ascending
  std::string name;            // of this site
  std::map<std::string, PeerSite> peers;
  std::map<std::string, SentPlan> sent;
  std::map<std::string, KeptPlan> kept;
  // All VMs of all plans, with their plans. The journals of other VMs may be removed.
  // nullopt: this node does not have the current state, and removes nothing.
  std::optional<std::map<VmId, std::string>> members;

  CLUSTERD_FIELDS(s.revision, s.name, s.peers, s.sent, s.kept, s.members);
};

// Event: no capture is open and no disk or journal is written, except for the VMs of this revision
// or a later one. That includes the work of earlier daemons, and tasks.
struct ReplicationConfigured {
  std::uint64_t revision = 0;

  CLUSTERD_FIELDS(s.revision);
};

// Event: a sender has read a stopped VM, and waits for AcceptRead before it completes the delta.
// There is no reply if the VM may have been written meanwhile. It then leaves the standing work, or
// gets another `run`.
struct StoppedVmRead {
  VmId vm;
  Generation run;
  std::uint64_t read = 0;  // unique within the daemon

  CLUSTERD_FIELDS(s.vm, s.run, s.read);
};

// The log proves that no node has begun to write the VM's disks before the read ended (D2).
struct AcceptRead {
  VmId vm;
  std::uint64_t read = 0;

  CLUSTERD_FIELDS(s.vm, s.read);
};

enum class ReplicationTaskKind : std::uint8_t {
  // For a stopped VM in `sent`: succeeds when the other site has confirmed a point whose data was
  // read after this request. A storage adapter demotes only after the handover.
  final_delta,
  // For a VM in `kept`: applies the journal up to the point, syncs the disks, installs the firmware
  // files, and never writes the disks again in this term. A storage adapter promotes.
  activate,
};
constexpr ReplicationTaskKind enum_last(ReplicationTaskKind) {
  return ReplicationTaskKind::activate;
}

// Runs a task, which may be repeated after any interruption or success. The reply is
// ReplicationTaskEnded. The task fails when its VM leaves the standing work.
struct RunReplicationTask {
  std::uint64_t task = 0;
  ReplicationTaskKind kind = ReplicationTaskKind::final_delta;
  std::string plan;
  VmId vm;
  std::optional<ClusterTime> point;  // activate: the newest point that is not later; nullopt: any
  bool planned = false;              // activate: the other site has handed the plan over

  CLUSTERD_FIELDS(s.task, s.kind, s.plan, s.vm, s.point, s.planned);
};

// The VM as the guest had it at a recovery point, in the terms of this site (V10).
struct RecoveredVm {
  RunningDevices disks;  // exactly the writable disks of the point
  DiskIdsBySource ids;   // of those disks
  // At the recovery site: the point's XML, filtered as that of an offer. It replaces the standby
  // declaration. nullopt: the declaration stays, and the disks become recorded changes of it.
  std::optional<DomainFacts> domain{};
  CompressedText xml{};
  LargerDisks larger_disks{};
  PointDisks missing{};  // the declared disks that the guest lacked

  CLUSTERD_FIELDS(s.disks, s.ids, s.domain, s.xml, s.larger_disks, s.missing);
};

inline constexpr std::size_t kMaxFinalPointName = 32;

struct ReplicationTaskEnded {
  std::uint64_t task = 0;
  std::optional<std::string> error;  // nullopt: the task has succeeded
  std::optional<ClusterTime> point;  // activate: the time of the data
  FirmwareFiles firmware{};          // activate: the installed files, as in FirmwareCaptured
  DeviceChanges devices{};           // activate: changes for the next start, as in BackupResult
  // activate: nullopt for a storage adapter, whose points have the declared disks
  std::optional<RecoveredVm> recovered{};
  // The name of the final point of a switchover, which the disks have now; empty for any other.
  std::string final_point{};

  CLUSTERD_FIELDS(s.task, s.error, s.point, s.firmware, s.devices, s.recovered, s.final_point);
};

inline constexpr std::size_t kMaxReportedInstants = 32;
// The receiving node checks the preconditions of an activation this often, or up to three times
// more rarely if that is expensive. An older result than the second limit claims nothing (V12).
inline constexpr Duration kActivationCheckInterval{10'000};
inline constexpr Duration kActivationCheckValidity{100'000};  // a hash page can take 60 s
inline constexpr Duration kLastingReplicaError{30'000};       // until it raises an alarm

// The replication of one VM, as its sender or its receiving node sees it.
struct VmReplication {
  PlanGeneration generation;
  std::optional<ClusterTime> newest;  // the time of the newest confirmed recovery point
  std::optional<ClusterTime> oldest;  // known to the receiving node only
  std::uint64_t bytes = 0;            // on the link, since this node began to send or keep the VM
  BackupProgress transfer{};          // of a delta in several parts
  DisplayText error{};                // why the last cycle has failed; empty if it has not
  Duration clock_difference{0};       // between the sites, at least; known to the sender only
  ReplicaCheck check{};               // at the newest point
  // The times of the newest points that were taken at an instant of the plan (V9), at most
  // kMaxReportedInstants. Another VM's point with the same time has the same instant.
  std::set<ClusterTime> instants{};
  // The receiving node counts its checks of the preconditions of an activation; 0: it has no
  // result.
  std::uint64_t checks = 0;
  std::optional<DisplayText> obstacle{};  // why the activation would have failed at the last one
  // The engine of the reporting node sets these three, in cluster time.
  std::optional<ClusterTime> checked{};        // when `checks` last changed
  std::optional<ClusterTime> failing_since{};  // `error` has not been empty since then
  std::optional<ClusterTime> progressed{};     // when `bytes` or `transfer` last changed
  PointDisks disks{};                          // of the newest point; empty for a storage adapter
  std::set<DiskId> enlarged{};  // those of `disks` whose replica is on a larger raw device
  // The next three are known to the receiving node only.
  std::set<std::string> sources{};        // of the replicas of `disks`
  std::optional<ClusterTime> complete{};  // the time of the newest point without a missing disk
  std::optional<Resources> size{};  // of the newest point's RecoveredVm::domain, if it has one

  CLUSTERD_FIELDS(s.generation, s.newest, s.oldest, s.bytes, s.transfer, s.error,
                  s.clock_difference, s.check, s.instants, s.checks, s.obstacle, s.checked,
                  s.failing_since, s.progressed, s.disks, s.enlarged, s.sources, s.complete,
                  s.size);
  friend bool operator==(const VmReplication&, const VmReplication&) = default;
};

// Event: the replication of a VM has changed. The receiving node also posts it when it has read the
// journal of a VM that is new in `kept`.
struct ReplicationObserved {
  VmId vm;
  VmReplication replication;

  CLUSTERD_FIELDS(s.vm, s.replication);
};

// A message that is not logged: a node shares its observations with the other nodes.
struct ShareReplication {
  std::map<VmId, VmReplication> vms;

  CLUSTERD_FIELDS(s.vms);
};

}  // namespace clusterd
