#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/ctl/setup/corosync_conf.h"
#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "tests/support/catch.h"

namespace corosync_conf_edits_test {

using namespace clusterd::ctl;

const CorosyncNode kFirst{"n1", {"192.0.2.1"}};
const CorosyncNode kSecond{"n2", {"192.0.2.2"}};
const CorosyncNode kThird{"n3", {"192.0.2.3"}};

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

}  // namespace corosync_conf_edits_test
