// The requests that clusterctl sends over the control socket, and the daemon's replies.
// model/api/permission.h defines which clients may send each request.
//
// A query is served from a copy of the local replica. A change is confirmed when its log entry is
// durable on every synced member or, with `wait`, when the requested state has been reached.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/large_variant.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/acknowledgement.h"
#include "clusterd/model/admin.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/credential.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/data/site_state.h"
#include "clusterd/model/drill.h"
#include "clusterd/model/task.h"
#include "clusterd/model/vm/disk_snapshot.h"
#include "clusterd/model/vm/mirror.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd {

struct GetStatus {
  bool binary = false;  // the payload is the encoding of a StatusReport instead of its JSON
  CLUSTERD_FIELDS(s.binary);
};
struct GetConfiguration {
  CLUSTERD_FIELDS();
};
struct ExplainVm {
  std::string name;
  CLUSTERD_FIELDS(s.name);
};
// The reply lists at most limit() events, oldest first, and indicates whether there are more.
struct GetHistory {
  static constexpr std::uint64_t kMaxEvents = 10000;

  std::uint64_t after_sequence = 0;
  std::optional<ClusterTime> since;
  std::string vm;    // empty: all
  std::string node;  // empty: all
  std::optional<ClusterTime> until;
  // Return only this many of the newest matching events. 0 returns the oldest ones, for paging.
  std::uint64_t newest = kMaxEvents;
  [[nodiscard]] std::uint64_t limit() const {
    return newest == 0 || newest > kMaxEvents ? kMaxEvents : newest;
  }
  CLUSTERD_FIELDS(s.after_sequence, s.since, s.vm, s.node, s.until, s.newest);
};
struct GetFailovers {
  std::optional<std::uint64_t> id;  // nullopt: all
  CLUSTERD_FIELDS(s.id);
};
struct InitCluster {
  std::string name;
  CLUSTERD_FIELDS(s.name);
};
// With `dry_run`, nothing changes, `base` is ignored, and the payload is a review as JSON.
struct ApplyConfiguration {
  ConfigVersion base;
  Declarations upsert;
  std::set<ObjectName> deletions;
  bool dry_run = false;
  std::set<std::string> force_vms = {};
  std::optional<ConfigVersion> rollback_to = {};  // the restored version, for the audit trail
  std::set<std::string> confirmed_removals = {};  // see Removal::name
  bool from_point = false;                        // see ChangeConfiguration
  bool existed = false;                           // likewise
  std::vector<ExpectedProblem> problems = {};     // that the nodes have found, for a dry run
  std::set<std::string> moving = {};              // see ChangeConfiguration

  CLUSTERD_FIELDS(s.base, s.upsert, s.deletions, s.dry_run, s.force_vms, s.rollback_to,
                  s.confirmed_removals, s.from_point, s.existed, s.problems, s.moving);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 8 : 11; }
};
struct VmCommand {
  std::string name;  // the name of a VM or, with `group`, of a start/stop group
  VmCommandKind kind = VmCommandKind::start;
  bool wait = true;
  std::string to;  // the node name for VmCommandEntry::to; may be empty
  bool group = false;
  // start, stop, restart of one VM: opens a task, whose id is the payload of the reply.
  bool as_task = false;
  CLUSTERD_FIELDS(s.name, s.kind, s.wait, s.to, s.group, s.as_task);
};
struct NodeCommand {
  std::string name;
  NodeCommandKind kind = NodeCommandKind::fence;
  bool force = false;
  bool wait = false;        // drain: reply when every VM that can leave has left
  bool until_boot = false;  // drain: end the drain when the node has rebooted
  std::string reason;       // for the history; may be empty
  bool this_node = false;   // the command applies to the node that receives it, instead of `name`
  std::string condition{};  // the subject to set or clear
  // drain: the host is shutting down whatever the reply is. This implies `until_boot`.
  bool for_shutdown = false;
  CLUSTERD_FIELDS(s.name, s.kind, s.force, s.wait, s.until_boot, s.reason, s.this_node, s.condition,
                  s.for_shutdown);
};
struct ClusterCommand {
  ClusterCommandKind kind = ClusterCommandKind::disarm;
  std::string reason;
  // shutdown: reply when every VM is stopped. recheck: also wait for the validation of all XML.
  bool wait = false;
  CLUSTERD_FIELDS(s.kind, s.reason, s.wait);
};
struct RecoverCluster {
  std::string node;
  RecoveredCredentials credentials = RecoveredCredentials::undecided;
  CLUSTERD_FIELDS(s.node, s.credentials);
};
struct TestFencing {
  std::string node;  // empty: all
  CLUSTERD_FIELDS(s.node);
};
// Predicts the result if these nodes failed now, or were drained.
struct WhatIf {
  std::set<std::string> down;
  std::set<std::string> drain;
  // Also assumes that this other site is lost, and that its plans are failed over. For the name of
  // this site, the reply is that of CheckPlan for all plans that it owns.
  std::string site{};
  std::set<std::string> unreachable{};  // nodes to which the migrations of the drain would fail
  CLUSTERD_FIELDS(s.down, s.drain, s.site, s.unreachable);
};
// Checks whether a failover of a recovery plan would work. The reply has only notices.
struct CheckPlan {
  std::string plan;
  CLUSTERD_FIELDS(s.plan);
};
// Returns the XML of a domain on this host. It is restricted because the XML may contain passwords.
struct DescribeDomain {
  std::string name;
  CLUSTERD_FIELDS(s.name);
};
// Returns the diagnostics that this host saved before it stopped an unhealthy guest: a JSON list,
// or the content of one file. It is restricted because screenshots and logs may contain secrets.
struct GetDiagnostics {
  std::string vm;
  std::string record;  // the name of one set of diagnostics; empty: list them
  std::string file;
  CLUSTERD_FIELDS(s.vm, s.record, s.file);
};

// Returns the canonical encoding of the whole configuration. It is restricted because domain XML
// may contain passwords.
struct ExportConfiguration {
  CLUSTERD_FIELDS();
};

// Returns the encoding of a VmExport (model/api/vm_export.h). It is restricted like the above.
struct ExportDomain {
  std::string name;
  CLUSTERD_FIELDS(s.name);
};

// Queues a job, and replies when that is durable or, with `wait`, when the job has ended. The
// payload of the reply is the job's id.
struct BackupCommand {
  BackupJobKind kind = BackupJobKind::backup;  // a restore has its own request
  std::string vm;                              // its name; empty for a prune and a check
  std::string repository;                      // empty: that of the VM's policy
  std::string point;       // test, delete: its id or name; empty: the newest one
  std::string point_name;  // backup: the name of the new point; may be empty
  bool wait = false;
  bool damaged = false;  // queues no job, but reports that the client has found `point` damaged
  CLUSTERD_FIELDS(s.kind, s.vm, s.repository, s.point, s.point_name, s.wait, s.damaged);
};
// Cancels a waiting or running job, and replies when that request is durable.
struct CancelBackup {
  OpId job;
  std::string vm;  // if set, all jobs of this VM are cancelled instead
  CLUSTERD_FIELDS(s.job, s.vm);
};

struct GetTasks {
  std::optional<TaskId> id;  // nullopt: all
  bool binary = false;       // the payload is the encoding of a TaskListReport instead of its JSON
  CLUSTERD_FIELDS(s.id, s.binary);
};
// Cancels an open task, and replies when that is durable or, with `wait`, when the task has ended.
struct CancelTask {
  TaskId id;
  bool wait = true;
  CLUSTERD_FIELDS(s.id, s.wait);
};

// clusterctl's exit codes (docs/reference/api.md).
enum class ReplyCode : std::uint8_t {
  done = 0,
  rejected = 1,
  usage = 2,
  unavailable = 3,
  unknown = 4
};
constexpr ReplyCode enum_last(ReplyCode) {
  return ReplyCode::unknown;
}

// Returns the newest matching records of this node's audit trail as JSON, oldest first. An empty
// filter matches every record.
struct GetAudit {
  static constexpr std::uint64_t kMaxRecords = 10000;

  std::optional<ClusterTime> since{};
  std::optional<ClusterTime> until{};
  std::string user{};    // "alice" also matches "root (alice)"
  std::string action{};  // "vm" also matches "vm start"
  std::string target{};
  std::string outcome{};
  std::optional<std::uint64_t> before{};  // only records with a lower id, for paging
  std::uint64_t newest = 100;
  CLUSTERD_FIELDS(s.since, s.until, s.user, s.action, s.target, s.outcome, s.before, s.newest);
};
// What a user has done, for the audit trail. It must not contain a secret.
struct AuditAction {
  std::string name;      // such as "vm start" or "login"
  std::string target{};  // the name of the VM, node or other object; may be empty
  std::map<std::string, std::string> arguments{};
  CLUSTERD_FIELDS(s.name, s.target, s.arguments);
};
// Opens an audit record for work that clusterctl does itself. The payload of the reply is the id
// of the record, with which a second request from the same process adds the outcome.
struct ReportAction {
  AuditAction action{};
  std::optional<std::uint64_t> record{};
  ReplyCode outcome = ReplyCode::unknown;
  CLUSTERD_FIELDS(s.action, s.record, s.outcome);
};
// Lists the configurations that this node has kept, as JSON. With `version`, the payload is that of
// ExportConfiguration for this version.
struct GetConfigurationHistory {
  std::optional<ConfigVersion> version{};
  CLUSTERD_FIELDS(s.version);
};

// Connects to the VNC screen of a VM on any node (docs/design/console.md#screens). The payload of
// the reply admits one viewer: it is the path of a Unix socket for a local user, and a ticket for
// an HTTP client.
struct OpenConsole {
  std::string vm;
  CLUSTERD_FIELDS(s.vm);
};

// Returns the inventory as JSON: the status of VMs, with their disks and networks.
struct GetVms {
  std::string name{};      // empty: all VMs
  std::string selector{};  // as for --selector; may be empty
  CLUSTERD_FIELDS(s.name, s.selector);
};

struct ControlRequestTypes {
  using Variant =
      std::variant<GetStatus, GetConfiguration, ExplainVm, GetHistory, GetFailovers, InitCluster,
                   ApplyConfiguration, VmCommand, NodeCommand, RecoverCluster, TestFencing, WhatIf,
                   ClusterCommand, DescribeDomain, GetDiagnostics, ExportConfiguration,
                   ExportDomain, RestoreRequest, BackupCommand, CancelBackup, SiteCommand,
                   CheckPlan, PairSite, SiteTestRequest, GetTasks, CancelTask, CredentialCommand,
                   GetCredentials, GetAudit, ReportAction, GetConfigurationHistory, OpenConsole,
                   MirrorCommand, VolumeCommand, GetStorage, SnapshotCommand, GetSnapshots,
                   AcknowledgeAlarm, UnacknowledgeAlarm, DrillCommand, AskNodes, GetVms>;
};
using ControlRequest = LargeVariant<ControlRequestTypes>;
extern template class LargeVariant<ControlRequestTypes>;

// Returns the log entry for a request, without its Decision (see engine/admin/commands/proposal.h).
[[nodiscard]] inline ChangeConfiguration change_of(const ApplyConfiguration& apply) {
  ChangeConfiguration change;
  change.base = apply.base;
  change.upsert = apply.upsert;
  change.deletions = apply.deletions;
  change.force_vms = apply.force_vms;
  change.from_point = apply.from_point;
  change.existed = apply.existed || apply.rollback_to.has_value();
  if (!apply.dry_run) change.confirmed_removals = apply.confirmed_removals;
  return change;
}

struct ControlReply {
  ReplyCode code = ReplyCode::done;
  std::vector<Notice> notices;  // the result, the cause of a rejection, or progress
  std::string payload;          // the requested JSON document or file; empty for a command
  bool more = false;            // further replies to the same request follow
  CLUSTERD_FIELDS(s.code, s.notices, s.payload, s.more);
};

struct ClientRequest {
  ClientId client;
  ControlRequest request;
  std::string user;  // for the history: "root", "uid 1000" or "root (alice)"
  std::optional<ConfigVersion> authorized_for{};  // see model/admin.h

  CLUSTERD_FIELDS(s.client, s.request, s.user, s.authorized_for);
};
struct ClientGone {
  ClientId client;

  CLUSTERD_FIELDS(s.client);
};

struct Reply {
  ClientId client;
  ControlReply reply;

  CLUSTERD_FIELDS(s.client, s.reply);
};

}  // namespace clusterd
