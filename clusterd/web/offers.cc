#include "clusterd/web/offers.h"

#include <algorithm>

#include "clusterd/web/format.h"

namespace clusterd::web {

std::vector<Offer> vm_offers(const StatusReport& status, const VmReport& vm) {
  const bool started = vm.desired == DesiredState::running;
  const bool runs = started && vm.state == VmStatus::running;
  const bool down = vm.state == VmStatus::stopped || vm.state == VmStatus::failed;
  // This includes a guest that ignores its shutdown.
  const bool powered = !down && !vm.node.empty() && vm.desired != DesiredState::unmanaged;
  const auto& backups = status.backups.vms;
  const auto backup = std::ranges::lower_bound(backups, vm.name, {}, &VmBackupReport::name);
  const bool has_policy = backup != backups.end() && backup->name == vm.name &&
                          backup->backup.state != BackupStatus::no_policy;
  return {{"start", vm.desired == DesiredState::stopped || (started && down)},
          {"console", !down},
          {"migrate", runs},
          {"restart", runs},
          {"stop", started},
          {"power-off", powered},
          {"snapshot", true, snapshot_body(new_snapshot_name(status.time))},
          {"backup", has_policy},
          {"test-backup", has_policy}};
}

ActionTarget action_at(const std::string& path) {
  return find_action(std::string(kApiRoot) + path).value();
}

Json button_view(const ActionTarget& target, const std::string& path, const std::string& query,
                 const ActionChecks::Result& result) {
  return {{"path", path},
          {"query", query},
          {"subject", target.subject},
          {"title", target.action->title},
          {"asks", target.action->preview != Preview::none},
          {"screen", target.action->preview == Preview::screen},
          {"needs", result.needs}};
}

std::string new_snapshot_name(ClusterTime now) {
  const auto digits = [](std::string text) {
    std::erase_if(text, [](char c) { return c == '-' || c == ':'; });
    return text;
  };
  return digits(day_of(now)) + "-" + digits(clock_of(now));
}

Parameters snapshot_body(const std::string& name) {
  return Parameters{{"snapshot", name}};
}

// The reason and the period do not affect whether a warning can be acknowledged.
Parameters acknowledgement_body(const std::string& fingerprint) {
  return {{"fingerprint", fingerprint}, {"reason", "any"}, {"for", "4h"}};
}

// The daemon checks the VM, and does not read the repository.
Parameters restore_body() {
  return {{"repository", "any"}, {"point", "any"}};
}

Parameters failover_body(const std::string& peer) {
  return Parameters{{"confirm", peer}};
}

}  // namespace clusterd::web
