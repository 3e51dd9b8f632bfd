// Two sites in random runs: the faults of the link and of whole sites, the operator's commands, and
// the final check. The operator confirms that a site is down only while all of its hosts are off.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/actor.h"
#include "tests/sim/site_pair.h"

namespace clusterd::sim {

// Divides all VMs among one or two plans. In a third of the runs, they have shared instants.
void draw_plans(SimOptions& sim, std::uint64_t seed);

// Maps the repositories of the plans. In some runs, VMs also select a label, which the plans map
// and which the first node of the recovery site lacks. A plan relaxes the rules that the recovery
// site has too few nodes for. Call it after draw_plans() and draw_backups().
void draw_mappings(SimOptions& home, SimOptions& recovery, std::uint64_t seed);

class SiteWorkload final : public Actor {
 public:
  SiteWorkload(SimSitePair& sites, std::uint64_t seed);

  // Schedules faults and commands between `begin` and `end`.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Ends the faults of the link and the adapters, and disables the remaining scheduled entries.
  void quiet() override;
  // Returns true once the operator has found both sites settled, and has left them so. The first
  // time that they are, it compares `site check` with a failover (V12).
  [[nodiscard]] bool wind_up() override;
  // Follows the runbooks: reprotects diverged disks, and cancels an operation that stays open.
  void unblock() override;
  // Requires that every plan of settled sites can go to the other site and back (L1).
  void check(Prng& prng) override;

 private:
  [[nodiscard]] SimSite& any_site(Prng& prng) { return *sites_.both().at(prng.below(2)); }
  [[nodiscard]] const std::string& any_plan(Prng& prng) const;
  void later(SimTime delay, std::function<void()> action);
  void cut_power(SimSite& site, Prng& prng);
  void send(SimSite& site, Prng& prng, SiteCommand request);
  ClientId order(SimSite& site, const SimNode& via, SiteCommand request);
  void interrupt(SimSite& site, Prng& prng);
  void confirm_down(SimSite& site, Prng& prng);
  void declare_members(const SimNode& via, const std::string& name);
  [[nodiscard]] std::optional<SiteOpKind> remedy(const SimSite& site,
                                                 const std::string& name) const;
  void replace_rejected_switchover();
  void reuse_disk(const std::string& name);
  void release_holds(SimCluster& cluster, const SimNode& via);
  void switch_over(const std::string& plan);
  void check_disks_need_consent(const SiteCommand& request);
  void rehearse_failover();
  void check_standby(SimSite& site);

  void site_power_loss(Prng& prng);
  void link_cut(Prng& prng);
  void link_faults(Prng& prng);
  void adapter_faults(Prng& prng);
  void receiving_daemon_dies(Prng& prng);
  void journal_fails(Prng& prng);
  void damage_replica(Prng& prng);
  void replica_faults(Prng& prng);
  void change_disks_during_lag(Prng& prng);
  void missed_instants(Prng& prng);
  void interrupted_failover(Prng& prng);
  void next_operation(Prng& prng);
  void any_operation(Prng& prng);
  void interrupted_operation(Prng& prng);
  void change_plan(Prng& prng);
  void delete_member(Prng& prng);
  void delete_during_merge(Prng& prng);
  void guard_points(Prng& prng);
  void set_min_point_age(Duration age);  // at the recovery site
  void test_plan(Prng& prng);

  SimSitePair& sites_;
  SimCluster& home_;
  Prng prng_;
  std::vector<std::string> plans_;
  bool quiet_ = false;
  bool rehearsed_ = false;
  int settled_rounds_ = 0;  // the consecutive calls of unblock() that have found both sites settled
  SimTime faults_end_{0};
  SimTime last_remedy_{0};  // or the end of the faults
  // The plan and the client of the last switchover that unblock() has requested at the home site.
  std::optional<std::pair<std::string, ClientId>> remedial_switchover_;
};

}  // namespace clusterd::sim
