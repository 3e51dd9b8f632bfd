// Two clusters in one virtual time: a home site, and the recovery site of its plans. The home
// cluster has the trace and the first violation of both.
#pragma once

#include <array>
#include <optional>
#include <string>

#include "tests/sim/cluster.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

inline constexpr const char* kHomeSite = "north";
inline constexpr const char* kRecoverySite = "south";

// Makes the options those of a home site. `adjust` may then add plans, which name kRecoverySite.
void make_home_site(SimOptions& options);

class SimSitePair {
 public:
  // The options of `home` have passed make_home_site(), and none of its hosts has been started. The
  // recovery site declares no VMs of its own.
  SimSitePair(SimCluster& home, SimOptions recovery);

  // Starts and pairs both sites, and waits until every VM of a plan has a recovery point. Returns a
  // description of the failure, or an empty string.
  [[nodiscard]] std::string bootstrap();
  // Makes the renewal of the certificates due this long after bootstrap() has paired the sites.
  void renew_certificates_after(Duration delay) { renewal_after_ = delay; }
  // Acts as an operator who pairs the sites again, because one of them has gone back to an earlier
  // state (R10) with credentials that the other one has replaced.
  void repair_pairing();
  // Describes why the sites have not converged (L1). Returns an empty string if both clusters have,
  // and every plan has one cleared owner, no open operation, and a replica of each VM, and no
  // renewal of a certificate is due or in progress.
  [[nodiscard]] std::string unsettled() const;
  // Describes the recovery cluster and the plans, for the output of a failing test.
  [[nodiscard]] std::string describe() const;

  [[nodiscard]] SimSite& home() { return home_; }
  [[nodiscard]] SimSite& recovery() { return recovery_; }
  [[nodiscard]] std::array<SimSite*, 2> both() { return {&home_, &recovery_}; }

 private:
  SimSiteTruth truth_;
  SimCluster recovery_cluster_;
  SimSite home_;
  SimSite recovery_;
  std::optional<Duration> renewal_after_;
};

// Returns the plan as the site's newest committed state has it, or nullptr.
[[nodiscard]] const PlanState* plan_at(const SimSite& site, const std::string& plan);

}  // namespace clusterd::sim
