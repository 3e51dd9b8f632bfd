#include "clusterd/adapters/corosync/corosync_conf.h"
#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "tests/support/catch.h"

namespace corosync_conf_test {

using clusterd::NodeKind;
using clusterd::corosync::CorosyncConf;
using clusterd::corosync::CorosyncNode;

const CorosyncNode kFirst{"n1", {"192.0.2.1"}};
const CorosyncNode kSecond{"n2", {"192.0.2.2"}};
const CorosyncNode kThird{"n3", {"192.0.2.3"}};
const CorosyncNode kSatellite{"s1", {"192.0.2.4"}, 0, NodeKind::satellite};

TEST_CASE("corosync.conf: two_node is on for exactly two nodes") {
  const auto two = CorosyncConf::create("prod", {kFirst, kSecond}, {});
  CHECK(two.value("quorum.two_node") == "1");
  CHECK(two.value("quorum.wait_for_all").empty());
  CHECK(two.with_node(kThird).value("quorum.two_node") == "0");
  CHECK(two.without_node("n2").value("quorum.two_node") == "0");
  const auto three = CorosyncConf::create("prod", {kFirst, kSecond, kThird}, {});
  CHECK(three.value("quorum.two_node").empty());
  CHECK(three.without_node("n2").value("quorum.two_node") == "1");
}

TEST_CASE("corosync.conf: a quorum device takes the place of two_node") {
  const auto two = CorosyncConf::create("prod", {kFirst, kSecond}, {}, "192.0.2.9");
  REQUIRE(two.lists_nodes());
  CHECK(two.value("quorum.device.net.host") == "192.0.2.9");
  CHECK(two.value("quorum.device.timeout") == "4500");
  CHECK(two.tests_mirrors());
  CHECK_FALSE(CorosyncConf::create("prod", {kFirst, kSecond}, {}).tests_mirrors());
  CHECK(two.value("quorum.two_node").empty());
  const auto again = two.with_node(kThird).without_node("n1");
  CHECK(again.has_qdevice());
  CHECK(again.value("quorum.two_node").empty());
}

TEST_CASE("corosync.conf: the default timeouts suit every supported size") {
  using clusterd::Duration;
  std::vector<CorosyncNode> nodes{kFirst};
  while (nodes.size() < 32) {
    nodes.push_back({"n" + std::to_string(nodes.size() + 1), {"192.0.2.2"}});
    const auto conf = CorosyncConf::create("prod", nodes, {}, "192.0.2.9");
    const auto time = [&](const char* key) { return Duration(std::stol(conf.value(key))); };
    const Duration token =
        time("totem.token") + time("totem.token_coefficient") * (std::ssize(nodes) - 2);
    const Duration removal = token * 22 / 10;
    CAPTURE(nodes.size());
    CHECK((removal >= Duration(3300) && removal <= Duration(12000)));
    CHECK(clusterd::shortest_lease(removal) <= clusterd::WatchdogSettings{}.lease);
    CHECK(clusterd::corosync::qdevice_detection_time(time("quorum.device.timeout")) < removal);
  }
}

TEST_CASE("corosync.conf: the id of a removed node is used again only for the same name") {
  const auto three = CorosyncConf::create("prod", {kFirst, kSecond, kThird}, {});
  CHECK(three.without_node("n3").with_node({"n4", {"192.0.2.4"}}).node("n4")->id == 4);
  const auto again = three.without_node("n3").with_node(kThird);
  CHECK(again.node("n3")->id == 3);
  CHECK(again.with_node(kThird).text() == again.text());
  CHECK(again.without_node("n1").node("n2")->id == 2);
}

TEST_CASE("corosync.conf: an edit preserves comments and other settings") {
  const std::string head = "# 99 {\ntotem {\n\ttoken: 5000\n}\nnodelist {\n";
  const CorosyncConf conf(head + "node {\nname: a\nnodeid: 7\nring0_addr: fd00::1\n}\n}\n" +
                          "quorum {\n}\n");
  REQUIRE(conf.lists_nodes());
  const auto added = conf.with_node({"b", {"fd00::2"}});
  CHECK(added.text().starts_with(head));
  CHECK(added.node("a")->addresses == std::vector<std::string>{"fd00::1"});
  CHECK(added.node("b")->id == 8);
}

TEST_CASE("corosync.conf: only an empty file and Debian's example may be replaced") {
  CHECK(CorosyncConf("").is_unconfigured());
  CHECK(CorosyncConf::create("debian", {{"node1", {"127.0.0.1"}}}, {}).is_unconfigured());
  CHECK_FALSE(CorosyncConf::create("debian", {kFirst}, {}).is_unconfigured());
  CHECK_FALSE(CorosyncConf("}\nnot a configuration {").is_unconfigured());
  CHECK_FALSE(CorosyncConf("nodelist {\nnode {\nname: a\n").lists_nodes());
}

TEST_CASE("corosync.conf: a satellite is listed apart from the voters") {
  const auto two = CorosyncConf::create("prod", {kFirst, kSecond}, {});
  const auto conf = two.with_node(kSatellite);
  REQUIRE(conf.lists_nodes());
  CHECK(conf.text().starts_with(two.text()));
  CHECK(conf.voters().size() == 2);
  CHECK(conf.all_nodes().size() == 3);
  REQUIRE(conf.satellites().size() == 1);
  CHECK(conf.satellites().front().addresses == kSatellite.addresses);
  CHECK((conf.node("s1")->kind == NodeKind::satellite));
  CHECK(conf.value("quorum.two_node") == "1");
  CHECK(conf.with_node(kSatellite).text() == conf.text());
  CHECK(conf.without_node("s1").satellites().empty());
  CHECK(conf.without_node("s1").with_node(kSatellite).text() == conf.text());
  CHECK_FALSE(CorosyncConf(two.text() + "satellites {\nnode {\nname: a\n}\n}\n").lists_nodes());
  CHECK_FALSE(CorosyncConf(two.text() + "satellites {\n").lists_nodes());
  CHECK(CorosyncConf("satellites {\nport: 6000\n}\n").value("satellites.port") == "6000");
}

TEST_CASE("corosync.conf: voters and satellites share their ids") {
  const auto conf =
      CorosyncConf::create("prod", {kFirst, kSecond}, {}).with_node(kSatellite).with_node(kThird);
  CHECK(conf.node("s1")->id == 3);
  CHECK(conf.node("n3")->id == 4);
  const auto promoted = conf.without_node("s1").with_node({"s1", kSatellite.addresses});
  CHECK(promoted.node("s1")->id == 3);
  CHECK(promoted.voters().size() == 4);
  CHECK(promoted.satellites().empty());
  const auto demoted =
      conf.without_node("n1").with_node({"n1", kFirst.addresses, 0, NodeKind::satellite});
  CHECK(demoted.node("n1")->id == 1);
  CHECK(demoted.satellites().size() == 2);
  CHECK(demoted.without_node("n1").node("s1")->id == 3);
}

}  // namespace corosync_conf_test
