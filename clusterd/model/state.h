// ClusterState is the state on which all synced replicas agree. Only log entries change it, in the
// group's total order (engine/log/apply.h). Clocks, callbacks and local knowledge never do.
//
// Safety rests on VmState::holders, the boots on which a VM may be active: a VM starts only if no
// other boot is a holder (protocol rule R5). Logging a start or a migration adds a holder, and only
// evidence that the VM is not active there removes one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/journal.h"
#include "clusterd/base/large_struct.h"
#include "clusterd/model/acknowledgement.h"
#include "clusterd/model/admin.h"
#include "clusterd/model/cause.h"
#include "clusterd/model/cluster/census.h"
#include "clusterd/model/cluster/condition.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/model/cluster/nfs.h"
#include "clusterd/model/cluster/satellite.h"
#include "clusterd/model/cluster/storage.h"
#include "clusterd/model/cluster/watchdog.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/relations.h"
#include "clusterd/model/credential.h"
#include "clusterd/model/data/backup_state.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/data/site_state.h"
#include "clusterd/model/drill.h"
#include "clusterd/model/history.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/model/task.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/disks.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/health.h"
#include "clusterd/model/vm/hold.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/model/vm/mirror.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/resource.h"
#include "clusterd/model/vm/vm.h"
#include "clusterd/model/vm/vm_table.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd {

struct NodeState {
  std::string name;  // from Corosync's nodelist; a declared node keeps it (node_names.h)
  MachineId machine;
  BootId boot;                   // as of the last view that included the node
  std::map<BootId, Death> dead;  // the last 32 boots that were confirmed dead
  HostFacts facts;
  std::optional<CleanShutdown> clean_shutdown;
  std::optional<Loss> loss;
  std::optional<PowerOperation> power;
  std::optional<BootId> power_on_due;  // this boot is dead, and the node is to be powered on again
  std::uint32_t power_on_attempts = 0;
  ClusterTime settle_until;  // the node receives no VM before this time (post_fence_delay, R19)
  std::map<std::string, DeviceStatus> device_status;  // by fence device
  bool maintenance = false;                // drained: its VMs leave, and it receives no new ones
  std::vector<ClusterTime> unclean_exits;  // losses and sudden reboots in the last hour, ascending
  std::optional<BootId> fence_requested;   // an operator has asked to fence this live boot
  std::optional<CorrelatedFailure> correlated_failure;  // of the guests on this node
  std::optional<BootId> drained_boot;                   // the drain ends when another boot joins
  std::optional<WatchdogStatus> watchdog;
  std::map<std::string, StorageStatus> storages;  // as this node reports them
  std::optional<ClusterTime> daemon_down_since;   // the node is in the ring without its daemon
  bool replaced = false;  // another machine has joined with this node id (see is_replaced)
  FlatMap<NodeId, ClusterTime> devices_polled_at;  // when each member last queried its devices
  std::map<std::string, HeldResource> resources;   // that may be active on `boot` (R35)
  std::string listed_name;  // in Corosync's nodelist, if that differs from `name`
  NodeChecks checks;
  NodeConditions conditions;  // as this node reports them
  // What alerts and operators have set, by name. The node derives conditions from it.
  std::map<std::string, DisplayText> external_faults;
  // The daemon has left a running cluster at `daemon_down_since`, so the node is not booting.
  bool daemon_died = false;
  std::optional<PowerWatch> power_watch;
  std::optional<BootId> stopping_boot;  // this boot has announced the shutdown of its host
  std::map<std::string, StorageChange> storage_changes;  // has the keys of `storages`
  // When a heartbeat, a resource check or the I/O of a guest last ceased to hang on this node.
  ClusterTime storage_recovered_at;
  std::optional<AnnouncedExit> announced_exit;
  // The node was added, or its daemon was stopped cleanly, and it has until then to come online.
  // Only reports use this (docs/design/interfaces.md#changes-in-progress).
  std::optional<ClusterTime> expected_until;
  NodeProofs proofs;
  std::optional<DrillFence> drill_fence;  // see drill_fence_of()
  std::optional<CensusRecord> census;     // only while `daemon_down_since` is set
  CpuFeatureSet cpu_features;             // of its host-model; empty if unknown

  CLUSTERD_FIELDS(s.name, s.machine, s.boot, s.dead, s.facts, s.clean_shutdown, s.loss, s.power,
                  s.power_on_due, s.power_on_attempts, s.settle_until, s.device_status,
                  s.maintenance, s.unclean_exits, s.fence_requested, s.correlated_failure,
                  s.drained_boot, s.watchdog, s.storages, s.daemon_down_since, s.replaced,
                  s.devices_polled_at, s.resources, s.listed_name, s.checks, s.conditions,
                  s.external_faults, s.daemon_died, s.power_watch, s.stopping_boot,
                  s.storage_changes, s.storage_recovered_at, s.announced_exit, s.expected_until,
                  s.proofs, s.drill_fence, s.census, s.cpu_features);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 36 : 38; }
  CLUSTERD_LARGE_STRUCT(NodeState);
};

struct ClusterState {
  std::uint32_t feature_level = 1;  // the level in use, which every synced member supports
  ClusterId cluster;                // nil: not initialized
  std::string name;
  Position position;
  ClusterTime time;
  ActiveView view;
  // Set from an untrusted cold start until an operator accepts the state (R10). It names the last
  // entry that was applied while the state was still trusted (R9).
  std::optional<OpId> untrusted_after;
  // When the state last became untrusted. A node confirmed dead before then may be running again.
  ClusterTime untrusted_since;
  std::optional<Disarm> disarm;          // set while automatic actions are suspended (R28)
  std::optional<ClusterTime> shut_down;  // the time of `cluster shutdown`, until `cluster start`
  Configuration config;
  std::map<NodeId, NodeState> nodes;
  VmTable vms;
  std::uint64_t next_event = 1;
  Journal<HistoryEvent> history;                      // the newest kHistoryLimit
  std::map<std::uint64_t, FailoverRecord> failovers;  // the newest kFailoverLimit
  LogIndex durable_floor;  // effects wait until every synced member has this index on disk (R1)
  std::map<std::string, CorrelatedFailure> correlated_failures;  // by `requires` entry or profile
  AdmittedChanges admitted;  // detects stale admission decisions
  FormerDisks former_disks;
  FormerStorages former_storage;  // of the disks of deleted VMs, until a VM has them again (R33)
  // The sources of the disks that a restore may have partly written. No VM that uses one starts,
  // even if the restored VM has been deleted (D6).
  std::set<std::string> partial_disks;
  BackupState backups;
  SiteState sites;
  TaskTable tasks;
  CredentialTable credentials;
  std::map<std::string, Mirror> mirrors;  // a copy stays stale whichever VM uses it
  std::map<std::string, SharedFileSystem> shared_file_systems;  // by mount point (R38)
  std::vector<Addition> additions;                              // oldest first
  VolumeState volumes;
  std::vector<Acknowledgement> acknowledgements;  // the next command removes the expired ones
  DrillState drill;
  SatelliteTable satellites;
  NfsState nfs;
  std::map<std::string, BlockStorage> block_storages;  // by the name of the storage (R38)
  std::vector<FormerName> former_names;                // the newest kFormerNamesLimit, oldest first
  CpuFeatureIds cpu_feature_ids;                       // at most kCpuFeatureLimit

  [[nodiscard]] bool is_accepted() const { return !untrusted_after; }
  [[nodiscard]] bool is_armed() const { return !disarm; }
  // See VmTable::settle. The value of the state does not change.
  void settle() {
    vms.settle(position, feature_level);
    Relations::remember(config);
  }

  CLUSTERD_FIELDS(s.feature_level, s.cluster, s.name, s.position, s.time, s.view, s.untrusted_after,
                  s.untrusted_since, s.disarm, s.shut_down, s.config, s.nodes, s.vms, s.next_event,
                  s.history, s.failovers, s.durable_floor, s.correlated_failures, s.admitted,
                  s.former_disks, s.former_storage, s.partial_disks, s.backups, s.sites, s.tasks,
                  s.credentials, s.mirrors, s.shared_file_systems, s.additions, s.volumes,
                  s.acknowledgements, s.drill, s.satellites, s.nfs, s.block_storages,
                  s.former_names, s.cpu_feature_ids);
  static constexpr std::size_t known_at(std::uint32_t level) {
    return level < 3 ? 32 : level < 4 ? 33 : 37;
  }
  CLUSTERD_LARGE_STRUCT(ClusterState);
};

// A node that leaves this often within this time without a clean shutdown is quarantined.
inline constexpr std::size_t kUncleanExits = 3;
inline constexpr Duration kUncleanWindow{3600000};
inline constexpr std::size_t kHistoryLimit = 10000;
inline constexpr std::size_t kFailoverLimit = 100;

}  // namespace clusterd
