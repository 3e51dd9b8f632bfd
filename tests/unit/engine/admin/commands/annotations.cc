// Tests that descriptions and the labels of VMs affect no decision.
#include <algorithm>

#include "clusterd/engine/data/sites/site_messenger.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/config.h"
#include "tests/support/catch.h"
#include "tests/support/two_sites.h"

namespace annotations_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

void annotate(Configuration& config, const std::string& site) {
  config.sites.at(site).description = "text";
  config.recovery_plans.at("shop").description = "text";
  config.vms["web"].policy.description = "text";
  config.vms["web"].policy.labels.emplace()["env"] = "prod";
}

}  // namespace

TEST_CASE("annotations: a change neither repeats an offer nor restarts the site link") {
  TwoSites sites;
  ClusterState& state = sites.north.state();
  const Digest offer = offer_digest(state, "shop");
  const auto peers = paired_sites(state);
  REQUIRE(peers.size() == 1);
  annotate(state.config, "south");
  CHECK(offer_digest(state, "shop") == offer);
  CHECK((paired_sites(state) == peers));
}

TEST_CASE("annotations: a change at the recovery site keeps the accepted offer") {
  TwoSites sites;
  ClusterState& state = sites.south.state();
  state.sites.records.offers["shop"] = {"north", {Digest(7), true}};
  Configuration next = state.config;
  annotate(next, "north");
  update_plan_records(state, next);
  CHECK(state.sites.records.offers.at("shop").status.offer == Digest(7));
  next.vms["web"].policy.priority = 1;
  update_plan_records(state, next);
  CHECK(state.sites.records.offers.at("shop").status.offer == Digest{});
}

TEST_CASE("annotations: a VM inherits the labels of its profile, but not the description") {
  Configuration config;
  config.profiles["gold"].description = "text";
  config.profiles["gold"].labels.emplace()["env"] = "prod";
  config.profiles["gold"].labels->emplace("team", "a");
  VmDeclaration declaration{.profile = "gold"};
  declaration.policy.labels.emplace()["team"] = "b";
  const ResolvedVm vm = resolve(config, declaration);
  CHECK(vm.labels.at("env") == "prod");
  CHECK(vm.labels.at("team") == "b");
  CHECK_FALSE(vm.description);
}

TEST_CASE("annotations: a label must not hide a built-in key of selectors") {
  const std::string label = GENERATE("group", "node", "profile", "team");
  Configuration config;
  config.profiles["gold"].labels.emplace()[label] = "a";
  const bool rejected = std::ranges::any_of(check(config), [](const Finding& finding) {
    return finding.notice == notice::config_label_reserved;
  });
  CHECK(rejected == (label != "team"));
}

}  // namespace annotations_test
