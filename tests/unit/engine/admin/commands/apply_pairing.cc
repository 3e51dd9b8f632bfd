#include "clusterd/notices/pairing.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::test::apply_pairing {

SiteCredentials credentials(const char* key) {
  return {{"authority", "certificate", Ciphertext(key), FirmwareKeyId(1), ClusterTime{5000}}};
}

struct WithSite : LoggedCluster {
  WithSite() {
    state().name = "north";
    ChangeConfiguration body = change();
    body.upsert.sites["south"].addresses = {"192.0.2.31"};
    must(body);
  }
};

TEST_CASE_METHOD(WithSite, "Pairing again replaces the credentials, and unpairing removes them") {
  must(PairSiteEntry{{"south", credentials("old")}});
  must(PairSiteEntry{{"south", credentials("new")}});
  CHECK(state().sites.credentials.at("south") == credentials("new"));
  must(PairSiteEntry{{"south"}});
  CHECK(state().sites.credentials.empty());
  CHECK(events(EventKind::command).back().notice == notice::command_site_unpair);
  CHECK(deliver(PairSiteEntry{{"south"}}).rejection == notice::unpair_not_paired);
}

TEST_CASE_METHOD(WithSite, "Only another, declared site can be paired") {
  CHECK(deliver(PairSiteEntry{{"east", credentials("k")}}).rejection ==
        notice::pair_site_undeclared);
  CHECK(deliver(PairSiteEntry{{"north", credentials("k")}}).rejection == notice::pair_own_site);
  CHECK(state().sites.credentials.empty());
}

TEST_CASE_METHOD(WithSite, "Deleting a site removes its credentials") {
  must(PairSiteEntry{{"south", credentials("k")}});
  ChangeConfiguration body = change();
  body.deletions = {{ConfigSection::sites, "south"}};
  must(body);
  CHECK(state().sites.credentials.empty());
}

}  // namespace clusterd::test::apply_pairing
