#include "clusterd/model/config/foreign_policy.h"

#include <algorithm>
#include <type_traits>

#include "clusterd/base/text.h"

namespace clusterd {
namespace {

bool runs_on_host(ProbeKind kind) {
  switch (kind) {
    case ProbeKind::tcp:
    case ProbeKind::http:
    case ProbeKind::exec:
    case ProbeKind::heartbeat:
      return false;
    case ProbeKind::script:
      break;
  }
  return true;
}

HealthPolicy filter_health(const HealthPolicy& foreign, const HealthPolicy& trusted) {
  HealthPolicy health;
  health.boot_grace = foreign.boot_grace;
  health.guest_agent = foreign.guest_agent;
  health.default_check = foreign.default_check;
  health.default_alarm_after = foreign.default_alarm_after;
  health.on_unhealthy = foreign.on_unhealthy;
  health.repair = foreign.repair;
  health.repair_timeout = foreign.repair_timeout;
  health.networks = trusted.networks;
  if (foreign.address == trusted.address) health.address = foreign.address;
  if (foreign.memory_dump == trusted.memory_dump) health.memory_dump = foreign.memory_dump;
  for (Probe probe : foreign.probes) {
    const bool is_trusted = std::ranges::count(trusted.probes, probe) != 0;
    if (!is_name(probe.name) || (runs_on_host(probe.kind) && !is_trusted)) continue;
    // Without the address, a guest that has no agent would be restarted forever.
    if (health.address != foreign.address && probe.kind != ProbeKind::exec) probe.required = false;
    health.probes.push_back(std::move(probe));
  }
  return health;
}

BackupPolicy filter_backup(const BackupPolicy& foreign, const BackupPolicy& trusted) {
  BackupPolicy backup;
  backup.repository = foreign.repository;
  backup.every = foreign.every;
  backup.window = foreign.window;
  backup.quiesce = foreign.quiesce;
  backup.exclude_disks = foreign.exclude_disks;
  backup.copy_to = foreign.copy_to;
  backup.test_every = foreign.test_every;
  backup.test_timeout = foreign.test_timeout;
  backup.compare_every = foreign.compare_every;
  backup.auto_test_every = foreign.auto_test_every;
  // A prune would also apply it to repositories whose password the forger does not have.
  if (foreign.keep == trusted.keep) backup.keep = foreign.keep;
  return backup;
}

template <class Section>
void add_dropped_keys(const Section& before, const Section& after, const std::string& prefix,
                      std::set<std::string>& dropped) {
  static const Section kDefaults;
  std::set<std::string> set_keys;
  schema::for_each_key(before, kDefaults, [&](const auto& key, const auto& unset) {
    if (key.value != unset) set_keys.insert(key.path());
  });
  schema::for_each_key(before, after, [&](const auto& key, const auto& kept) {
    using Value = std::remove_cvref_t<decltype(kept)>;
    if (key.value == kept || !set_keys.contains(key.path())) return;
    const std::string path = prefix + key.path();
    if constexpr (std::is_same_v<Value, std::vector<Probe>>) {
      for (const Probe& probe : key.value) {
        if (std::ranges::count(kept, probe) != 0) continue;
        const bool is_relaxed = std::ranges::count(kept, probe.name, &Probe::name) != 0;
        dropped.insert(path + "[" + sanitize_line(probe.name, 63) +
                       (is_relaxed ? "].required" : "]"));
      }
    } else if constexpr (std::is_same_v<Value, std::optional<HealthPolicy>> ||
                         std::is_same_v<Value, std::optional<BackupPolicy>> ||
                         std::is_same_v<Value, std::optional<PlacementRules>>) {
      add_dropped_keys(*key.value, kept.value_or(typename Value::value_type()), path + ".",
                       dropped);
    } else if constexpr (requires { key.value->empty(); }) {
      if (!key.value->empty()) dropped.insert(path);
    } else {
      dropped.insert(path);
    }
  });
}

}  // namespace

VmPolicy filter_policy(const VmPolicy& foreign, const VmPolicy& trusted) {
  VmPolicy policy;
  policy.priority = foreign.priority;
  policy.requires_ = foreign.requires_;
  policy.state = foreign.state;
  policy.placement = foreign.placement;
  policy.failback = foreign.failback;
  policy.start_after = foreign.start_after;
  policy.restart = foreign.restart;
  policy.shutdown_timeout = foreign.shutdown_timeout;
  policy.migration = foreign.migration;
  policy.rto = foreign.rto;
  policy.preemptible = foreign.preemptible;
  policy.on_io_error = foreign.on_io_error;
  policy.group = foreign.group;
  policy.on_guest_shutdown = foreign.on_guest_shutdown;
  policy.start_timeout = foreign.start_timeout;
  policy.migration_timeout = foreign.migration_timeout;
  policy.description = foreign.description;
  policy.labels = foreign.labels;
  // These two could hide the size of the domain from admission control.
  if (foreign.memory == trusted.memory) policy.memory = foreign.memory;
  if (foreign.vcpus == trusted.vcpus) policy.vcpus = foreign.vcpus;
  if (foreign.resources == trusted.resources) policy.resources = foreign.resources;
  if (foreign.health) {
    policy.health = filter_health(*foreign.health, trusted.health.value_or(HealthPolicy()));
  }
  if (foreign.backup) {
    policy.backup = filter_backup(*foreign.backup, trusted.backup.value_or(BackupPolicy()));
  }
  return policy;
}

std::set<std::string> dropped_keys(const VmPolicy& before, const VmPolicy& after) {
  std::set<std::string> dropped;
  add_dropped_keys(before, after, "", dropped);
  return dropped;
}

}  // namespace clusterd
