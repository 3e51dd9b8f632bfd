// A user with the role `operator` at one of two sites. No command of that role may cause a second
// copy of a VM, whatever the administrators have done to its recovery plan (D1). SimSite checks at
// every start that the VM is not active at the other site, and that its disks are current.
#pragma once

#include "tests/sim/actor.h"
#include "tests/sim/site_pair.h"

namespace clusterd::sim {

class OperatorWorkload final : public Actor {
 public:
  // `cluster` is one of the two sites.
  OperatorWorkload(SimSitePair& sites, SimCluster& cluster);

  // Schedules attempts to start the VMs, which meet the faults and the operations of the sites.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override { quiet_ = true; }
  // At the home site, moves the plans and then dissolves them in a random order of steps. Operators
  // give all their commands at both sites meanwhile, and one site may be lost between two
  // steps. No administrator releases a hold, because that confirmation would not be true.
  void conclude() override;

 private:
  // What an administrator can restore from the files of a site.
  struct Saved {
    Configuration config;
    SiteCredentials credentials;
  };

  void fail_over_from(SimSite& lost);
  void move_plans();
  void administer(SimSite& site, const Saved& saved);
  void give_any_command(SimCluster& cluster);

  SimSitePair& sites_;
  SimCluster& cluster_;
  Prng prng_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
