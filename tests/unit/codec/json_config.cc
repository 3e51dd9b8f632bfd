#include "clusterd/codec/json_config.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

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
  CHECK(cluster.at("fencing").at("watchdog") == nlohmann::json{{"lease_ms", 20000}});
  CHECK(cluster.at("balance").at("mode") == "manual");
  CHECK(json.at("vms").at("web").at("health").at("probes").at("c").at("http").at("expect") == 200);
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
