#include "clusterd/model/api/names.h"

namespace clusterd {
namespace {

template <class Enum, std::size_t N>
std::string_view select_name(Enum value, const char* const (&names)[N]) {
  static_assert(N == all_values<Enum>().size(), "every enumerator needs exactly one name");
  return names[static_cast<std::size_t>(value)];
}

}  // namespace

std::string_view name_of(NodeStatus status) {
  return select_name(status, {"online", "joining", "maintenance", "daemon_down", "lost", "fencing",
                              "dead", "fenced_but_alive", "replaced", "offline", "unknown"});
}

std::string_view name_of(NodeKind kind) {
  return select_name(kind, {"voter", "satellite"});
}

std::string_view name_of(VmStatus status) {
  return select_name(
      status, {"running", "starting", "stopping", "migrating", "stopped", "pending", "paused",
               "preempted", "failed", "unknown", "stuck", "duplicate", "held"});
}

std::string_view name_of(Health health) {
  return select_name(health, {"none", "booting", "healthy", "degraded", "suspect", "unhealthy",
                              "unknown", "unchecked", "agent_silent", "boot_overdue", "unproven"});
}

std::string_view name_of(CheckStatus status) {
  return select_name(status, {"unknown", "passing", "failing"});
}

std::string_view name_of(Power power) {
  return select_name(power, {"on", "off", "unknown"});
}

std::string_view name_of(OperationKind kind) {
  return select_name(kind, {"start", "stop", "migrate", "migrate_finish", "migrate_cleanup",
                            "fence", "power_status", "power_on"});
}

std::string_view name_of(ActionKind kind) {
  return select_name(kind, {"start", "preempt", "stop", "migrate"});
}

std::string_view name_of(RebalanceReason reason) {
  return select_name(reason, {"preference", "backup", "load", "overload"});
}

std::string_view name_of(Cause cause) {
  return select_name(
      cause, {"desired", "restart_in_place", "relocation", "node_lost", "restart_command",
              "preempted", "unhealthy", "maintenance", "migrate_command", "failback", "io_error",
              "balance", "node_rebooted", "placement_rule", "make_room", "evacuation"});
}

std::string_view name_of(HardRule rule) {
  return select_name(rule, {"requires", "allow", "avoid", "exclusive", "node_selector",
                            "anti_affinity", "affinity"});
}

std::string_view name_of(Repair repair) {
  return select_name(repair, {"migrating", "waiting", "impossible"});
}

std::string_view name_of(FirmwareStatus status) {
  return select_name(status, {"replicated", "pending", "failed"});
}

std::string_view name_of(Proof proof) {
  return select_name(proof, {"exact", "unknown"});
}

std::string_view name_of(EventKind kind) {
  return select_name(kind, {"cluster_created",   "view_installed",
                            "node_joined",       "node_lost",
                            "node_left",         "node_daemon_down",
                            "node_demoted",      "fence_started",
                            "fence_failed",      "node_dead",
                            "power_on",          "vm_starting",
                            "vm_running",        "vm_stopping",
                            "vm_stopped",        "vm_failed",
                            "vm_guest_off",      "vm_unexpected",
                            "vm_duplicate",      "guest_agent_up",
                            "configuration",     "command",
                            "fence_device",      "alarm",
                            "failover_done",     "vm_unhealthy",
                            "vm_healthy",        "vm_rebooted",
                            "migration_started", "migration_completed",
                            "migration_failed",  "watchdog",
                            "vm_diagnostics",    "storage",
                            "vm_held",           "backup",
                            "backup_failed",     "restore_completed",
                            "restore_failed",    "site",
                            "condition",         "fault_tolerance"});
}

std::string_view name_of(DesiredState state) {
  return yaml_value(state);
}

std::string_view name_of(NodeRole role) {
  return yaml_value(role);
}

}  // namespace clusterd
