#include "clusterd/ctl/core/selection.h"

#include "clusterd/codec/json_config.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/plan_pruning.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/ctl_operator.h"
#include "tests/support/catch.h"

namespace selection_test {

using namespace clusterd;
using namespace clusterd::ctl;

namespace {

using Names = std::set<std::string>;

std::variant<Names, Notice> vms_with(const SelectorTerm& term, const Names& received = {}) {
  const config::LoadedDeclarations loaded = config::parse_declarations("text", R"(
nodes:
  n1: { labels: { rack: a, zone: x } }
profiles:
  gold: { labels: { env: prod } }
vms:
  heir: { profile: gold }
  own: { profile: gold, labels: { zone: x } }
  plain: {}
)");
  REQUIRE(loaded.errors.empty());
  Configuration declared = merge({}, loaded.declarations);
  declared.recovery_plans["shop"].vms = received;
  declared.recovery_plans["shop"].received = true;
  const Json config = Json::parse(configuration_json(declared));
  const StatusReport status{.vms = {{.name = "heir", .node = "n1"},
                                    {.name = "own", .group = "shop"},
                                    {.name = "plain", .node = "n2"}}};
  return match_selector(config, Selectable::vms, status, {term});
}

Names selected(const SelectorTerm& term) {
  return std::get<Names>(vms_with(term));
}

}  // namespace

TEST_CASE("selector: a VM with its own labels keeps those of its profile") {
  CHECK(selected({"env", "prod"}) == Names{"heir", "own"});
  CHECK(selected({"env", "prod", true}) == Names{"plain"});
}

TEST_CASE("selector: a VM also matches by its group, profile and node, and the node's labels") {
  CHECK(selected({"group", "shop"}) == Names{"own"});
  CHECK(selected({"profile", "gold"}) == Names{"heir", "own"});
  CHECK(selected({"node", "n2"}) == Names{"plain"});
  CHECK(selected({"rack", "a"}) == Names{"heir"});
}

TEST_CASE("selector: a VM of another site does not match `!=` for a label that it has lost") {
  const auto others = [](const char* key, const char* value) {
    return std::get<Names>(vms_with({key, value, true}, {"plain", "own"}));
  };
  CHECK(others("env", "test") == Names{"heir", "own"});
  CHECK(others("group", "shop") == Names{"heir"});
  CHECK(others("node", "n1") == Names{"own", "plain"});
  CHECK(others("rack", "a") == Names{"own", "plain"});
}

TEST_CASE("selector: a key may have a domain, and an empty value differs from a missing label") {
  const Json config = Json::parse(R"({"nodes": {"n1": {"labels": {"example.com/rack": "a"}}},
    "vms": {"empty": {"labels": {"example.com/tier": ""}}, "none": {},
            "web": {"labels": {"example.com/tier": "web"}}}})");
  const StatusReport status{
      .vms = {{.name = "empty"}, {.name = "none", .node = "n1"}, {.name = "web"}}};
  const auto matches = [&](const std::string& text) {
    const auto terms = parse_selector(text).value();
    return std::get<Names>(match_selector(config, Selectable::vms, status, terms));
  };
  CHECK(matches("example.com/tier=web") == Names{"web"});
  CHECK(matches("vm/example.com/tier=\"\"") == Names{"empty"});
  CHECK(matches("example.com/tier!=\"\"") == Names{"none", "web"});
  CHECK(matches("node/example.com/rack=a") == Names{"none"});
  CHECK(matches("group=\"\"").empty());
  CHECK_FALSE(parse_selector("example.com/tier="));  // probably an unset variable
}

TEST_CASE("selector: a label that both VMs and nodes have needs a prefix") {
  CHECK((std::get<Notice>(vms_with({"zone", "x"})) == notice::ctl_selector_ambiguous_label));
  CHECK(selected({"vm/zone", "x"}) == Names{"own"});
  CHECK(selected({"node/zone", "x"}) == Names{"heir"});
  CHECK((std::get<Notice>(vms_with({"vm/rack", "a"})) == notice::ctl_selector_unknown_label));
}

TEST_CASE("prune: standby VMs and plans are kept, and a VM that should run is an error") {
  ApplyConfiguration request;
  request.upsert = config::parse_declarations("text", "vms: { kept: {} }").declarations;
  Configuration stored = merge(
      {},
      config::parse_declarations("text", "vms: { kept: {}, old: {}, standby: {} }").declarations);
  stored.sites["b"] = {};
  stored.recovery_plans["ours"].vms = {"kept"};
  stored.recovery_plans["theirs"].vms = {"standby"};
  stored.recovery_plans["theirs"].received = true;
  StatusReport status{.vms = {{.name = "old"}, {.name = "standby"}}};
  for (VmReport& vm : status.vms) {
    vm.state = VmStatus::stopped;
    vm.desired = DesiredState::running;
  }
  CHECK(config::prune_undeclared(request, stored, status).findings.at(0).notice ==
        notice::ctl_prune_not_stopped);
  CHECK(request.deletions.empty());

  for (VmReport& vm : status.vms) vm.desired = DesiredState::stopped;
  const config::Pruning pruning = config::prune_undeclared(request, stored, status);
  CHECK(pruning.deleted == std::vector<std::string>{"vms.old"});
  CHECK(pruning.findings.at(0).notice == notice::ctl_prune_plans_kept);
  CHECK(request.deletions == std::set<ObjectName>{{ConfigSection::vms, "old"}});

  stored.vms["old"].domain.firmware_state = true;
  CHECK(config::prune_undeclared(request, stored, status).deleted.empty());
}

}  // namespace selection_test
