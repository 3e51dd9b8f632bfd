// Disaster recovery: the replicated state, the log entries and the request for operations.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/model/data/site.h"
#include "clusterd/model/data/site_test.h"
#include "clusterd/model/task.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/recovery.h"

namespace clusterd {

// What the recovery plan of a VM allows at this site. It is derived from the PlanState.
enum class PlanGate : std::uint8_t {
  open,     // also for a VM without a plan
  waiting,  // the site is not cleared: the VM may keep running, but does not start (P1)
  closed,   // the VM is shut down, and does not start
  evicted,  // the other site owns the plan: the VM is destroyed, and does not start (P3)
};
constexpr PlanGate enum_last(PlanGate) {
  return PlanGate::evicted;
}

// `resume` and `cancel` take effect at once. `takeover` is the other site's half of a switchover,
// and is not a command.
enum class SiteOpKind : std::uint8_t {
  switchover,
  failover,
  resume,
  reprotect,
  failback,
  cancel,
  takeover,
};
constexpr auto yaml_values(SiteOpKind) {
  return schema::values_up_to<SiteOpKind::takeover>("switchover", "failover", "resume", "reprotect",
                                                    "failback", "cancel", "takeover");
}

enum class SitePhase : std::uint8_t {
  stopping,     // switchover: the guests shut down
  sending,      // switchover: the final deltas are sent
  handed_over,  // switchover: the other site owns the plan, and starts the VMs
  resyncing,    // reprotect, failback: the differences are transferred
  requesting,   // failback: the owner performs a switchover
  activating,   // the journal is applied
  starting,     // the VMs start
};
constexpr auto yaml_values(SitePhase) {
  return schema::values_up_to<SitePhase::starting>(
      "stopping", "sending", "handed_over", "resyncing", "requesting", "activating", "starting");
}

struct SiteOperation {
  OpId id;
  SiteOpKind kind = SiteOpKind::switchover;
  SitePhase phase = SitePhase::stopping;
  ClusterTime since;
  ClusterTime phase_since;
  std::optional<ClusterTime> point{};    // failover: the operator's choice
  std::optional<OpId> request{};         // switchover: the failback that has asked for it
  std::map<VmId, Generation> sent{};     // switchover: the runs whose final delta is confirmed
  std::map<VmId, DisplayText> errors{};  // of transfers, which are being retried
  TaskId task{};

  CLUSTERD_FIELDS(s.id, s.kind, s.phase, s.since, s.phase_since, s.point, s.request, s.sent,
                  s.errors, s.task);
  friend bool operator==(const SiteOperation&, const SiteOperation&) = default;
};

struct EndedSiteOperation {
  OpId id;
  SiteOpKind kind = SiteOpKind::switchover;
  ClusterTime since;
  ClusterTime ended;
  std::optional<Notice> failure{};  // nullopt: it has succeeded

  CLUSTERD_FIELDS(s.id, s.kind, s.since, s.ended, s.failure);
  friend bool operator==(const EndedSiteOperation&, const EndedSiteOperation&) = default;
};

// The point that a switchover has left on the disks of both sites. The reversed replication
// continues from it, without a comparison.
struct FinalPoint {
  std::string name;
  Generation run;  // with `disks`, what the VM had when this site sent or activated the point
  Digest disks;    // of their sources

  CLUSTERD_FIELDS(s.name, s.run, s.disks);
  friend bool operator==(const FinalPoint&, const FinalPoint&) = default;
};

struct PlanMember : PlanVm {
  ReplicaOrigin origin = ReplicaOrigin::created;  // with `term` and `since`, as in KeptVm
  PlanGeneration term{};
  ClusterTime since{};
  std::set<std::string> live_disks{};  // as in KeptVm
  // For a storage adapter, whose points do not name their disks: the guest may have had other
  // disks than the declared ones until this date.
  ClusterTime disks_changed{};
  // The next two describe the standby's replica. Only reports use them
  // (docs/design/interfaces.md#changes-in-progress).
  std::optional<ClusterTime> empty_since{};      // it has had no recovery point since then
  std::optional<PlanGeneration> protected_in{};  // the last generation in which it had one
  // Whether the guest has answered since its disks became live, and when that operation began.
  GuestRecovery guest{};
  ClusterTime moved_at{};
  std::optional<FinalPoint> final_point{};

  CLUSTERD_FIELDS(s.disks, s.has_point, s.origin, s.term, s.since, s.live_disks, s.disks_changed,
                  s.empty_since, s.protected_in, s.guest, s.moved_at, s.final_point);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 9 : 12; }
  friend bool operator==(const PlanMember&, const PlanMember&) = default;
};

// A plan outlives its declaration, and a member its removal from the plan, until the other site has
// confirmed that it can no longer start them.
struct PlanState {
  std::string site;  // the other one
  bool home = false;
  PlanGeneration generation;
  Confirmations confirmations;
  bool cleared = false;  // this site is the owner, and the other one runs none of the VMs
  bool shared = false;   // the sites have been paired, so the other one may know the plan
  std::map<VmId, PlanMember> vms;
  std::optional<NodeBoot> receiving_node;  // the only boot that may write the replica disks (D6)
  std::optional<SiteOperation> operation;
  std::optional<EndedSiteOperation> last;
  std::optional<OpId> refused;  // as in PlanView

  [[nodiscard]] bool is_owner() const { return (generation.value % 2 == 0) == home; }

  CLUSTERD_FIELDS(s.site, s.home, s.generation, s.confirmations, s.cleared, s.shared, s.vms,
                  s.receiving_node, s.operation, s.last, s.refused);
  friend bool operator==(const PlanState&, const PlanState&) = default;
};

// What this site knows about another one.
struct PeerState {
  Digest life;  // with `question`, as in this site's SiteView
  Digest question;
  std::optional<SiteView> view;  // the other site's last one
  std::set<NodeId> in_contact;   // the nodes that had contact within kSiteContactTimeout
  ClusterTime last_contact;      // the last one that was logged
  ClusterTime quiet_since;       // no node outside `in_contact` can have had contact later (P5)
  std::uint64_t contacts = 0;    // counts the logged contacts (P5)
  DisplayText error;             // why a node cannot reach it
  // The VMs of the plans that this site has dissolved as their owner. The other site may still have
  // those plans, and can then fail over while this site is down (D1).
  std::set<VmId> former_members;
  // When the site was declared or paired. It is nullopt from the first contact or an unpairing on.
  std::optional<ClusterTime> new_since;

  CLUSTERD_FIELDS(s.life, s.question, s.view, s.in_contact, s.last_contact, s.quiet_since,
                  s.contacts, s.error, s.former_members, s.new_since);
  friend bool operator==(const PeerState&, const PeerState&) = default;
};

// A plan that this site owned when it was deleted without the knowledge of the other site. That
// site would otherwise conclude from the plan's absence that it may start the VMs (P2).
struct DissolvedPlan {
  std::string site;
  bool home = false;
  PlanGeneration generation;
  Confirmations confirmations{};  // without them, an older one at the other site would prevail (D9)

  CLUSTERD_FIELDS(s.site, s.home, s.generation, s.confirmations);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 3 ? 3 : 4; }
  friend bool operator==(const DissolvedPlan&, const DissolvedPlan&) = default;
};

// The most entries of SiteState::departed. They take 64 KiB.
inline constexpr std::size_t kMaxDepartedVms = 4096;

struct SiteState {
  std::map<std::string, PeerState> peers;  // for each declared site
  std::map<std::string, PlanState> plans;
  std::map<std::string, SiteCredentials> credentials;  // by site
  PlanRecords records;
  std::map<std::string, SiteTests> tests;  // by plan
  // The deleted VMs that another site may run, oldest first. They are held if declared again (D1).
  std::vector<VmId> departed;
  std::map<std::string, DissolvedPlan> dissolved;  // until the other site no longer has them
  // When either site last changed something that the other one may have to accept and to check.
  ClusterTime changed_at;

  CLUSTERD_FIELDS(s.peers, s.plans, s.credentials, s.records, s.tests, s.departed, s.dissolved,
                  s.changed_at);
  friend bool operator==(const SiteState&, const SiteState&) = default;
};

// Log entry: the sender is in contact with a site. `view` is set if it differs from the known one.
struct ReportSiteContact {
  std::string site;
  std::optional<SiteView> view;

  CLUSTERD_FIELDS(s.site, s.view);
};

// Log entry: the sender has had no contact with a site since `last_contact`.
struct ReportSiteSilent {
  std::string site;
  ClusterTime last_contact;
  std::string error;

  CLUSTERD_FIELDS(s.site, s.last_contact, s.error);
};

// Log entry: the sender becomes the receiving node of a plan, or has stopped writing for it.
struct ChangeReceivingNode {
  std::string plan;
  bool keeps = true;

  CLUSTERD_FIELDS(s.plan, s.keeps);
};

// Log entry: the receiving node has found that these replicas have a recovery point, or have none.
struct ReportPoints {
  std::string plan;
  PlanGeneration generation;
  std::map<VmId, bool> has_point;
  std::map<VmId, std::set<std::string>> sources{};  // as in VmReplication, where they are known

  CLUSTERD_FIELDS(s.plan, s.generation, s.has_point, s.sources);
};

// Log entry: a task of the open operation has ended.
struct ReportSiteTask {
  std::string plan;
  OpId operation;
  ReplicationTaskKind kind = ReplicationTaskKind::final_delta;
  VmId vm;
  Generation run;  // the VM's generation when the task began
  std::optional<std::string> error;
  std::optional<ClusterTime> point;
  FirmwareFiles firmware{};
  DeviceChanges devices{};
  std::optional<RecoveredVm> recovered{};
  std::string final_point{};

  CLUSTERD_FIELDS(s.plan, s.operation, s.kind, s.vm, s.run, s.error, s.point, s.firmware, s.devices,
                  s.recovered, s.final_point);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 10 : 11; }
};

// Log entry: the coordinator has found that a plan can take its next step. Every member derives
// that step from the state.
struct AdvancePlan {
  std::string plan;

  CLUSTERD_FIELDS(s.plan);
};

// The request for an operation. If an operation of the same kind is open, the request attaches to
// it. With `wait`, progress is reported until the operation has ended.
struct SiteCommand {
  std::string plan;
  SiteOpKind kind = SiteOpKind::switchover;
  std::string confirm_down{};          // failover, resume: the site whose hosts are all off (P5)
  std::optional<ClusterTime> point{};  // failover
  bool overwrite = false;              // reprotect, failback: diverged disks may be lost (D8)
  bool use_old_disks = false;          // resume: from diverged disks, or in a disputed plan
  bool dry_run = false;                // only checks, except for the confirmations
  bool wait = true;
  bool force = false;   // switchover, failback: a replica may be older than the plan's RPO
  bool newest = false;  // failover: each VM's newest point, even if the plan has shared instants
  bool accept_disks = false;  // a VM may start with other disks than its guest had (V10)

  CLUSTERD_FIELDS(s.plan, s.kind, s.confirm_down, s.point, s.overwrite, s.use_old_disks, s.dry_run,
                  s.wait, s.force, s.newest, s.accept_disks);
};

struct SiteCommandEntry {
  SiteCommand request;
  ClusterTime ordered{};       // when the operator gave the order (P5)
  std::uint64_t contacts = 0;  // PeerState::contacts at that time
  std::uint64_t command = 0;
  std::string by{};

  CLUSTERD_FIELDS(s.request, s.ordered, s.contacts, s.command, s.by);
};

}  // namespace clusterd
