// Injects faults that are drawn from the seed.
//
// In each run, some kinds of fault are disabled and the others have widely different rates, so that
// rare combinations occur. Each fault ends after some time. quiet() ends all faults, after which
// the cluster must converge (L1).
// Source: A. Groce et al., "Swarm Testing", ISSTA 2012.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

class Nemesis final : public Actor {
 public:
  // `every_kind` enables all kinds of fault at a medium rate, instead of a random selection.
  Nemesis(SimCluster& cluster, std::uint64_t seed, bool every_kind);

  // Keeps this share of the drawn kinds, in thousandths.
  void limit(Prng& prng, std::uint32_t share);
  // Schedules faults between `begin` and `end`.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Stops injecting faults and repairs all links, devices, disks and hosts.
  void quiet() override;
  // Requires that the retries of a start meet their deadlines.
  void check(Prng& prng) override;
  // Kills a random subset of the daemons at the same instant.
  static void crash_daemons(SimCluster& cluster, Prng& prng);
  // Returns the enabled kinds and their mean intervals, such as "power_cut/4s partition/64s".
  [[nodiscard]] std::string kinds() const;

 private:
  using Inject = void (Nemesis::*)(Prng&);
  struct Kind {
    const char* name;
    Inject inject;
  };
  static const std::vector<Kind>& all_kinds();
  struct Drawn {
    Kind kind;
    SimTime mean;  // the mean interval
    std::uint64_t seed;
  };

  // ---- hosts and daemons ----
  void power_cut(Prng& prng);
  void cord_pulled(Prng& prng);
  void reboot(Prng& prng);
  void orderly_power_off(Prng& prng);  // with or without a drain
  void blackout(Prng& prng);           // all hosts go off, and their storage returns after them
  void shut_down(NodeId id, bool drains, SimTime off_for);
  void freeze_host(Prng& prng);
  void late_watchdog_feed(Prng& prng);  // takes effect when the lease next expires
  void watchdog_server_dies(Prng& prng);
  void watchdog_does_not_fire(Prng& prng);
  void storage_slow(Prng& prng);
  void false_slots(Prng& prng);     // not shared, forged or replayed
  void renewer_faults(Prng& prng);  // it ends, cannot be reached, or its port is closed
  void need_faults(Prng& prng);     // a resource vanishes, its check hangs, or a disk is a copy
  void kill_daemon(Prng& prng);
  void crash_loop(Prng& prng);
  void stop_daemon(Prng& prng);
  void freeze_daemon(Prng& prng);
  void starve_daemon(Prng& prng);
  void other_version(Prng& prng);
  void firmware_writes(Prng& prng);
  void stray_definition(Prng& prng);
  void nodelist_renamed(Prng& prng);
  void wall_clock_steps(Prng& prng);
  void clock_drifts(Prng& prng);  // within the limits of the failure model
  // ---- guests ----
  void guest_hangs(Prng& prng);
  void agent_dies(Prng& prng);
  void application_dies(Prng& prng);
  void application_broken(Prng& prng);
  void guest_reboots(Prng& prng);
  void slow_boot(Prng& prng);
  void guest_panics(Prng& prng);
  void qemu_hangs(Prng& prng);  // by its own fault, or for a while on its storage
  void guest_blocks_libvirt(Prng& prng);
  void all_guests_hang(Prng& prng);  // temporarily hangs all guests of one host
  static void unhang_guests(SimNode& node);
  void storage_lost(Prng& prng);   // on one host, or on all
  void storage_hangs(Prng& prng);  // likewise; in storage_workload.cc
  // Picks a random VM and returns it with its node, or nullopt if it is not active.
  [[nodiscard]] std::optional<std::pair<SimNode*, VmId>> any_guest(Prng& prng);
  // ---- network ----
  void partition(Prng& prng);
  void flapping_links(Prng& prng);
  void one_way_loss(Prng& prng);    // the host receives packets, but its own are lost
  void cut_at_message(Prng& prng);  // after only the sender has delivered it (R1)
  void flow_closed(Prng& prng);
  void qdevice_down(Prng& prng);
  // ---- guests and libvirt ----
  void vm_crash(Prng& prng);
  void guest_shutdown(Prng& prng);
  void manual_destroy(Prng& prng);
  void manual_start(Prng& prng);
  void snapshot_revert(Prng& prng);
  void guest_load(Prng& prng);      // in load.cc
  void rack_failure(Prng& prng);    // in rule_workload.cc
  void device_changes(Prng& prng);  // disk switches and hot-plug
  void start_faults(Prng& prng);
  void stale_locks(Prng& prng);     // a host dies, and the locks on its images outlive it
  void unstartable_vm(Prng& prng);  // one VM cannot start on some nodes, or on any
  void disk_faults(Prng& prng);     // moves all disks to RBD, and lets one of them fail
  void stop_faults(Prng& prng);
  void resource_faults(Prng& prng);  // OCF agents fail or hang
  void migration_faults(Prng& prng);
  void external_migration(Prng& prng);  // `virsh migrate` to a host outside the cluster
  void watch_external_migration(VmId vm, std::uint64_t session, BootId boot);
  void libvirt_down(Prng& prng);
  // ---- fence devices ----
  void device_unreachable(Prng& prng);
  void device_rejects(Prng& prng);
  void device_ignores(Prng& prng);      // reports success without acting
  void device_cuts_late(Prng& prng);    // in the fence of a running host
  void device_reports_off(Prng& prng);  // reports a running host as off
  void agent_faults(Prng& prng);
  // ---- disks ----
  void slow_disk(Prng& prng);
  void sync_failure(Prng& prng);
  void full_disk(Prng& prng);  // on one host, or on all
  void wipe_disk(Prng& prng);
  void corrupt_disk(Prng& prng);
  void lost_writes(Prng& prng);  // synced records are missing after a power failure

  using Sides = std::vector<std::vector<std::uint32_t>>;
  [[nodiscard]] Sides draw_sides(Prng& prng) const;
  void flap(Prng prng, SimTime until);
  void keep_reforming(NodeId node, Prng prng, SimTime until);
  void starve(SimNode& node, Prng prng, SimTime until);
  void cut_sender(NodeId sender);
  void active_vm(Prng& prng, const std::function<void(SimNode&, VmId)>& inject);
  // Powers the node off and returns true, unless too many nodes have already lost their state.
  bool lose_state(Prng& prng, SimNode& node);
  void power_back_later(Prng& prng, NodeId id);
  SimDevice& any_device(Prng& prng);
  SimNode& any_node(Prng& prng);
  void faults_end_later(Prng& prng);
  // Runs `undo` after the delay, unless quiet() has been called by then.
  void later(SimTime delay, std::function<void()> undo);

  SimCluster& cluster_;
  std::vector<Drawn> drawn_;
  bool quiet_ = false;
  bool cut_armed_ = false;
  bool had_blackout_ = false;
  Prng cut_prng_{0};
  std::uint64_t messages_before_cut_ = 0;  // messages to pass before cut_at_message takes effect
  std::uint32_t lost_states_ = 0;
};

}  // namespace clusterd::sim
