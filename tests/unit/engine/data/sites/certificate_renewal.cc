#include "clusterd/engine/data/sites/certificate_renewal.h"

#include <array>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/notices/pairing.h"
#include "tests/support/two_sites.h"

namespace clusterd::test::certificate_renewal {

SiteCredentials& credentials_of(PlanSite& site) {
  return site.state().sites.credentials.at(site.peer);
}

RenewSiteCertificates next_certificate(PlanSite& site, const std::string& authority) {
  const ClusterTime expires = site.now() + kSiteCertificateLifetime;
  return {site.peer, digest_of(credentials_of(site).pairing),
          SiteCertificate{authority, "certificate", Ciphertext("key"), {}, expires}};
}

bool trusts(PlanSite& site, const std::string& authority) {
  const SiteCredentials& mine = credentials_of(site);
  return mine.peer_authority == authority || mine.next_peer_authority == authority;
}

struct Expiring : TwoSites {
  Expiring() {
    for (PlanSite* site : {&north, &south}) {
      credentials_of(*site).own.expires = site->now() + Duration(std::chrono::days(100));
    }
  }
  // Takes the step that the coordinator would propose.
  void renew(PlanSite& site) {
    if (can_advance_renewal(site.state(), site.peer, site.now())) {
      site.must(RenewSiteCertificates{site.peer});
    } else if (needs_next_certificate(site.state(), site.peer, site.now())) {
      site.must(next_certificate(site, site.state().name + std::to_string(++created)));
    }
  }
  void renew_both() {
    for (int round = 0; round < 6; ++round) {
      exchange();
      renew(north);
      renew(south);
    }
  }
  int created = 0;
};

TEST_CASE_METHOD(Expiring, "renewal: the sites trust each other despite late views and restarts") {
  Prng prng(GENERATE(1U, 2U, 3U, 4U, 5U, 6U, 7U, 8U));
  const std::array sites{&north, &south};
  std::array<std::vector<SiteView>, 2> sent;
  for (int year = 0; year < 3; ++year) {
    const std::array former{credentials_of(north).own.authority,
                            credentials_of(south).own.authority};
    for (int step = 0; step < 60; ++step) {
      const std::size_t own = prng.below(2);
      PlanSite& site = *sites.at(own);
      if (prng.chance(100)) site.cold_start();
      renew(site);
      std::vector<SiteView>& views = sent.at(own);
      views.push_back(site.message());
      sites.at(1 - own)->receive(prng.chance(500) ? views.back()
                                                  : views.at(prng.below(views.size())));
      REQUIRE(trusts(south, credentials_of(north).own.authority));
      REQUIRE(trusts(north, credentials_of(south).own.authority));
    }
    renew_both();
    CHECK_FALSE(trusts(south, former[0]));
    CHECK_FALSE(trusts(north, former[1]));
    for (PlanSite* site : sites) site->wait(std::chrono::days(200));
  }
  CHECK(created == 6);
}

TEST_CASE_METHOD(Expiring, "renewal: another site can change the credentials only once a day") {
  renew_both();
  SiteView hostile = north.message();
  hostile.life = Digest(99);
  hostile.renewal.next_authority = "another";
  south.receive(hostile);
  CHECK_FALSE(can_advance_renewal(south.state(), "north", south.now()));
  south.wait(std::chrono::days(1));
  CHECK(can_advance_renewal(south.state(), "north", south.now()));
}

TEST_CASE_METHOD(Expiring, "renewal: a late certificate replaces no announced one") {
  RenewSiteCertificates of_another_pairing = next_certificate(north, "old");
  of_another_pairing.pairing = Digest(1);
  CHECK(north.deliver(of_another_pairing).rejection == notice::site_renewal_not_due);
  north.must(next_certificate(north, "first"));
  CHECK(north.deliver(next_certificate(north, "late")).rejection == notice::site_renewal_not_due);
}

}  // namespace clusterd::test::certificate_renewal
