#include "clusterd/engine/admin/commands/rename_vms.h"

#include <nlohmann/json.hpp>

#include "clusterd/codec/json_config.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/engine/kernel/vm_names.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/removals.h"
#include "clusterd/notices/renames.h"
#include "tests/support/logged_cluster.h"

namespace rename_vms_test {

using namespace clusterd;
using namespace clusterd::test;
using Names = std::set<std::string>;

// `web` runs, and `db` and `old` do not.
struct Renaming : LoggedCluster {
  VmId db = vm("db", {}).vm_id("db");
  VmId old = vm("old", {}).vm_id("old");

  Renaming() { state().feature_level = kFeatureLevel; }

  ChangeConfiguration rename(const VmRenames& renames) {
    ChangeConfiguration body = change();
    body.confirmed_removals.emplace();
    for (const auto& [from, to] : renames) body.upsert.vms[to] = state().config.vms.at(from);
    for (const auto& [from, to] : renames) {
      if (!body.upsert.vms.contains(from)) body.deletions.insert({ConfigSection::vms, from});
    }
    return body;
  }
  bool is_rejected(const ChangeConfiguration& body, NoticeCode code) {
    const Configuration before = state().config;
    const auto rejection = deliver(body).rejection;
    return rejection && rejection->contains(code) && state().config == before;
  }
  ChangeConfiguration declare(const std::string& name) {
    ChangeConfiguration body = change();
    body.upsert.vms[name].domain = {.uuid = VmId{numbered_uuid(3, 99)}, .size = {gib(1), 1}};
    return body;
  }
};

TEST_CASE_METHOD(Renaming, "rename: a running VM keeps its state, and stored rules follow it") {
  state().config.vms["db"].policy.start_after = Names{"web"};
  state().config.profiles["apart"].placement.emplace().prefer.anti_affinity = {"web"};
  state().volumes.records[{"pool", "detached"}].vm = "web";
  state().config.storage["pool"].directory = "/pool";
  const VmState before = state().vms.at(web);
  must(rename({{"web", "shop"}}));
  const VmState& after = state().vms.at(web);
  CHECK(after.name == "shop");
  CHECK(after.holders == before.holders);
  CHECK(after.generation == before.generation);
  CHECK(domain_name_of(after) == "web");
  CHECK(state().config.vms.at("db").policy.start_after == Names{"shop"});
  CHECK(state().config.profiles.at("apart").placement->prefer.anti_affinity == Names{"shop"});
  CHECK(state().volumes.records.at({"pool", "detached"}).vm == "shop");
  must(rename({{"shop", "web"}}));
  CHECK(state().vms.at(web).live.domain_name.empty());
}

TEST_CASE_METHOD(Renaming, "rename: the review shows one changed name, and no removal") {
  const ConfigurationReview result = review(state(), rename({{"web", "shop"}}), now());
  CHECK(result.removals.empty());
  CHECK(nlohmann::json::parse(review_json(state().config, result)).at("changes") ==
        nlohmann::json::parse(
            R"([{"op": "replace", "path": "vms.shop.name", "before": "web", "after": "shop"}])"));
}

TEST_CASE_METHOD(Renaming, "rename: what the same change removes still needs a confirmation") {
  ChangeConfiguration body = rename({{"web", "shop"}});
  body.upsert.vms["shop"].policy.state = DesiredState::unmanaged;
  CHECK(is_rejected(body, notice::removal_management));
  body.confirmed_removals = Names{"vms.shop.state"};
  must(body);
}

TEST_CASE_METHOD(Renaming, "rename: no other VM gets the name of a domain that may be active") {
  CHECK(is_rejected(rename({{"web", "db"}, {"db", "web"}}), notice::rename_domain_name_in_use));
  must(rename({{"web", "shop"}}));
  must(rename({{"shop", "store"}}));
  if (GENERATE(false, true)) leaves_ring(n1);
  CHECK(is_rejected(declare("web"), notice::rename_domain_name_in_use));
  CHECK(is_rejected(rename({{"db", "web"}}), notice::rename_domain_name_in_use));
  must(rename({{"db", "shop"}}));
  state().vms.at(web).holders.clear();
  must(declare("web"));
}

TEST_CASE_METHOD(Renaming, "rename: a domain keeps its name until its restore has stopped it") {
  must(rename({{"web", "shop"}}));
  state().vms.at(web).operation.emplace().kind = VmOpKind::restore;
  CHECK(is_rejected(rename({{"db", "web"}}), notice::rename_domain_name_in_use));
}

TEST_CASE_METHOD(Renaming, "rename: stopped VMs swap their names, with the rules that name them") {
  state().config.vms["web"].policy.start_after = Names{"db"};
  must(rename({{"db", "old"}, {"old", "db"}}));
  CHECK(vm_by_name(state(), "old") == db);
  CHECK(state().vms.at(old).name == "db");
  CHECK(state().config.vms.at("web").policy.start_after == Names{"old"});
}

TEST_CASE_METHOD(Renaming, "rename: a VM that loses its name to another one is a removal") {
  CHECK(is_rejected(rename({{"db", "old"}}), notice::removal_unconfirmed));
  CHECK(is_rejected(rename({{"db", "web"}}), notice::delete_vm_active));
}

TEST_CASE_METHOD(Renaming, "rename: it waits for work that knows the VM by its name") {
  SECTION("a start") {
    state().vms.at(db).operation.emplace();
    CHECK(is_rejected(rename({{"db", "data"}}), notice::operation_in_progress));
  }
  SECTION("a clone") {
    state().config.storage["pool"].directory = "/pool";
    state().volumes.jobs[OpId{}].order = {.volume = {"pool", "copy"},
                                          .content = {.clone = ClonedDisk{"db", "base", "vda"}}};
    const auto findings = validate_change(state(), rename({{"db", "data"}})).findings;
    CHECK(findings.at(0).notice == notice::rename_during_clone);
  }
}

TEST_CASE_METHOD(Renaming, "rename: the name of an undeclared domain is rejected") {
  node_state("n3").facts.undeclared[VmId{numbered_uuid(3, 98)}].name = "shop";
  CHECK(is_rejected(rename({{"web", "shop"}}), notice::rename_name_of_undeclared));
}

TEST_CASE_METHOD(Renaming, "rename: a rebuilt cluster learns the name of a running domain") {
  const VmId id{numbered_uuid(3, 99)};
  node_state("n3").facts.undeclared[id].name = "former";
  must(declare("shop"));
  CHECK(domain_name_of(state().vms.at(id)) == "former");
  CHECK(is_rejected(rename({{"db", "former"}}), notice::rename_domain_name_in_use));
}

TEST_CASE_METHOD(Renaming, "rename: below feature level 4, it deletes the old name") {
  state().feature_level = 3;
  CHECK(is_rejected(rename({{"web", "shop"}}), notice::delete_vm_active));
  ChangeConfiguration body = rename({{"db", "data"}});
  CHECK(is_rejected(body, notice::removal_unconfirmed));
  body.confirmed_removals = Names{"vms.db"};
  must(body);
  CHECK(state().former_names.empty());
  CHECK(state().vms.at(db).live.domain_name.empty());
}

TEST_CASE_METHOD(Renaming, "rename: the archive is searched under the former names of a VM") {
  state().former_names = {{old, "db", 10}, {db, "first", 20}, {db, "web", 30}};
  CHECK(archived_names(state(), "db", 25) ==
        std::vector<NameSpan>{{"first", 0, 20}, {"web", 0, 25}, {"db", 10, 25}});
  CHECK(archived_names(state(), "web", 99) == std::vector<NameSpan>{{"web", 30, 99}});
  CHECK(archived_names(state(), "", 99) == std::vector<NameSpan>{{"", 0, 99}});
}

}  // namespace rename_vms_test
