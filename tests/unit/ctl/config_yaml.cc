#include "clusterd/ctl/config/config_yaml.h"

#include "clusterd/base/text.h"
#include "clusterd/codec/json_config.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "tests/support/catch.h"

namespace config_yaml_test {

using namespace clusterd;
using namespace clusterd::config;

TEST_CASE("get config: the loader reads the printed settings, nodes and profiles unchanged") {
  Configuration config;
  config.cluster.name = "null";
  config.cluster.overcommit.memory = 1001;
  config.cluster.parallel_starts_per_node.reset();
  config.cluster.reserve_failure_domains = {"rack"};
  config.nodes["n1"].capacity = Resources{1536ULL << 20, 8};
  config.nodes["n1"].fencing = {{"a", "b"}, {"c"}};
  config.nodes["n1"].labels = {{"rack", "a: #1"}};
  config.profiles["gold"].rto = Duration(1500);
  const auto json = ctl::Json::parse(configuration_json(config));
  const std::string text = ctl::format_configuration(json);
  CAPTURE(text);
  const LoadedDeclarations loaded = parse_declarations("printed", text);
  for (const ConfigError& error : loaded.errors) FAIL_CHECK(error.str());
  CHECK(loaded.declarations.cluster == config.cluster);
  CHECK(loaded.declarations.nodes == config.nodes);
  CHECK(loaded.declarations.profiles == config.profiles);
}

TEST_CASE("apply: a changed value is shown as YAML on one line") {
  const auto shown = [](const char* json) { return ctl::inline_yaml(ctl::Json::parse(json)); };
  CHECK(shown(R"("20s")") == "20s");
  CHECK(shown("null") == "null");
  CHECK(shown(R"("a\rb")") == R"("a\rb")");
  CHECK(shown(R"([["n1", "n2"], []])") == "[[n1, n2], []]");
  CHECK(shown(R"([{"name": "ssh", "tcp": {"port": 22}}])") == "[{name: ssh, tcp: {port: 22}}]");
}

TEST_CASE("get config, export: a description is preserved, and cannot control a terminal") {
  const std::string description =
      GENERATE(as<std::string>(), "Owner: Zo\u00eb # \U0001f427\n  - second line\n", "a\rb",
               "\u009b2J \u00e9", "a\u202eb \U0001f427", "a\u0085b");
  Configuration config;
  config.cluster.description = description;
  config.profiles["gold"].description = description;
  config.profiles["gold"].labels.emplace()["team"] = description;
  const auto json = ctl::Json::parse(configuration_json(config));
  for (const std::string& text :
       {ctl::format_configuration(json), write_declarations(config).at("cluster.yaml")}) {
    CAPTURE(text);
    CHECK_FALSE(needs_escaping(text));
    const LoadedDeclarations loaded = parse_declarations("printed", text);
    CHECK(loaded.declarations.cluster == config.cluster);
    CHECK(loaded.declarations.profiles == config.profiles);
  }
  CHECK_FALSE(needs_escaping(ctl::inline_yaml(description)));
}

}  // namespace config_yaml_test
