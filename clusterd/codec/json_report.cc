#include "clusterd/codec/json_report.h"

#include <algorithm>
#include <iterator>
#include <tuple>

#include "clusterd/codec/json_load.h"
#include "clusterd/codec/json_object.h"
#include "clusterd/codec/json_points.h"
#include "clusterd/codec/json_schemas.h"
#include "clusterd/model/api/failover_phases.h"
#include "clusterd/model/api/inventory_report.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/notices/alarm_fingerprint.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {

// The reserve.

static void describe(JsonObject& out, const LimitReport& limit) {
  out.component("Limit", "Why the failure of a set of nodes would not be recovered.");
  out("code", named(limit.cause, [](LimitCause cause) { return names_of(cause).code; }));
  out("cause", named(limit.cause, [](LimitCause cause) { return names_of(cause).cause; }));
  out("down", limit.down, "The failed nodes. Empty if the limit applies to any failure.");
  out("node", or_null(limit.node), "The node that cannot be fenced.");
  out("reason", limit.reason);
}

static void describe(JsonObject& out, const ReserveReport::Capacity& capacity) {
  out("tolerated", capacity.tolerated);
  out("at_least", capacity.at_least);
  out("ok", capacity.ok);
}

static void describe(JsonObject& out, const ReserveReport::Blocking& blocking) {
  out("down", blocking.down);
  out("vm", or_null(blocking.vm));
}

static void describe(JsonObject& out, const ReserveReport::Domain& domain) {
  out("label", domain.label);
  out("value", domain.value);
  out("nodes", domain.nodes);
  out("ok", !domain.limit, "The loss of these nodes would be recovered.");
  out("limit", domain.limit);
  out("vm", or_null(domain.vm));
}

static void describe(JsonObject& out, const MemoryMargin& margin) {
  out("host", margin.host, "Bytes for the kernel and the services of a host.");
  out("per_vm", margin.per_vm, "Bytes for each QEMU process, besides the memory of its guest.");
}

static void describe(JsonObject& out, const ReserveReport& reserve) {
  out.component("Reserve");
  out("required", reserve.required, "The configured number of host failures to tolerate.");
  out("tolerated", reserve.tolerated,
      "The number of failures that would be recovered, considering capacity, quorum and fencing.");
  out("at_least", reserve.at_least, "Larger sets of nodes were too many to evaluate.");
  out("ok", reserve.ok,
      "The required number of failures and the loss of each failure domain are proven to be "
      "tolerated.");
  out("checking", reserve.checking,
      "Set while the result depends on a check that has not ended. ok is false until then.");
  out("margin", reserve.margin, "The largest memory margin that the reserve keeps on a node.");
  out("proof", reserve.proof);
  out("limit", reserve.limit);
  out("capacity", reserve.capacity,
      "The result if only capacity counted. Admission control uses it.");
  out("blocking", reserve.blocking, "Sets of nodes after whose failure a VM fits on no node.");
  out("failure_domains", reserve.domains,
      "One entry for each value of each label in reserve.failure_domains.");
  out("remedy", reserve.remedy);
  out("power_loss", reserve.power_loss,
      "Nodes whose loss of all power only an operator could confirm. This does not affect ok.");
}

// Nodes.

static void describe(JsonObject& out, const Resources& resources) {
  out("memory", resources.memory);
  out("vcpus", resources.vcpus);
}

static void describe(JsonObject& out, const DrillProof& proof) {
  out.component("Proof", "What drills have found out.");
  out("passed", proof.passed, "When it last passed a drill. Null if it never has.");
  out("took_ms", or_null(proof.took), "The measured duration of the start or of the fence.");
  out("failure", proof.failure, "Why it has failed a later drill.");
}

static void describe(JsonObject& out, const DrillRun& run) {
  out("vm", canary_name(run.canary), "The name of the canary.");
  out("by", run.by);
  out("drained", or_null(run.drained), "The node that the drill may have drained.");
}

static void describe(JsonObject& out, const DrillResult& result) {
  out("at", result.at);
  out("failure", result.failure, "Null if the drill has passed.");
}

static void describe(JsonObject& out, const DrillReport& drill) {
  out("run", drill.run, "The drill that is in progress, or that has not cleaned up.");
  out("abandoned", drill.abandoned, "The command of that drill is no longer running.");
  out("last", drill.last, "The last drill that has reached a result.");
  out("every_ms", or_null(drill.every), "The schedule.");
  out("due", drill.due);
  out("fencing", drill.is_fencing, "A fence of the drill is about to take a node down.");
}

static void describe(JsonObject& out, const NodeReport::Device& device) {
  out("name", device.name);
  out("power", device.power);
  out("verified", device.verified, "The device has reported \"on\" since the node booted.");
  out("checking", device.checking, "Its first query since the node booted has not ended yet.");
  out("fence_failed", device.fence_failed,
      "The last fence with this device did not power the node off.");
  out("proven", device.proven,
      "A fence, or the BMC itself, has shown that the device can switch this node.");
  out("problem", device.problem, "Why the device does not count although it may respond.");
  out("duration_ms", device.duration, "The duration of the last status query, or 0.");
  out("unreachable_from", device.unreachable_from,
      "Nodes that cannot reach the device, although others can.");
  out("proof", device.proof);
}

static void describe(JsonObject& out, const VoteStatus& votes) {
  out("own", votes.votes);
  out("quorum", votes.quorum, "The votes that this node needs.");
  out("device", votes.device_votes, "The votes of a connected quorum device.");
  out("device_needs_half", votes.device_needs_half, "The device uses ffsplit.");
}

static void describe(JsonObject& out, const WatchdogReport& watchdog) {
  out("armed", watchdog.armed);
  out("trusted", watchdog.trusted, "The other nodes may rely on it to reset this node.");
  out("device", watchdog.device);
  out("problem", watchdog.problem);
  out("wait_ms", watchdog.wait, "The time from the last contact until the node is confirmed dead.");
  out("network_path", watchdog.paths.network,
      "The lease is also renewed over the network without the daemon and Corosync.");
  out("storage_path", watchdog.paths.storage, "The lease is also renewed through shared storage.");
}

static void describe(JsonObject& out, const NodeReport::Storage& storage) {
  out("name", storage.name);
  out("lost", storage.lost, "The node cannot use the storage.");
  out("problem", storage.problem);
  out("missing_heartbeats", storage.missing_heartbeats);
}

static void describe(JsonObject& out, const ConditionReport& condition) {
  out("kind", condition.kind);
  out("subject", condition.subject, "The name of what has failed, such as a bridge or a sensor.");
  out("phase", condition.phase);
  out("detail", condition.detail);
  out("policy", condition.policy, "The configured response.");
  out("widespread", condition.widespread, "Most nodes have it, so it only raises an alarm.");
  out("vms", condition.vms, "The active VMs on the node that it affects.");
}

static void describe(JsonObject& out, const NodeReport& node) {
  out.component("Node");
  out("name", node.name);
  out("id", node.id.value, "The Corosync node id.");
  out("kind", node.kind);
  out("relay", or_null(node.relay), "The voter to which a satellite is attached.");
  out("state", node.state);
  out("reason", node.reason);
  out("role", node.role);
  out("declared", node.declared, "The node is in the configuration.");
  out("capacity", only_if(node.capacity.memory != 0, node.capacity),
      "The hardware. Null until the node has reported it.");
  out("margin", node.margin, "The memory that the host needs besides that of its guests.");
  out("memory_total", node.memory_total, "Bytes available to VMs.");
  out("memory_used", node.memory_used);
  out("degraded", node.degraded, "memory_used exceeds memory_total.");
  out("vcpus_total", node.vcpus_total);
  out("vcpus_used", node.vcpus_used);
  out("vms", node.vms, "The number of active VMs.");
  out("fence_devices", node.fence_devices);
  out("cpu_vendor", node.cpu_vendor);
  out("cpu_model", node.cpu_model);
  out("cpu_pool", or_null(node.cpu_pool), "Live migration is possible within a pool.");
  out("fenceable", node.fenceable, "The node could be confirmed dead without an operator.");
  out("quarantined", node.quarantined);
  out("votes", only_if(node.votes.quorum != 0, node.votes),
      "Corosync's votes as this node last reported them.");
  out("watchdog", node.watchdog, "Null if no watchdog is needed.");
  out("storages", node.storages, "Shared storage with heartbeats that the node provides.");
  out("version", or_null(node.version), "The version of clusterd.");
  out("feature_level", or_null(node.feature_level),
      "The highest level that the daemon supports. Null if it is absent.");
  out("restart_blocked_by", node.restart_blocked_by);
  out("conditions", node.conditions, "Empty unless the node is a synced member.");
  out("vm_proof", node.vm_proof, "The node has received, restarted and connected a canary.");
  out("watchdog_proof", node.watchdog_proof, "The watchdog has reset the node.");
}

// VMs.

static void describe(JsonObject& out, const DowntimeReport& downtime) {
  out("detected", downtime.detected);
  out("agreed", downtime.agreed);
  out("fenced", downtime.fenced);
  out("started", downtime.started);
  out("locked", downtime.locked);
  out("total", downtime.total());
}

static void describe(JsonObject& out, const StartErrorReport& failed) {
  out.component("StartError", "A failed start on one node.");
  out("code", failed.error);
  out("class", named(failed.error, [](StartError error) { return name_of(class_of(error)); }));
  out("node", failed.node);
  out("message", failed.message, "The end of libvirt's message. May be empty.");
  out("at", failed.at);
}

static void describe(JsonObject& out, const StartBlockedReport& blocked) {
  out("error", blocked.cause);
  out("since", blocked.since);
  out("attempts", blocked.attempts);
}

static void describe(JsonObject& out, const NodeIdRange& range) {
  out("first", range.first.value);
  out("last", range.last.value, "The range includes this id.");
}

static void describe(JsonObject& out, const ReadinessReport::Problem& problem) {
  out("node", problem.node);
  out("readiness",
      named(problem.cause, [](CheckCause cause) { return yaml_value(readiness_of(cause)); }),
      "Never ready.");
  out("checking", problem.reason == notice::need_not_checked, "The check has not ended yet.");
  out("cause", problem.cause);
  out("kind", or_null(problem.kind));
  out("resource", or_null(problem.resource));
  out("reason", problem.reason);
  out("other_nodes", problem.other_nodes,
      "The ids of further nodes with this problem. Only the status of a cluster with more than 32 "
      "nodes has any.");
}

static void describe(JsonObject& out, const ReadinessReport& readiness) {
  out("best", readiness.best, "The best result among the nodes on which the VM is not active.");
  out("ready", readiness.ready, "The status of the whole cluster names at most 32 nodes.");
  out("ready_count", readiness.ready_count);
  out("checking", readiness.checking, "best is unknown, and a node has not ended its checks yet.");
  out("problems", readiness.problems);
}

static void describe(JsonObject& out, const HoldReport& hold) {
  out("cause", named(hold.cause, [](HoldCause cause) { return code_of(cause); }));
  out("node", hold.node, "The node that the VM left. Empty for the cause `left_plan`.");
  out("since", hold.since);
}

static void describe(JsonObject& out, const DefinitionReport::Difference& difference) {
  out.component("DeviceDifference");
  out("device", difference.device, "Such as disk/vda.");
  out("declared", difference.declared, "The source; null without the device.");
  out("running", difference.running);
}

static void describe(JsonObject& out, const DefinitionReport::Pending& change) {
  out.component("PendingChange");
  out("device", change.device, "Such as disk/vda, memory, vcpu, size/vda or domain.");
  out("declared", change.declared, "The source or the amount; null without the device.");
  out("running", change.running);
  out("needs_restart", change.needs_restart);
  out("reason", change.reason);
}

static void describe(JsonObject& out, const DefinitionReport& definition) {
  out("drift", definition.drift);
  out("pending", definition.pending);
  out("start_blocked_by", definition.start_blocked_by);
}

static void describe(JsonObject& out, const FirmwareReport& firmware) {
  out("state", firmware.state);
  out("size", firmware.size, "Bytes in the cluster state.");
  out("changed", firmware.changed);
  out("reason", firmware.reason);
}

static void describe(JsonObject& out, const VmReport::Disks& disks) {
  std::vector<Notice> problems = disks.io_problems;
  problems.insert(problems.end(), disks.lock_problems.begin(), disks.lock_problems.end());
  out("lock_lease_ms", disks.lock_lease,
      "How long the locks on the disks would delay a failover; null if they may not expire.");
  out("nfs_locks", disks.nfs_locks, "Whether NFSv4 locks would be released, or else why not.");
  out("problems", problems);
}

static void describe(JsonObject& out, const MigrationProgressReport& progress) {
  out("percent", progress.percent);
  out("remaining", progress.remaining, "Bytes of memory that remain to be copied.");
}

static void describe(JsonObject& out, const FaultToleranceReport& pair) {
  out("state", pair.state);
  out("secondary", or_null(pair.secondary), "The node of the secondary.");
  out("reason", pair.reason);
  out("checkpoints_per_minute", pair.checkpoints_per_minute, "Null unless the VM is protected.");
  out("paused_percent", pair.paused_percent,
      "The share of the time for which checkpoints pause the guest. Null unless it is protected.");
}

static void describe(JsonObject& out, const RecoveryReport& recovery) {
  out("failover", recovery.failover, "Its id. Null if the VM has arrived from another site.");
  out("plan", or_null(recovery.plan), "The recovery plan with which the VM has arrived.");
  out("state", recovery.state, "Only healthy counts as recovered.");
  out("healthy_after_ms", recovery.healthy_after,
      "From the failure of the node, or from the start of the plan's operation.");
}

// The inventory has more keys in `disks` than the status.
template <class Disks>
static void describe_vm_status(JsonObject& out, const VmReport& vm, const Disks& disks) {
  out("name", vm.name);
  out("uuid", vm.uuid);
  out("desired", vm.desired);
  out("declared", vm.declared, "The state in the configuration. A command may override it.");
  out("state", vm.state);
  out("node", or_null(vm.node), "The node on which the VM is or may be active.");
  out("health", vm.health);
  out("addresses", vm.addresses,
      "The IP addresses that the guest agent currently reports. The guest controls them.");
  out("never_started", vm.never_started, "The VM has neither run here nor been restored.");
  out("priority", vm.priority);
  describe(out, vm.size);
  out("preemptible", vm.preemptible);
  out("group", or_null(vm.group), "The start/stop group.");
  out("profile", or_null(vm.profile));
  out("labels", vm.labels, "They include those of the profile.");
  out("reason", vm.reason);
  out("rto_ms", vm.rto, "The configured recovery time objective.");
  out("downtime_ms", vm.downtime, "The predicted downtime if the host crashed now, by phase.");
  out("measured_downtime_ms", vm.measured_downtime,
      "The downtime in the last failover, if that was within a day.");
  out("recovery", vm.recovery,
      "The last failover, if that was within a day or the guest has not answered since.");
  out("start_blocked", vm.start_blocked,
      "Null unless the VM should run and its last start failed.");
  out("readiness", vm.readiness,
      "Whether the nodes have the resources of the VM; null if it needs none that is checked.");
  out("hold", vm.hold, "Null unless the VM is held, because it may run outside the cluster.");
  out("definition", vm.definition, "How the running VM differs from its declaration.");
  out("snapshots", vm.snapshots,
      "The replication of libvirt's metadata of snapshots and checkpoints, if the VM has had any.");
  out("firmware", vm.firmware,
      "The replication of UEFI variables and TPM state. Null if the VM has neither.");
  out("defined_on", vm.defined_on,
      "The nodes that a persistent libvirt definition excludes for the VM.");
  out("disks", disks);
  out("migration_progress", vm.migration_progress,
      "Null unless a live migration has reported progress.");
  out("fault_tolerance", vm.fault_tolerance,
      "Null unless the VM is declared or still runs as fault tolerant.");
}

static void describe(JsonObject& out, const VmReport& vm) {
  out.component("Vm");
  describe_vm_status(out, vm, vm.disks);
}

// The inventory.

static void describe(JsonObject& out, const VmDiskReport& disk) {
  out.component("VmDisk", "A disk or a drive, with the changes that were made while the VM ran.");
  out("target", disk.target);
  out("source", or_null(disk.source), "Null without a medium. A URL lacks its query.");
  out("read_only", disk.read_only);
  out("shareable", disk.shareable);
  out("storage", or_null(disk.storage),
      "Null for a VM with its own XML, and for a changed source.");
  out("volume", or_null(disk.volume));
  out("size", disk.size, "The declared size, if there is one. The disk may be larger.");
}

static void describe(JsonObject& out, const VmNetworkReport& network) {
  out.component("VmNetwork", "An interface, with the changes that were made while the VM ran.");
  out("mac", network.mac);
  out("name", or_null(network.name), "Such as eth0. Null for a VM with its own XML.");
  out("network", or_null(network.network), "A declared network, or a network of libvirt.");
  out("bridge", or_null(network.bridge), "The bridge, or the interface below a macvtap device.");
  out("vlan", network.vlan);
  out("addresses", network.addresses, "The declared addresses, with their prefix lengths.");
}

static void describe(JsonObject& out, const InventoryVm& vm) {
  out.component("InventoryVm", "A VM of the status, with `disks.devices` and `networks`.");
  describe_vm_status(out, vm.status, [&](JsonObject& disks) {
    describe(disks, vm.status.disks);
    disks("devices", vm.disks);
  });
  out("networks", vm.networks);
}

static void describe(JsonObject& out, const InventoryReport& report) {
  out.component("Vms");
  out("synced", report.synced, "If false, the data may be outdated.");
  out("vms", report.vms);
}

// The status.

static void describe(JsonObject& out, const AlarmAdvice& advice) {
  out.component("Advice");
  out("when", advice.when, "The purpose or the precondition of the command.");
  out("command", advice.command, "A word in capitals stands for a value that the user chooses.");
}

static void describe_alarm(JsonObject& out, const Notice& alarm) {
  const AlarmType type = alarm_type(alarm);
  out.component("Alarm", "A notice with its row of the table of alarms.");
  describe(out, alarm);
  out("severity", type.severity);
  out("runbook", only_if(*type.runbook != 0, std::string("Clusterd") + type.runbook));
  out("advice", advice_of(alarm), "The next step. Null if this version does not know the alarm.");
}

namespace {

struct ListedAlarm {
  Notice alarm;
  std::size_t group = 0;
  std::string problem;
  std::vector<std::string> down;
  std::optional<std::string> fingerprint;
};

std::vector<ListedAlarm> list_by_group(const std::vector<Notice>& alarms) {
  std::vector<ListedAlarm> listed;
  std::size_t number = 0;
  for (AlarmGroup& group : group_alarms(alarms)) {
    auto fingerprint = fingerprint_of(group);
    for (Notice& alarm : group.alarms) {
      listed.push_back({std::move(alarm), number, group.id, std::exchange(group.down, {}),
                        std::exchange(fingerprint, {})});
    }
    ++number;
  }
  return listed;
}

void describe_listed_alarm(JsonObject& out, const ListedAlarm& listed) {
  describe_alarm(out, listed.alarm);
  out("group", listed.group,
      "The alarms of one problem have the same number. The first of them is the cause.");
  out("down", listed.down, "In the first alarm of a group: its VMs that are not running.");
  out("problem", listed.problem, "The id of the group, which does not change while it lasts.");
  out("fingerprint", listed.fingerprint,
      "In the first alarm of a group that can be acknowledged: its present extent.");
}

void describe_acknowledged_alarm(JsonObject& out, const Notice& alarm) {
  out.component("AcknowledgedAlarm");
  describe_alarm(out, alarm);
}

void describe_acknowledged(JsonObject& out, const AcknowledgedProblem& problem) {
  out("problem", problem.record.problem);
  out("reason", problem.record.reason);
  out("by", problem.record.by);
  out("until", problem.record.until);
  out("alarms", each(problem.alarms, describe_acknowledged_alarm),
      "The cause first. Empty if the problem has ended, or has become worse and is raised again.");
}

}  // namespace

static void describe(JsonObject& out, const OperationReport& operation) {
  out.component("Operation");
  out("id", operation.id);
  out("kind", operation.kind);
  out("vm", or_null(operation.vm), "Null for a power operation.");
  out("node", operation.node,
      "The executor of a VM operation, or the target of a power operation.");
  out("executor", operation.executor);
  out("since", operation.since);
  out("unknown", operation.unknown, "The executor could not determine the outcome yet.");
  out("cause", operation.cause);
}

void describe(JsonObject& out, const ViolationReport& violation) {
  out.component("Violation", "A hard placement rule that a running VM violates.");
  out("vm", violation.vm);
  out("node", violation.node);
  out("rule", violation.rule);
  out("repair", violation.repair);
  out("reason", violation.reason);
}

static void describe(JsonObject& out, const UndeclaredReport& vm) {
  out("name", vm.name);
  out("uuid", vm.uuid);
  out("node", vm.node);
  describe(out, vm.size);
  out("os", or_null(vm.os));
}

static void describe(JsonObject& out, const ResourceReport::Holder& holder) {
  out("node", holder.node);
  out("state", holder.state, "Never inactive.");
  out("problem", holder.problem);
}

static void describe(JsonObject& out, const ResourceReport& resource) {
  out("name", resource.name);
  out("agent", resource.agent);
  out("exclusive", resource.exclusive);
  out("duplicate", resource.duplicate, "It is exclusive, but active on several nodes.");
  out("holders", resource.holders, "The nodes on which it may be active.");
}

static void describe(JsonObject& out, const LoadReport::Node& node) {
  out("name", node.name);
  out("cpu", node.use.cpu / 1e6, "The fraction of its processors that domains use.");
  out("memory", node.use.memory / 1e6, "The fraction of its memory that domains use.");
  out("cpu_pressure", node.pressure.cpu / 1e6);
  out("memory_pressure", node.pressure.memory / 1e6);
  out("overloaded", node.overloaded);
}

static void describe(JsonObject& out, const MeasuredUse& use) {
  out("cpus", use.cpu / 1e3, "The number of processors that it keeps busy.");
  out("memory", std::uint64_t{use.memory} << 20, "Resident bytes.");
}

static void describe(JsonObject& out, const LoadReport::Vm& vm) {
  out("name", vm.name);
  describe(out, vm.use);
}

static void describe(JsonObject& out, const LoadReport& load) {
  out("nodes", load.nodes);
  out("vms", load.vms);
}

static void describe(JsonObject& out, const CoverageReport& coverage) {
  out("active", coverage.active);
  out("recovered", coverage.recovered);
  out("checked", coverage.checked);
  out("placed", coverage.placed);
  out("backed_up", coverage.backed_up);
  out("replicated", coverage.replicated);
  out("without_backup", coverage.without_backup);
}

static void describe(JsonObject& out, const StatusReport& report) {
  out.component("Status");
  out("cluster", [&](JsonObject& cluster) {
    cluster("name", report.name);
    cluster("uuid", only_if(report.initialized, report.uuid));
    cluster("initialized", report.initialized);
    cluster("quorate", report.quorate, "The reporting node has quorum.");
    cluster("synced", report.synced, "If false, the data of the reporting node may be outdated.");
    cluster("epoch", report.epoch);
    cluster("coordinator", or_null(report.coordinator));
    cluster("members", report.members);
    cluster("armed", report.armed, "Automatic actions are enabled.");
    cluster("wait_for_all", report.wait_for_all, "The Corosync option is enabled on every member.");
    cluster("reserve", report.reserve, "Null until the cluster is initialized.");
    cluster("blocked_by", report.blocked_by);
    cluster("config_version", report.config_version);
    cluster("feature_level", report.feature_level, "The feature level in use.");
    cluster("time", report.time);
  });
  out("alarms", each(list_by_group(report.alarms), describe_listed_alarm),
      "Ordered by group. The groups with a critical alarm come first.");
  out("acknowledged", each(report.acknowledged, describe_acknowledged),
      "The warnings that an operator has accepted for a time. They are not among `alarms`.");
  out("nodes", report.nodes);
  out("vms", report.vms);
  out("operations", report.operations);
  out("violations", report.scheduling.violations);
  out("undeclared", report.undeclared, "Running VMs that are not in the configuration.");
  out("resources", report.resources, "The storage that OCF resource agents activate.");
  out("mirrors", report.mirrors);
  out("backups", report.backups);
  out("drill", report.drill);
  out("tasks", report.tasks, "The open tasks, and then the five that have ended last.");
  out("disaster_recovery", report.disaster_recovery);
  out("load", report.scheduling.load,
      "The smoothed measured load. Nodes and VMs without a fresh sample are omitted.");
  out("coverage", report.coverage, "How many of the active VMs are protected.");
}

static void describe(JsonObject& out, const TaskListReport& list) {
  out.component("Tasks");
  out("synced", list.synced, "False if the tasks may be outdated.");
  out("tasks", list.tasks);
}

// Storage.

static void describe(JsonObject& out, const PoolReport::Problem& problem) {
  out("node", problem.node);
  out("detail", problem.detail);
}

static void describe(JsonObject& out, const PoolReport& pool) {
  out("name", pool.name);
  out("kind", pool.kind, "One of directory, rbd, lvm, luns and mirrors.");
  out("default", pool.is_default, "New disks that name no storage are created here.");
  out("move_to", or_null(pool.move_to), "The storage that takes the disks of this one.");
  out("location", or_null(pool.location));
  out("size", pool.size, "In bytes. Null if no node reports it.");
  out("free", pool.free);
  out("provisioned", pool.provisioned, "The sum of the sizes of its volumes.");
  out("reached_by", pool.reached_by);
  out("problems", pool.problems);
  out("unchecked", pool.unchecked, "The nodes that are absent, or have no result yet.");
}

static void describe(JsonObject& out, const VolumeReport& volume) {
  out("storage", volume.name.storage);
  out("name", volume.name.name);
  out("source", volume.record.source);
  out("size", volume.record.size, "In bytes, as the guest sees it.");
  out("since", volume.record.since);
  out("last_vm", volume.record.vm);
  out("used_by", or_null(volume.used_by),
      "The VM, snapshot, task or image that needs the volume. Null if none is known.");
  out("reason", volume.reason, "Why it is needed, or has not been checked. Null if it is unused.");
  out("deleting", volume.deleting);
  const auto& successor = volume.record.successor;
  out("successor", or_null(successor ? successor->str() : ""),
      "STORAGE/NAME of the volume to which its disk has moved. If it is set, this one is "
      "outdated.");
}

static void describe(JsonObject& out, const StorageReport& report) {
  out.component("Storage");
  out("synced", report.synced, "False if the report may be outdated.");
  out("storage", report.pools);
  out("volumes", report.volumes);
}

// Snapshots.

static void describe(JsonObject& out, const SnapshotReport& report) {
  const DiskSnapshot& snapshot = report.snapshot;
  std::vector<std::string> targets;
  for (const auto& disk : snapshot.disks) targets.push_back(disk.first);
  out("vm", report.vm);
  out("name", snapshot.name);
  out("state", report.state);
  out("reason", report.reason, "Why the snapshot is not ready.");
  out("time", snapshot.date);
  out("by", or_null(snapshot.by));
  out("description", or_null(snapshot.description));
  out("running", snapshot.running, "The guest was active.");
  out("quiesced", snapshot.quiesced, "Its file systems were frozen.");
  out("disks", targets, "By the targets that they had.");
  out("reverted_disks", report.reverted,
      "The disks that a revert writes, by their present targets.");
  out("later_disks", report.later, "The writable disks that a revert leaves as they are.");
  out("tag", snapshot.tag(), "The name of the snapshot inside the images.");
}

static void describe(JsonObject& out, const SnapshotListReport& report) {
  out.component("Snapshots");
  out("synced", report.synced, "False if the report may be outdated.");
  out("snapshots", report.snapshots);
}

// Forecasts.

void describe(JsonObject& out, const MigrationReport& migration) {
  out("vm", migration.vm);
  out("from", migration.from);
  out("to", migration.to);
  out("cause", migration.cause);
}

static void describe(JsonObject& out, const ForecastReport::Place& place) {
  out("vm", place.vm);
  out("node", place.node);
}

static void describe(JsonObject& out, const ForecastReport::Action& action) {
  out("vm", action.vm);
  out("action", action.action);
  out("from", or_null(action.from));
  out("to", or_null(action.to));
}

static void describe(JsonObject& out, const ForecastReport::Reason& excluded) {
  out("node", excluded.node);
  out("reason", excluded.reason);
}

static void describe(JsonObject& out, const ForecastReport::Unplaced& unplaced) {
  out("vm", unplaced.vm);
  out("guaranteed", unplaced.guaranteed);
  out("reason", unplaced.reason);
  out("reasons", unplaced.reasons);
}

static void describe(JsonObject& out, const ForecastReport::Staying& staying) {
  out("vm", staying.vm);
  out("node", staying.node);
  out("reason", staying.reason);
}

static void describe(JsonObject& out, const ForecastReport& report) {
  out.component("Forecast");
  out("feasible", report.feasible, "Every guaranteed VM would run, and no drain would fail.");
  out("blocked_by", report.blocked_by);
  out("unrecovered", report.unrecovered, "VMs that would stay down because of blocked_by.");
  out("actions", report.actions);
  out("migrations", report.migrations, "The live migrations among the actions, in order.");
  out("violations", report.violations);
  out("unplaced", report.unplaced, "VMs that would fit on no node.");
  out("staying", report.staying, "VMs that would remain on a drained node.");
  out("degraded", report.degraded);
  out("assumed", report.assumed);
  out("reserve", report.reserve);
  out("reserve_before", report.reserve_before);
  out("drain_rejected", report.drain_rejected);
  out("drain_problems", report.drain_problems, "Why the drain would fail.");
  out("drain_warnings", report.drain_warnings, "Problems that the drain would get around.");
  out("nfs_locks", report.nfs_locks, "Whether NFSv4 locks would be released, or else why not.");
  out("power_loss", report.power_loss,
      "Failed nodes that only an operator could confirm as dead if they had lost all power.");
}

static void describe(JsonObject& out, const RebalanceReport::Move& move) {
  out("vm", move.vm);
  out("from", move.from);
  out("to", move.to);
  out("reason", move.reason);
}

static void describe(JsonObject& out, const RebalanceReport& report) {
  out("blocked_by", report.blocked_by);
  out("migrations", report.moves);
  out("imbalance_before", report.spread_before / 1e6);
  out("imbalance_after", report.spread_after / 1e6);
}

// Reviews of configuration changes.

static constexpr Severity enum_last(Severity) {
  return Severity::warning;
}

static constexpr NextStep enum_last(NextStep) {
  return NextStep::reconfigure;
}

static void describe(JsonObject& out, const Finding& finding) {
  describe(out, finding.notice);
  out("path", finding.path);
  out("related", finding.related);
  out("severity", named(finding.severity,
                        [](Severity one) { return one == Severity::error ? "error" : "warning"; }));
}

static void describe(JsonObject& out, const Consequence& consequence) {
  static constexpr const char* kSteps[] = {"start", "stop", "wait", "reconfigure"};
  out("vm", consequence.vm);
  out("step", named(consequence.step, [](NextStep one) { return kSteps[static_cast<int>(one)]; }));
  out("node", or_null(consequence.node));
  out("reason", consequence.reason);
}

static void describe(JsonObject& out, const Removal& removal) {
  out("name", removal.name);
  out("what", removal.what);
  out("added_by", or_null(removal.added_by));
  out("added_at", removal.added_at);
}

static void describe(JsonObject& out, const ConfigurationReview& review) {
  const auto changed_vm = [](JsonObject& item, const std::pair<std::string, std::string>& entry) {
    item("vm", entry.first);
    item("profile", entry.second);
  };
  out("findings", review.validated.findings);
  out("through_profile", each(review.through_profile, changed_vm));
  out("removals", review.removals);
  out("consequences", review.consequences);
  out("migrations", review.migrations);
  out("violations", review.violations);
  out("reserve", review.reserve);
  out("blocked_by", review.blocked_by);
}

// The history.

namespace {

// Returns the name of the event's VM, its UUID if the VM was deleted, or "" if there is none.
std::string vm_of(const HistoryEvent& event, const ClusterState& state) {
  if (!event.vm) return {};
  const auto vm = state.vms.find(*event.vm);
  return vm == state.vms.end() ? event.vm->str() : vm->second.name;
}

std::string node_of(const HistoryEvent& event, const ClusterState& state) {
  if (!event.node) return {};
  const auto node = state.nodes.find(*event.node);
  return node == state.nodes.end() ? "" : node->second.name;
}

NamedEvent with_names(const HistoryEvent& event, const ClusterState& state) {
  return {event.dated(), node_of(event, state), vm_of(event, state)};
}

// Returns the value of `node`, or nullopt if it has none.
template <class T>
std::optional<T> value_for_node(const FlatMap<NodeId, T>& values, NodeId node) {
  const auto found = values.find(node);
  return found == values.end() ? std::nullopt : std::optional<T>(found->second);
}

FailoverReport report_failover(const ClusterState& state, const FailoverRecord& record) {
  const auto since_ring = [&](const std::optional<ClusterTime>& at) {
    return only_if(at.has_value(), at.value_or(record.ring) - record.ring);
  };
  FailoverReport report{.id = record.id,
                        .epoch = record.epoch,
                        .ring = record.date(),
                        .coordinator = node_name(state, record.coordinator),
                        .done = record.done,
                        .phases = phases_of(record),
                        .detection = record.detection};
  for (const auto& [node, fenced] : record.fenced) {
    report.lost.push_back(
        {node_name(state, node), since_ring(fenced), value_for_node(record.confirmation, node),
         since_ring(value_for_node(record.found_off, node)), value_for_node(record.cut_off, node)});
  }
  for (const auto& [id, vm] : record.vms) {
    report.vms.push_back({record.names.contains(id) ? record.names.at(id) : id.str(),
                          node_name(state, vm.from.node), vm.to ? node_name(state, *vm.to) : "",
                          since_ring(vm.planned), since_ring(vm.active),
                          since_ring(vm.create_returned), since_ring(vm.agent), vm.migrations,
                          recovery_state(record, vm, state.time), since_ring(vm.guest.healthy)});
  }
  return report;
}

void describe_event(JsonObject& out, const HistoryEvent& event, const std::string& node,
                    const std::string& vm) {
  out.component("Event");
  out("sequence", event.sequence);
  out("at", event.at);
  out("at_ms", event.at.ms);
  out("kind", event.kind);
  out("node", or_null(node));
  out("vm", or_null(vm));
  describe(out, event.notice);
  out("by", or_null(event.by), "The user and the node of a command.");
}

}  // namespace

static void describe(JsonObject& out, const NamedEvent& line) {
  describe_event(out, line.event, line.node, line.vm);
}

template <class Event>
static void describe(JsonObject& out, const HistoryPage<Event>& page) {
  out.component("History");
  out("events", page.events, "At most 10,000 events, oldest first.");
  out("more", page.more, "More events match. Request them with `after` or `until`.");
}

static void describe(JsonObject& out, const ExplainReport::Candidate& candidate) {
  out("node", candidate.node);
  out("fits", candidate.fits, "The VM runs or could run on the node.");
  out("reason", candidate.reason);
  out("start_error", candidate.start_error);
}

static void describe(JsonObject& out, const ExplainReport::Check& check) {
  out("name", check.name);
  out("probe", check.probe, "The kind of the probe; null for the guest agent check.");
  out("declared", check.declared, "False for the default check, which only raises an alarm.");
  out("result", check.status, "Unknown unless the check has a current result.");
  out("detail", or_null(check.detail), "Why the check fails or was not run.");
}

void describe(JsonObject& out, const ExplainReport& report) {
  const auto unnamed_event = [](JsonObject& item, const HistoryEvent& event) {
    describe_event(item, event, "", event.vm ? event.vm->str() : "");
  };
  out("vm", report.vm);
  out("reasons", report.reasons, "The most important first.");
  out("nodes", report.nodes);
  out("history", each(report.history, unnamed_event));
  out("load", report.load, "The median of the recent samples; null without a fresh one.");
  out("checks", report.checks);
}

static void describe(JsonObject& out, const SavedDiagnostics::File& file) {
  out("name", file.name);
  out("bytes", file.size);
  out("path", or_null(file.path));
}

static void describe(JsonObject& out, const SavedDiagnostics& saved) {
  out("name", saved.name);
  out("reason", saved.reason);
  out("files", saved.files);
}

static void describe(JsonObject& out, const DiagnosticsList& list) {
  out("diagnostics", list.kept);
  out("elsewhere", list.elsewhere);
}

static void describe(JsonObject& out, const FailoverPhases& phases) {
  for (const FailoverPhase& phase : phases) out(phase.name, phase.at);
}

static void describe(JsonObject& out, const FailoverReport::Node& lost) {
  out("node", lost.node);
  out("fenced_ms", lost.fenced);
  out("confirmation", lost.confirmation);
  out("found_off_ms", lost.found_off,
      "When the node was found powered off without a fence. Usually negative.");
  out("cut_off", lost.cut_off);
}

static void describe(JsonObject& out, const FailoverReport::Vm& vm) {
  out("vm", vm.vm);
  out("from", vm.from);
  out("to", or_null(vm.to));
  out("planned_ms", vm.planned);
  out("active_ms", vm.active);
  out("create_returned_ms", vm.create_returned);
  out("agent_ms", vm.agent);
  out("room_migrations", vm.migrations);
  out("state", vm.state, "Only healthy counts as recovered.");
  out("healthy_ms", vm.healthy, "When the guest first passed its checks.");
}

static void describe(JsonObject& out, const FailoverReport& record) {
  out.component("Failover",
                "Except for ring_at_ms, times are in milliseconds from the new Corosync ring, or "
                "null if not reached.");
  out("id", record.id);
  out("epoch", record.epoch.value);
  out("ring_at", record.ring);
  out("ring_at_ms", record.ring.ms);
  out("coordinator", record.coordinator);
  out("done", record.done, "No VM is down, or silent within its boot_grace.");
  out("lost", record.lost);
  out("vms", record.vms);
  out("phases_ms", record.phases);
  out("detection_ms", record.detection,
      "If only satellites were lost, the longest time from their failure to ring_at.");
}

static void describe(JsonObject& out, const FailoverList& list) {
  out.component("Failovers");
  out("failovers", list.failovers, "Oldest first.");
  out("detection_ms", or_null(list.detection),
      "The longest time that Corosync needs to detect a failed node.");
}

std::string api_schemas() {
  JsonObject::Json components;
  const auto add = [&](const auto& response) { JsonObject::schema_of(response, components); };
  add(StatusReport{});
  add(ForecastReport{});
  add([](JsonObject& out) { describe(out, ExplainReport{}, Configuration{}); });
  add(TaskListReport{});
  add(HistoryPage<>{});
  add(FailoverList{});
  add(StorageReport{});
  add(RestorePointList{});
  add(LoadGraph{});
  add(SnapshotListReport{});
  add(InventoryReport{});
  return components.dump();
}

template <class Report>
std::string to_json(const Report& report) {
  return JsonObject::encode(report);
}
template std::string to_json(const BackupJobReport&);
template std::string to_json(const BackupReport&);
template std::string to_json(const ConfigurationReview&);
template std::string to_json(const CoverageReport&);
template std::string to_json(const DisasterRecoveryReport&);
template std::string to_json(const ExplainReport&);
template std::string to_json(const FailoverList&);
template std::string to_json(const FinishedSiteTest&);
template std::string to_json(const ForecastReport&);
template std::string to_json(const InventoryReport&);
template std::string to_json(const MirrorReport&);
template std::string to_json(const RebalanceReport&);
template std::string to_json(const RecoveryPlanReport&);
template std::string to_json(const ReserveReport&);
template std::string to_json(const SnapshotListReport&);
template std::string to_json(const StatusReport&);
template std::string to_json(const StorageReport&);
template std::string to_json(const TaskListReport&);
template std::string to_json(const TaskReport&);
template std::string to_json(const std::vector<Finding>&);
template std::string to_json(const std::vector<MirrorReport>&);
template std::string to_json(const std::vector<NodeReport>&);
template std::string to_json(const std::vector<Removal>&);
template std::string to_json(const std::vector<UndeclaredReport>&);

template <class Report>
Report read_report(const JsonObject::Json& json) {
  return JsonObject::decode<Report>(json);
}
template ConfigurationReview read_report(const JsonObject::Json&);
template DiagnosticsList read_report(const JsonObject::Json&);
template ExplainReport read_report(const JsonObject::Json&);
template FailoverList read_report(const JsonObject::Json&);
template Finding read_report(const JsonObject::Json&);
template ForecastReport read_report(const JsonObject::Json&);
template HistoryPage<> read_report(const JsonObject::Json&);
template VmReport read_report(const JsonObject::Json&);

std::string alarm_json(const Notice& alarm) {
  return JsonObject::encode([&](JsonObject& out) { describe_alarm(out, alarm); });
}

HistoryLine history_line(const ClusterState& state, const HistoryEvent& event) {
  const NamedEvent line = with_names(event, state);
  return {event.sequence, event.date(), line.vm, line.node, JsonObject::encode(line)};
}

std::vector<HistoryLine> history_lines(const ClusterState& state, const GetHistory& wanted,
                                       const EventFilter& filter) {
  std::vector<HistoryLine> lines;
  // Returns true once there are enough lines.
  const auto take = [&](const auto& entry) {
    const HistoryEvent& event = entry.second;
    const bool matches = (!wanted.since || event.date() >= *wanted.since) &&
                         (!wanted.until || event.date() <= *wanted.until) &&
                         (wanted.vm.empty() || vm_of(event, state) == wanted.vm) &&
                         (wanted.node.empty() || node_of(event, state) == wanted.node);
    if (matches && !filter) {
      lines.push_back(history_line(state, event));
    } else if (const auto shown = matches ? filter(event) : std::nullopt) {
      lines.push_back(history_line(state, *shown));
    }
    return lines.size() > wanted.limit();
  };
  const auto begin = state.history.upper_bound(wanted.after_sequence);
  if (wanted.newest == 0) {
    std::ignore = std::find_if(begin, state.history.end(), take);
  } else {
    std::ignore = std::find_if(state.history.rbegin(), std::make_reverse_iterator(begin), take);
    std::reverse(lines.begin(), lines.end());
  }
  return lines;
}

std::string history_json(const HistoryLines& history) {
  HistoryPage<EncodedJson<NamedEvent>> page{.more = history.more};
  for (const HistoryLine& line : history.lines) page.events.push_back({line.json});
  return JsonObject::encode(page);
}

std::string diagnostics_json(const ClusterState& state, const VmId& vm, NodeId here,
                             const std::vector<SavedDiagnostics>& kept) {
  DiagnosticsList list{.kept = kept};
  for (const auto& [sequence, event] : state.history) {
    if (event.kind != EventKind::vm_diagnostics || event.vm != vm || event.node == here) continue;
    list.elsewhere.push_back(with_names(event, state));
  }
  return JsonObject::encode(list);
}

FailoverList report_failovers(const ClusterState& state, std::optional<std::uint64_t> id,
                              Duration detection,
                              const std::function<void(FailoverRecord&)>& limit) {
  FailoverList list{.detection = detection};
  for (const auto& [number, record] : state.failovers) {
    if (id && *id != number) continue;
    std::optional<FailoverRecord> limited;
    if (limit) limit(limited.emplace(record));
    list.failovers.push_back(report_failover(state, limited ? *limited : record));
  }
  return list;
}

}  // namespace clusterd
