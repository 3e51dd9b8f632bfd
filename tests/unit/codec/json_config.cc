#include "clusterd/codec/json_config.h"

#include <nlohmann/json.hpp>

#include "tests/support/catch.h"

namespace json_config_test {

using namespace clusterd;

namespace {

// Every confidential value contains the digits of `secret`.
Configuration with_secret(std::uint64_t secret) {
  const std::string text = std::to_string(secret);
  Configuration config;
  config.fence_devices["pdu"].options = {{"ip", "192.0.2.9"},
                                         {"community", text},
                                         {"password_script", "/bin/echo " + text},
                                         {"ssh_options", "-o SetEnv=KEY=" + text},
                                         {"proxy", "http://user:" + text + "@proxy"}};
  HealthPolicy health;
  health.repair = {"/bin/repair", text};
  health.probes = {{.name = "a", .kind = ProbeKind::exec, .command = {"/bin/a", text}},
                   {.name = "b", .kind = ProbeKind::script, .command = {"/bin/b", text}},
                   {.name = "c", .kind = ProbeKind::http, .path = "/health?token=" + text}};
  config.profiles["checked"].health = health;
  config.vms["web"].policy.health = health;
  config.vms["web"].domain.xml = Digest(secret);
  return config;
}

}  // namespace

TEST_CASE("configuration JSON: the result does not depend on any confidential value") {
  const std::string json = configuration_json(with_secret(111111));
  CHECK(json == configuration_json(with_secret(222222)));
  CHECK(nlohmann::json::parse(json)["fence_devices"]["pdu"]["options"]["ip"] == "192.0.2.9");
}

TEST_CASE("configuration JSON: the keys and their nesting are those of the YAML files") {
  Configuration config = with_secret(1);
  config.cluster.parallel_starts_per_node.reset();
  const auto json = nlohmann::json::parse(configuration_json(config));
  const auto& cluster = json.at("cluster");
  CHECK(cluster.at("reserve").at("host_failures") == 1);
  CHECK(cluster.at("limits").at("parallel_starts_per_node").is_null());
  CHECK(cluster.at("fencing").at("watchdog") ==
        nlohmann::json{{"lease", "20s"}, {"renew_outside_ring", true}});
  CHECK(cluster.at("balance").at("mode") == "manual");
  CHECK(json.at("vms").at("web").at("health").at("probes").at(2).at("http").at("expect") == 200);
}

TEST_CASE("configuration JSON: the units are those of the YAML files") {
  Configuration config;
  config.cluster.overcommit.memory = 1250;
  config.vms["web"].policy.memory = 1536ULL << 20;
  config.vms["web"].policy.rto = Duration(1500);
  config.vms["web"].domain.size.memory = 4ULL << 30;
  const auto json = nlohmann::json::parse(configuration_json(config));
  CHECK(json.at("cluster").at("overcommit").at("memory") == 1.25);
  CHECK(json.at("cluster").at("fencing").at("min_healthy") == "50%");
  CHECK(json.at("vms").at("web").at("memory") == "1536MiB");
  CHECK(json.at("vms").at("web").at("rto") == "1500ms");
  CHECK(json.at("vms").at("web").at("domain").at("memory") == "4GiB");
}

TEST_CASE("configuration JSON: a change names its probe, and shows any other list as a whole") {
  const Configuration before = with_secret(1);
  ConfigurationReview review;
  Configuration& next = review.validated.next = before;
  std::vector<Probe>& probes = next.profiles["checked"].health->probes;
  const auto changes = [&] {
    return nlohmann::json::parse(review_json(before, review)).at("changes");
  };
  SECTION("a changed and a removed probe") {
    probes[1].timeout = Duration(60000);
    probes.erase(probes.begin());
    REQUIRE(changes().size() == 2);
    CHECK(changes()[0].at("op") == "remove");
    CHECK(changes()[0].at("path") == "profiles.checked.health.probes[a]");
    CHECK(changes()[1] == nlohmann::json{{"op", "replace"},
                                         {"path", "profiles.checked.health.probes[b].timeout"},
                                         {"before", "5s"},
                                         {"after", "1m"}});
  }
  SECTION("another order of the probes") {
    std::swap(probes[0], probes[1]);
    REQUIRE(changes().size() == 1);
    CHECK(changes()[0].at("path") == "profiles.checked.health.probes");
  }
  SECTION("a list of names") {
    next.cluster.reserve_failure_domains = {"rack", "room"};
    REQUIRE(changes().size() == 1);
    CHECK(changes()[0].at("after") == nlohmann::json::array({"rack", "room"}));
  }
}

TEST_CASE("configuration JSON: a review lists changes of confidential values without the values") {
  const auto changes = [](const Configuration& before, const Configuration& after) {
    ConfigurationReview review;
    review.validated.next = after;
    return nlohmann::json::parse(review_json(before, review)).at("changes");
  };
  const Configuration one = with_secret(111111);
  const Configuration other = with_secret(222222);
  CHECK(changes(one, one).empty());
  CHECK(changes(one, other).size() == 13);
  CHECK(changes(one, other) == changes(other, one));
  CHECK(changes({}, one) == changes({}, other));
  CHECK(changes(one, {}) == changes(other, {}));
}

}  // namespace json_config_test
