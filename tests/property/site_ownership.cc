// Two sites receive random commands, cold starts, and late or repeated views. Only the guards in
// apply() keep both from being able to run the VM.
#include <array>
#include <map>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/codec/validate.h"
#include "tests/support/catch.h"
#include "tests/support/two_sites.h"

namespace site_ownership_test {

using namespace clusterd;
using namespace clusterd::test;

struct RandomSites : TwoSites {
  Prng prng;
  std::array<std::vector<SiteView>, 2> sent;
  std::map<std::size_t, int>& accepted;

  RandomSites(std::uint64_t seed, std::map<std::size_t, int>& tally)
      : prng(seed), accepted(tally) {}

  bool attempt(PlanSite& site, const Body& body) {
    const bool passed = !site.deliver(body, n1).rejection;
    if (passed) ++accepted[body.index()];
    return passed;
  }

  // The confirmation is true, but the other site may be back before the order is applied.
  void confirm(PlanSite& site, PlanSite& other) {
    other.power_cycle();
    attempt(site, ReportSiteSilent{site.peer, site.now(), ""});
    SiteCommandEntry order =
        site.order(prng.chance(700) ? SiteOpKind::failover : SiteOpKind::resume);
    order.request.use_old_disks = prng.chance(300);
    if (prng.chance(400)) exchange();
    site.lose_contact();
    attempt(site, order);
  }

  void finish_task(PlanSite& site) {
    if (!site.plan().operation) return;
    ReportSiteTask report =
        site.task(site.disks() == DiskRole::live ? ReplicationTaskKind::final_delta
                                                 : ReplicationTaskKind::activate);
    if (prng.chance(200)) report.error = "EIO";
    attempt(site, report);
  }

  void step() {
    const std::size_t side = prng.below(2);
    PlanSite& site = side == 0 ? north : south;
    PlanSite& other = side == 0 ? south : north;
    const std::uint64_t kind = prng.below(100);
    sent[side].push_back(site.message());
    const auto& views = sent[1 - side];
    if (kind < 25) {
      attempt(site, ReportSiteContact{site.peer, other.message()});
    } else if (kind < 32 && !views.empty()) {
      attempt(site, ReportSiteContact{site.peer, views[prng.below(views.size())]});
    } else if (kind < 50) {
      attempt(site, AdvancePlan{"shop"});
    } else if (kind < 60) {
      finish_task(site);
    } else if (kind < 67) {
      attempt(site, ChangeReceivingNode{"shop", prng.chance(900)});
      attempt(site, ReportPoints{"shop", site.plan().generation, {{site.web, true}}});
    } else if (kind < 76) {
      if (site.vm_state("web").holders.empty() && attempt(site, site.start())) {
        site.vm_state("web").operation.reset();
        site.run("web", "n1");
      }
    } else if (kind < 85) {
      site.vm_state("web").holders.clear();
    } else if (kind < 97) {
      constexpr std::array kKinds{SiteOpKind::switchover, SiteOpKind::switchover,
                                  SiteOpKind::reprotect, SiteOpKind::failback, SiteOpKind::cancel};
      attempt(site, site.order(kKinds[prng.below(kKinds.size())]));
    } else if (kind < 98) {
      site.cold_start();
    } else {
      confirm(site, other);
    }
  }
};

bool may_run(PlanSite& site) {
  return site.plan().cleared || !site.vm_state("web").holders.empty();
}

TEST_CASE("site property: at most one site can run a VM, and contact leaves one owner (D1)") {
  std::map<std::size_t, int> accepted;
  int handovers = 0;
  for (std::uint64_t seed = 1; seed <= 150; ++seed) {
    RandomSites world(seed, accepted);
    for (int step = 0; step < 400; ++step) {
      CAPTURE(seed, step);
      const DiskRole before = world.south.disks();
      world.step();
      if (before == DiskRole::live && world.south.disks() == DiskRole::handed_over) ++handovers;
      REQUIRE_FALSE((may_run(world.north) && may_run(world.south)));
      for (PlanSite* site : {&world.north, &world.south}) {
        REQUIRE((site->vm_state("web").holders.empty() || site->disks() == DiskRole::live));
      }
    }
    CAPTURE(seed);
    world.exchange();
    CHECK(world.north.plan().cleared != world.south.plan().cleared);
    CHECK_FALSE(validate(world.north.state()));
  }
  CHECK(handovers >= 10);
  for (const Body& body : {Body(ReportSiteContact{}), Body(ReportSiteSilent{}),
                           Body(ChangeReceivingNode{}), Body(ReportPoints{}),
                           Body(ReportSiteTask{}), Body(AdvancePlan{}), Body(SiteCommandEntry{})}) {
    CHECK(accepted[body.index()] >= 10);
  }
}

}  // namespace site_ownership_test
