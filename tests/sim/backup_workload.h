// Backups in random runs: their declarations, their faults, the operator's commands, and the final
// check. They have their own generator, so a run without backups does not depend on this file.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

[[nodiscard]] Repository simulated_repository(const std::string& name);
// Moves a simulated repository to an append-only server.
void make_append_only(Repository& repository);
// Gives the VM `name`, which must be in `all`, the disk /san/NAME, unless it has simulated devices.
void declare_restorable_image(Declarations& all, const std::string& name);
// Gives `share` thousandths of the runs two repositories, and most of their VMs a backup policy.
void draw_backups(SimOptions& sim, std::uint64_t seed, std::uint32_t share);

// Returns the request with which clusterctl would restore the VM in place, as the node knows its
// disks. The operator confirms every difference, and may name a destination for a disk that the VM
// no longer has. Returns nullopt if no disk can be restored. The request counts as the operator's
// confirmation (D8). Checks that no other disk is overwritten unasked (V11).
[[nodiscard]] std::optional<RestoreRequest> restore_in_place(SimCluster& cluster,
                                                             const SimNode& node, VmId vm,
                                                             const std::string& repository,
                                                             const std::string& point,
                                                             bool instant);

// Removes one point behind the cluster's back. From then on, it checks that the status does not
// rely on that point for longer than the scans allow (J2).
void lose_point(SimCluster& cluster, const std::string& repository, VmId vm,
                const std::string& point);

class BackupWorkload final : public Actor {
 public:
  explicit BackupWorkload(SimCluster& cluster);

  // Schedules faults and commands between `begin` and `end`, if a repository is declared. Those
  // that concern any job are also scheduled in a run with snapshots.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Ends all faults, and disables the remaining scheduled ones.
  void quiet() override;
  // Repeats the restores that have failed, as the runbook advises.
  void unblock() override;
  // Repairs the partly restored disks that a running guest would receive at its next start. They
  // do not keep the cluster from converging, but the VM would not return after a final check (D6).
  void clean_up() override;
  // Requires a new point of every VM with a schedule, and then nothing left over (L1).
  void check(Prng& prng) override;

 private:
  [[nodiscard]] SimNode& any_node(Prng& prng);
  [[nodiscard]] VmId any_vm(Prng& prng) const;
  [[nodiscard]] const SimJob* any_job(Prng& prng) const;
  void restore(const SimNode& via, VmId vm, Prng& prng);
  void repair(const SimNode& via, VmId vm);
  void repair_otherwise(const SimNode& via, VmId vm);
  [[nodiscard]] std::string missing_backup(SimTime since) const;

  void repository_fault(Prng& prng);
  void node_fault(Prng& prng);
  void lose_points(Prng& prng);
  void job_faults(Prng& prng);
  void bypass_bitmaps(Prng& prng);
  void interrupt_job(Prng& prng);
  void command_job(Prng& prng);
  void command_vm_with_job(Prng& prng);
  void command_restore(Prng& prng);

  SimCluster& cluster_;
  SimBackupWorld& world_;
  Prng prng_;
  bool declared_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
