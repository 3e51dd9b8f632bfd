#include "clusterd/web/advice.h"

#include <algorithm>
#include <cctype>

#include "clusterd/base/text.h"
#include "clusterd/web/assets.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxExpandedAlarms = 8;
constexpr std::size_t kMaxListedAlarms = 200;

// A command that can destroy data states its precondition, or is left to the runbook.
constexpr Advice kAdvice[] = {
    // Nodes and fencing.
    {"alarm_node_fenced_but_alive", "FencedNodeAlive",
     "Power the host off by hand at once. Then find the cause", "clusterctl history --node {node}"},
    {"alarm_node_replaced", "FencedNodeAlive",
     "Only after you have verified that the old machine is powered off",
     "clusterctl node confirm-dead {node}"},
    {"alarm_ring_stalled", "RingStalled", "Find the cause", "journalctl -u corosync"},
    {"alarm_ring_unconfirmed", "RingStalled", "Run on the affected node", "clusterctl status"},
    {"alarm_node_daemon_down", "DaemonDown", "Run on the affected node",
     "systemctl restart clusterd"},
    {"alarm_node_lost", "FencingStalled", "Test the fence devices", "clusterctl fence-test {node}"},
    {"alarm_node_fencing", "FencingStalled", "If fencing does not complete, test the devices",
     "clusterctl fence-test {node}"},
    {"alarm_node_quarantined", "NodeFlapping", "Empty the node while you check it",
     "clusterctl node drain {node}"},
    {"alarm_node_renamed", "NodeRenamed", "Declare the new name", "clusterctl apply -f FILE"},
    {"alarm_node_degraded", "ReserveLost", "Restore any missing node, and then review",
     "clusterctl rebalance --dry-run"},
    {"alarm_node_cannot_start_vms", "LibvirtUnresponsive", "Run on the affected node",
     "clusterctl doctor"},
    {"alarm_uplink_down", "VmNodeNotReady", "Run on the affected node", "ip -brief link"},
    {"alarm_watchdog_not_armed", "WatchdogNotArmed", "Run on the affected node",
     "clusterctl doctor"},
    {"alarm_no_fence_device", "NodeUnfenceable", "Declare a fence device",
     "clusterctl apply -f FILE"},
    {"alarm_device_unreachable", "FenceDeviceUnreachable", "Test the fence devices",
     "clusterctl fence-test {node}"},
    {"alarm_device_untrusted", "FenceDeviceBroken", "Correct the declaration of the device",
     "clusterctl apply -f FILE"},
    {"alarm_device_reports_off", "FenceDeviceBroken", "Test the fence devices",
     "clusterctl fence-test {node}"},
    {"alarm_device_not_responding", "FenceDeviceBroken", "Test the fence devices",
     "clusterctl fence-test {node}"},
    {"alarm_device_fence_failed", "FenceDeviceBroken", "Test the fence devices",
     "clusterctl fence-test {node}"},
    {"alarm_pacemaker_running", "PacemakerRunning",
     "Only after Pacemaker is in maintenance mode, run on this node",
     "systemctl mask --now pacemaker"},
    {"alarm_clock_differs", "ClocksDiffer", "Run on each node", "timedatectl"},
    {"alarm_site_clock_differs", "ClocksDiffer", "Run on each node of both sites", "timedatectl"},
    {"alarm_certificate_expires", "CertificateExpiring", "After the renewal, check the node",
     "clusterctl doctor"},
    {"alarm_certificate_expired", "CertificateExpiring", "After the renewal, check the node",
     "clusterctl doctor"},
    {"alarm_certificate_unreadable", "CertificateExpiring", "After the repair, check the node",
     "clusterctl doctor"},
    {"cluster_disarmed", "Disarmed", "When the work is finished and all nodes are back",
     "clusterctl arm"},
    {"cluster_shut_down", "VmsUnprotected", "Start the VMs", "clusterctl cluster start"},
    {"http_listen_failed", "MetricsAbsent", "Find the process that uses the port", "ss -ltnp"},
    // VMs.
    {"alarm_vm_duplicate", "VmDuplicate", "Run at once, on the host whose copy has less to lose",
     "virsh destroy {vm}"},
    {"alarm_vm_held", "VmHeld",
     "Only after you have verified that no copy runs outside the cluster",
     "clusterctl vm release {vm}"},
    {"alarm_vm_stuck", "VmStuck", "Find the cause", "clusterctl explain vm {vm}"},
    {"alarm_vm_shut_down", "VmShutDown", "If it should run", "clusterctl vm start {vm}"},
    {"alarm_vm_failed", "VmDown", "After you have removed the cause", "clusterctl vm start {vm}"},
    {"alarm_vm_paused", "VmDown", "Find the cause", "clusterctl explain vm {vm}"},
    {"alarm_vm_down", "VmDown", "Find the cause", "clusterctl explain vm {vm}"},
    {"alarm_vm_unknown_process", "VmDown", "Run on the affected node", "pgrep -af {uuid}"},
    {"alarm_vm_unhealthy", "VmUnhealthy", "If the guest does not recover",
     "clusterctl vm restart {vm}"},
    {"alarm_vm_rebooting", "VmFlapping", "Find the cause", "clusterctl history --vm {vm}"},
    {"alarm_vm_drift", "VmDrift", "Compare the VM with its declaration", "clusterctl vm diff {vm}"},
    {"alarm_vm_disks_unsafe", "VmDisksUnsafe", "Compare the VM with its declaration",
     "clusterctl vm diff {vm}"},
    {"alarm_vm_no_ready_node", "VmNodeNotReady", "Find the cause", "clusterctl explain vm {vm}"},
    {"alarm_rule_violated", "VmRuleViolated", "Find the cause", "clusterctl explain vm {vm}"},
    {"firmware_not_replicated", "FirmwareStateNotReplicated", "Find the cause",
     "clusterctl explain vm {vm}"},
    {"vm_defined_on_node", "StrayDefinition", "Run on the affected node",
     "virsh undefine --managed-save --keep-nvram --keep-tpm {domain}"},
    // Storage.
    {"storage_lost", "StorageLost", "Run on the affected node", "clusterctl doctor"},
    {"heartbeat_write_failed", "StorageLost", "Run on the affected node", "clusterctl doctor"},
    {"disk_io_failing", "VmDiskIo", "If the guest does not recover after the storage does",
     "clusterctl vm restart {vm}"},
    {"disk_io_hung", "VmDiskIo", "If the guest does not recover after the storage does",
     "clusterctl vm restart {vm}"},
    {"nfs_lock_permanent", "DiskLockProblem", "Find the cause", "clusterctl explain vm {vm}"},
    {"rbd_blocklist_denied", "DiskLockProblem", "Find the cause", "clusterctl explain vm {vm}"},
    {"hung_io_undetectable", "DiskLockProblem", "Find the cause", "clusterctl explain vm {vm}"},
    {"rbd_client_unidentified", "DiskLockProblem", "Find the cause", "clusterctl explain vm {vm}"},
    {"rbd_release_failed", "DiskLockProblem", "Find the cause", "clusterctl explain vm {vm}"},
    {"resource_failed", "ResourceFailed", "Read the agent's errors on the affected node",
     "journalctl -u clusterd -n 100"},
    {"resource_stop_failed", "ResourceFailed", "Read the agent's errors on the affected node",
     "journalctl -u clusterd -n 100"},
    {"resource_duplicate", "ResourceFailed", "Read the agent's errors on the affected node",
     "journalctl -u clusterd -n 100"},
    // Backups.
    {"backup_never_succeeded", "BackupOverdue", "After you have removed the cause",
     "clusterctl backup now {vm}"},
    {"backup_overdue", "BackupOverdue", "After you have removed the cause",
     "clusterctl backup now {vm}"},
    {"backup_job_overdue", "BackupJobOverdue", "Find the cause", "clusterctl backup status"},
    {"backup_failing", "BackupFailing", "Find the cause", "clusterctl backup status"},
    {"backup_guest_frozen", "BackupGuestFrozen", "Run on the VM's node", "virsh domfsthaw {vm}"},
    // Disaster recovery.
    {"site_listen_failed", "SiteUnreachable", "Find the process that uses the port", "ss -ltnp"},
    {"alarm_site_not_paired", "SiteUnreachable", "Begin a new pairing",
     "clusterctl site pair {site} --output FILE"},
    {"alarm_site_unreachable", "SiteUnreachable", "Find the cause", "clusterctl site status"},
    {"alarm_site_certificate_expires", "SiteCertificateExpiring", "Begin a new pairing",
     "clusterctl site pair {site} --output FILE"},
    {"alarm_site_certificate_expired", "SiteCertificateExpiring", "Begin a new pairing",
     "clusterctl site pair {site} --output FILE"},
    {"alarm_site_operation_retrying", "PlanOperationStuck", "Find the cause",
     "clusterctl site status {plan}"},
    {"plan_awaits_site", "PlanBlocked", "Find the cause", "clusterctl site status {plan}"},
    {"after_start_failed", "AfterStartFailing", "Find the cause", "clusterctl site status"},
    {"alarm_plan_diverged", "PlanUnprotected", "Find the cause", "clusterctl site status {plan}"},
    {"alarm_plan_refused", "PlanUnprotected", "Run at the site that owns the plan",
     "clusterctl site check {plan}"},
    {"alarm_plan_not_ready", "PlanNotReady", "List all problems", "clusterctl site check {plan}"},
    {"alarm_plan_test_failed", "PlanTestFailed", "After you have removed the cause",
     "clusterctl site test {plan}"},
    {"alarm_plan_test_overdue", "PlanTestFailed", "Run the test now",
     "clusterctl site test {plan}"},
    {"alarm_replica_missing", "PlanUnprotected", "Find the cause", "clusterctl site status {plan}"},
    {"alarm_replica_late", "ReplicaLate", "Find the cause", "clusterctl site status {plan}"},
    // Conditions that the page derives from the status.
    {"not_initialized", "NotSynced", "In a new installation only", "clusterctl init NAME"},
    {"no_quorum", "QuorumLost", "Find the missing nodes", "corosync-quorumtool -s"},
    {"not_synced", "NotSynced", "Find the cause", "clusterctl status"},
    {"vms_down", "VmDown", "Find the cause", "clusterctl explain vm {vm}"},
    {"node_dead", "NodeLost", "Find the cause", "clusterctl history --node {node}"},
    {"reserve_insufficient", "ReserveLost", "List the VMs that would not be recovered",
     "clusterctl what-if --down NODE"},
    {"rules_violated", "VmRuleViolated", "Find the cause", "clusterctl explain vm {vm}"},
    {"readiness_unverified", "VmReadinessUnknown", "Find the cause", "clusterctl explain vm {vm}"},
    {"health_unknown", "VmHealthUnknown", "Find the cause", "clusterctl explain vm {vm}"},
    {"health_failing", "VmUnhealthy", "Find the cause", "clusterctl explain vm {vm}"},
    {"vm_undeclared", "VmUndeclared", "Write a declaration",
     "clusterctl discover --adopt NAME --to DIRECTORY"},
};

// Returns the argument `key` of a notice or else of its cause, or null.
Json alarm_argument(const Json& arguments, const std::string& key) {
  if (arguments.contains(key)) return arguments.at(key);
  const auto cause = arguments.find("cause");
  if (cause == arguments.end() || !cause->is_object()) return nullptr;
  return alarm_argument(cause->at("args"), key);
}

std::string command_with(std::string command, const Json& arguments) {
  for (std::size_t open = 0; (open = command.find('{')) != command.npos;) {
    const std::size_t length = command.find('}') - open + 1;
    std::string word = command.substr(open + 1, length - 2);
    const Json value = alarm_argument(arguments, word);
    if (value.is_string() && is_name(value.get_ref<const std::string&>())) {
      word = value.get<std::string>();
    } else {
      for (char& letter : word) letter = static_cast<char>(std::toupper(letter));
    }
    command.replace(open, length, word);
  }
  return command;
}

}  // namespace

std::span<const Advice> all_advice() {
  return kAdvice;
}

Json advice_view(std::string_view code, const Json& arguments) {
  for (const Advice& advice : kAdvice) {
    if (advice.code != code) continue;
    return {{"runbook", std::string("Clusterd") + advice.runbook},
            {"when", advice.when},
            {"command", command_with(advice.command, arguments)}};
  }
  return nullptr;
}

Json alarms_view(const Json& alarms) {
  if (alarms.empty()) return nullptr;
  Json expanded = Json::array();
  Json collapsed = Json::array();
  const std::size_t listed = std::min(alarms.size(), kMaxListedAlarms);
  for (std::size_t i = 0; i < listed; ++i) {
    const Json& alarm = alarms.at(i);
    const std::string code = alarm.at("code");
    (i < kMaxExpandedAlarms ? expanded : collapsed)
        .push_back({{"code", code},
                    {"message", alarm.at("message")},
                    {"advice", advice_view(code, alarm.at("args"))}});
  }
  return {{"expanded_alarms", expanded},
          {"collapsed_alarms", collapsed},
          {"collapsed_count", collapsed.empty() ? Json() : Json(collapsed.size())},
          {"omitted_alarms", listed == alarms.size() ? Json() : Json(alarms.size() - listed)}};
}

Json alarms_about(const Json& status, const std::string& key, const std::string& name) {
  Json found = Json::array();
  for (const Json& alarm : status.at("alarms")) {
    const Json& arguments = alarm.at("args");
    // The alarms about backup jobs call their VM `subject`.
    if (alarm_argument(arguments, key) == name ||
        (key == "vm" && alarm_argument(arguments, "subject") == name)) {
      found.push_back(alarm);
    }
  }
  return found;
}

std::string runbook_html(const std::string& name) {
  constexpr std::string_view kBegin = "<a href=\"";
  constexpr std::string_view kEnd = "</a>";
  std::string html(asset("runbook-" + name + ".html"));
  for (std::size_t at = 0; (at = html.find(kBegin, at)) != html.npos; ++at) {
    const std::size_t target = at + kBegin.size();
    const std::string path = html.substr(target, html.find_first_of("\"#", target) - target);
    if (path.starts_with("../")) {
      const std::size_t text = html.find('>', at) + 1;
      html.replace(html.find(kEnd, at), kEnd.size(), " (<code>" + path.substr(3) + "</code>)");
      html.erase(at, text - at);
    } else if (path.ends_with(".md")) {
      html.erase(target + path.size() - 3, 3);
    }
  }
  return html;
}

}  // namespace clusterd::web
