#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/ctl/setup/setup_satellites.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/setup.h"
#include "tests/support/catch.h"

namespace setup_checks_test {

using namespace clusterd;
using namespace clusterd::ctl;
using corosync::CorosyncConf;

TEST_CASE("corosync.conf: only an IP address in a host's answer can become part of it") {
  const auto reached = [](const std::string& answer) {
    setup::Target host;
    setup::read_inspection(host, "reached " + answer + "\n");
    return host.reached_at;
  };
  CHECK(reached("192.0.2.9") == "192.0.2.9");
  CHECK(reached("2001:DB8::9") == "2001:db8::9");
  for (const std::string& answer :
       {std::string("192.0.2.9 }"), std::string("heuristics {"),
        std::string("192.0.2.9\rexec_a: /bin/sh"), std::string("192.0.2.9\0 }", 12)}) {
    CHECK(reached(answer).find_first_not_of("0123456789.") == std::string::npos);
  }
}

CorosyncConf three_voters() {
  return CorosyncConf::create(
      "prod", {{"n1", {"192.0.2.1"}}, {"n2", {"192.0.2.2"}}, {"n3", {"192.0.2.3"}}}, {});
}

setup::Target satellite_host() {
  setup::Target host;
  host.node = {"s1", {"192.0.2.4"}, 4, NodeKind::satellite};
  host.features = {"beacon", "satellite"};
  host.conf = three_voters().with_node(host.node);
  return host;
}

TEST_CASE("node add: a satellite that the cluster cannot have is rejected beforehand") {
  setup::Target host = satellite_host();
  CorosyncConf conf = three_voters();
  StatusReport status;
  status.feature_level = kSatelliteLevel;
  REQUIRE(setup::satellite_obstacles(host, conf, status).empty());
  const auto is_rejected_for = [&](const auto& code) {
    const auto causes = setup::satellite_obstacles(host, conf, status);
    return causes.size() == 1 && causes.front().contains(code);
  };
  SECTION("two voters") {
    conf = conf.without_node("n3");
    CHECK(is_rejected_for(notice::satellite_needs_voters));
  }
  SECTION("a quorum device") {
    conf = CorosyncConf::create("prod", conf.voters(), {}, "192.0.2.9");
    CHECK(is_rejected_for(notice::satellite_needs_voters));
  }
  SECTION("another key file") {
    conf = CorosyncConf(conf.text() + "totem {\nkeyfile: /etc/key\n}\n");
    CHECK(is_rejected_for(notice::setup_satellite_needs_authkey));
  }
  SECTION("an earlier feature level") {
    status.feature_level = kSatelliteLevel - 1;
    CHECK(is_rejected_for(notice::setup_satellite_level));
  }
  SECTION("a recovery plan") {
    status.disaster_recovery.plans.emplace_back();
    CHECK(is_rejected_for(notice::satellite_with_recovery_plans));
  }
  SECTION("an earlier package") {
    host.features.erase("beacon");
    CHECK(is_rejected_for(notice::setup_beacon_missing));
  }
}

TEST_CASE("node add: only a satellite of this cluster is brought up to date") {
  setup::Target host = satellite_host();
  const CorosyncConf grown = host.conf.with_node({"n4", {"192.0.2.5"}});
  CHECK(setup::is_satellite_of(host, grown));
  host.conf = CorosyncConf::create("other", three_voters().voters(), {}).with_node(host.node);
  CHECK_FALSE(setup::is_satellite_of(host, grown));
}

TEST_CASE("node remove: three voters must remain beside a satellite") {
  const CorosyncConf conf = satellite_host().conf;
  CHECK_FALSE(setup::lacks_voters_for_satellites(conf));
  CHECK(setup::lacks_voters_for_satellites(conf.without_node("n3")));
  CHECK_FALSE(setup::lacks_voters_for_satellites(conf.without_node("s1").without_node("n3")));
}

}  // namespace setup_checks_test
