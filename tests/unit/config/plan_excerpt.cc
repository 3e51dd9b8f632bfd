// Tests that a plan from an excerpt is either that from the whole configuration, or is not used.
#include "clusterd/config/plan_excerpt.h"

#include "clusterd/base/serialize.h"

#include "clusterd/config/find_renames.h"
#include "clusterd/notices/guest.h"
#include "clusterd/runtime/vm_export.h"
#include "tests/support/planned_cluster.h"

namespace plan_excerpt_test {

using namespace clusterd;
using namespace clusterd::test;
using config::ChangeIntent;
using config::ChangePlan;

namespace {

using Names = std::vector<std::string>;

std::string at(const std::string& address) {
  return "state: stopped, networks: { eth0: { bridge: br0, address: '" + address + "' } }";
}

struct Excerpts : PlannedCluster {
  Excerpts() {
    apply_planned(*this, intent_for_vms(small_vm("app", at("192.0.2.1/24")) +
                                        small_vm("db", at("192.0.2.2/24"))));
  }

  // Returns the plan if the excerpt for the first VM of the intent is enough for it.
  std::optional<ChangePlan> from_excerpt(const ChangeIntent& intent) {
    const Names names = config::vms_to_plan_with(intent);
    if (names.empty() || !stored().vms.contains(names[0])) return std::nullopt;
    config::ChangeFacts known = facts();
    const ChangePlan whole = plan_change(intent, known);
    known.stored = excerpt_for_vm(stored(), names[0]);
    if (!changes_only_vms_of(known.stored, intent)) return std::nullopt;
    ChangePlan made = plan_change(intent, known);
    if (!is_independent_of_other_vms(made, intent)) return std::nullopt;
    CHECK(made.stage == whole.stage);
    CHECK(made.findings == whole.findings);
    CHECK((made.request.upsert == whole.request.upsert));
    CHECK((made.request.deletions == whole.request.deletions));
    CHECK((made.volumes.orders == whole.volumes.orders));
    CHECK((to_bytes(made.questions) == to_bytes(whole.questions)));
    return made;
  }
};

}  // namespace

TEST_CASE_METHOD(Excerpts, "excerpt: it is enough to change, rename or delete a VM") {
  CHECK(from_excerpt(intent_for_vms(small_vm("db", at("192.0.2.2/24") + ", vcpus: 2"))));
  CHECK(from_excerpt(intent_for_vms(small_vm("db", at("192.0.2.2/24"), "vda: { size: 2GiB }"))));
  ChangeIntent intent{.request = {.deletions = {{ConfigSection::vms, "db"}}}};
  CHECK(from_excerpt(intent));
  intent.request.upsert = config::declare_rename(stored(), "db", "sql");
  CHECK(config::vms_to_plan_with(intent) == Names{"db", "sql"});
  CHECK(from_excerpt(intent));
}

TEST_CASE_METHOD(Excerpts, "excerpt: it is not enough for what may belong to another VM") {
  const std::string kept = at("192.0.2.2/24");
  const std::string uuid = stored().vms.at("app").domain.uuid.str();
  CHECK_FALSE(from_excerpt(intent_for_vms(small_vm("db", at("192.0.2.1/24")))));
  CHECK_FALSE(from_excerpt(intent_for_vms(small_vm("db", kept + ", uuid: " + uuid))));
  CHECK_FALSE(from_excerpt(
      intent_for_vms(small_vm("db", kept, "vda: { size: 1GiB }, vdb: { from: app }"))));
  CHECK_FALSE(from_excerpt(intent_for_vms(small_vm("db", kept) + small_vm("new"))));
}

TEST_CASE("excerpt: other sections, a prune and many VMs need the whole configuration") {
  ChangeIntent intent = intent_for_vms(small_vm("db", "renamed_from: old"));
  CHECK(config::vms_to_plan_with(intent) == Names{"db", "old"});
  SECTION("a profile") {
    intent.request.upsert.profiles["gold"] = {};
  }
  SECTION("a deleted node") {
    intent.request.deletions = {{ConfigSection::nodes, "n1"}};
  }
  SECTION("a prune") {
    intent.prune = true;
  }
  SECTION("many VMs") {
    for (std::size_t i = 0; i < config::kMaxExcerptVms; ++i) {
      intent.request.deletions.insert({ConfigSection::vms, std::to_string(i)});
    }
  }
  CHECK(config::vms_to_plan_with(intent).empty());
}

TEST_CASE_METHOD(Excerpts, "excerpt: the warning about a shared address remains") {
  VmDeclaration app = stored().vms.at("app");
  app.hardware.networks.at("eth0").address = {"192.0.2.2/25"};
  state().config.vms.insert_or_assign("app", app);
  const auto made = from_excerpt(intent_for_vms(small_vm("db", at("192.0.2.2/24"))));
  REQUIRE(made);
  CHECK(std::ranges::any_of(made->findings, [](const Finding& finding) {
    return finding.notice == notice::guest_address_in_use;
  }));
}

}  // namespace plan_excerpt_test
