#include "clusterd/ctl/core/reached.h"

#include <algorithm>

#include "clusterd/base/overloaded.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd::ctl {
namespace {

// A node that is not lost is either running or dead. A fence aims at one, a cancel at the other.
bool is_fence_command_moot(const Options& options, const NodeCommand& command) {
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  return status != nullptr && std::ranges::any_of(status->nodes, [&](const NodeReport& node) {
           if (node.name != command.name) return false;
           if (command.kind == NodeCommandKind::fence) return node.state == NodeStatus::dead;
           return node.state == NodeStatus::online || node.state == NodeStatus::maintenance;
         });
}

// An earlier shutdown may still be in progress, and an operator may have started a VM since.
bool are_managed_vms_off(const Options& options) {
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  return status != nullptr && std::ranges::all_of(status->vms, [](const VmReport& vm) {
           return vm.desired == DesiredState::unmanaged || vm.state == VmStatus::stopped;
         });
}

bool is_site_declared(const Options& options, const std::string& site) {
  const auto stored = fetch_configuration(options);
  const auto* config = std::get_if<Configuration>(&stored);
  return config != nullptr && config->sites.contains(site);
}

}  // namespace

bool is_already_reached(const Options& options, const ControlRequest& request,
                        const ControlReply& reply) {
  const bool warns =
      reply.notices.size() == 2 && reply.notices.back() == notice::watchdog_cannot_be_disarmed;
  if (reply.code != ReplyCode::rejected || (reply.notices.size() != 1 && !warns)) return false;
  const Notice& cause = reply.notices.front();
  return std::visit(
      overloaded{
          [&](const InitCluster& init) { return cause == notice::init_already_member(init.name); },
          [&](const RecoverCluster&) { return cause == notice::recover_already_trusted; },
          [&](const ClusterCommand& command) {
            return cause == notice::arm_already_armed ||
                   cause == notice::cluster_start_not_shut_down ||
                   (command.kind == ClusterCommandKind::disarm &&
                    cause == notice::cluster_disarmed) ||
                   (command.kind == ClusterCommandKind::shutdown &&
                    cause == notice::cluster_shut_down && are_managed_vms_off(options));
          },
          [&](const NodeCommand& command) {
            return cause == notice::undrain_not_drained || cause == notice::confirm_dead_already ||
                   (cause == notice::command_node_not_lost &&
                    is_fence_command_moot(options, command));
          },
          [&](const VmCommand& command) {
            return !command.group &&
                   (cause == notice::migrate_already_on_node || cause == notice::vm_not_held ||
                    cause == notice::migrate_nothing_to_cancel);
          },
          [&](const CancelBackup&) { return cause == notice::backup_no_jobs; },
          [&](const CancelTask&) { return cause == notice::task_already_ended; },
          [&](const PairSite& pair) {
            return cause == notice::unpair_not_paired && is_site_declared(options, pair.site);
          },
          // plan_owned_here does not count, because a command at the wrong site gets it too.
          [&](const SiteCommand&) { return cause == notice::plan_nothing_to_cancel; },
          [](const auto&) { return false; }},
      request);
}

}  // namespace clusterd::ctl
