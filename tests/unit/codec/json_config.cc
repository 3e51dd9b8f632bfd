#include "clusterd/codec/json_config.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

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

TEST_CASE("configuration JSON: the answer does not depend on any confidential value") {
  const std::string json = configuration_json(with_secret(111111));
  CHECK(json == configuration_json(with_secret(222222)));
  CHECK(nlohmann::json::parse(json)["fence_devices"]["pdu"]["options"]["ip"] == "192.0.2.9");
}

TEST_CASE("configuration JSON: a review lists changes of confidential values without the values") {
  const auto changes = [](const Configuration& before, const Configuration& after) {
    ConfigurationReview review;
    review.judged.next = after;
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
