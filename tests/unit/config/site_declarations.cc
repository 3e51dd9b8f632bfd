// Tests the sections `sites` and `recovery_plans`.
#include <algorithm>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/model/config/check_sites.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/standby_policy.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/standby_rules.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"

namespace site_declarations_test {

using namespace clusterd;
using namespace clusterd::config;

namespace {

Configuration two_sites() {
  const LoadedDeclarations loaded = parse_declarations("test", R"(
cluster: { name: north }
vms: { db1: {}, web1: { start_after: [db1] } }
sites:
  south: { addresses: [192.0.2.31, "192.0.2.32:7443"], bandwidth: 50,
           journal_dir: /srv/journal, journal_size: 10240,
           allow_paths: [/srv/replicas/], allow_bridges: [br-south], allow_adapters: [rbd-mirror] }
recovery_plans:
  shop: { site: south, vms: [db1, web1], rpo: 15s, history: 10m,
          disks: { /srv/vms/: /srv/replicas/, "rbd:vms/": "rbd:replicas/" },
          bridges: { br0: br-south }, after_start: { web1: [/usr/local/sbin/readdress] },
          test_every: 168h, seed_from: vault, storage_adapter: rbd-mirror }
)");
  for (const ConfigError& error : loaded.errors) FAIL(error.str());
  return merge({}, loaded.declarations);
}

Notice only_finding(const Configuration& config) {
  const std::vector<Finding> findings = check_sites(config);
  REQUIRE(findings.size() == 1);
  return findings.front().notice;
}

}  // namespace

TEST_CASE("sites: a received plan uses only the nodes and repositories that its site is allowed") {
  Configuration config = two_sites();
  config.repositories["vault"];
  config.repositories["own"];
  Site& site = config.sites.at("south");
  site.allow_repositories = {"vault"};
  site.allow_nodes = {"r1"};
  RecoveryPlan& plan = config.recovery_plans.at("shop");
  plan.received = true;
  plan.repositories = {{"theirs", "vault"}};
  plan.placement.nodes = {{"n1", "r1"}};
  CHECK(check_sites(config).empty());
  SECTION("a repository") {
    plan.repositories["more"] = "own";
    CHECK(only_finding(config) == notice::config_not_allowed_for_site);
  }
  SECTION("a node") {
    plan.placement.nodes["n2"] = "r2";
    CHECK(only_finding(config) == notice::config_not_allowed_for_site);
  }
  SECTION("the retention is that of the site, and does not count points") {
    site.backup_keep.daily = 30;
    const BackupPolicy policy{.repository = "vault", .keep = {.last = 1}};
    config.vms["db1"].policy.backup = policy;
    CHECK(retention_of(config, "db1", policy) == site.backup_keep);
    CHECK(retention_of(config, "other", policy) == policy.keep);
    CHECK(only_finding(config) == notice::config_standby_keep_unused);
    config.vms["db1"].policy.backup.reset();
    site.backup_keep.last = 7;
    CHECK(only_finding(config) == notice::config_site_keeps_by_count);
  }
}

TEST_CASE("sites: shared instants need a journal whose history is long enough") {
  Configuration config = two_sites();
  RecoveryPlan& plan = config.recovery_plans.at("shop");
  plan.storage_adapter.clear();
  plan.instant_every = plan.history / 2;
  CHECK(check_sites(config).empty());
  plan.instant_every = plan.history;
  CHECK(only_finding(config) == notice::config_instant_needs_history);
  plan.storage_adapter = "rbd-mirror";
  CHECK(only_finding(config) == notice::config_instant_with_adapter);
}

TEST_CASE("sites: a label maps to a label, and a value to any text") {
  Configuration config = two_sites();
  auto& labels = config.recovery_plans.at("shop").placement.labels;
  labels = {{"rack", "row"}, {"rack=a", "first floor"}};
  labels.insert({{"example.com/zone", "example.org/zone"}, {"example.com/zone=a", ""}});
  CHECK(check_sites(config).empty());
  labels["disk"] = "tier=fast";
  CHECK(only_finding(config) == notice::config_label_mapping_invalid);
}

TEST_CASE("sites: the sections load, and are valid") {
  const Configuration config = two_sites();
  CHECK(check_sites(config).empty());
  CHECK(map_location(config.recovery_plans.at("shop"), "rbd:vms/a") == "rbd:replicas/a");
  CHECK(map_location(config.recovery_plans.at("shop"), "/other/a") == "/other/a");
}

TEST_CASE("sites: addresses are parsed") {
  CHECK(parse_site_address("south.example")->port == kDefaultSitePort);
  CHECK(parse_site_address("fd00::1")->host == "fd00::1");
  CHECK(parse_site_address("[fd00::1]:80")->host == "fd00::1");
  CHECK(parse_site_address("192.0.2.1:80")->port == 80);
  for (const char* bad :
       {"", "a:", "a:0", "a:65536", "a:1x", "[a]", "[fd00::1", "[::1]x1", "a/b", "u@a", "a..b"}) {
    CAPTURE(bad);
    CHECK_FALSE(parse_site_address(bad));
  }
}

TEST_CASE("sites: inconsistent declarations are reported") {
  Configuration config = two_sites();
  Site& south = config.sites.at("south");
  RecoveryPlan& shop = config.recovery_plans.at("shop");
  SECTION("the own name") {
    config.cluster.name = "south";
    CHECK(only_finding(config) == notice::config_site_is_this_cluster);
  }
  SECTION("a prefix that allows too much") {
    south.allow_paths = {GENERATE(as<std::string>(), "/", "/srv/a", "/srv/../", "rbd:/", "srv/")};
    CHECK(only_finding(config) == notice::config_allowed_path_invalid);
  }
  SECTION("two sites that share a directory") {
    config.sites["west"] = {.addresses = {"west"}, .allow_paths = {"/srv/replicas/west/"}};
    CHECK(only_finding(config) == notice::config_allowed_paths_overlap);
  }
  SECTION("an unknown site") {
    config.sites.clear();
    CHECK(only_finding(config) == notice::config_unknown_site);
  }
  SECTION("a deleted VM") {
    config.vms.erase("db1");
    CHECK(only_finding(config) == notice::config_unknown_vm);
  }
  SECTION("a VM in two plans") {
    config.recovery_plans["zoo"] = {.site = "south", .vms = {"db1"}};
    CHECK(only_finding(config) == notice::config_vm_in_two_plans("db1", "shop"));
  }
  SECTION("a dependency outside of the plan") {
    shop.vms.erase("db1");
    CHECK(only_finding(config) == notice::config_dependency_outside_plan("web1", "db1"));
  }
  SECTION("a relative command") {
    shop.after_start["db1"] = {"readdress"};
    CHECK(only_finding(config) == notice::config_after_start_invalid);
  }
  SECTION("a received plan with a repository that is not allowed") {
    shop.received = true;
    CHECK(only_finding(config) ==
          notice::config_not_allowed_for_site("shop", "vault", "allow_repositories"));
  }
}

TEST_CASE("sites: an export omits a received plan and its VMs") {
  Configuration config = two_sites();
  config.recovery_plans.at("shop").received = true;
  const Declarations back =
      parse_declarations("export", write_declarations(config).at("cluster.yaml")).declarations;
  CHECK(back.sites == config.sites);
  CHECK((back.recovery_plans.empty() && back.vms.empty()));
}

}  // namespace site_declarations_test
